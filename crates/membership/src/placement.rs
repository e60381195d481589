//! The places of one keyspace's partitions.

use quorate_types::{DatacenterId, KeyspaceId, KeyspacePolicy, NodeId, PartitionId};
use quorate_wire::{Exchange, KeyspaceEntry, KeyspaceSpec, Layout, Place, PlaceId};

use crate::rings::Target;
use crate::{ReplicaSets, Topology};

/// A keyspace in one topology. Its methods panic for a partition that does not exist.
#[derive(Clone, Copy, Debug)]
pub struct Placement<'a> {
    /// The keyspace.
    pub entry: &'a KeyspaceEntry,
    layout: &'a Layout,
    target: &'a Target,
}

impl<'a> Placement<'a> {
    #[inline]
    pub(crate) fn new(topology: &'a Topology, entry: &'a KeyspaceEntry) -> Placement<'a> {
        Placement {
            entry,
            layout: &topology.view().layouts[usize::from(entry.layout)],
            target: topology.target(entry.layout),
        }
    }

    /// The keyspace's number.
    pub fn id(self) -> KeyspaceId {
        self.entry.spec.id
    }

    /// Its definition.
    #[inline]
    pub fn spec(self) -> &'a KeyspaceSpec {
        &self.entry.spec
    }

    /// Its settings.
    #[inline]
    pub fn policy(self) -> &'a KeyspacePolicy {
        &self.entry.spec.policy
    }

    /// The replica sets in which a request must reach its level.
    #[inline]
    pub fn replica_sets(self, partition: PartitionId) -> ReplicaSets<'a> {
        replica_sets(self.layout, self.target, partition)
    }

    /// The homes of the old and of the new replica set; the same twice if there is only one set.
    ///
    /// A home always has a replica in its set. `None` means that all replicas of the set count. While copies move, these may differ
    /// from the home in the keyspace's settings.
    #[inline]
    pub fn homes(self, partition: PartitionId) -> [Option<DatacenterId>; 2] {
        match self.layout.places.get(&partition) {
            None => [self.target.home; 2],
            Some(Place { home, exchange, .. }) => {
                [*home, exchange.as_ref().map_or(*home, |exchange| exchange.home)]
            }
        }
    }

    /// The nodes that have the data: during an exchange, the old set.
    pub fn replicas(self, partition: PartitionId) -> &'a [NodeId] {
        let (ReplicaSets::Settled(replicas) | ReplicaSets::Joint(replicas, _)) = self.replica_sets(partition);
        replicas
    }

    /// The nodes on which the partition belongs.
    pub fn goal(self, partition: PartitionId) -> &'a [NodeId] {
        self.target.replicas(partition)
    }

    /// Whether `node` has or is getting a copy.
    #[inline]
    pub fn is_held_by(self, partition: PartitionId, node: NodeId) -> bool {
        (self.layout.places.is_empty() && self.target.is_all_on(node))
            || self.replica_sets(partition).contains(node)
    }

    /// The epoch in which the replicas of `partition` last changed, or one of them got another disk; 0: never.
    pub fn changed(self, partition: PartitionId) -> u64 {
        self.layout.changed.get(usize::from(partition.0)).copied().unwrap_or(0)
    }

    /// Whether `node` is set aside in this keyspace, and has not yet been taken back.
    pub fn is_set_aside(self, node: NodeId) -> bool {
        self.entry.spec.aside.is_some_and(|aside| aside.node() == node)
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
    target: &'a Target,
    partition: PartitionId,
) -> ReplicaSets<'a> {
    match layout.places.get(&partition) {
        None => ReplicaSets::Settled(target.replicas(partition)),
        Some(Place { replicas, exchange: None, .. }) => ReplicaSets::Settled(replicas),
        Some(Place { replicas, exchange: Some(exchange), .. }) => {
            ReplicaSets::Joint(replicas, &exchange.next)
        }
    }
}
