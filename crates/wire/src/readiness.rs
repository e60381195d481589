//! What a node reports so that its peers can send Redis clients to the right node.

use quorate_types::NodeId;
use serde::{Deserialize, Serialize};

/// Whether a node should get Redis clients. Only nodes that answer Sentinel clients or cluster clients report it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Readiness {
    /// Since when it has been ready without a break, wall milliseconds. It is raised above that of the nodes that were ready before.
    pub since_ms: Option<u64>,
    /// The lowest `since_ms` among itself and the peers that it reaches in its data centre, with that node.
    pub longest_ready: Option<(u64, NodeId)>,
    /// Whether its clients should leave, because it is drained, is cut off or refuses writes.
    pub is_unusable: bool,
    /// Where it answers Sentinel clients; may be empty.
    pub sentinel_addr: String,
}
