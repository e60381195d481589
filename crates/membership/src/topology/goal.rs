//! Applies a new goal. Every partition keeps its replicas; exchanges that don't lead to the new goal are cancelled.

use quorate_types::{DatacenterId, KeyspaceId, NodeId, PartitionId, TruncationMark};
use quorate_wire::{
    Goal, GoalChange, KeyspaceEntry, KeyspaceSpec, Layout, MemberState, PastChange, Place, Tags,
    TopologyMember, TopologyView,
};

use super::{Topology, moves};
use crate::rings::{Replication, Rings};
use crate::{Placement, TopologyInvalid};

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
        let rings = Rings::build(next.hash_seed, &next.members, &change.goal.keyspaces, &self.rings.all())?;
        self.set_keyspaces(&mut next, change, &rings);
        let lost_or_returned =
            next.members.iter().filter(|one| one.since == next.epoch && self.member(one.node).is_some());
        for node in lost_or_returned.map(|one| one.node).collect::<Vec<NodeId>>() {
            moves::reset_places_of(&mut next, &rings, node);
        }
        self.fence_aside(&mut next, &rings);
        self.fence_conversion(&mut next);
        moves::remove_unused(&mut next, &rings);
        self.record(&mut next, change, &rings);
        Ok(Topology::validated(next, &rings.all())?.with_entries(self.entries.clone()))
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

    fn set_keyspaces(&self, next: &mut TopologyView, change: &GoalChange, rings: &Rings) {
        // Each new layout: the index of the old one that it continues, and its copies and home.
        let mut layouts: Vec<(Option<usize>, Replication)> = Vec::new();
        next.keyspaces.clear();
        for spec in &change.goal.keyspaces {
            let (old, replication) = (self.keyspace(spec.id).map(|old| old.entry), Replication::of(spec));
            let alike = || self.targets.iter().position(|target| target.replication == replication);
            let layout =
                index_of(&mut layouts, (old.map(|old| usize::from(old.layout)).or_else(alike), replication));
            let recreated = next.dropped.remove(&spec.id).then_some(TruncationMark(change.time));
            let mut spec = spec.clone();
            let is_handed_over = std::mem::take(&mut spec.is_handed_over);
            next.keyspaces.push(KeyspaceEntry {
                layout,
                cleared: old.map_or(recreated, |old| old.cleared),
                was_sloppy: spec.policy.sloppy || (old.is_some_and(|old| old.was_sloppy) && !is_handed_over),
                spec,
            });
        }
        let layout = |(old, replication): (Option<usize>, Replication)| match old {
            Some(old) => self.rebased(old, &replication, rings, next),
            None => empty_layout(&replication),
        };
        next.layouts = layouts.into_iter().map(layout).collect();
        for dropped in self.keyspaces().filter(|old| spec_in(&change.goal, old.id()).is_none()) {
            next.dropped.insert(dropped.id());
            // A request for it must not be served by a later keyspace of the same name, nor the reverse.
            next.tags = Tags { first: None, base: self.hash };
        }
    }

    /// The old and the new id of the data centre that has another name in `next`, if there is one.
    fn renamed(&self, next: &TopologyView) -> Option<(DatacenterId, DatacenterId)> {
        let ids = |member: &TopologyMember| {
            Some((self.datacenter_of(member.node)?, DatacenterId::of_name(&member.datacenter)))
        };
        next.members.iter().filter_map(ids).find(|(old, new)| old != new)
    }

    /// The places of the layout with this index, relative to the goal of `next`.
    fn rebased(&self, index: usize, replication: &Replication, rings: &Rings, next: &TopologyView) -> Layout {
        let (old, new) = (&self.targets[index], rings.target(replication));
        let mut layout = Layout { n: replication.copies.total(), ..self.view.layouts[index].clone() };
        let renamed = self.renamed(next);
        let is_altered = old.replication != *replication || renamed.is_some();
        if !is_altered && rings.placement_hash == self.rings.placement_hash {
            return layout;
        }
        for partition in PartitionId::all() {
            let settled =
                || Place { replicas: old.replicas(partition).to_vec(), home: old.home, exchange: None };
            let Place { replicas, home, exchange } = layout.places.entry(partition).or_insert_with(settled);
            if let Some((_, to)) = renamed.filter(|(from, _)| *home == Some(*from)) {
                *home = Some(to);
            }
            let goal = new.replicas(partition);
            let leads_to_goal = |next: &[NodeId]| {
                next.iter().all(|node| replicas.contains(node) || goal.contains(node))
                    && replicas.iter().all(|node| next.contains(node) || !goal.contains(node))
                    && next.len() >= replicas.len()
            };
            if exchange.take_if(|exchange| is_altered || !leads_to_goal(&exchange.next)).is_some() {
                moves::mark_changed(&mut layout, partition, next.epoch);
            }
            moves::forget_if_at_goal(&mut layout, new, partition);
        }
        layout
    }

    /// Updates the history and what can be undone.
    fn record(&self, next: &mut TopologyView, change: &GoalChange, rings: &Rings) {
        let description = change.description.clone();
        let is_altered = |old: Placement<'_>| {
            spec_in(&change.goal, old.id())
                .is_some_and(|new| Replication::of(new) != Replication::of(old.spec()))
        };
        // The goal before a rename can't be restored: it has the old name.
        let is_rename = self.renamed(next).is_some();
        let moves_copies = !is_rename
            && (self.keyspaces().any(is_altered) || rings.placement_hash != self.rings.placement_hash);
        if moves_copies && self.is_balanced() {
            next.copies_moved_before = next.copies_moved;
        }
        if moves_copies && !change.is_undo {
            next.undo = Some((description.clone(), self.goal()));
        } else if change.is_undo || is_rename || (self.is_balanced() && !self.is_about_purges(change)) {
            next.undo = None;
        }
        if let Some((_, goal)) = &mut next.undo {
            goal.keyspaces.retain(|spec| !next.dropped.contains(&spec.id));
            goal.keyspaces.iter_mut().for_each(|spec| (spec.aside, spec.conversion) = (None, None));
        }
        next.history.push(PastChange { id: change.id, epoch: next.epoch, description });
        next.history.drain(..next.history.len().saturating_sub(HISTORY_MAX));
    }
}

/// Gives `view` these keyspaces, with all partitions where the ring places them.
pub(super) fn set_first_keyspaces(view: &mut TopologyView, keyspaces: Vec<KeyspaceSpec>) {
    let mut replications = Vec::new();
    let entry = |spec: KeyspaceSpec| {
        let layout = index_of(&mut replications, Replication::of(&spec));
        KeyspaceEntry { layout, cleared: None, was_sloppy: spec.policy.sloppy, spec }
    };
    view.keyspaces = keyspaces.into_iter().map(entry).collect();
    view.layouts = replications.iter().map(empty_layout).collect();
}

fn empty_layout(replication: &Replication) -> Layout {
    Layout { n: replication.copies.total(), ..Layout::default() }
}

fn spec_in(goal: &Goal, keyspace: KeyspaceId) -> Option<&KeyspaceSpec> {
    goal.keyspaces.get(goal.keyspaces.binary_search_by_key(&keyspace, |spec| spec.id).ok()?)
}

/// The index of `item` in `list`, to which it is added if it is new.
fn index_of<T: PartialEq>(list: &mut Vec<T>, item: T) -> u16 {
    let at = list.iter().position(|other| *other == item).unwrap_or(list.len());
    if at == list.len() {
        list.push(item);
    }
    at as u16
}
