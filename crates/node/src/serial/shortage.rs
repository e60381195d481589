//! Decides whether a runner refuses the requests that add data.
//!
//! It does so only if some partition of its keyspace has a majority of live replicas, but no such majority with room. So a full
//! node counts as a dead one while the others suffice. Refusing pushes earlier would lose the jobs of schedulers, which pop a job
//! and then push it to another queue.

use quorate_membership::Topology;
use quorate_types::{BucketId, KeyspaceId, NodeId, PartitionId, Refusal};

use crate::context::Context;
use crate::peers::rooms::{NodeRoom, is_majority};
use crate::replica::LocalReplica;

/// The last result, because judging all partitions takes about a millisecond.
#[derive(Default)]
pub(super) struct Shortage {
    /// What it rests on: the epoch, the room of this node, the changes of the room of the peers, and the peers that are down.
    basis: Option<(u64, NodeRoom, u64)>,
    down: Vec<NodeId>,
    refusal: Option<Refusal>,
}

impl Shortage {
    /// Why requests that need more room are refused.
    pub(super) fn refusal(
        &mut self,
        cx: &Context,
        replica: &LocalReplica,
        keyspace: KeyspaceId,
    ) -> Option<Refusal> {
        let (topology, own, rooms) = (cx.topology.current(), replica.room(), cx.peers.rooms());
        if own == NodeRoom::Free && rooms.have_all_room() {
            return None;
        }
        let basis = Some((topology.epoch(), own, rooms.changes()));
        if self.basis != basis || !cx.peers.down().eq(self.down.iter().copied()) {
            let refusal = refusal(topology, keyspace, |node, partition| replica.room_of(cx, node, partition));
            *self = Shortage { basis, down: cx.peers.down().collect(), refusal };
        }
        self.refusal.clone()
    }
}

fn refusal(
    topology: &Topology,
    keyspace: KeyspaceId,
    room_of: impl Fn(NodeId, PartitionId) -> NodeRoom,
) -> Option<Refusal> {
    // Without a live majority there is none, and the requests that need the partition fail as unavailable.
    let room_of_best_majority = |partition| {
        [NodeRoom::Free, NodeRoom::MemoryFull, NodeRoom::DiskFull].into_iter().find(|room| {
            is_majority(topology, BucketId { keyspace, partition }, |node| room_of(node, partition) <= *room)
        })
    };
    match PartitionId::all().filter_map(room_of_best_majority).max()? {
        NodeRoom::Free | NodeRoom::Down => None,
        NodeRoom::MemoryFull => Some(Refusal::MemoryFull),
        NodeRoom::DiskFull => Some(Refusal::DiskFull),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_ring::{Member, Ring};
    use quorate_types::KeyspacePolicy;

    use super::*;
    use crate::peers::rooms::NodeRoom::{DiskFull, Down, Free, MemoryFull};

    const KEYSPACE: KeyspaceId = KeyspaceId(1);

    /// The nodes 0, 1 … with `n` copies of each partition.
    fn topology(nodes: usize, n: usize) -> Topology {
        let members: Vec<_> = (0..nodes).map(|k| Member::new(NodeId(k as u32), 1.0, None)).collect();
        let ring = Ring::build(1, &members, &[(KEYSPACE, n)]).unwrap();
        Topology::unnamed(
            Arc::new(ring),
            &[(KEYSPACE, KeyspacePolicy { n, ..KeyspacePolicy::default() })].into(),
        )
    }

    fn refusal_with(n: usize, rooms: &[NodeRoom]) -> Option<Refusal> {
        refusal(&topology(rooms.len(), n), KEYSPACE, |node, _| rooms[node.0 as usize])
    }

    #[test]
    fn growth_is_allowed_while_each_partition_has_a_majority_with_room() {
        assert_eq!(refusal_with(3, &[Free, DiskFull, Free]), None);
        assert_eq!(refusal_with(3, &[MemoryFull, Free, Free]), None);
        assert_eq!(refusal_with(5, &[MemoryFull, Down, Free, Free, Free]), None);
    }

    #[test]
    fn growth_is_refused_if_the_majority_of_any_partition_needs_a_full_node() {
        assert_eq!(refusal_with(1, &[DiskFull]), Some(Refusal::DiskFull));
        assert_eq!(refusal_with(2, &[Free, MemoryFull]), Some(Refusal::MemoryFull));
        assert_eq!(refusal_with(3, &[Free, Down, DiskFull]), Some(Refusal::DiskFull));
        assert_eq!(refusal_with(3, &[Free, DiskFull, MemoryFull]), Some(Refusal::MemoryFull));
        assert_eq!(refusal_with(3, &[DiskFull, DiskFull, Free, Free, Free]), Some(Refusal::DiskFull));
    }

    #[test]
    fn a_lost_majority_is_not_reported_as_a_full_disk() {
        assert_eq!(refusal_with(3, &[DiskFull, Down, Down]), None);
    }

    #[test]
    fn full_shards_of_two_nodes_stop_growth_only_if_they_share_a_partition() {
        let with_full_shards = |shards: [usize; 3]| {
            refusal(&topology(3, 3), KEYSPACE, |node, partition| {
                if partition.shard(4) == shards[node.0 as usize] { MemoryFull } else { Free }
            })
        };
        assert_eq!(with_full_shards([0, 1, 2]), None);
        assert_eq!(with_full_shards([0, 1, 1]), Some(Refusal::MemoryFull));
    }
}
