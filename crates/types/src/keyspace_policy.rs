//! The settings of a keyspace.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Level, ReadRepairPolicy, mutant};

/// What becomes of concurrent writes of a key. Fixed when the keyspace is created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConflictPolicy {
    /// Last write wins: the newest version replaces the others.
    #[default]
    Lww,
    /// All are kept as [`Siblings`](crate::Siblings), until a write with their context replaces them.
    Siblings,
}

impl fmt::Display for ConflictPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConflictPolicy::Lww => "lww",
            ConflictPolicy::Siblings => "siblings",
        })
    }
}

impl FromStr for ConflictPolicy {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ConflictPolicy, &'static str> {
        let mut all = [ConflictPolicy::Lww, ConflictPolicy::Siblings].into_iter();
        all.find(|policy| text.eq_ignore_ascii_case(&policy.to_string())).ok_or("use lww or siblings")
    }
}

/// How one keyspace is replicated, read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "Encoded", into = "Encoded")]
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
    /// What becomes of concurrent writes.
    pub conflict: ConflictPolicy,
}

/// `sloppy` and `conflict` share the last byte, so that keyspaces without siblings keep the bytes of protocol 4.
type Encoded = (usize, Level, Level, ReadRepairPolicy, bool, bool, u8);

impl From<KeyspacePolicy> for Encoded {
    fn from(it: KeyspacePolicy) -> Encoded {
        let flags = u8::from(it.sloppy) | u8::from(it.has_siblings()) << 1;
        (it.n, it.read_level, it.write_level, it.read_repair, it.hinted_handoff, it.protect, flags)
    }
}

impl TryFrom<Encoded> for KeyspacePolicy {
    type Error = &'static str;

    fn try_from(encoded: Encoded) -> Result<KeyspacePolicy, &'static str> {
        let (n, read_level, write_level, read_repair, hinted_handoff, protect, flags @ 0..4) = encoded else {
            return Err("unknown flags of a keyspace");
        };
        let (sloppy, conflict) =
            (flags & 1 != 0, if flags & 2 == 0 { ConflictPolicy::Lww } else { ConflictPolicy::Siblings });
        Ok(KeyspacePolicy {
            n,
            read_level,
            write_level,
            read_repair,
            hinted_handoff,
            protect,
            sloppy,
            conflict,
        })
    }
}

impl KeyspacePolicy {
    /// Whether concurrent writes are kept as siblings.
    pub fn has_siblings(&self) -> bool {
        self.conflict == ConflictPolicy::Siblings
    }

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
            conflict: ConflictPolicy::Lww,
        }
    }
}
