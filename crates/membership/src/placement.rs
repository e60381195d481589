//! The places of one keyspace's partitions.

use quorate_ring::Ring;
use quorate_types::{KeyspaceId, KeyspacePolicy, NodeId, PartitionId};
use quorate_wire::{Exchange, KeyspaceEntry, Layout, Place, PlaceId};

use crate::{ReplicaSets, Topology};

/// A keyspace in one topology. Its methods panic for a partition that does not exist.
#[derive(Clone, Copy, Debug)]
pub struct Placement<'a> {
    /// The keyspace.
    pub entry: &'a KeyspaceEntry,
    layout: &'a Layout,
    ring: &'a Ring,
}

impl<'a> Placement<'a> {
    #[inline]
    pub(crate) fn new(topology: &'a Topology, entry: &'a KeyspaceEntry) -> Placement<'a> {
        Placement {
            entry,
            layout: &topology.view().layouts[usize::from(entry.layout)],
            ring: topology.ring(),
        }
    }

    /// The keyspace's number.
    pub fn id(self) -> KeyspaceId {
        self.entry.spec.id
    }

    /// Its settings.
    pub fn policy(self) -> KeyspacePolicy {
        self.entry.spec.policy
    }

    /// The replica sets in which a request must reach its level.
    #[inline]
    pub fn replica_sets(self, partition: PartitionId) -> ReplicaSets<'a> {
        replica_sets(self.layout, self.ring, partition)
    }

    /// The nodes that have the data: during an exchange, the old set.
    pub fn replicas(self, partition: PartitionId) -> &'a [NodeId] {
        let (ReplicaSets::Settled(replicas) | ReplicaSets::Joint(replicas, _)) = self.replica_sets(partition);
        replicas
    }

    /// The nodes on which the partition belongs.
    pub fn goal(self, partition: PartitionId) -> &'a [NodeId] {
        self.ring.replicas(partition, self.layout.n)
    }

    /// Whether `node` has or is getting a copy.
    #[inline]
    pub fn is_held_by(self, partition: PartitionId, node: NodeId) -> bool {
        self.replica_sets(partition).contains(node)
    }

    /// The epoch in which the replicas of `partition` last changed, or one of them got another disk; 0: never.
    pub fn changed(self, partition: PartitionId) -> u64 {
        self.layout.changed.get(usize::from(partition.0)).copied().unwrap_or(0)
    }

    /// The partitions that are not where they belong.
    pub fn misplaced(self) -> impl Iterator<Item = (PartitionId, &'a Place)> {
        self.layout.places.iter().map(|(partition, place)| (*partition, place))
    }

    /// The exchanges under way.
    pub fn exchanges(self) -> impl Iterator<Item = (PartitionId, &'a Exchange)> {
        self.misplaced().filter_map(|(partition, place)| Some((partition, place.exchange.as_ref()?)))
    }

    /// The name of a partition in a step that follows this topology.
    pub fn place_id(self, partition: PartitionId) -> PlaceId {
        PlaceId { layout: self.entry.layout, partition }
    }
}

#[inline]
pub(crate) fn replica_sets<'a>(
    layout: &'a Layout,
    ring: &'a Ring,
    partition: PartitionId,
) -> ReplicaSets<'a> {
    match layout.places.get(&partition) {
        None => ReplicaSets::Settled(ring.replicas(partition, layout.n)),
        Some(Place { replicas, exchange: None }) => ReplicaSets::Settled(replicas),
        Some(Place { replicas, exchange: Some(exchange) }) => ReplicaSets::Joint(replicas, &exchange.next),
    }
}
