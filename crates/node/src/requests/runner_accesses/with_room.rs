//! Leaves full peers out of the reads and the commits of a runner.
//!
//! A full replica has refused values, so a read that asks it would need a repair, and commits would use up its last disk space.
//! Only the first plan of a request leaves it out. If that fails, the coordinator asks all live replicas.

use std::time::Duration;

use quorate_coordinator::Liveness;
use quorate_membership::Topology;
use quorate_types::{BucketId, Mono, NodeId, PartitionId};

use crate::peers::Peers;
use crate::peers::rooms::{NodeRoom, is_majority};

/// The peers, of which those without room for a partition count as down.
pub(super) struct PeersWithRoom<'a> {
    peers: &'a Peers,
    partition: PartitionId,
}

impl<'a> PeersWithRoom<'a> {
    /// `None` unless a replica of `bucket` is full, and the others are a majority.
    pub(super) fn of(peers: &'a Peers, topology: &Topology, bucket: BucketId) -> Option<PeersWithRoom<'a>> {
        if peers.rooms().have_all_room() {
            return None;
        }
        let with_room = PeersWithRoom { peers, partition: bucket.partition };
        let mut replicas = topology.keyspace(bucket.keyspace)?.replica_sets(bucket.partition).replicas();
        let is_any_full = replicas.any(|node| peers.room_of(node, bucket.partition).is_full());
        (is_any_full && is_majority(topology, bucket, |node| with_room.is_alive(node))).then_some(with_room)
    }
}

impl Liveness for PeersWithRoom<'_> {
    fn is_alive(&self, node: NodeId) -> bool {
        self.peers.room_of(node, self.partition) == NodeRoom::Free
    }

    fn takes_rounds(&self, topology: &Topology) -> bool {
        self.peers.takes_rounds(topology)
    }

    fn distance_max(&self) -> Duration {
        self.peers.distance_max()
    }

    fn sync_time(&self, topology: &Topology, bucket: BucketId) -> Duration {
        self.peers.sync_time_of(topology, bucket, |node| self.is_alive(node))
    }

    fn queued_until(&self, node: NodeId, partition: PartitionId, sent: Mono) -> Option<Mono> {
        self.peers.queued_until(node, partition, sent)
    }

    fn read_p99(&self, node: NodeId) -> Option<Duration> {
        self.peers.read_p99(node)
    }
}
