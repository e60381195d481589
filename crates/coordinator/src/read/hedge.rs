//! Asks more replicas than the level needs: one for a slow replica if the budget allows, and one for each that is silent, or
//! late with a repair.

use std::time::Duration;

use quorate_types::{Limit, Mono, mutant, rarely};

use super::progress::Reason;
use super::task::{Phase, ReadTask};
use crate::context::Context;
use crate::latency::SILENT_AFTER_MIN;
use crate::replicas::ReplicaMask;
use crate::slab::Slot;

impl ReadTask {
    /// Sets the hedging timer to the p99 of the replicas asked, if there is another one to ask.
    pub(super) fn hedge_later(&mut self, context: &mut Context, slot: Slot) {
        let at_once = rarely!("read.hedged_at_once");
        let at = context.now.mono + if at_once { Duration::ZERO } else { self.timing.hedge_delay };
        if self.can_hedge() {
            self.timing.hedge_at = (context.shared.config.hedge.extra_percent_max > 0).then_some(at);
            self.check_later(context, slot, context.now.mono + SILENT_AFTER_MIN);
        }
    }

    /// One timer serves both hedging and the check for silence.
    fn check_later(&mut self, context: &mut Context, slot: Slot, latest: Mono) {
        let at = self.timing.hedge_at.map_or(latest, |at| at.min(latest));
        if at < self.head.deadline {
            self.timing.check_at = Some(at);
            context.wake(at, slot);
        }
    }

    /// Replaces silent replicas, or else hedges if that is due.
    pub(super) fn check_replicas(&mut self, context: &mut Context, slot: Slot) {
        if !matches!(self.phase, Phase::Asking | Phase::Repairing) {
            return;
        }
        let (now, quorum, (_, awaited)) = (context.now.mono, self.tracker.quorum, self.done_and_awaited());
        let (expected, check_at) =
            context.shared.latencies.check_silence(now, &quorum.replicas, awaited, &self.progress.asked_at);
        let silent = awaited.without(expected).or(self.late_with_repair(context));
        let is_enough =
            |(done, awaited): (ReplicaMask, ReplicaMask)| quorum.is_met_by(done.or(awaited.without(silent)));
        while context.shared.config.hedge.extra_percent_max > 0
            && !is_enough(self.done_and_awaited())
            && self.can_hedge()
            && self.ask_extra(context, slot)
        {
            self.timing.hedge_at = None;
        }
        if self.timing.hedge_at.take_if(|at| *at <= now).is_some() && self.can_hedge() {
            if context.shared.hedges.spend() {
                self.ask_extra(context, slot);
            } else {
                context.counters().hits.add(Limit::HedgePercent);
            }
        }
        self.check_later(context, slot, check_at);
    }

    /// The replicas with slow disks that have not acknowledged their repair in time. They are asked last from now on.
    ///
    /// Such a replica answers reads at once, so it is never silent. But it lacks the newest values, and each repair waits for its
    /// disk. Repairing another one instead is safe: the client is still answered only when enough replicas hold the record.
    fn late_with_repair(&self, context: &mut Context) -> ReplicaMask {
        let (now, mut late) = (context.now.mono, ReplicaMask::NONE);
        mutant!(slow::RepairAwaitsSlowDisk => return late);
        for member in self.repairs.waiting.iter().filter(|_| self.phase == Phase::Repairing) {
            let node = self.tracker.node(member);
            // Under overload all repairs are late, and further ones would add to it.
            if context.shared.latencies.has_slow_disk(node)
                && self.progress.asked_at.get(member) + SILENT_AFTER_MIN <= now
            {
                context.shared.ask_last(now, node);
                late.insert(member);
            }
        }
        late
    }

    /// The replicas that count for the level in this phase, and those that still may.
    fn done_and_awaited(&self) -> (ReplicaMask, ReplicaMask) {
        if self.phase == Phase::Repairing {
            (self.repairs.holders, self.repairs.waiting)
        } else {
            (self.tracker.answered, self.tracker.waiting)
        }
    }

    /// Whether the client waits for a replica that another one could replace.
    fn can_hedge(&self) -> bool {
        match self.phase {
            Phase::Asking => !self.tracker.waiting.is_empty() && self.progress.next(&self.tracker).is_some(),
            Phase::Repairing => self.next_repair_target().is_some(),
            Phase::Comparing | Phase::Finishing | Phase::Over => false,
        }
    }

    fn ask_extra(&mut self, context: &mut Context, slot: Slot) -> bool {
        context.counters().reads_hedged += 1;
        if self.phase == Phase::Asking {
            self.ask_next(context, slot, Reason::Hedge)
        } else {
            self.repair_another(context, slot)
        }
    }
}
