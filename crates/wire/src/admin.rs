//! Requests of operators that show or change members and keyspaces.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Capacity, KeyspaceEdit, PROTOCOL_MIN, UserChange};

/// The first protocol with [`Change::AcceptLoss`].
const PROTOCOL_LOSSES: u16 = 12;

/// A request about the topology. Any node answers it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "a request holds it in a box")]
pub enum Admin {
    /// The topology, the progress of moves, and the gossip table.
    Show,
    /// Plans or makes a change.
    Change {
        /// A random number. A request that is repeated with it, through any node, changes nothing more. A dry run
        /// has none.
        id: Option<u64>,
        /// The change.
        change: Change,
        /// Whether it is accepted even if the copies would not fit on a member.
        is_forced: bool,
    },
}

impl Admin {
    /// Asks what `change` would do.
    pub fn dry_run(change: Change) -> Admin {
        Admin::Change { id: None, change, is_forced: false }
    }

    /// Makes `change`.
    pub fn apply(id: u64, change: Change) -> Admin {
        Admin::Change { id: Some(id), change, is_forced: false }
    }

    /// The change that it plans or makes.
    pub fn change(&self) -> Option<&Change> {
        if let Admin::Change { change, .. } = self { Some(change) } else { None }
    }

    /// Its id, if it asks for a change to be made.
    pub fn id(&self) -> Option<u64> {
        if let Admin::Change { id, .. } = self { *id } else { None }
    }

    /// The same request without the check of the members' free disk space and memory.
    #[must_use]
    pub fn forced(self) -> Admin {
        match self {
            Admin::Show => Admin::Show,
            Admin::Change { id, change, .. } => Admin::Change { id, change, is_forced: true },
        }
    }

    /// Whether it is [forced](Admin::forced).
    pub fn is_forced(&self) -> bool {
        matches!(self, Admin::Change { is_forced: true, .. })
    }

    /// The oldest protocol in which a node can decode it.
    pub(crate) fn protocol_min(&self) -> u16 {
        match self.change() {
            Some(Change::CreateKeyspace { edit, .. } | Change::AlterKeyspace { edit, .. }) => {
                edit.protocol_min()
            }
            Some(Change::AcceptLoss) => PROTOCOL_LOSSES,
            _ => PROTOCOL_MIN,
        }
    }

    /// Whether it asks for a change to be made.
    pub fn applies(&self) -> bool {
        self.id().is_some()
    }
}

/// A change of members, data centres, keyspaces or users.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Change {
    /// Adds nodes, or makes leaving or lost members active again.
    Add {
        /// The nodes.
        nodes: Vec<NodeSettings>,
        /// Their data centre, unless the cluster has only one. A new one holds nothing until a keyspace gets copies
        /// there.
        datacenter: Option<String>,
    },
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
        edit: KeyspaceEdit,
    },
    /// Changes a keyspace.
    AlterKeyspace {
        /// Its name.
        name: String,
        /// The settings that change.
        edit: KeyspaceEdit,
    },
    /// Deletes a keyspace with its data.
    DropKeyspace {
        /// Its name.
        name: String,
        /// Whether it is dropped even if it is protected.
        is_forced: bool,
    },
    /// Gives a data centre another name. Nothing moves.
    RenameDatacenter {
        /// Its name.
        name: String,
        /// The new name.
        to: String,
    },
    /// Removes all members of a data centre, and the copies of all keyspaces there.
    RemoveDatacenter {
        /// Its name.
        name: String,
        /// Whether its data is gone, so that moves don't wait for it.
        is_lost: bool,
    },
    /// Lets the nodes store the formats of their release, and refuse the nodes of older ones. It can't be undone.
    FinishUpgrade,
    /// Changes a user, on nodes that have `auth.shared`.
    #[doc(hidden)]
    User(Box<UserChange>),
    /// Accepts that the last copies of some keys are lost, so that the status stops reporting it.
    AcceptLoss,
}

impl Change {
    /// Adds `nodes` to `datacenter`, or else to the only data centre of the cluster.
    pub fn add(nodes: Vec<NodeSettings>, datacenter: Option<&str>) -> Change {
        Change::Add { nodes, datacenter: datacenter.map(str::to_owned) }
    }

    /// Whether it sets an entry of the topology, perhaps to the same value.
    #[doc(hidden)]
    pub fn sets_entries(&self) -> bool {
        matches!(self, Change::FinishUpgrade | Change::User(_))
    }

    /// Its encoding, from which an id is hashed. No name of a field or variant is part of it.
    #[doc(hidden)]
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_stdvec(self).expect("every change has an encoding").into()
    }

    /// All its fields as text, for logs.
    pub fn details(&self) -> String {
        match self {
            Change::User(user) => format!("user {}: {:?}", user.name, user.edit),
            change => format!("{change:?}"),
        }
    }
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
