//! All consistency levels, including those that count replicas by data centre.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Level, LevelInvalid, LevelUnmeetable};

/// A consistency level: any [`Level`], or one that counts replicas by data centre.
///
/// If a keyspace has a home data centre, the levels of [`Level`] count only the replicas there, except for `All`. They have
/// the same encoding in both types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Consistency {
    /// One replica.
    One,
    /// Two replicas.
    Two,
    /// Three replicas.
    Three,
    /// More than half of the replicas.
    Quorum,
    /// All replicas in all data centres.
    All,
    /// This many replicas, 1 to [`REPLICAS_MAX`](crate::limits::REPLICAS_MAX).
    Exactly(u8),
    /// More than half of the replicas, with the guarantee of [`Level::Linearizable`].
    Linearizable,
    /// One replica in the coordinator's data centre. If the key has none there, it is the same as `One`.
    LocalOne,
    /// More than half of the replicas in the coordinator's data centre. If the key has none there, it is the same as `Quorum`.
    LocalQuorum,
    /// More than half of the replicas in each data centre that has any.
    EachQuorum,
}

const DATACENTER_LEVELS: [(Consistency, &str); 3] = [
    (Consistency::LocalOne, "LOCAL_ONE"),
    (Consistency::LocalQuorum, "LOCAL_QUORUM"),
    (Consistency::EachQuorum, "EACH_QUORUM"),
];

impl Consistency {
    /// The equivalent level in a cluster with one data centre.
    #[inline]
    pub fn level(self) -> Level {
        match self {
            Consistency::One | Consistency::LocalOne => Level::One,
            Consistency::Two => Level::Two,
            Consistency::Three => Level::Three,
            Consistency::Quorum | Consistency::LocalQuorum | Consistency::EachQuorum => Level::Quorum,
            Consistency::All => Level::All,
            Consistency::Exactly(k) => Level::Exactly(k),
            Consistency::Linearizable => Level::Linearizable,
        }
    }

    /// The number of answers that it needs from a group of `n` replicas.
    #[inline]
    pub fn required(self, n: usize) -> Result<usize, LevelUnmeetable> {
        self.level().required(n)
    }

    /// Whether it counts the replicas in the coordinator's data centre.
    #[inline]
    pub fn is_local(self) -> bool {
        matches!(self, Consistency::LocalOne | Consistency::LocalQuorum)
    }

    /// Whether it is one of the levels that [`Level`] lacks.
    #[inline]
    pub fn uses_datacenters(self) -> bool {
        self.is_local() || self == Consistency::EachQuorum
    }

    /// Whether the level is met in one replica set, given each replica's data centre and whether it answers.
    pub fn is_met<D: Copy + Eq>(self, replicas: &[(D, bool)], local: D, home: Option<D>) -> bool {
        let is_met_in = |group: Option<D>| {
            let counted =
                replicas.iter().filter(|(datacenter, _)| group.is_none_or(|group| group == *datacenter));
            let answers = counted.clone().filter(|(_, answers)| *answers).count();
            self.required(counted.count()).is_ok_and(|required| answers >= required)
        };
        let mut datacenters = replicas.iter().map(|&(datacenter, _)| datacenter);
        if self == Consistency::EachQuorum && !replicas.is_empty() {
            return datacenters.all(|datacenter| is_met_in(Some(datacenter)));
        }
        is_met_in(self.counted_datacenter(local, home, |wanted| datacenters.clone().any(|it| it == wanted)))
    }

    /// The only data centre whose replicas count for a coordinator in `local`, or `None` if all replicas count.
    pub fn counted_datacenter<D: Copy>(
        self,
        local: D,
        home: Option<D>,
        has_replica: impl Fn(D) -> bool,
    ) -> Option<D> {
        match self {
            Consistency::All | Consistency::EachQuorum => None,
            _ if self.is_local() && has_replica(local) => Some(local),
            _ => home.filter(|home| has_replica(*home)),
        }
    }
}

impl From<Level> for Consistency {
    #[inline]
    fn from(level: Level) -> Consistency {
        match level {
            Level::One => Consistency::One,
            Level::Two => Consistency::Two,
            Level::Three => Consistency::Three,
            Level::Quorum => Consistency::Quorum,
            Level::All => Consistency::All,
            Level::Exactly(k) => Consistency::Exactly(k),
            Level::Linearizable => Consistency::Linearizable,
        }
    }
}

impl PartialEq<Level> for Consistency {
    fn eq(&self, level: &Level) -> bool {
        *self == Consistency::from(*level)
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match DATACENTER_LEVELS.iter().find(|(level, _)| level == self) {
            Some((_, name)) => f.write_str(name),
            None => self.level().fmt(f),
        }
    }
}

impl FromStr for Consistency {
    type Err = LevelInvalid;

    fn from_str(text: &str) -> Result<Consistency, LevelInvalid> {
        text.parse::<Level>().map(Consistency::from).or_else(|unknown| {
            let text = text.replace('-', "_");
            let named = DATACENTER_LEVELS.iter().find(|(_, name)| name.eq_ignore_ascii_case(&text));
            named.map(|&(level, _)| level).ok_or(unknown)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Consistency::{All, EachQuorum, Exactly, LocalOne, LocalQuorum, One, Quorum};
    use super::*;

    #[test]
    fn all_levels_parse_in_any_case_and_with_hyphens() {
        for level in [One, Exactly(5), LocalOne, LocalQuorum, EachQuorum] {
            assert_eq!(level.to_string().parse(), Ok(level));
        }
        assert_eq!("local-Quorum".parse(), Ok(LocalQuorum));
        assert_eq!("local_serial".parse::<Consistency>(), Err(LevelInvalid("local_serial".to_owned())));
    }

    #[test]
    fn a_level_counts_the_local_data_centre_the_home_or_all() {
        let replicas =
            [("eu", true), ("eu", true), ("eu", false), ("us", true), ("us", false), ("us", false)];
        let met = |local, home| {
            [LocalOne, LocalQuorum, Quorum, EachQuorum, All].map(|level| level.is_met(&replicas, local, home))
        };
        assert_eq!(met("eu", None), [true, true, false, false, false]);
        assert_eq!(met("us", Some("eu")), [true, false, true, false, false]);
        assert_eq!(met("asia", Some("eu")), [true, true, true, false, false]);
        assert_eq!(met("asia", None), [true, false, false, false, false]);
        assert!(EachQuorum.is_met(&replicas[..4], "eu", None));
    }
}
