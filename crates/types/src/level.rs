//! How many replicas must answer a request.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::limits::REPLICAS_MAX;

/// A consistency level, chosen per request.
///
/// If a keyspace has a home data centre, the levels up to `Linearizable` count only the replicas there, except `All`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Level {
    /// One replica.
    One,
    /// Two replicas.
    Two,
    /// Three replicas.
    Three,
    /// More than half of the `n` replicas.
    Quorum,
    /// All `n` replicas, in all data centres.
    All,
    /// This many replicas, 1 to [`REPLICAS_MAX`].
    Exactly(u8),
    /// More than half of the `n` replicas, twice: a write asks them for the newest version before it stamps a newer
    /// one, a read makes sure that they hold what it answers. Among requests at this level each key is a linearizable
    /// register, whatever the clocks say.
    ///
    /// Source: Attiya, Bar-Noy, Dolev, Sharing Memory Robustly in Message-Passing Systems (1995); for several
    /// writers: Lynch and Shvartsman (1997).
    Linearizable,
    /// One replica in the coordinator's data centre. If the key has none there, it is the same as `One`.
    LocalOne,
    /// More than half of the replicas in the coordinator's data centre. If the key has none there, it is the same as `Quorum`.
    LocalQuorum,
    /// More than half of the replicas in each data centre that has any.
    EachQuorum,
}

/// A level that asks for more replicas than a key has. Nothing was sent.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("level {level} needs {required} replicas, but the keyspace has n = {n}; use a level of at most {n}")]
pub struct LevelUnmeetable {
    /// The level asked for.
    pub level: Level,
    /// The replicas it needs.
    pub required: usize,
    /// The replicas there are.
    pub n: usize,
}

/// An unknown level name.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error(
    "unknown level {0:?}; levels are one, two, three, quorum, all, linearizable, or a number from 1 to {REPLICAS_MAX}; \
     with data centres also local_one, local_quorum and each_quorum"
)]
pub struct LevelInvalid(pub String);

impl Level {
    /// The equivalent level in a cluster with one data centre.
    #[inline]
    #[must_use]
    pub fn in_one_datacenter(self) -> Level {
        match self {
            Level::LocalOne => Level::One,
            Level::LocalQuorum | Level::EachQuorum => Level::Quorum,
            level => level,
        }
    }

    /// The number of answers that it needs from a group of `n` replicas.
    #[inline]
    pub fn required(self, n: usize) -> Result<usize, LevelUnmeetable> {
        let required = match self {
            Level::One | Level::LocalOne => 1,
            Level::Two => 2,
            Level::Three => 3,
            Level::Quorum | Level::Linearizable | Level::LocalQuorum | Level::EachQuorum => n / 2 + 1,
            Level::All => n,
            Level::Exactly(k) => usize::from(k),
        };
        if required > n || required == 0 {
            Err(LevelUnmeetable { level: self, required, n })
        } else {
            Ok(required)
        }
    }

    /// Whether it counts the replicas in the coordinator's data centre.
    #[inline]
    pub fn is_local(self) -> bool {
        matches!(self, Level::LocalOne | Level::LocalQuorum)
    }

    /// Whether it counts replicas by data centre.
    #[inline]
    pub fn uses_datacenters(self) -> bool {
        self.is_local() || self == Level::EachQuorum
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
        if self == Level::EachQuorum && !replicas.is_empty() {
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
            Level::All | Level::EachQuorum => None,
            _ if self.is_local() && has_replica(local) => Some(local),
            _ => home.filter(|home| has_replica(*home)),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Level::One => f.write_str("ONE"),
            Level::Two => f.write_str("TWO"),
            Level::Three => f.write_str("THREE"),
            Level::Quorum => f.write_str("QUORUM"),
            Level::All => f.write_str("ALL"),
            Level::Exactly(k) => write!(f, "{k}"),
            Level::Linearizable => f.write_str("LINEARIZABLE"),
            Level::LocalOne => f.write_str("LOCAL_ONE"),
            Level::LocalQuorum => f.write_str("LOCAL_QUORUM"),
            Level::EachQuorum => f.write_str("EACH_QUORUM"),
        }
    }
}

impl FromStr for Level {
    type Err = LevelInvalid;

    fn from_str(text: &str) -> Result<Level, LevelInvalid> {
        Ok(match text.to_ascii_lowercase().replace('-', "_").as_str() {
            "one" => Level::One,
            "two" => Level::Two,
            "three" => Level::Three,
            "quorum" => Level::Quorum,
            "all" => Level::All,
            "linearizable" => Level::Linearizable,
            "local_one" => Level::LocalOne,
            "local_quorum" => Level::LocalQuorum,
            "each_quorum" => Level::EachQuorum,
            number => match number.parse::<u8>() {
                Ok(k) if (1..=REPLICAS_MAX as u8).contains(&k) => Level::Exactly(k),
                _ => return Err(LevelInvalid(text.to_owned())),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Level::{All, EachQuorum, Exactly, LocalOne, LocalQuorum, One, Quorum};
    use super::*;

    #[test]
    fn a_quorum_is_more_than_half_and_so_is_what_linearizable_needs() {
        for level in [Level::Quorum, Level::Linearizable] {
            let quorums: Vec<_> = (1..=7).map(|n| level.required(n).unwrap()).collect();
            assert_eq!(quorums, [1, 2, 2, 3, 3, 4, 4]);
        }
    }

    #[test]
    fn a_level_above_n_is_refused_by_name() {
        let refused = Level::Three.required(2).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "level THREE needs 3 replicas, but the keyspace has n = 2; use a level of at most 2"
        );
    }

    #[test]
    fn levels_parse_in_any_case_and_bad_ones_are_named() {
        assert_eq!("Quorum".parse(), Ok(Level::Quorum));
        assert_eq!("5".parse(), Ok(Level::Exactly(5)));
        assert_eq!(Level::Linearizable.to_string().parse(), Ok(Level::Linearizable));
        for bad in ["0", "8", "most", ""] {
            assert_eq!(bad.parse::<Level>(), Err(LevelInvalid(bad.to_owned())));
        }
    }

    #[test]
    fn all_levels_parse_in_any_case_and_with_hyphens() {
        for level in [One, Exactly(5), LocalOne, LocalQuorum, EachQuorum] {
            assert_eq!(level.to_string().parse(), Ok(level));
        }
        assert_eq!("local-Quorum".parse(), Ok(LocalQuorum));
        assert_eq!("local_serial".parse::<Level>(), Err(LevelInvalid("local_serial".to_owned())));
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
