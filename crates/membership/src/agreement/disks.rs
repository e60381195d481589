//! The state of disks in the agreement: which partitions the local one lacks, and up to where all logs were durable.
//!
//! Both are saved with the rest of the state, so that a disk and what it lacks are recorded together.

use std::sync::Arc;

use quorate_types::{DiskId, NodeId, PartitionId, mutant};
use quorate_wire::{DiskMark, Step};

use super::{Agreement, Effect};
use crate::topology::EPOCH_FIRST;
use crate::{PartitionSet, Topology, TopologyInvalid};

impl Agreement {
    /// The partitions that are incomplete here because this disk replaced another one. If the cluster is not founded:
    /// those that would be if it turned out to be founded with another disk.
    pub fn behind(&self) -> &Arc<PartitionSet> {
        &self.state.behind
    }

    /// The disk that `node` has by its own word.
    pub fn reported_disk(&self, node: NodeId) -> Option<DiskId> {
        if node == self.node {
            return Some(self.disk());
        }
        self.announced.get(&node).or(self.state.marks.get(&node)).map(|mark| mark.disk)
    }

    /// The last report of `peer` about its registered disk, or about any disk if there was no such report.
    pub fn last_mark_of(&self, peer: NodeId) -> Option<DiskMark> {
        self.state.marks.get(&peer).copied()
    }

    /// The disk of `node`: by the topology or, before the founding, by a proposal that this node accepted and that
    /// may have been decided. `None`: this node has no sign that the cluster is founded.
    ///
    /// The founding needs every member's acceptance: if it was decided, every surviving disk has recorded that.
    pub fn recorded(&self, node: NodeId) -> Option<DiskId> {
        let named = |step: &Step| match step {
            Step::Found(goal) => goal.members.iter().find(|member| member.node == node)?.disk,
            _ => None,
        };
        let accepted = || self.state.acceptor.accepted.as_ref().and_then(|(_, decree)| named(&decree.step));
        self.topology().member(node)?.disk.or_else(accepted)
    }

    /// `node`, which may be this one, reported up to where its log is durable. That stays in memory until the next save.
    pub fn on_mark(&mut self, node: NodeId, mark: DiskMark) {
        let known = self.last_mark_of(node);
        // The peer may end before it has saved its new disk id, or get the old copy once more. Until another disk is registered, only
        // the mark of the registered one would expose that.
        let mut is_needed = known.is_some_and(|known| {
            known.disk != mark.disk && Some(known.disk) == self.topology().disk_of(node)
        });
        mutant!(old_disks::MarkOfOldDiskDropped => is_needed = false);
        if is_needed && node != self.node {
            self.announced.insert(node, mark);
            return;
        }
        self.announced.remove(&node);
        let is_late = known.is_some_and(|known| known.disk == mark.disk && known.durable > mark.durable);
        if known != Some(mark) && (!is_late || node == self.node) {
            self.state.marks.insert(node, mark);
            self.has_unsaved_marks = true;
        }
    }

    /// Whether a mark has changed since the last save.
    pub fn has_unsaved_marks(&self) -> bool {
        self.has_unsaved_marks
    }

    /// Saves the marks. The state keeps its number, so no message waits for the disk.
    pub fn save_marks(&mut self, out: &mut Vec<Effect>) {
        self.persist(self.outbox.newest(), out);
    }

    /// Whether this node has started with a founded topology and another disk, as after a restore, and is not registered yet.
    pub fn awaits_registration(&self) -> bool {
        self.replaced_disk.is_some() && self.topology().disk_of(self.node) == self.replaced_disk
    }

    /// Refuses a further voter in `newer`, unless that registers the `disk` of `peer`. Otherwise all voters that this node knows may have
    /// been restored or emptied, and the further one would bring back the data that the restore was meant to undo.
    pub(super) fn check_voters(
        &self,
        peer: NodeId,
        disk: Option<DiskId>,
        newer: &Topology,
    ) -> Result<(), TopologyInvalid> {
        mutant!(returns::VoterFromHearsay => return Ok(()));
        let is_registered = disk.is_some() && disk == newer.disk_of(peer);
        match newer.voters().iter().find(|voter| !self.topology().voters().contains(voter)) {
            Some(voter) if !is_registered && !self.is_registered_in(newer) => {
                Err(TopologyInvalid::UnconfirmedVoter {
                    voter: newer.name_of(*voter).to_owned(),
                    peer: self.topology().name_of(peer).to_owned(),
                })
            }
            _ => Ok(()),
        }
    }

    /// Saves the state. Later messages wait for that.
    pub fn save(&mut self, out: &mut Vec<Effect>) {
        self.outbox.on_change();
        self.flush(out);
    }

    /// `partition` was pulled from all its other replicas, so it is complete. Ignored before this disk is registered:
    /// until then the others may accept writes that count the lost disk.
    pub fn on_pulled(&mut self, partition: PartitionId, out: &mut Vec<Effect>) {
        if self.is_registered_in(self.topology()) && Arc::make_mut(&mut self.state.behind).remove(partition) {
            self.outbox.on_change();
        }
        self.flush(out);
    }

    /// The partitions that this disk lacks once `next` is active.
    pub(super) fn behind_after(&self, next: &Topology) -> Arc<PartitionSet> {
        // The founding counts every disk as complete: nothing is known yet to compare with.
        let is_founder = next.member(self.node).is_some_and(|own| own.since == EPOCH_FIRST);
        let is_registered = self.is_registered_in(next);
        let is_same_disk = is_registered && self.is_registered_in(self.topology());
        if (is_registered && is_founder) || (is_same_disk && self.behind().is_empty()) {
            return Arc::new(PartitionSet::EMPTY);
        }
        let held = PartitionSet::held_by(self.node, next);
        Arc::new(
            held.iter().filter(|partition| !is_same_disk || self.behind().contains(*partition)).collect(),
        )
    }

    /// Whether `topology` names this node's disk.
    pub fn is_registered_in(&self, topology: &Topology) -> bool {
        topology.member(self.node).and_then(|own| own.disk) == Some(self.state.disk)
    }
}
