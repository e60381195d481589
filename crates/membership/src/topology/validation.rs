//! Validates a topology that was received or read, so that nothing else has to.

use std::sync::Arc;

use quorate_ring::Ring;
use quorate_types::limits::COPIES_MAX;
use quorate_types::{DatacenterId, NodeId, PARTITIONS, PartitionId};
use quorate_wire::{Exchange, KeyspaceEntry, KeyspaceSpec, Layout, Place, TopologyView};

use super::{EPOCH_FIRST, Topology};
use crate::TopologyInvalid;
use crate::fence::EPOCH_MAX;
use crate::rings::{Replication, Rings};

impl Topology {
    /// The topology of `view`. Shares the ring `like` if it is the same; building one takes a millisecond.
    ///
    /// # Errors
    /// No sequence of steps leads to such a topology.
    pub fn of_view(view: TopologyView, like: Option<&Arc<Ring>>) -> Result<Topology, TopologyInvalid> {
        Topology::validated(view, like.as_slice())
    }

    /// The topology of `view`, which shares those of this one's rings that are the same.
    pub(crate) fn with_view(&self, view: TopologyView) -> Result<Topology, TopologyInvalid> {
        Topology::validated(view, &self.rings.all())
    }

    pub(super) fn validated(view: TopologyView, known: &[&Arc<Ring>]) -> Result<Topology, TopologyInvalid> {
        let keyspaces: Vec<KeyspaceSpec> = view.keyspaces.iter().map(|entry| entry.spec.clone()).collect();
        let rings = Rings::build(view.hash_seed, &view.members, &keyspaces, known)?;
        if !is_consistent(&view) {
            return Err(TopologyInvalid::Epoch { epoch: view.epoch });
        }
        let topology = Topology::assembled(view, Arc::new(rings));
        topology.misplaced().try_for_each(|(id, place)| topology.check_place(id.partition, place))?;
        if topology.voters.is_empty() { Err(TopologyInvalid::NoVoters) } else { Ok(topology) }
    }

    fn check_place(&self, partition: PartitionId, place: &Place) -> Result<(), TopologyInvalid> {
        let Place { replicas, home, exchange } = place;
        let mut nodes = replicas.iter().chain(exchange.iter().flat_map(|exchange| &exchange.next));
        if let Some(&node) = nodes.find(|node| self.member(**node).is_none()) {
            return Err(TopologyInvalid::NodeUnknown { node });
        }
        let is_set = |set: &[NodeId]| {
            (1..=COPIES_MAX).contains(&set.len()) && (1..set.len()).all(|at| !set[..at].contains(&set[at]))
        };
        let is_home =
            |home: Option<DatacenterId>, set: &[NodeId]| home.is_none_or(|home| self.is_partly_in(home, set));
        let is_exchange = |Exchange { next, pulling, home }: &Exchange| {
            is_set(next)
                && is_home(*home, next)
                && is_set(pulling)
                && next.iter().filter(|node| !replicas.contains(node)).count() <= 1
        };
        let is_valid = usize::from(partition.0) < PARTITIONS
            && is_set(replicas)
            && is_home(*home, replicas)
            && exchange.iter().all(is_exchange);
        if is_valid { Ok(()) } else { Err(TopologyInvalid::ReplicaSets { partition }) }
    }
}

fn is_consistent(view: &TopologyView) -> bool {
    let TopologyView { epoch, lineage, members, keyspaces, layouts, .. } = view;
    let has_layout = |entry: &KeyspaceEntry| {
        layouts.get(usize::from(entry.layout)).is_some_and(|layout| layout.n == entry.spec.policy.n)
    };
    let is_valid = |(index, Layout { changed, .. }): (usize, &Layout)| {
        let users = keyspaces.iter().filter(|entry| usize::from(entry.layout) == index);
        let mut replications = users.map(|entry| Replication::of(&entry.spec));
        replications.next().is_some_and(|first| replications.all(|other| other == first))
            && [0, PARTITIONS].contains(&changed.len())
            && changed.iter().all(|changed| changed <= epoch)
    };
    (EPOCH_FIRST..EPOCH_MAX).contains(epoch)
        && lineage.is_empty() == (*epoch == EPOCH_FIRST)
        && members.is_sorted_by(|a, b| a.node < b.node)
        && members.iter().all(|member| member.since <= *epoch)
        && keyspaces.is_sorted_by(|a, b| a.spec.id < b.spec.id)
        && keyspaces.iter().all(has_layout)
        && super::aside::is_consistent(view)
        && layouts.iter().enumerate().all(is_valid)
}
