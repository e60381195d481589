//! How much more data a node can take.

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
