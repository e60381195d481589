//! Read repair: the strategy by which a read brings stale replicas up to date.
//!
//! A replica misses writes while it is down, cut off or overloaded. A read asks several replicas anyway, so it notices the
//! difference, and can write the newest record back. The other strategy, hinted handoff (`handoff.rs`), needs no read.
//!
//! Suppose that a failed write has left version 2 on A, while B and C have version 1. A read at QUORUM asks A and B, and finds
//! version 2. What follows depends on the keyspace's setting `read_repair`:
//!
//! | policy | the client is answered | then version 2 is on | a later read of B and C finds |
//! |---|---|---|---|
//! | `blocking` | when B has stored version 2 | A and B | version 2 |
//! | `background` | at once; then C is asked too, and both are repaired | A, B and C | version 1, until they are repaired |
//! | `off` | at once | A | version 1 |
//!
//! So only `blocking` keeps quorum reads from going back in time, and only `background` reaches the replicas that the level does
//! not need. At ONE, `blocking` has no second answer to compare. These reads depart from the setting:
//!
//! | read | what it does | why |
//! |---|---|---|
//! | at LINEARIZABLE, or for a watch | blocks | nobody may read an older record afterwards |
//! | with a stand-in among its replicas | repairs nothing | stand-ins keep new writes only |
//! | of a record that a recent compare-and-set has made | has a round write it | see [`ReadTask::continue_as_change`] |
//!
//! A repair is safe at any time, because it writes a record with the version that it has, and a replica keeps the newer of two
//! records. It can arrive late or twice, and can't undo a later write or deletion.
//!
//! # Not promised
//! - That a key which nobody reads is repaired. Hints and anti-entropy do that. Scans and ranges repair nothing either.
//! - That a failed repair is repeated. Repairs store no hints, and end with the read or at most `background_timeout` after their
//!   start, so that they can't pile up behind a slow replica (CASSANDRA-15442).
//! - That every read is compared in the background. Beyond `background_max` comparisons at once, it is only answered.
//! - That replicas in a data centre which the level does not count are repaired.
//!
//! Tests: `tests/coordinator/repair.rs` of this crate. Sources: Dynamo (SOSP 2007) §5; CASSANDRA-10726 and -14740.

use quorate_types::{Limit, NodeId, ReadRepairPolicy, Record, Refusal, Timestamp, crash_point, mutant};
use quorate_wire::{FullIf, IfBehind, Purpose};

use super::progress::Repairs;
use super::task::{Phase, ReadTask};
use crate::client_change::ClientChange;
use crate::context::Context;
use crate::effect::Effect;
use crate::handover::Handover;
use crate::head::KeyId;
use crate::plan::Plan;
use crate::replicas::ReplicaMask;
use crate::request::{WriteHandle, WriteResult};
use crate::slab::Slot;

/// A younger record of a change is not repaired in the background: such rounds would delay the changes of a busy key.
const CHANGE_SPREADS_WITHIN_MS: u64 = 250;

impl ReadTask {
    // The choice between the policies.

    /// The policy of a client's read.
    pub(super) fn policy_of(plan: &Plan) -> ReadRepairPolicy {
        let has_stand_ins = !plan.quorum.stand_ins.is_empty();
        if has_stand_ins { ReadRepairPolicy::Off } else { plan.read_repair }
    }

    /// The policy of a watch's read. A value is on a majority before a watcher gets it, so that no other node later gives an older one.
    pub(super) fn policy_of_watch() -> ReadRepairPolicy {
        mutant!(watches::ReadNotRepaired => return ReadRepairPolicy::Off);
        ReadRepairPolicy::Blocking
    }

    /// Goes on with a read that has reached its level, and has the value of the newest record.
    pub(super) fn repair_and_answer(&mut self, context: &mut Context, slot: Slot) {
        let mut behind = self.stale();
        // A watch may have asked more than a majority, and the others usually get the record a moment later.
        if self.reporters.is_some() && self.tracker.quorum.is_met_by(self.tracker.answered.without(behind)) {
            behind = ReplicaMask::NONE;
        }
        mutant!(ChangedReadAsIs if self.is_of_change() => self.policy = ReadRepairPolicy::Off);
        match self.policy {
            ReadRepairPolicy::Blocking if !behind.is_empty() && self.is_of_change() => {
                self.continue_as_change(context);
            }
            ReadRepairPolicy::Blocking if !behind.is_empty() => self.repair_blocking(context, slot, behind),
            ReadRepairPolicy::Background => {
                let newest = self.merged.newest().cloned();
                self.answer(context, newest);
                self.begin_comparing(context, slot);
            }
            // With `blocking`, enough replicas hold the record already, so any later quorum meets one of them.
            ReadRepairPolicy::Blocking | ReadRepairPolicy::Off => {
                self.answer_last(context);
                self.phase = Phase::Over;
            }
        }
    }

    /// Goes on with a read that was answered from equal digests. Only a replica that was not asked can be stale.
    pub(super) fn after_answer(&mut self, context: &mut Context, slot: Slot) {
        match self.policy {
            ReadRepairPolicy::Background => self.begin_comparing(context, slot),
            ReadRepairPolicy::Blocking | ReadRepairPolicy::Off => self.phase = Phase::Over,
        }
    }

    /// The replicas to repair. A session may have asked other data centres too, but their replicas are not repaired from here.
    fn stale(&mut self) -> ReplicaMask {
        self.merged.behind(self.tracker.answered.and(self.tracker.quorum.counted()))
    }

    /// Whether the newest record must not be written without its chain.
    fn is_of_change(&self) -> bool {
        self.changed.is_some() && self.changed == self.merged.newest().map(|record| record.version)
    }

    // Blocking repair.

    /// Repairs the replicas in `behind` before the client is answered.
    fn repair_blocking(&mut self, context: &mut Context, slot: Slot, behind: ReplicaMask) {
        assert_eq!(self.phase, Phase::Asking, "only a client that waits can wait for a repair");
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

    /// Answers once as many replicas hold the record as the level needs. It does not matter which, because any two quorums
    /// overlap. So a replica that can't be repaired is replaced by another, even by one that was not read.
    pub(super) fn proceed_repairing(&mut self, context: &mut Context, slot: Slot) {
        let quorum = self.tracker.quorum;
        let is_possible = |repairs: Repairs| quorum.is_met_by(repairs.holders.or(repairs.waiting));
        while !is_possible(self.repairs) && self.repair_another(context, slot) {}
        if quorum.is_met_by(self.repairs.holders) {
            self.answer_last(context);
            self.phase = Phase::Finishing;
            self.proceed(context, slot);
        } else if is_possible(self.repairs) {
            // The repairs in flight decide.
        } else if self.tracker.outdated.is_empty() {
            // An answer could be followed by an older one, so the read fails although it has found the record.
            self.fail_early(context, self.repairs.holders);
        } else {
            // A replica has refused because of another topology, and may accept the repair in a moment.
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

    /// Answers through a round instead, which alone can bring the newest record to enough replicas.
    ///
    /// A plain repair would copy the record of a change without its chain, and a later round could then apply that change again.
    /// A replica that has promised a ballot also refuses a plain repair.
    fn continue_as_change(&mut self, context: &mut Context) {
        let findings = self.findings(self.merged.newest().map(Record::newest));
        // A round that only reads is content with a majority, and would leave the record of a reporter unfinished.
        if self.reporters.is_some() && self.is_of_change() {
            self.repair_change(context);
        }
        context.load().on_answer(&mut self.charge);
        context.counters().reads_as_changes += 1;
        let change = ClientChange::of_read(self.head.clone(), findings);
        context.hand_over(Handover::Change(Box::new(change)));
        self.phase = Phase::Over;
    }

    // Background repair. The client has its answer, so giving up at any step only leaves a replica as stale as it was.

    /// Asks the live replicas that the level did not need.
    fn begin_comparing(&mut self, context: &mut Context, slot: Slot) {
        let config = &context.shared.config;
        if context.shared.load.background >= config.background_max {
            context.counters().hits.add(Limit::Background);
            return self.phase = Phase::Over;
        }
        let full = FullIf::UpTo(config.digest_above_bytes);
        self.head.deadline = context.now.mono + config.background_timeout;
        context.load().begin_background(&mut self.charge);
        self.phase = Phase::Comparing;
        // Incomplete replicas are compared as well, and get what they lack.
        self.if_behind = IfBehind::Answer;
        let behind = std::mem::take(&mut self.tracker.behind);
        let unasked = self.progress.alive.without(self.tracker.asked);
        for member in unasked.or(behind).and(self.tracker.quorum.counted()).iter() {
            self.ask(context, slot, member, full);
        }
        context.wake(self.head.deadline, slot);
        self.proceed(context, slot);
    }

    /// Repairs the stale replicas. The newest record may by now be newer than the one that the client got.
    pub(super) fn compare(&mut self, context: &mut Context, slot: Slot) {
        assert!(self.tracker.waiting.is_empty(), "replicas are compared before all have answered");
        if self.agreed_by_digests().is_some() {
            return self.phase = Phase::Over;
        }
        if self.fetch_winner(context, slot) {
            return;
        }
        let behind = self.stale();
        if behind.is_empty() {
            return self.phase = Phase::Over;
        }
        if self.is_of_change() {
            return self.repair_change(context);
        }
        context.counters().repairs_background += 1;
        self.head.deadline = context.now.mono + context.shared.config.background_timeout;
        context.wake(self.head.deadline, slot);
        self.phase = Phase::Finishing;
        self.repair(context, slot, behind);
    }

    /// Compares without the replicas that did not answer in time. One whose newer record is known only by its digest is left out
    /// too, because that record can't be written, and its replica is not stale.
    pub(super) fn compare_answered(&mut self, context: &mut Context, slot: Slot) {
        self.tracker.waiting = ReplicaMask::NONE;
        while let Some(unseen) = self.merged.winner_without_value() {
            self.tracker.answered.remove(unseen);
        }
        self.compare(context, slot);
    }

    /// Has a round repair the record of a change, unless its own round may still be under way.
    fn repair_change(&mut self, context: &mut Context) {
        self.phase = Phase::Over;
        let made_ms = self.changed.map_or(0, |ballot| ballot.timestamp.wall_ms());
        if made_ms.abs_diff(context.now.wall_ms) >= CHANGE_SPREADS_WITHIN_MS {
            context.counters().repairs_background += 1;
            let (keyspace, token, key) = (self.head.keyspace, self.head.token, self.head.key.clone());
            context.hand_over(Handover::Repair(KeyId { keyspace, token, key }));
        }
    }

    // The writes of both.

    /// Writes the newest record to the replicas in `behind`. With a new version, it could replace a write that the read missed.
    fn repair(&mut self, context: &mut Context, slot: Slot, behind: ReplicaMask) {
        let Some(winner) = self.merged.winner() else { return };
        assert!(behind.and(self.repairs.holders).is_empty(), "a stale replica counts as a holder");
        let time_left_ms = context.time_left_ms(self.head.deadline);
        for member in behind.iter() {
            let (to, handle) = (self.tracker.node(member), WriteHandle::from(slot));
            let mut write = self.head.keyed(winner.clone());
            mutant!(RepairRestamps => write.record.version.timestamp = Timestamp::from_parts(context.now.wall_ms, 0));
            mutant!(forgetting::RepairRenewsExpiry if write.record.expiry.at_ms.is_some() => {
                let keyspace = context.shared.topology.keyspace(write.keyspace);
                write.record.expiry.at_ms = keyspace.and_then(|it| it.policy().default_ttl.after(context.now.wall_ms)).or(write.record.expiry.at_ms);
            });
            context.out.push(Effect::Write { to, handle, write, purpose: Purpose::Repair, time_left_ms });
            context.counters().repair_writes += 1;
            self.repairs.waiting.insert(member);
            self.progress.asked_at.set(member, context.now.mono);
        }
    }

    /// Records the result of a repair at `from`. Only an acknowledgement makes it a holder, and only once.
    pub(super) fn repaired(&mut self, context: &mut Context, from: NodeId, result: &WriteResult) {
        let member = self.tracker.quorum.replicas.member(from);
        let Some(member) = member.filter(|&m| self.repairs.waiting.contains(m)) else {
            return context.counters().answers_duplicate += 1;
        };
        self.repairs.waiting.remove(member);
        if matches!(result, WriteResult::Acked) {
            context.counters().repair_acks += 1;
            self.repairs.holders.insert(member);
        } else {
            self.repairs.failed.insert(member);
        }
        let WriteResult::Refused(why) = result else { return };
        if why.of_needed_replica().is_some() {
            self.tracker.refusals.push((from, why.clone()));
        }
        match why {
            Refusal::RingMismatch { .. } => self.tracker.outdated.insert(member),
            Refusal::Promised { .. } if self.phase == Phase::Repairing => self.continue_as_change(context),
            _ => {}
        }
    }
}
