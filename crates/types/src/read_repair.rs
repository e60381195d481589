//! The read repair policy of a keyspace.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How reads repair stale replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadRepairPolicy {
    /// Before the answer, the newest record is written to the stale replicas among those that answered, until as many
    /// hold it as the level needs. Makes quorum reads of a key monotonic across clients.
    #[default]
    Blocking,
    /// After the answer, all `n` replicas are compared and stale ones are repaired, at any level.
    Background,
    /// No repair.
    Off,
}

impl fmt::Display for ReadRepairPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ReadRepairPolicy::Blocking => "blocking",
            ReadRepairPolicy::Background => "background",
            ReadRepairPolicy::Off => "off",
        })
    }
}

impl std::str::FromStr for ReadRepairPolicy {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ReadRepairPolicy, &'static str> {
        let mut all = [Self::Blocking, Self::Background, Self::Off].into_iter();
        all.find(|it| text.eq_ignore_ascii_case(&it.to_string())).ok_or("use blocking, background or off")
    }
}
