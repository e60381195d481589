//! The writes of all shards that other data centres have not acknowledged. Published messages wait for them.

use quorate_types::{Mono, NodeId};

use crate::mutex::Mutex;

/// For each shard, the last result of [`Shard::unacknowledged`](quorate_node::Shard::unacknowledged).
#[derive(Debug)]
pub(crate) struct Unacknowledged(Vec<Mutex<Vec<(NodeId, Mono)>>>);

impl Unacknowledged {
    pub(crate) fn new(shards: usize) -> Unacknowledged {
        Unacknowledged((0..shards).map(|_| Mutex::default()).collect())
    }

    /// A shard must call this before it passes on the answers to these writes.
    pub(crate) fn set(&self, shard: usize, writes: &[(NodeId, Mono)]) {
        writes.clone_into(&mut self.0[shard].lock());
    }

    /// The time of the oldest write that one of the nodes in a data centre lacks.
    pub(crate) fn oldest(&self, is_there: impl Fn(NodeId) -> bool) -> Option<Mono> {
        let of_shard = |writes: &Mutex<Vec<_>>| {
            writes.lock().iter().filter(|(node, _)| is_there(*node)).map(|&(_, time)| time).min()
        };
        self.0.iter().filter_map(of_shard).min()
    }
}
