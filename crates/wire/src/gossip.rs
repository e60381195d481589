//! Gossip: heartbeats and addresses, passed on from member to member.

use quorate_types::{NodeId, Timestamp};
use serde::{Deserialize, Serialize};

/// The sender's table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Gossip {
    /// The newest heartbeat of each member.
    pub heartbeats: Vec<Heartbeat>,
    /// The addresses of each member. Left out of most messages.
    pub contacts: Vec<Contact>,
}

/// What a member last said about itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The member.
    pub node: NodeId,
    /// Its generation, or a larger number if an earlier process had that.
    pub incarnation: u64,
    /// Grows with each round of an incarnation.
    pub count: u64,
    /// The epoch of its topology.
    pub epoch: u64,
    /// It holds no older write as a stand-in, and will accept none. 0 if no keyspace was ever sloppy.
    pub handed_over_through: Timestamp,
    /// The members that it has not heard of for `replace_after`.
    pub missing: Vec<NodeId>,
}

/// The addresses of a member.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Contact {
    /// The member.
    pub node: NodeId,
    /// As in [`Heartbeat`]: the larger one wins.
    pub incarnation: u64,
    /// Where it listens.
    pub endpoints: Endpoints,
}

/// The addresses of a node, written as in its configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Endpoints {
    /// For nodes and native clients.
    pub addr: String,
    /// For Redis clients, with their levels; may be empty.
    pub resp_addr: String,
    /// For HTTP clients; may be empty.
    pub http_addr: String,
}
