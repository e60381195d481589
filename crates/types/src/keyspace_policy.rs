//! The options of a keyspace: one table declares them, and two encodings keep the bytes that older nodes expect.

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

/// Declares [`KeyspacePolicy`] and [`KeyspaceSettings`]. Each row has a field, its default and its configuration key.
macro_rules! keyspace_options {
    ($($(#[$doc:meta])+ $field:ident: $type:ty = $default:expr, $key:literal;)*) => {
        /// How one keyspace is replicated, read and written.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(try_from = "Encoded", into = "Encoded")]
        pub struct KeyspacePolicy {
            $($(#[$doc])+ pub $field: $type,)*
        }

        impl Default for KeyspacePolicy {
            fn default() -> KeyspacePolicy {
                KeyspacePolicy { $($field: $default,)* }
            }
        }

        /// Fields of a [`KeyspacePolicy`]; `None`: the default, or unchanged.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(from = "EncodedSettings", into = "EncodedSettings")]
        pub struct KeyspaceSettings {
            $(#[doc = concat!("`", $key, "`.")] pub $field: Option<$type>,)*
        }

        impl KeyspaceSettings {
            /// The configuration keys of all options.
            pub const KEYS: &[&str] = &[$($key),*];

            /// Sets the option with the configuration key `key`. The error says what is wrong with `text`.
            pub fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
                match key {
                    $($key => self.$field = Some(text.parse::<$type>().map_err(|why| why.to_string())?),)*
                    _ => return Err(format!("a keyspace has no option {key}")),
                }
                Ok(())
            }

            /// The settings of `new` that differ from `old`; all if there is no `old`.
            pub fn between(old: Option<KeyspacePolicy>, new: KeyspacePolicy) -> KeyspaceSettings {
                KeyspaceSettings {
                    $($field: old.is_none_or(|old| old.$field != new.$field).then_some(new.$field),)*
                }
            }

            /// `policy` with these settings.
            pub fn applied_to(self, policy: KeyspacePolicy) -> KeyspacePolicy {
                KeyspacePolicy { $($field: self.$field.unwrap_or(policy.$field),)* }
            }

            /// The configuration key and the value of each.
            pub fn given(self) -> impl Iterator<Item = (&'static str, String)> {
                [$(self.$field.map(|value| ($key, value.to_string()))),*].into_iter().flatten()
            }

            /// Without the settings that `others` has.
            #[must_use]
            pub fn except(self, others: KeyspaceSettings) -> KeyspaceSettings {
                KeyspaceSettings { $($field: self.$field.filter(|_| others.$field.is_none()),)* }
            }
        }

        /// As in a configuration: `n = 5, write = ALL`.
        impl fmt::Display for KeyspaceSettings {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let given = self.given().map(|(key, value)| format!("{key} = {value}"));
                f.write_str(&given.collect::<Vec<_>>().join(", "))
            }
        }
    };
}

keyspace_options! {
    /// Replicas of a key.
    n: usize = 3, "n";
    /// The default level of reads.
    read_level: Level = Level::Quorum, "read";
    /// The default level of writes.
    write_level: Level = Level::Quorum, "write";
    /// How reads repair stale replicas. LINEARIZABLE reads always repair before they answer.
    read_repair: ReadRepairPolicy = ReadRepairPolicy::default(), "read_repair";
    /// Whether a replica that did not acknowledge a write gets a hint.
    hinted_handoff: bool = true, "hinted_handoff";
    /// Whether truncating it needs `force`.
    protect: bool = false, "protect";
    /// Whether other nodes stand in for replicas that are down, except at ALL and LINEARIZABLE.
    sloppy: bool = false, "sloppy";
    /// What becomes of concurrent writes.
    conflict: ConflictPolicy = ConflictPolicy::Lww, "conflict";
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
        Ok(Self { n, read_level, write_level, read_repair, hinted_handoff, protect, sloppy, conflict })
    }
}

type EncodedSettings =
    (Option<usize>, [Option<Level>; 2], Option<ReadRepairPolicy>, [Option<bool>; 2], LastSettings);

/// Without `conflict` these are the bytes of protocol 4, where `sloppy` is the last field.
#[derive(Serialize, Deserialize)]
enum LastSettings {
    None,
    Sloppy(bool),
    Conflict(Option<bool>, ConflictPolicy),
}

impl From<KeyspaceSettings> for EncodedSettings {
    fn from(it: KeyspaceSettings) -> EncodedSettings {
        let last = match it.conflict {
            Some(conflict) => LastSettings::Conflict(it.sloppy, conflict),
            None => it.sloppy.map_or(LastSettings::None, LastSettings::Sloppy),
        };
        (it.n, [it.read_level, it.write_level], it.read_repair, [it.hinted_handoff, it.protect], last)
    }
}

impl From<EncodedSettings> for KeyspaceSettings {
    fn from(encoded: EncodedSettings) -> KeyspaceSettings {
        let (n, [read_level, write_level], read_repair, [hinted_handoff, protect], last) = encoded;
        let (sloppy, conflict) = match last {
            LastSettings::None => (None, None),
            LastSettings::Sloppy(sloppy) => (Some(sloppy), None),
            LastSettings::Conflict(sloppy, conflict) => (sloppy, Some(conflict)),
        };
        Self { n, read_level, write_level, read_repair, hinted_handoff, protect, sloppy, conflict }
    }
}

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
