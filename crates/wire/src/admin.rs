//! Requests of operators that show or change members and keyspaces.

use quorate_types::KeyspaceSettings;
use serde::{Deserialize, Serialize};

use crate::{Capacity, ClusterChange, PROTOCOL_MIN};

/// The first protocol with [`ClusterChange::AcceptLoss`].
const PROTOCOL_LOSSES: u16 = 12;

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
    /// As `DryRun`, even if the copies would not fit on a member.
    ForcedDryRun(Change),
    /// As `Apply`, even if the copies would not fit on a member.
    ForcedApply {
        /// As in `Apply`.
        id: u64,
        /// The change.
        change: Change,
    },
    /// Plans or makes a change that the variants above can't express.
    Extended {
        /// As in `Apply`; `None` for a dry run.
        id: Option<u64>,
        /// The change.
        change: ClusterChange,
        /// Whether it is accepted even if the copies would not fit on a member.
        is_forced: bool,
    },
}

impl Admin {
    /// Asks what `change` would do, in the oldest protocol that can express it.
    pub fn dry_run(change: impl Into<ClusterChange>) -> Admin {
        let change = change.into();
        change.as_basic().map_or(Admin::Extended { id: None, change, is_forced: false }, Admin::DryRun)
    }

    /// Makes `change`, in the oldest protocol that can express it.
    pub fn apply(id: u64, change: impl Into<ClusterChange>) -> Admin {
        let change = change.into();
        match change.as_basic() {
            Some(change) => Admin::Apply { id, change },
            None => Admin::Extended { id: Some(id), change, is_forced: false },
        }
    }

    /// The change that it plans or makes.
    pub fn change(&self) -> Option<ClusterChange> {
        match self {
            Admin::Show => None,
            Admin::DryRun(change)
            | Admin::ForcedDryRun(change)
            | Admin::Apply { change, .. }
            | Admin::ForcedApply { change, .. }
            | Admin::Extended { change: ClusterChange::Basic(change), .. } => Some(change.into()),
            Admin::Extended { change, .. } => Some(change.clone()),
        }
    }

    /// Its id, if it asks for a change to be made.
    pub fn id(&self) -> Option<u64> {
        match *self {
            Admin::Show | Admin::DryRun(_) | Admin::ForcedDryRun(_) => None,
            Admin::Apply { id, .. } | Admin::ForcedApply { id, .. } => Some(id),
            Admin::Extended { id, .. } => id,
        }
    }

    /// The same request without the check of the members' free disk space and memory.
    #[must_use]
    pub fn forced(self) -> Admin {
        match self {
            Admin::DryRun(change) => Admin::ForcedDryRun(change),
            Admin::Apply { id, change } => Admin::ForcedApply { id, change },
            Admin::Extended { id, change, .. } => Admin::Extended { id, change, is_forced: true },
            other => other,
        }
    }

    /// Whether it is [forced](Admin::forced).
    pub fn is_forced(&self) -> bool {
        matches!(
            self,
            Admin::ForcedDryRun(_) | Admin::ForcedApply { .. } | Admin::Extended { is_forced: true, .. }
        )
    }

    /// The oldest protocol in which a node can decode it.
    pub(crate) fn protocol_min(&self) -> u16 {
        match self {
            Admin::Extended {
                change: ClusterChange::CreateKeyspace { edit, .. } | ClusterChange::AlterKeyspace { edit, .. },
                ..
            } => edit.options_protocol().unwrap_or(0).max(PROTOCOL_MIN),
            Admin::Extended { change: ClusterChange::AcceptLoss, .. } => PROTOCOL_LOSSES,
            _ => PROTOCOL_MIN,
        }
    }

    /// Whether it asks for a change to be made.
    pub fn applies(&self) -> bool {
        self.id().is_some()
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
    /// Declares these members lost without a majority. A data centre that loses all its members loses its copies too.
    Force(Vec<String>),
    /// Makes the copies of this member again elsewhere until it returns (`replace_after`).
    MarkAbsent(String),
    /// Creates a keyspace.
    CreateKeyspace {
        /// Its name.
        name: String,
        /// The settings that are not the default; `n` defaults to 3, or to fewer nodes if no other keyspace has 3.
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
