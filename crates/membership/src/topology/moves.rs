//! The exchanges that bring a partition to its goal, one new replica at a time.
//!
//! ```text
//!  settled(P) ── begun by the new replica ──► joint(P, Q) ── it has pulled from all of P ──► settled(Q)
//!      ▲─────────────── cancelled ───────────────┘
//! ```
//!
//! A new replica replaces one of its own data centre, or none. When all new ones have arrived, one last exchange drops the surplus
//! replicas and changes the home. In that exchange all of Q pull, because a majority of P may contain no node that counts in Q.
//!
//! A lost replica stays in its set until another node replaces it, so a level never needs fewer nodes because of a loss.

use quorate_types::limits::COPIES_MAX;
use quorate_types::{NodeId, PARTITIONS, PartitionId, mutant};
use quorate_wire::{Exchange, Layout, MemberState, Place, PlaceId, TopologyView};

use super::Topology;
use crate::placement::replica_sets;
use crate::rings::{Replication, Rings, Target};

impl Topology {
    /// The places that are not at their goal.
    pub fn misplaced(&self) -> impl Iterator<Item = (PlaceId, &Place)> {
        (0..).zip(&self.view.layouts).flat_map(|(layout, Layout { places, .. })| {
            places.iter().map(move |(&partition, place)| (PlaceId { layout, partition }, place))
        })
    }

    /// The exchange that `node` may begin in one of the places of [`Topology::misplaced`].
    pub fn next_exchange(&self, id: PlaceId, place: &Place, node: NodeId) -> Option<Exchange> {
        let target = self.target(id.layout);
        let goal = target.replicas(id.partition);
        if place.exchange.is_some() || !goal.contains(&node) {
            return None;
        }
        if !place.replicas.contains(&node) {
            return self.exchange_adding(node, place, target, goal);
        }
        if goal[0] != node || !goal.iter().all(|wanted| place.replicas.contains(wanted)) {
            return None;
        }
        self.last_exchange(place, target, goal)
    }

    /// The exchange that makes `node` a replica.
    fn exchange_adding(
        &self,
        node: NodeId,
        place: &Place,
        target: &Target,
        goal: &[NodeId],
    ) -> Option<Exchange> {
        let (replicas, own) = (&place.replicas, self.datacenter_of(node));
        let lost_in = |datacenter| self.within(datacenter, replicas).find(|replica| self.is_lost(*replica));
        let has_enough = self.within(own, replicas).count() >= self.within(own, goal).count();
        let surplus = self.within(own, replicas).find(|replica| has_enough && !goal.contains(replica));
        let leaving = match lost_in(own).or(surplus) {
            None if replicas.len() == COPIES_MAX => Some(lost_in(None)?),
            leaving => leaving,
        };
        let staying = replicas.iter().copied().filter(|replica| Some(*replica) != leaving);
        let next: Vec<NodeId> = staying.chain([node]).collect();
        // When the set spreads to a second data centre, the first becomes its home. The same replicas count as before.
        let only = self.datacenter_of(replicas[0]).filter(|first| !self.is_partly_in(*first, replicas));
        let home = place.home.or(only.filter(|_| !target.has_global_quorum()));
        Some(Exchange {
            home: home.filter(|home| self.is_partly_in(*home, &next)),
            next,
            pulling: vec![node],
        })
    }

    /// The exchange that drops surplus replicas or changes the home, if the place needs one.
    fn last_exchange(&self, place: &Place, target: &Target, goal: &[NodeId]) -> Option<Exchange> {
        let mut next = goal.to_vec();
        let members = place.replicas.iter().filter_map(|replica| self.member(*replica));
        for lost in members.filter(|member| member.state.is_lost()) {
            let kept = self.within(self.datacenter_of(lost.node), &next).count();
            if kept < target.replication.copies.of(&lost.datacenter) {
                next.push(lost.node);
            }
        }
        (next.len() < place.replicas.len() || place.home != target.home).then(|| Exchange {
            next,
            pulling: goal.to_vec(),
            home: target.home,
        })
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
            (place.replicas, place.home) = (finished.next, finished.home);
            mark_changed(layout, id.partition, next.epoch);
            forget_if_at_goal(layout, self.target(id.layout), id.partition);
        }
        for &id in begun {
            let layout = next.layouts.get_mut(usize::from(id.layout))?;
            let place = layout.places.get_mut(&id.partition)?;
            let exchange = self.next_exchange(id, place, node)?;
            let (is_last, shrinks) =
                (place.replicas.contains(&node), exchange.next.len() < place.replicas.len());
            place.exchange = Some(exchange);
            mutant!(datacenters::HomeWithoutPull if is_last && !shrinks => layout.places.remove(&id.partition));
            mutant!(datacenters::ShrinkWithoutPull if shrinks => layout.places.remove(&id.partition));
            mark_changed(layout, id.partition, next.epoch);
        }
        (pulled.len() + begun.len() > 0).then_some(())
    }
}

/// Cancels the exchanges that wait for the pulls of `node`. Returns whether there were any.
pub(super) fn cancel_pulls(view: &mut TopologyView, rings: &Rings, node: NodeId) -> bool {
    reset_where(view, rings, |layout, _, partition| {
        let exchange = layout.places.get(&partition).and_then(|place| place.exchange.as_ref());
        exchange.is_some_and(|exchange| exchange.pulling.contains(&node))
    })
}

/// The data of `node` is gone or is back: its earlier answers must not count, for requests or for pulls.
pub(super) fn reset_places_of(view: &mut TopologyView, rings: &Rings, node: NodeId) {
    reset_where(view, rings, |layout, target, partition| {
        replica_sets(layout, target, partition).contains(node)
    });
}

/// Marks places as changed and cancels their exchanges. Returns whether there were such places.
fn reset_where(
    view: &mut TopologyView,
    rings: &Rings,
    is_one: impl Fn(&Layout, &Target, PartitionId) -> bool,
) -> bool {
    let mut has_reset = false;
    for (target, layout) in rings.targets_of(view).iter().zip(&mut view.layouts) {
        for partition in PartitionId::all() {
            if is_one(layout, target, partition) {
                layout.places.entry(partition).and_modify(|place| place.exchange = None);
                mark_changed(layout, partition, view.epoch);
                forget_if_at_goal(layout, target, partition);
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

pub(super) fn forget_if_at_goal(layout: &mut Layout, target: &Target, partition: PartitionId) {
    let goal = target.replicas(partition);
    let is_at_goal = |Place { replicas, home, exchange }: &Place| {
        exchange.is_none()
            && *home == target.home
            && replicas.len() == goal.len()
            && goal.iter().all(|node| replicas.contains(node))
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
pub(super) fn remove_unused(view: &mut TopologyView, rings: &Rings) {
    let mut members = std::mem::take(&mut view.members);
    members.retain(|member| member.state != MemberState::Lost || is_in_a_place(view, member.node));
    view.members = members;
    super::aside::forget_if_replaced(view);
    let (targets, mut kept, mut indexes) = (rings.targets_of(view), Vec::new(), Vec::new());
    for (layout, target) in std::mem::take(&mut view.layouts).into_iter().zip(&targets) {
        let is_equal = |(other, replication): (&Layout, &&Replication)| {
            **replication == target.replication && other.places.is_empty() && layout.places.is_empty()
        };
        let at = view.layouts.iter().zip(&kept).position(is_equal).unwrap_or(view.layouts.len());
        indexes.push(at as u16);
        let Some(Layout { changed, .. }) = view.layouts.get_mut(at) else {
            view.layouts.push(layout);
            kept.push(&target.replication);
            continue;
        };
        changed.resize(PARTITIONS, 0);
        changed.iter_mut().zip(layout.changed).for_each(|(ours, theirs)| *ours = theirs.max(*ours));
    }
    view.keyspaces.iter_mut().for_each(|entry| entry.layout = indexes[usize::from(entry.layout)]);
}
