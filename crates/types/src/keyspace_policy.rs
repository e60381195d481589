//! The settings of a keyspace, and the types of their values.

mod copies;
mod forgetting;
mod notifications;
mod table;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::copies::{Copies, Home, NO_HOME};
pub use self::forgetting::{DefaultTtl, Evict};
pub use self::notifications::Notifications;
use crate::{ByteSize, Compression, Level, ReadRepairPolicy, keyspace_settings, mutant};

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

macro_rules! policy {
    ($(
        $(#[doc = $doc:literal])+
        $field:ident $(as $key:literal)?: $Type:ty = $default:expr $(, $min:expr => $max:expr)?;
        flag $flag:tt $(protocol $protocol:literal)?
    )+) => {
        /// The settings of one keyspace, on which all nodes agree.
        ///
        /// In a topology, `n` counts the copies in all data centres, and `copies` is empty if all are in `default`.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        pub struct KeyspacePolicy {
            $($(#[doc = $doc])+ pub $field: $Type,)+
        }

        impl Default for KeyspacePolicy {
            fn default() -> KeyspacePolicy {
                KeyspacePolicy { $($field: $default,)+ }
            }
        }
    };
}

keyspace_settings!(policy);

impl KeyspacePolicy {
    /// Whether concurrent writes are kept as siblings.
    pub fn has_siblings(&self) -> bool {
        self.conflict == ConflictPolicy::Siblings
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
