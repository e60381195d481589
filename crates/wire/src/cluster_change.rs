//! All changes of members, data centres and keyspaces.

use serde::{Deserialize, Serialize};

use crate::keyspace::{PROTOCOL_QUOTAS, rows_from};
use crate::{Change, KeyspaceEdit, NodeSettings};

/// A [`Change`], or one of the changes that need protocol 6.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ClusterChange {
    /// A change that all releases know.
    Basic(Change),
    /// Adds nodes to a data centre. A new data centre holds nothing until a keyspace gets copies there.
    AddToDatacenter {
        /// The data centre.
        datacenter: String,
        /// The nodes.
        nodes: Vec<NodeSettings>,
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
    /// Creates a keyspace.
    CreateKeyspace {
        /// Its name.
        name: String,
        /// The settings that are not the default.
        edit: KeyspaceEdit,
    },
    /// Changes a keyspace.
    AlterKeyspace {
        /// Its name.
        name: String,
        /// The settings that change.
        edit: KeyspaceEdit,
    },
    /// Lets the nodes store the formats of their release, and refuse the nodes of older ones. It can't be undone.
    FinishUpgrade,
    /// Changes a user, on nodes that have `auth.shared`.
    #[doc(hidden)]
    User(Box<crate::UserChange>),
    /// Accepts that the last copies of some keys are lost, so that the status stops reporting it.
    AcceptLoss,
}

impl ClusterChange {
    /// Adds `nodes` to `datacenter`, or else to the only data centre of the cluster.
    pub fn add(nodes: Vec<NodeSettings>, datacenter: Option<&str>) -> ClusterChange {
        match datacenter {
            Some(datacenter) => ClusterChange::AddToDatacenter { datacenter: datacenter.to_owned(), nodes },
            None => Change::Add(nodes).into(),
        }
    }

    /// Whether it sets an entry of the topology, perhaps to the same value.
    #[doc(hidden)]
    pub fn sets_entries(&self) -> bool {
        matches!(self, ClusterChange::FinishUpgrade | ClusterChange::User(_))
    }

    /// All its fields as text, for logs and hashes. A change that older releases know has the same text there.
    pub fn details(&self) -> String {
        if let ClusterChange::User(user) = self {
            return format!("user {}: {:?}", user.name, user.edit);
        }
        if let Some(basic) = self.as_basic() {
            return format!("{basic:?}");
        }
        let text = format!("{self:?}").replace(", cache_bytes_max: None", "").replace(", serial: None", "");
        // The options of a protocol are left out if none of them is given.
        rows_from(PROTOCOL_QUOTAS).chunk_by(|(_, a), (_, b)| a == b).fold(text, |text, rows| {
            let absent: String = rows.iter().flat_map(|(key, _)| [", ", key, ": None"]).collect();
            text.replace(&absent, "")
        })
    }

    /// The same change for nodes before protocol 6, if they know it.
    pub fn as_basic(&self) -> Option<Change> {
        match self.clone() {
            ClusterChange::Basic(change) => Some(change),
            ClusterChange::CreateKeyspace { name, edit } => {
                Some(Change::CreateKeyspace { name, settings: edit.as_basic()? })
            }
            ClusterChange::AlterKeyspace { name, edit } => {
                Some(Change::AlterKeyspace { name, settings: edit.as_basic()? })
            }
            _ => None,
        }
    }
}

/// Changes of a keyspace's settings become the variants with a [`KeyspaceEdit`].
impl From<Change> for ClusterChange {
    fn from(change: Change) -> ClusterChange {
        match change {
            Change::CreateKeyspace { name, settings } => {
                ClusterChange::CreateKeyspace { name, edit: settings.into() }
            }
            Change::AlterKeyspace { name, settings } => {
                ClusterChange::AlterKeyspace { name, edit: settings.into() }
            }
            change => ClusterChange::Basic(change),
        }
    }
}

impl<T: Clone + Into<ClusterChange>> From<&T> for ClusterChange {
    fn from(change: &T) -> ClusterChange {
        change.clone().into()
    }
}
