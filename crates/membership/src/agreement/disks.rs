//! The state of disks in the agreement: which partitions the local one lacks, and up to where the logs of peers were durable.
//!
//! Both are saved with the rest of the state, so that a disk and what it lacks are recorded together.

use std::sync::Arc;

use quorate_types::{DiskId, NodeId, PartitionId};
use quorate_wire::{DiskMark, Step};

use super::{Agreement, Effect};
use crate::topology::EPOCH_FIRST;
use crate::{PartitionSet, Topology};

impl Agreement {
    /// The partitions that are incomplete here because this disk replaced another one. If the cluster is not founded:
    /// those that would be if it turned out to be founded with another disk.
    pub fn behind(&self) -> &Arc<PartitionSet> {
        &self.state.behind
    }

    /// The last report of `peer` about its disk.
    pub fn last_mark_of(&self, peer: NodeId) -> Option<DiskMark> {
        self.state.peer_marks.get(&peer).copied()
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
        let accepted = || self.state.acceptor.accepted.as_ref().and_then(|(_, step)| named(step));
        self.topology().member(node)?.disk.or_else(accepted)
    }

    /// `peer` reported up to where its log is durable. Only in memory until [`Agreement::save`].
    pub fn on_mark(&mut self, peer: NodeId, mark: DiskMark) {
        let known = self.state.peer_marks.entry(peer).or_insert(mark);
        let is_newer = known.disk != mark.disk || known.durable <= mark.durable;
        if is_newer {
            *known = mark;
        }
    }

    /// Saves the reports of peers.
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
