//! The wish of a request that keeps losing against other writes of its keys.

use bytes::Bytes;
use quorate_types::{KeyspaceId, NodeId};
use serde::{Deserialize, Serialize};

/// A request that may hold keys. The order is that of their ages, and the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holder {
    /// When it began, in milliseconds since 1970.
    pub since_ms: u64,
    /// Its coordinator.
    pub node: NodeId,
    /// Its number there.
    pub number: u64,
}

/// Asks a node to delay the writes of some keys that its clients send from now on. Nothing but progress depends on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The keys.
    pub keys: Vec<Bytes>,
    /// The request.
    pub holder: Holder,
    /// For how long at most, in milliseconds; 0 ends the hold.
    pub time_ms: u32,
}
