//! What a keyspace promises: what a history is checked against.

use quorate_types::{Level, ReadRepairPolicy};
use serde::{Deserialize, Serialize};

use super::text;

/// The promise of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Promise {
    /// The keyspace's name.
    pub name: String,
    /// Replicas of a key, in all data centres together.
    pub n: u8,
    /// What reads do about stale replicas; `None`: unknown, and nothing is expected of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_repair: Option<ReadRepairPolicy>,
    /// Levels at which each key is a linearizable register, as long as all its writes are at one of them.
    #[serde(default = "linearizable", with = "text::list")]
    pub linearizable: Vec<Level>,
    /// What sessions are promised at any level.
    #[serde(default, skip_serializing_if = "text::is_default")]
    pub sessions: Sessions,
    /// Whether acknowledged writes are on disk.
    #[serde(default, skip_serializing_if = "text::is_default")]
    pub sync: Sync,
    /// Whether a majority may purge without one replica, and so lose a write that only this replica has.
    #[serde(default, skip_serializing_if = "text::is_default")]
    pub purge_by_majority: bool,
}

/// What sessions are promised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sessions {
    /// Nothing beyond the level of each request.
    #[default]
    None,
    /// They read their own writes, and their reads never go back, because requests carry the newest version that the
    /// session has seen.
    Tokens,
}

/// When acknowledged writes are on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sync {
    /// Before they are acknowledged.
    #[default]
    Always,
    /// Soon after: a power cut may lose the last ones.
    Later,
}

impl Promise {
    /// The default promise of a keyspace with `n` replicas: blocking read repair is not assumed.
    pub fn of(name: impl Into<String>, n: u8) -> Promise {
        Promise {
            name: name.into(),
            n,
            read_repair: None,
            linearizable: linearizable(),
            sessions: Sessions::None,
            sync: Sync::Always,
            purge_by_majority: false,
        }
    }

    pub(crate) fn is_linearizable_at(&self, level: Level) -> bool {
        self.linearizable.contains(&level)
    }

    /// The number of replicas that must answer at `level`; `None` if there are too few.
    pub fn required(&self, level: Level) -> Option<usize> {
        level.required(usize::from(self.n)).ok()
    }
}

fn linearizable() -> Vec<Level> {
    vec![Level::Linearizable]
}
