//! Applies a new goal. Every partition keeps its replicas; exchanges that don't lead to the new goal are cancelled.

use quorate_ring::Ring;
use quorate_types::{NodeId, PartitionId, TruncationMark};
use quorate_wire::{
    GoalChange, KeyspaceEntry, KeyspaceSpec, Layout, MemberState, PastChange, Place, Tags, TopologyMember,
    TopologyView,
};

use super::{Topology, moves, validation};
use crate::TopologyInvalid;

/// The changes that a topology remembers, to recognise a repeated request.
const HISTORY_MAX: usize = 32;

impl Topology {
    /// The epoch of the last change of the goal; 0: none.
    pub fn last_change(&self) -> u64 {
        self.view.history.last().map_or(0, |change| change.epoch)
    }

    pub(super) fn with_goal(
        &self,
        mut next: TopologyView,
        change: &GoalChange,
    ) -> Result<Topology, TopologyInvalid> {
        if change.follows != self.last_change() {
            return Err(self.inapplicable());
        }
        next.members = self.members_after(&change.goal.members, next.epoch);
        let ring = validation::ring_of(&next, change.goal.keyspaces.iter(), Some(&self.ring))?;
        self.set_keyspaces(&mut next, change, &ring);
        let lost_or_returned =
            next.members.iter().filter(|one| one.since == next.epoch && self.member(one.node).is_some());
        for node in lost_or_returned.map(|one| one.node).collect::<Vec<NodeId>>() {
            moves::reset_places_of(&mut next, &ring, node);
        }
        moves::remove_unused(&mut next);
        self.record(&mut next, change, &ring);
        Topology::of_view(next, Some(&ring))
    }

    /// `wanted` with the registered disks. Members that it omits leave.
    fn members_after(&self, wanted: &[TopologyMember], epoch: u64) -> Vec<TopologyMember> {
        let omitted = self.members().iter().filter(|old| wanted.iter().all(|new| new.node != old.node));
        let leaving = omitted.map(|old| {
            let state = if old.state.is_lost() { MemberState::Lost } else { MemberState::Leaving };
            TopologyMember { state, vnodes: Vec::new(), ..old.clone() }
        });
        let mut members: Vec<TopologyMember> = wanted.iter().cloned().chain(leaving).collect();
        for member in &mut members {
            let old = self.member(member.node);
            member.disk = old.and_then(|old| old.disk);
            if member.disk.is_none() && member.state != MemberState::Active {
                member.state = MemberState::Lost;
            }
            let unchanged = old.filter(|old| old.state.is_lost() == member.state.is_lost());
            member.since = unchanged.map_or(epoch, |old| old.since);
        }
        members.sort_by_key(|member| member.node);
        members
    }

    fn set_keyspaces(&self, next: &mut TopologyView, change: &GoalChange, ring: &Ring) {
        // Each new layout: the index of the old one that it continues, and its `n`.
        let mut layouts: Vec<(Option<usize>, usize)> = Vec::new();
        next.keyspaces.clear();
        for spec in &change.goal.keyspaces {
            let (old, n) = (self.keyspace(spec.id).map(|old| old.entry), spec.policy.n);
            let alike = || self.view.layouts.iter().position(|layout| layout.n == n);
            let layout = index_of(&mut layouts, (old.map(|old| usize::from(old.layout)).or_else(alike), n));
            let recreated = next.dropped.remove(&spec.id).then_some(TruncationMark(change.time));
            next.keyspaces.push(KeyspaceEntry {
                spec: spec.clone(),
                layout,
                cleared: old.map_or(recreated, |old| old.cleared),
                was_sloppy: spec.policy.sloppy || old.is_some_and(|old| old.was_sloppy),
            });
        }
        let layout = |(old, n): (Option<usize>, usize)| match old {
            Some(old) => self.rebased(&self.view.layouts[old], n, ring, next.epoch),
            None => Layout { n, ..Layout::default() },
        };
        next.layouts = layouts.into_iter().map(layout).collect();
        for dropped in self.keyspaces().filter(|old| ring.n(old.id()).is_none()) {
            next.dropped.insert(dropped.id());
            // A request for it must not be served by a later keyspace of the same name, nor the reverse.
            next.tags = Tags { first: None, base: self.hash };
        }
    }

    /// The places of `old`, relative to another ring and `n`.
    fn rebased(&self, old: &Layout, n: usize, ring: &Ring, epoch: u64) -> Layout {
        let mut layout = Layout { n, ..old.clone() };
        if n == old.n && ring.placement_hash() == self.ring.placement_hash() {
            return layout;
        }
        for partition in PartitionId::all() {
            let settled =
                || Place { replicas: self.ring.replicas(partition, old.n).to_vec(), exchange: None };
            let Place { replicas, exchange } = layout.places.entry(partition).or_insert_with(settled);
            let goal = ring.replicas(partition, n);
            let leads_to_goal = |next: &[NodeId]| {
                next.iter().all(|node| replicas.contains(node) || goal.contains(node))
                    && replicas.iter().all(|node| next.contains(node) || !goal.contains(node))
                    && next.len() >= replicas.len()
            };
            if exchange.take_if(|exchange| n != old.n || !leads_to_goal(&exchange.next)).is_some() {
                moves::mark_changed(&mut layout, partition, epoch);
            }
            moves::forget_if_at_goal(&mut layout, ring, partition);
        }
        layout
    }

    /// Updates the history and what can be undone.
    fn record(&self, next: &mut TopologyView, change: &GoalChange, ring: &Ring) {
        let description = change.description.clone();
        let has_other_n = self.keyspaces().any(|old| ring.n(old.id()).is_some_and(|n| n != old.policy().n));
        let moves_copies = has_other_n || ring.placement_hash() != self.ring.placement_hash();
        if moves_copies && self.is_balanced() {
            next.copies_moved_before = next.copies_moved;
        }
        if moves_copies && !change.is_undo {
            next.undo = Some((description.clone(), self.goal()));
        } else if change.is_undo || self.is_balanced() {
            next.undo = None;
        }
        if let Some((_, goal)) = &mut next.undo {
            goal.keyspaces.retain(|spec| !next.dropped.contains(&spec.id));
        }
        next.history.push(PastChange { id: change.id, epoch: next.epoch, description });
        next.history.drain(..next.history.len().saturating_sub(HISTORY_MAX));
    }
}

/// Gives `view` these keyspaces, with all partitions where the ring places them.
pub(super) fn set_first_keyspaces(view: &mut TopologyView, keyspaces: Vec<KeyspaceSpec>) {
    let mut ns = Vec::new();
    let entry = |spec: KeyspaceSpec| {
        let layout = index_of(&mut ns, spec.policy.n);
        KeyspaceEntry { layout, cleared: None, was_sloppy: spec.policy.sloppy, spec }
    };
    view.keyspaces = keyspaces.into_iter().map(entry).collect();
    view.layouts = ns.into_iter().map(|n| Layout { n, ..Layout::default() }).collect();
}

/// The index of `item` in `list`, to which it is added if it is new.
fn index_of<T: PartialEq>(list: &mut Vec<T>, item: T) -> u16 {
    let at = list.iter().position(|other| *other == item).unwrap_or(list.len());
    if at == list.len() {
        list.push(item);
    }
    at as u16
}
