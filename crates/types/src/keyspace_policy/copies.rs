//! The number of a keyspace's copies in each data centre, and its home.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::is_name;
use crate::limits::REPLICAS_MAX;

/// The value of `home` for a keyspace without one. No data centre can have this name.
pub const NO_HOME: &str = "none";

/// The number of copies by the name of the data centre. As text: `eu=3,us=3`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Copies(pub BTreeMap<String, u8>);

impl Copies {
    /// `count` copies in one data centre.
    pub fn only_in(datacenter: &str, count: usize) -> Copies {
        Copies([(datacenter.to_owned(), u8::try_from(count).unwrap_or(u8::MAX))].into())
    }

    /// The copies in `datacenter`; 0 if it is not named.
    pub fn of(&self, datacenter: &str) -> usize {
        self.0.get(datacenter).map_or(0, |count| usize::from(*count))
    }

    /// Each data centre with its copies, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, usize)> {
        self.0.iter().map(|(name, count)| (name.as_str(), usize::from(*count)))
    }

    /// The copies in all data centres.
    pub fn total(&self) -> usize {
        self.iter().map(|(_, count)| count).sum()
    }

    /// The data centre, if exactly one is named.
    pub fn only_datacenter(&self) -> Option<&str> {
        self.0.keys().next().filter(|_| self.0.len() == 1).map(String::as_str)
    }
}

impl fmt::Display for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> = self.iter().map(|(name, count)| format!("{name}={count}")).collect();
        f.write_str(&parts.join(","))
    }
}

impl FromStr for Copies {
    type Err = String;

    fn from_str(text: &str) -> Result<Copies, String> {
        let mut copies = Copies::default();
        for part in text.split(',') {
            let (name, count) = part.split_once('=').unwrap_or_default();
            let (name, count) = (name.trim(), count.trim().parse::<u8>().ok());
            let Some(count) = count.filter(|count| is_name(name) && usize::from(*count) <= REPLICAS_MAX)
            else {
                return Err(format!("give each data centre 0 to {REPLICAS_MAX} copies, as in eu=3,us=3"));
            };
            if copies.0.insert(name.to_owned(), count).is_some() {
                return Err(format!("data centre {name} is named twice"));
            }
        }
        Ok(copies)
    }
}

/// The name of the data centre whose replicas count for compare-and-set and for levels such as QUORUM. Without one,
/// all count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Home(pub Option<String>);

impl Home {
    /// The data centre `name`, or none for [`NO_HOME`].
    pub fn named(name: &str) -> Home {
        Home((name != NO_HOME).then(|| name.to_owned()))
    }
}

impl fmt::Display for Home {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or(NO_HOME))
    }
}

impl FromStr for Home {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Home, Infallible> {
        Ok(Home::named(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_need_a_name_and_a_number_for_each_data_centre() {
        assert_eq!("us = 0, eu=3".parse::<Copies>().unwrap().to_string(), "eu=3,us=0");
        for invalid in ["", "3", "eu", "eu=", "=3", "eu=8", "eu=-1", "eu=3,", "e u=3", "eu=3,eu=2"] {
            assert!(invalid.parse::<Copies>().is_err(), "{invalid}");
        }
    }
}
