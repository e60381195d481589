//! Read repair: writes the newest record to stale replicas.
//!
//! Invariants:
//! - only the merged record is written, and never to a replica known to hold it;
//! - if a stale replica can't be repaired, another one is written to instead, so that enough replicas hold the record
//!   (as in Cassandra's BlockingPartitionRepair).

use quorate_types::{NodeId, Refusal, Timestamp, crash_point, mutant};
use quorate_wire::Purpose;

use super::progress::Repairs;
use super::task::{Phase, ReadTask};
use crate::context::Context;
use crate::effect::Effect;
use crate::replicas::ReplicaMask;
use crate::request::{WriteHandle, WriteResult};
use crate::slab::Slot;

impl ReadTask {
    /// Repairs the replicas in `behind` before the client is answered.
    pub(super) fn repair_blocking(&mut self, context: &mut Context, slot: Slot, behind: ReplicaMask) {
        context.counters().repairs_blocking += 1;
        self.phase = Phase::Repairing;
        self.repairs.holders = self.tracker.answered.without(behind);
        mutant!(RepairNotAwaited => self.repairs.holders = self.tracker.answered);
        self.tracker.on_blocking_repair(behind);
        self.repair(context, slot, behind);
        crash_point!("read.repair_sent");
        self.hedge_later(context, slot);
        self.proceed(context, slot);
    }

    pub(super) fn proceed_repairing(&mut self, context: &mut Context, slot: Slot) {
        let quorum = self.tracker.quorum;
        let is_possible = |repairs: Repairs| quorum.is_met_by(repairs.holders.or(repairs.waiting));
        while !is_possible(self.repairs) && self.repair_another(context, slot) {}
        if quorum.is_met_by(self.repairs.holders) {
            self.answer_last(context);
            self.phase = Phase::Finishing;
            self.proceed(context, slot);
        } else if is_possible(self.repairs) {
        } else if self.tracker.outdated.is_empty() {
            self.fail_early(context, self.repairs.holders);
        } else {
            context.wake(context.now.mono + self.tracker.topology_delay(context), slot);
        }
    }

    /// A replica that could be repaired next.
    pub(super) fn next_repair_target(&self) -> Option<u8> {
        let Repairs { holders, waiting, failed } = self.repairs;
        let candidates = self.progress.alive.without(holders).without(waiting).without(failed);
        self.tracker.quorum.next_of(candidates, holders, waiting)
    }

    pub(super) fn repair_another(&mut self, context: &mut Context, slot: Slot) -> bool {
        let Some(member) = self.next_repair_target() else { return false };
        self.repair(context, slot, ReplicaMask::one(member));
        true
    }

    /// Writes the newest record to the replicas in `behind`.
    pub(super) fn repair(&mut self, context: &mut Context, slot: Slot, behind: ReplicaMask) {
        let Some(winner) = self.merged.winner() else { return };
        assert!(
            behind.and(self.repairs.holders).is_empty(),
            "a replica counts as a holder before its repair"
        );
        let time_left_ms = context.time_left_ms(self.head.deadline);
        for member in behind.iter() {
            let (to, handle) = (self.tracker.node(member), WriteHandle::from(slot));
            let mut write = self.head.keyed(winner.clone());
            mutant!(RepairRestamps => write.record.version.timestamp = Timestamp::from_parts(context.now.wall_ms, 0));
            context.out.push(Effect::Write { to, handle, write, purpose: Purpose::Repair, time_left_ms });
            context.counters().repair_writes += 1;
            self.repairs.waiting.insert(member);
            self.progress.asked_at.set(member, context.now.mono);
        }
    }

    /// Records the result of a repair at `from`.
    pub(super) fn repaired(&mut self, context: &mut Context, from: NodeId, result: &WriteResult) {
        let member = self.tracker.quorum.replicas.member(from);
        let Some(member) = member.filter(|&m| self.repairs.waiting.contains(m)) else {
            context.counters().answers_duplicate += 1;
            return;
        };
        self.repairs.waiting.remove(member);
        if matches!(result, WriteResult::Acked) {
            context.counters().repair_acks += 1;
            self.repairs.holders.insert(member);
        } else {
            self.repairs.failed.insert(member);
        }
        if let WriteResult::Refused(why) = result
            && why.of_needed_replica().is_some()
        {
            self.tracker.refusals.push((from, why.clone()));
        }
        if matches!(result, WriteResult::Refused(Refusal::RingMismatch { .. })) {
            self.tracker.outdated.insert(member);
        }
        if matches!(result, WriteResult::Refused(Refusal::Promised { .. })) && self.phase == Phase::Repairing
        {
            self.continue_as_change(context);
        }
    }
}
