//! Validates a topology that was received or read, so that nothing else has to.

use std::sync::Arc;

use quorate_ring::{Member, Ring};
use quorate_types::limits::REPLICAS_MAX;
use quorate_types::{NodeId, PARTITIONS, PartitionId};
use quorate_wire::{
    Exchange, KeyspaceEntry, KeyspaceSpec, Layout, MemberState, Place, TopologyMember, TopologyView,
};

use super::{EPOCH_FIRST, Topology};
use crate::TopologyInvalid;
use crate::fence::EPOCH_MAX;

impl Topology {
    /// The topology of `view`. Shares the ring `like` if it is the same; building one takes a millisecond.
    ///
    /// # Errors
    /// No sequence of steps leads to such a topology.
    pub fn of_view(view: TopologyView, like: Option<&Arc<Ring>>) -> Result<Topology, TopologyInvalid> {
        let ring = ring_of(&view, view.keyspaces.iter().map(|entry| &entry.spec), like)?;
        let topology = Topology::assembled(view, ring);
        if !topology.is_consistent() {
            return Err(TopologyInvalid::Epoch { epoch: topology.epoch() });
        }
        topology.misplaced().try_for_each(|(id, place)| topology.check_place(id.partition, place))?;
        if topology.voters.is_empty() { Err(TopologyInvalid::NoVoters) } else { Ok(topology) }
    }

    fn is_consistent(&self) -> bool {
        let TopologyView { epoch, members, keyspaces, layouts, .. } = &self.view;
        let has_layout = |entry: &KeyspaceEntry| {
            layouts.get(usize::from(entry.layout)).is_some_and(|layout| layout.n == entry.spec.policy.n)
        };
        let is_valid = |Layout { n, changed, .. }: &Layout| {
            (1..=REPLICAS_MAX).contains(n)
                && [0, PARTITIONS].contains(&changed.len())
                && changed.iter().all(|changed| changed <= epoch)
        };
        (EPOCH_FIRST..EPOCH_MAX).contains(epoch)
            && self.is_founded() == (*epoch > EPOCH_FIRST)
            && members.is_sorted_by(|a, b| a.node < b.node)
            && members.iter().all(|member| member.since <= *epoch)
            && keyspaces.is_sorted_by_key(|entry| entry.spec.id)
            && keyspaces.iter().all(has_layout)
            && layouts.len() <= keyspaces.len()
            && layouts.iter().all(is_valid)
    }

    fn check_place(&self, partition: PartitionId, place: &Place) -> Result<(), TopologyInvalid> {
        let Place { replicas, exchange } = place;
        let mut nodes = replicas.iter().chain(exchange.iter().flat_map(|exchange| &exchange.next));
        if let Some(&node) = nodes.find(|node| self.member(**node).is_none()) {
            return Err(TopologyInvalid::NodeUnknown { node });
        }
        let is_set = |set: &[NodeId]| {
            (1..=REPLICAS_MAX).contains(&set.len()) && (1..set.len()).all(|at| !set[..at].contains(&set[at]))
        };
        let is_exchange = |Exchange { next, pulling }: &Exchange| {
            is_set(next)
                && is_set(pulling)
                && next.iter().filter(|node| !replicas.contains(node)).count() <= 1
        };
        let is_valid =
            usize::from(partition.0) < PARTITIONS && is_set(replicas) && exchange.iter().all(is_exchange);
        if is_valid { Ok(()) } else { Err(TopologyInvalid::ReplicaSets { partition }) }
    }
}

/// The ring of the active members of `view`.
pub(super) fn ring_of<'a>(
    view: &TopologyView,
    keyspaces: impl Iterator<Item = &'a KeyspaceSpec>,
    like: Option<&Arc<Ring>>,
) -> Result<Arc<Ring>, TopologyInvalid> {
    let active = view.members.iter().filter(|member| member.state == MemberState::Active);
    let members: Vec<Member> = active.map(on_ring).collect();
    let keyspaces: Vec<_> = keyspaces.map(|spec| (spec.id, spec.policy.n)).collect();
    match like {
        Some(ring)
            if (ring.seed(), ring.members(), ring.keyspaces()) == (view.hash_seed, &members, &keyspaces) =>
        {
            Ok(Arc::clone(ring))
        }
        _ => Ok(Arc::new(Ring::build(view.hash_seed, &members, &keyspaces)?)),
    }
}

pub(crate) fn on_ring(member: &TopologyMember) -> Member {
    let TopologyMember { node, capacity, zone, vnodes, .. } = member;
    Member { id: *node, capacity: capacity.value(), zone: zone.clone(), tokens: vnodes.clone() }
}
