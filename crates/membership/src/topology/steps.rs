//! How a step makes the next topology.

use std::sync::Arc;

use quorate_types::{DiskId, NodeId, Timestamp};
use quorate_wire::{Goal, GoalChange, MemberState, Step, Tags, TopologyView};
use xxhash_rust::xxh3::xxh3_64;

use super::{Topology, goal, moves};
use crate::TopologyInvalid;
use crate::lineage::RESTORED_FROM;
use crate::mutants::mutant;

/// A forced change skips at least this many epochs: more than the lost members can have decided without the others.
const FORCED_EPOCHS: u64 = 1_000_000;

impl Topology {
    /// The topology after `step`. O(partitions that must move); a change of the goal builds a ring.
    ///
    /// # Errors
    /// The step does not apply: this topology stays active.
    pub fn after(&self, step: &Step) -> Result<Topology, TopologyInvalid> {
        let mut next = TopologyView { epoch: self.epoch() + 1, ..self.view.clone() };
        let applied = match step {
            Step::Found(goal) if self.is_founded() => self.begin_lineage(&mut next, goal),
            Step::Found(goal) => return self.founded(next, goal),
            _ if !self.is_founded() => None,
            Step::Change(change) => return self.with_goal(next, change),
            Step::Admit { node, disk } => self.admit(&mut next, *node, *disk),
            Step::Move { node, pulled, begun } => self.advance(&mut next, *node, pulled, begun),
            Step::Cancel(node) => moves::cancel_pulls(&mut next, &self.rings, *node).then_some(()),
            Step::Leave(node) => self.may_leave(*node).then(|| next.members.retain(|one| one.node != *node)),
        };
        applied.ok_or_else(|| self.inapplicable())?;
        moves::remove_unused(&mut next, &self.rings);
        Ok(self.with_same_rings(next))
    }

    /// The topology after a change that no majority decided. It replaces every topology of the lineage before it, and
    /// conflicts with any other forced one.
    pub fn forced(&self, change: &GoalChange) -> Result<Topology, TopologyInvalid> {
        let epoch = (self.epoch() + FORCED_EPOCHS).next_multiple_of(FORCED_EPOCHS);
        let mut next = TopologyView { epoch, ..self.view.clone() };
        let id = self.hash ^ hash_of(&change.goal);
        next.lineage.push(id);
        next.tags = Tags { first: None, base: id };
        // Without the id and the time of the request, the same change through two nodes gives the same topology.
        self.with_goal(next, &GoalChange { id, is_undo: true, ..change.clone() })
    }

    /// The same members and keyspaces in the new lineage `id`. Nodes that have the same topology get the same result.
    ///
    /// Its list of lineages has no predecessor, because clients would then follow it as they follow a restore.
    pub(crate) fn separated(&self, id: u64) -> Topology {
        let (epoch, lineage, tags) = (self.epoch() + 1, vec![id], Tags { first: None, base: id });
        self.with_same_rings(TopologyView { epoch, lineage, tags, ..self.view.clone() })
    }

    fn with_same_rings(&self, view: TopologyView) -> Topology {
        Topology::assembled(view, Arc::clone(&self.rings)).with_entries(self.entries.clone())
    }

    /// Whether `node` is leaving and is the replica of no partition any more.
    pub fn may_leave(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(|one| one.state == MemberState::Leaving) && !self.voters.contains(&node)
    }

    /// A change of the goal that the members propose themselves, without an operator.
    pub(super) fn step_to(&self, goal: Goal, id: u64, description: String) -> Step {
        let follows = self.last_change();
        Step::Change(Box::new(GoalChange {
            id,
            follows,
            description,
            goal,
            is_undo: false,
            time: Timestamp(0),
        }))
    }

    pub(super) fn inapplicable(&self) -> TopologyInvalid {
        TopologyInvalid::Step { epoch: self.epoch() }
    }

    fn founded(&self, mut next: TopologyView, goal: &Goal) -> Result<Topology, TopologyInvalid> {
        // The disks make it unique, also among clusters with the same configuration.
        let id = hash_of(goal);
        (next.lineage, next.tags.base, next.members) = (vec![id], id, goal.members.clone());
        goal::set_first_keyspaces(&mut next, goal.keyspaces.clone());
        let next = self.with_view(next)?;
        let is_same = next.voters == self.voters && next.rings.placement_hash == self.rings.placement_hash;
        if is_same { Ok(next) } else { Err(self.inapplicable()) }
    }

    /// Registers the disks of `goal` in a new lineage. Applies only if every voter has a new one.
    fn begin_lineage(&self, next: &mut TopologyView, goal: &Goal) -> Option<()> {
        for &node in &self.voters {
            self.admit(next, node, goal.members.iter().find(|member| member.node == node)?.disk?)?;
        }
        // The disks make it unique, also among several restores of one backup.
        let id = hash_of(goal);
        next.lineage.splice(..0, [id, RESTORED_FROM]);
        next.tags = Tags { first: None, base: id };
        Some(())
    }

    fn admit(&self, next: &mut TopologyView, node: NodeId, disk: DiskId) -> Option<()> {
        let member =
            next.members.iter_mut().find(|member| member.node == node && member.disk != Some(disk))?;
        (member.disk, member.since) = (Some(disk), next.epoch);
        mutant!(AdmittedUnnoticed => return Some(()));
        moves::reset_places_of(next, &self.rings, node);
        Some(())
    }
}

fn hash_of(goal: &Goal) -> u64 {
    xxh3_64(&postcard::to_stdvec(goal).expect("memory suffices for a goal"))
}
