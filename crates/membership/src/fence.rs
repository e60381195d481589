//! Decides which requests a replica serves: the topology of the sender must still hold for the partition.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_types::PartitionId;

use crate::Topology;
use crate::mutants::mutant;

/// How many tags a replica remembers: a sender that is further behind gets the topology first.
const TAGS_KNOWN: usize = 64;

/// The active topology of a replica, and the tags of earlier ones.
#[derive(Clone, Debug)]
pub struct Fence {
    topology: Arc<Topology>,
    /// The hash of the replica's own ring, whose keyspaces may differ from a sender's.
    ring_hash: u64,
    /// Each tag with its first epoch, oldest first.
    tags: VecDeque<(u64, u64)>,
}

impl Fence {
    /// Starts with `topology` on a replica whose ring has `ring_hash`, without earlier ones.
    pub fn new(topology: Arc<Topology>, ring_hash: u64) -> Fence {
        let tags = VecDeque::from([(topology.tag_for(ring_hash), topology.epoch())]);
        Fence { topology, ring_hash, tags }
    }

    /// The tag of requests planned by the active topology.
    pub fn tag(&self) -> u64 {
        self.topology.tag_for(self.ring_hash)
    }

    /// The active topology.
    pub fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// Activates `topology`.
    pub fn advance(&mut self, topology: Arc<Topology>) {
        let tag = topology.tag_for(self.ring_hash);
        if self.tags.iter().all(|(known, _)| *known != tag) {
            self.tags.push_back((tag, topology.epoch()));
        }
        if self.tags.len() > TAGS_KNOWN {
            self.tags.pop_front();
        }
        self.topology = topology;
    }

    /// Whether to serve a request for `partition`, in a keyspace with `n` replicas, from a sender whose topology has
    /// `tag`: the replicas must not have changed since. Unknown tags, newer ones included, are refused.
    pub fn admits(&self, tag: u64, partition: PartitionId, n: usize) -> bool {
        let epoch = self.tags.iter().find(|(known, _)| *known == tag).map(|(_, epoch)| *epoch);
        mutant!(OlderServed => return epoch.is_some());
        epoch.is_some_and(|epoch| self.topology.changed(partition, n) <= epoch)
    }
}
