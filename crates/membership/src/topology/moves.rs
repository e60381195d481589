//! The exchanges that bring a partition to its goal, one new replica at a time.
//!
//! ```text
//!  settled(P) ── begun by the new replica ──► joint(P, Q) ── it has pulled from all of P ──► settled(Q)
//!      ▲─────────────── cancelled ───────────────┘
//! ```
//!
//! If Q is smaller than P, all of Q pull: a majority of P may contain no node of Q.
//! A lost replica stays in its set until another node replaces it, so a level never needs fewer nodes because of a loss.

use quorate_ring::Ring;
use quorate_types::{NodeId, PARTITIONS, PartitionId};
use quorate_wire::{Exchange, Layout, MemberState, Place, PlaceId, TopologyView};

use super::Topology;
use crate::placement::replica_sets;

impl Topology {
    /// The places that are not at their goal.
    pub fn misplaced(&self) -> impl Iterator<Item = (PlaceId, &Place)> {
        (0..).zip(&self.view.layouts).flat_map(|(layout, Layout { places, .. })| {
            places.iter().map(move |(&partition, place)| (PlaceId { layout, partition }, place))
        })
    }

    /// The exchange that `node` may begin in one of the places of [`Topology::misplaced`].
    pub fn next_exchange(&self, id: PlaceId, place: &Place, node: NodeId) -> Option<Exchange> {
        let n = self.view.layouts[usize::from(id.layout)].n;
        let (goal, replicas) = (self.ring.replicas(id.partition, n), &place.replicas);
        if place.exchange.is_some() || !goal.contains(&node) {
            return None;
        }
        let mut lost = replicas.iter().filter(|replica| self.is_lost(**replica));
        if !replicas.contains(&node) {
            let surplus =
                replicas.iter().find(|replica| replicas.len() >= goal.len() && !goal.contains(replica));
            let leaving = lost.next().or(surplus);
            let staying = replicas.iter().filter(|replica| Some(*replica) != leaving);
            return Some(Exchange { next: staying.copied().chain([node]).collect(), pulling: vec![node] });
        }
        if goal[0] != node || !goal.iter().all(|wanted| replicas.contains(wanted)) {
            return None;
        }
        let next: Vec<NodeId> = goal.iter().chain(lost).copied().take(n).collect();
        (next.len() < replicas.len()).then(|| Exchange { next, pulling: goal.to_vec() })
    }

    pub(super) fn advance(
        &self,
        next: &mut TopologyView,
        node: NodeId,
        pulled: &[PlaceId],
        begun: &[PlaceId],
    ) -> Option<()> {
        self.member(node)?.disk?;
        for &id in pulled {
            let layout = next.layouts.get_mut(usize::from(id.layout))?;
            let place = layout.places.get_mut(&id.partition)?;
            let pulling = &mut place.exchange.as_mut()?.pulling;
            pulling.remove(pulling.iter().position(|other| *other == node)?);
            let Some(finished) = place.exchange.take_if(|exchange| exchange.pulling.is_empty()) else {
                continue;
            };
            if !place.replicas.contains(&node) {
                next.copies_moved +=
                    next.keyspaces.iter().filter(|entry| entry.layout == id.layout).count() as u64;
            }
            place.replicas = finished.next;
            mark_changed(layout, id.partition, next.epoch);
            forget_if_at_goal(layout, &self.ring, id.partition);
        }
        for &id in begun {
            let layout = next.layouts.get_mut(usize::from(id.layout))?;
            let place = layout.places.get_mut(&id.partition)?;
            place.exchange = Some(self.next_exchange(id, place, node)?);
            mark_changed(layout, id.partition, next.epoch);
        }
        (pulled.len() + begun.len() > 0).then_some(())
    }
}

/// Cancels the exchanges that wait for the pulls of `node`. Returns whether there were any.
pub(super) fn cancel_pulls(view: &mut TopologyView, ring: &Ring, node: NodeId) -> bool {
    reset_where(view, ring, |layout, partition| {
        let exchange = layout.places.get(&partition).and_then(|place| place.exchange.as_ref());
        exchange.is_some_and(|exchange| exchange.pulling.contains(&node))
    })
}

/// The data of `node` is gone or is back: its earlier answers must not count, for requests or for pulls.
pub(super) fn reset_places_of(view: &mut TopologyView, ring: &Ring, node: NodeId) {
    reset_where(view, ring, |layout, partition| replica_sets(layout, ring, partition).contains(node));
}

/// Marks places as changed and cancels their exchanges. Returns whether there were such places.
fn reset_where(view: &mut TopologyView, ring: &Ring, is_one: impl Fn(&Layout, PartitionId) -> bool) -> bool {
    let mut has_reset = false;
    for layout in &mut view.layouts {
        for partition in PartitionId::all() {
            if is_one(layout, partition) {
                layout.places.entry(partition).and_modify(|place| place.exchange = None);
                mark_changed(layout, partition, view.epoch);
                forget_if_at_goal(layout, ring, partition);
                has_reset = true;
            }
        }
    }
    has_reset
}

pub(super) fn mark_changed(layout: &mut Layout, partition: PartitionId, epoch: u64) {
    layout.changed.resize(PARTITIONS, 0);
    layout.changed[usize::from(partition.0)] = epoch;
}

pub(super) fn forget_if_at_goal(layout: &mut Layout, ring: &Ring, partition: PartitionId) {
    let goal = ring.replicas(partition, layout.n);
    let is_at_goal = |Place { replicas, exchange }: &Place| {
        exchange.is_none() && replicas.len() == goal.len() && goal.iter().all(|node| replicas.contains(node))
    };
    if layout.places.get(&partition).is_some_and(is_at_goal) {
        layout.places.remove(&partition);
    }
}

/// Whether `node`, which is not on the ring, is still a replica.
pub(super) fn is_in_a_place(view: &TopologyView, node: NodeId) -> bool {
    view.layouts.iter().flat_map(|layout| layout.places.values()).any(|place| place.replicas.contains(&node))
}

/// Removes lost members that are replaced everywhere, and merges layouts that have become equal.
pub(super) fn remove_unused(view: &mut TopologyView) {
    let mut members = std::mem::take(&mut view.members);
    members.retain(|member| member.state != MemberState::Lost || is_in_a_place(view, member.node));
    view.members = members;
    let mut indexes = Vec::new();
    for layout in std::mem::take(&mut view.layouts) {
        let is_equal =
            |other: &Layout| other.n == layout.n && other.places.is_empty() && layout.places.is_empty();
        let at = view.layouts.iter().position(is_equal).unwrap_or(view.layouts.len());
        indexes.push(at as u16);
        let Some(Layout { changed, .. }) = view.layouts.get_mut(at) else {
            view.layouts.push(layout);
            continue;
        };
        changed.resize(PARTITIONS, 0);
        changed.iter_mut().zip(layout.changed).for_each(|(ours, theirs)| *ours = theirs.max(*ours));
    }
    view.keyspaces.iter_mut().for_each(|entry| entry.layout = indexes[usize::from(entry.layout)]);
}
