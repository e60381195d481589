//! What a watch needs from its shard, and what it asks the shard to do.

use std::time::Duration;

use quorate_membership::Topology;
use quorate_types::{NodeId, Now, PartitionId, TruncationMark};
use quorate_wire::ChangesAsk;

use super::holders::HoldersCache;
use crate::read::watched::WatchRead;
use crate::request::Liveness;

/// The surroundings of a watch during one call.
pub struct WatchContext<'a> {
    /// The time.
    pub now: Now,
    /// The node that serves the watch.
    pub node: NodeId,
    /// Its active topology.
    pub topology: &'a Topology,
    /// Which other nodes are alive.
    pub live: &'a dyn Liveness,
    /// The number of shards of each node, or 1 while that is unknown.
    pub shards_of: &'a dyn Fn(NodeId) -> u16,
    /// The last truncation of the keyspace that this node knows.
    pub mark: Option<TruncationMark>,
    /// The memory that the watch may use. Beyond that it handles one key at a time, and only while its watcher waits.
    pub bytes_max: usize,
    /// The memory that it could use if all watches needed theirs at once. It limits the first page of a pass, for which nothing
    /// is reserved because it is usually empty.
    pub bytes_assured: usize,
    /// How long a replica may keep a request when nothing changes. The cursor of an idle watch is up to this old.
    pub wait: Duration,
    /// The least time between the proof that all replicas have a deletion, and its purge.
    pub purge_delay: Duration,
    /// What the watches of the shard share.
    pub holders: &'a mut HoldersCache,
    /// Receives the effects.
    pub out: &'a mut Vec<WatchEffect>,
}

impl WatchContext<'_> {
    pub(super) fn is_alive(&self, node: NodeId) -> bool {
        (node == self.node || self.live.is_alive(node)) && !self.topology.is_lost(node)
    }
}

/// An action for the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchEffect {
    /// Send a message to a shard of a replica, which may be on this node.
    Ask {
        /// The replica.
        to: NodeId,
        /// A partition of that shard.
        partition: PartitionId,
        /// The number of the stream within this watch.
        stream: u32,
        /// The message.
        ask: ChangesAsk,
    },
    /// Read a key, and pass the result to [`Watch::on_read`](crate::Watch::on_read) with this number.
    Read(u64, WatchRead),
}
