//! Requests of operators that show or change members and keyspaces.

use quorate_types::{ConflictPolicy, KeyspacePolicy, Level, ReadRepairPolicy};
use serde::{Deserialize, Serialize};

use crate::Capacity;

/// A request about the topology. Any node answers it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Admin {
    /// The topology, the progress of moves, and the gossip table.
    Show,
    /// What a change would do.
    DryRun(Change),
    /// Makes a change.
    Apply {
        /// A random number. A request that is repeated with it, through any node, changes nothing more.
        id: u64,
        /// The change.
        change: Change,
    },
    /// As `DryRun`, even if the copies would not fit on a member. Needs [`PROTOCOL_ORDER`](crate::PROTOCOL_ORDER).
    ForcedDryRun(Change),
    /// As `Apply`, even if the copies would not fit on a member. Needs [`PROTOCOL_ORDER`](crate::PROTOCOL_ORDER).
    ForcedApply {
        /// As in `Apply`.
        id: u64,
        /// The change.
        change: Change,
    },
}

impl Admin {
    /// The same request without the check of the members' free disk space and memory.
    #[must_use]
    pub fn forced(self) -> Admin {
        match self {
            Admin::DryRun(change) => Admin::ForcedDryRun(change),
            Admin::Apply { id, change } => Admin::ForcedApply { id, change },
            other => other,
        }
    }

    /// Whether it is [forced](Admin::forced).
    pub fn is_forced(&self) -> bool {
        matches!(self, Admin::ForcedDryRun(_) | Admin::ForcedApply { .. })
    }

    /// Whether it asks for a change to be made.
    pub fn applies(&self) -> bool {
        matches!(self, Admin::Apply { .. } | Admin::ForcedApply { .. })
    }
}

/// A change of members or keyspaces.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Change {
    /// Adds nodes, or makes leaving or lost members active again.
    Add(Vec<NodeSettings>),
    /// Removes members.
    Remove {
        /// Their names.
        names: Vec<String>,
        /// Whether their data is gone: moves don't wait for them.
        is_lost: bool,
    },
    /// Gives all copies of a member to a new node.
    Replace {
        /// The member.
        name: String,
        /// The new node. Capacity and zone default to those of the member.
        with: NodeSettings,
        /// As in `Remove`.
        is_lost: bool,
    },
    /// Changes capacities or zones.
    Set(Vec<NodeSettings>),
    /// Restores the goal before the last change that moves copies.
    Undo,
    /// Declares these members lost without a majority.
    Force(Vec<String>),
    /// Makes the copies of this member again elsewhere until it returns (`replace_after`).
    MarkAbsent(String),
    /// Creates a keyspace.
    CreateKeyspace {
        /// Its name.
        name: String,
        /// The settings that are not the default; `n` defaults to 3, or the number of nodes if that is less.
        settings: KeyspaceSettings,
    },
    /// Changes a keyspace.
    AlterKeyspace {
        /// Its name.
        name: String,
        /// The settings that change.
        settings: KeyspaceSettings,
    },
    /// Deletes a keyspace with its data.
    DropKeyspace {
        /// Its name.
        name: String,
        /// Whether it is dropped even if it is protected.
        is_forced: bool,
    },
}

/// The settings of a node; `None`: the default, or unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeSettings {
    /// Its name.
    pub name: String,
    /// Its address, until it reports one itself.
    pub addr: Option<String>,
    /// Its share relative to the others'. The default for a new node is their average.
    pub capacity: Option<Capacity>,
    /// Its zone; empty: none.
    pub zone: Option<String>,
}

impl NodeSettings {
    /// Only a name.
    pub fn named(name: &str) -> NodeSettings {
        NodeSettings { name: name.to_owned(), ..NodeSettings::default() }
    }
}

macro_rules! keyspace_settings {
    ($($field:ident: $type:ty = $key:literal,)*) => {
        /// Fields of a [`KeyspacePolicy`]; `None`: the default, or unchanged.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(from = "EncodedSettings", into = "EncodedSettings")]
        pub struct KeyspaceSettings {
            $(#[doc = concat!("`", $key, "`.")] pub $field: Option<$type>,)*
        }

        impl KeyspaceSettings {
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
        impl std::fmt::Display for KeyspaceSettings {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let given = self.given().map(|(key, value)| format!("{key} = {value}"));
                f.write_str(&given.collect::<Vec<_>>().join(", "))
            }
        }
    };
}

keyspace_settings! {
    n: usize = "n",
    read_level: Level = "read",
    write_level: Level = "write",
    read_repair: ReadRepairPolicy = "read_repair",
    hinted_handoff: bool = "hinted_handoff",
    protect: bool = "protect",
    sloppy: bool = "sloppy",
    conflict: ConflictPolicy = "conflict",
}

#[derive(Serialize, Deserialize)]
struct EncodedSettings(
    Option<usize>,
    [Option<Level>; 2],
    Option<ReadRepairPolicy>,
    [Option<bool>; 2],
    LastSettings,
);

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
        EncodedSettings(
            it.n,
            [it.read_level, it.write_level],
            it.read_repair,
            [it.hinted_handoff, it.protect],
            last,
        )
    }
}

impl From<EncodedSettings> for KeyspaceSettings {
    fn from(encoded: EncodedSettings) -> KeyspaceSettings {
        let EncodedSettings(n, [read_level, write_level], read_repair, [hinted_handoff, protect], last) =
            encoded;
        let (sloppy, conflict) = match last {
            LastSettings::None => (None, None),
            LastSettings::Sloppy(sloppy) => (Some(sloppy), None),
            LastSettings::Conflict(sloppy, conflict) => (sloppy, Some(conflict)),
        };
        KeyspaceSettings {
            n,
            read_level,
            write_level,
            read_repair,
            hinted_handoff,
            protect,
            sloppy,
            conflict,
        }
    }
}
