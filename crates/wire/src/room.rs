//! How much more data a node can take, and which peers it can't reach.

use quorate_types::{KeyspaceId, NodeId, TruncationMark};
use serde::{Deserialize, Serialize};

/// The free memory and disk space of a node, as one of its shards reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// Whether that shard has no memory for new keys of clients.
    pub is_memory_full: bool,
    /// The memory that is left for copies which move to the node; `None` if it has no limit.
    pub memory_bytes: Option<u64>,
    /// The disk space that is left for them; `None` if it is unknown.
    pub disk_bytes: Option<u64>,
}

/// What a shard or a node holds of a keyspace that has a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaPart {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Its last truncation at the time of these counts.
    pub mark: Option<TruncationMark>,
    /// The bytes that count for the quota.
    pub bytes: u64,
    /// The keys that do.
    pub keys: u64,
    /// The copies of partitions in which they were counted.
    pub partitions: u64,
}

/// What decides whether serial keyspaces rely on a node, besides its [`Room`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Health {
    /// Whether its disk refuses values. [`Room::disk_bytes`] is 0 earlier, because moves must leave a margin.
    pub is_disk_full: bool,
    /// The members that count as down at the shard that reports.
    pub unreached: Vec<NodeId>,
}

impl Health {
    /// The report of a node that has disk space.
    pub fn new(unreached: Vec<NodeId>) -> Health {
        Health { is_disk_full: false, unreached }
    }
}
