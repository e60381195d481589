//! The lineage that a node names in its handshake.
//!
//! A lineage begins when a cluster is founded, or when all its nodes are restored from a backup. Nodes of two lineages may
//! have the same cluster name and the same members, but their data must never be merged.

use quorate_types::DiskId;
use serde::{Deserialize, Serialize};

/// The lineage of a node. It follows the `Hello` of a peer, or a `Welcome`, in the same frame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lineage {
    /// The name of the sender, for messages.
    pub node_name: String,
    /// The id of its lineage; `None` if its cluster is not founded yet.
    pub id: Option<u64>,
    /// If the lineage began with a restore: the lineage in which the backup was made.
    pub restored_from: Option<u64>,
    /// The sender's disk, if it replaces another one and is not registered yet.
    pub new_disk: Option<DiskId>,
    /// The disk that the sender's topology has registered for the receiver.
    pub receiver_disk: Option<DiskId>,
}

impl Lineage {
    /// Whether a client of the lineage `id` may use this node: it is of that lineage, was restored from it, or has none yet.
    pub fn continues(&self, id: u64) -> bool {
        self.id.is_none_or(|own| own == id) || self.restored_from == Some(id)
    }
}
