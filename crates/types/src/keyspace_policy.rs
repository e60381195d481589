//! The settings of a keyspace.

use serde::{Deserialize, Serialize};

use crate::{Level, ReadRepairPolicy, mutant};

/// How one keyspace is replicated, read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyspacePolicy {
    /// Replicas of a key.
    pub n: usize,
    /// The default level of reads.
    pub read_level: Level,
    /// The default level of writes.
    pub write_level: Level,
    /// How reads repair stale replicas. LINEARIZABLE reads always repair before they answer.
    pub read_repair: ReadRepairPolicy,
    /// Whether a replica that did not acknowledge a write gets a hint.
    pub hinted_handoff: bool,
    /// Whether truncating it needs `force`.
    pub protect: bool,
    /// Whether other nodes stand in for replicas that are down, except at ALL and LINEARIZABLE.
    pub sloppy: bool,
}

impl KeyspacePolicy {
    /// The default level of pages: that of reads, but QUORUM where reads are LINEARIZABLE, which a page can't provide.
    pub fn page_level(&self) -> Level {
        if self.read_level == Level::Linearizable { Level::Quorum } else { self.read_level }
    }

    /// Whether stand-ins count at `level`.
    pub fn is_sloppy_at(&self, level: Level) -> bool {
        self.sloppy && !matches!(level, Level::All | Level::Linearizable)
    }

    /// How a read at `level` repairs stale replicas: LINEARIZABLE reads always repair before they answer.
    pub fn read_repair_at(&self, level: Level) -> ReadRepairPolicy {
        mutant!(LinearizableReadAsIs if level == Level::Linearizable => return ReadRepairPolicy::Off);
        match level {
            Level::Linearizable => ReadRepairPolicy::Blocking,
            _ => self.read_repair,
        }
    }
}

impl Default for KeyspacePolicy {
    fn default() -> KeyspacePolicy {
        KeyspacePolicy {
            n: 3,
            read_level: Level::Quorum,
            write_level: Level::Quorum,
            read_repair: ReadRepairPolicy::default(),
            hinted_handoff: true,
            protect: false,
            sloppy: false,
        }
    }
}
