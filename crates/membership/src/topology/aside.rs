//! Sets a member aside, so that the other replicas can purge deleted keys while it is down.
//!
//! ```text
//!  none ── proposed by any member ──► away ── by the member itself ──► returning ── it has caught up ──► none
//!                                      ▲──────────── it is down again ─────┘
//! ```
//!
//! The member keeps its vote on topologies and its place in the size of each quorum. So every majority that includes it also
//! includes a replica that takes part in the proofs, and a proof gives a write of that majority to all of these.
//!
//! Invariants:
//! - no copy that has missed a proof is read together with one that has purged by it;
//! - at most one member is set aside, and it has the same state in all keyspaces that name it.

use quorate_types::{BucketId, KeyspaceId, NodeId, PartitionId, mutant};
use quorate_wire::{Aside, GoalChange, KeyspaceSpec, MemberState, Step, Tags, TopologyView};

use super::{Topology, moves};
use crate::rings::Rings;
use crate::{Placement, ReplicaSets};

impl Topology {
    /// The member that is set aside in some keyspaces. O(keyspaces).
    pub fn aside(&self) -> Option<Aside> {
        states(&self.view).next()
    }

    /// Whether the other replicas of `bucket` may purge it without `node` now.
    pub fn may_purge_without(&self, bucket: BucketId, node: NodeId) -> bool {
        self.keyspace(bucket.keyspace).is_some_and(|keyspace| {
            keyspace.spec().aside == Some(Aside::Away(node))
                && keyspace.spec().purges_by_majority()
                && self.do_others_suffice(keyspace, bucket.partition, node)
        })
    }

    /// Whether `keyspace` would be purged without `node` if that were set aside.
    pub fn may_set_aside(&self, keyspace: Placement<'_>, node: NodeId) -> bool {
        keyspace.spec().purges_by_majority() && self.could_set_aside(keyspace, node)
    }

    /// The same if the operator allowed it. One partition that does not move stands for all.
    pub fn could_set_aside(&self, keyspace: Placement<'_>, node: NodeId) -> bool {
        let is_held = |partition: &PartitionId| matches!(keyspace.replica_sets(*partition), ReplicaSets::Settled(replicas) if replicas.contains(&node));
        PartitionId::all()
            .find(is_held)
            .is_some_and(|partition| self.do_others_suffice(keyspace, partition, node))
    }

    /// Whether the replicas other than `node` have every write that the keyspace promises to keep.
    pub(crate) fn do_others_suffice(
        &self,
        keyspace: Placement<'_>,
        partition: PartitionId,
        node: NodeId,
    ) -> bool {
        if keyspace.entry.was_sloppy || keyspace.policy().has_siblings() {
            return false;
        }
        let ReplicaSets::Settled(replicas) = keyspace.replica_sets(partition) else { return false };
        let [home, _] = keyspace.homes(partition);
        let are_others_majority = |datacenter| {
            let counted = || self.within(datacenter, replicas);
            2 * counted().filter(|other| *other != node).count() > counted().count()
        };
        // Otherwise ordinary writes could be lost. A serial keyspace needs a majority at every level.
        let acknowledges_alone = !keyspace.spec().is_serial()
            && self.is_met_by(keyspace.spec().write_level(), home, replicas, |other| other == node);
        replicas.contains(&node)
            && are_others_majority(None)
            && are_others_majority(home)
            && !acknowledges_alone
    }

    /// Whether a replica that goes from `older` to this topology must forget the proofs by which it has not purged yet.
    ///
    /// A returning member learns only of the purges that its sources have logged. After a later purge, it could keep a deletion
    /// that the others will never accept. The same holds if a source is lost after it has passed its mark on.
    pub fn voids_proofs_of(&self, older: &Topology) -> bool {
        let last_disk_change =
            |topology: &Topology| topology.members().iter().map(|member| member.since).max();
        let is_returning = self.aside().is_some_and(|aside| !aside.is_away());
        !self.has_same_aside_as(older) || (is_returning && last_disk_change(self) != last_disk_change(older))
    }

    /// Whether the same member is set aside in the same keyspaces, and has the same state.
    pub fn has_same_aside_as(&self, other: &Topology) -> bool {
        let state = |keyspace: Placement<'_>| Some((keyspace.id(), keyspace.spec().aside?));
        self.keyspaces().filter_map(state).eq(other.keyspaces().filter_map(state))
    }

    /// The step that sets `node` aside in `keyspaces`, and in those that name it already.
    ///
    /// # Panics
    /// Another member is set aside.
    pub fn step_setting_aside(&self, node: NodeId, keyspaces: &[KeyspaceId]) -> Step {
        assert!(
            self.aside().is_none_or(|aside| aside.node() == node),
            "{:?} is set aside, and not {node}",
            self.aside()
        );
        let is_listed = |spec: &KeyspaceSpec| spec.aside.is_some() || keyspaces.contains(&spec.id);
        self.step_editing(&format!("set {} aside", self.name_of(node)), is_listed, |spec| {
            spec.aside = Some(Aside::Away(node));
        })
    }

    /// The step by which the member that is set aside leaves the state `aside`: it returns, or it has caught up.
    pub fn step_after(&self, aside: Aside) -> Step {
        let (name, next) =
            (self.name_of(aside.node()), aside.is_away().then_some(Aside::Returning(aside.node())));
        let what = if aside.is_away() { format!("let {name} catch up") } else { format!("take {name} back") };
        self.step_editing(&what, |spec| spec.aside.is_some(), |spec| spec.aside = next)
    }

    /// The step after which the purges of `keyspaces`, which were sloppy, don't wait for stand-ins.
    pub fn step_ending_stand_ins(&self, keyspaces: &[KeyspaceId]) -> Step {
        self.step_editing(
            "end stand-ins",
            |spec| keyspaces.contains(&spec.id),
            |spec| spec.is_handed_over = true,
        )
    }

    pub(crate) fn name_of(&self, node: NodeId) -> &str {
        self.member(node).map_or("", |member| &member.name)
    }

    fn step_editing(
        &self,
        what: &str,
        is_edited: impl Fn(&KeyspaceSpec) -> bool,
        edit: impl Fn(&mut KeyspaceSpec),
    ) -> Step {
        let (mut goal, mut names) = (self.goal(), Vec::new());
        for spec in goal.keyspaces.iter_mut().filter(|spec| is_edited(spec)) {
            edit(spec);
            names.push(spec.name.clone());
        }
        let description = match &names[..] {
            [name] => format!("{what} in keyspace {name}"),
            _ => format!("{what} in {} keyspaces", names.len()),
        };
        self.step_to(goal, self.hash, description)
    }

    /// Whether `change` comes from one of the steps above, and not from an operator.
    pub(super) fn is_about_purges(&self, change: &GoalChange) -> bool {
        let is_edited = |spec: &KeyspaceSpec| spec.is_handed_over || spec.aside != self.aside_in(spec.id);
        change.goal.keyspaces.iter().any(is_edited)
    }

    fn aside_in(&self, keyspace: KeyspaceId) -> Option<Aside> {
        self.keyspace(keyspace)?.spec().aside
    }

    /// Ends the requests of earlier epochs, if `next` sets a member aside or lets it return.
    pub(super) fn fence_aside(&self, next: &mut TopologyView, rings: &Rings) {
        let new_state = |spec: &KeyspaceSpec| spec.aside.filter(|new| Some(*new) != self.aside_in(spec.id));
        let Some(aside) = next.keyspaces.iter().find_map(|entry| new_state(&entry.spec)) else { return };
        mutant!(aside::NoFence if aside.is_away() => return);
        // The replicas of a proof, and those of a transfer, must all know this state.
        moves::reset_places_of(next, rings, aside.node());
        mutant!(aside::AsideIsAsked => return);
        // The member may still run, and would answer requests of any later epoch. It does not recognise the new tags until it
        // has this topology, and from then on it knows that its copies are outdated.
        if aside.is_away() {
            next.tags = Tags { first: None, base: self.hash };
        }
    }
}

/// Ends the state of a member that is a replica of nothing any more. It drops its copies before any partition may move back to it.
pub(super) fn forget_if_replaced(view: &mut TopologyView) {
    let is_replica = |aside: Aside| {
        let is_active =
            view.members.iter().any(|one| one.node == aside.node() && one.state == MemberState::Active);
        is_active || moves::is_in_a_place(view, aside.node())
    };
    let is_replaced = states(view).next().is_some_and(|aside| !is_replica(aside));
    if is_replaced {
        view.keyspaces.iter_mut().for_each(|entry| entry.spec.aside = None);
    }
}

/// Whether all keyspaces that name a member agree.
pub(super) fn is_consistent(view: &TopologyView) -> bool {
    let first = states(view).next();
    states(view).all(|aside| Some(aside) == first)
}

fn states(view: &TopologyView) -> impl Iterator<Item = Aside> {
    view.keyspaces.iter().filter_map(|entry| entry.spec.aside)
}
