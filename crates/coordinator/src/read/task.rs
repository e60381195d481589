//! One read: whom it asks, what their answers mean, and how it ends. What it does about stale replicas is in `repair.rs`.

use std::time::Duration;

use quorate_types::{
    CausalContext, Mono, NodeId, ReadOutcome, ReadRepairPolicy, Record, RecordKind, Refusal, Version,
    crash_point, mutant, rarely,
};
use quorate_wire::{ChainedRecord, Failure, FullIf, IfBehind, ReadResult};

use super::merged::MergedRecord;
use super::progress::{Progress, Reason, Repairs, Session, distance, hedge_delay};
use crate::answer::{Findings, ReadEnd};
use crate::context::Context;
use crate::effect::Effect;
use crate::head::Head;
use crate::kept_values::KeptValue;
use crate::load::Charge;
use crate::plan::Plan;
use crate::purged::may_be_purged;
use crate::replicas::ReplicaMask;
use crate::request::{Liveness, ReadHandle};
use crate::slab::Slot;
use crate::tracker::Tracker;

/// The phase of the read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The client waits for replicas to answer.
    Asking,
    /// The client waits for replicas to store the newest record.
    Repairing,
    /// Answered; all replicas are being compared.
    Comparing,
    /// Answered; repairs are in flight.
    Finishing,
    /// Finished.
    Over,
}

#[derive(Debug)]
pub(super) struct Timing {
    pub(super) hedge_at: Option<Mono>,
    /// When to hedge or look for silent replicas next.
    pub(super) check_at: Option<Mono>,
    pub(super) hedge_delay: Duration,
}

#[derive(Debug)]
pub(crate) struct ReadTask {
    /// With the level of its plan. After the answer, its deadline is that of the work in the background.
    pub(crate) head: Head,
    pub(super) charge: Charge,
    pub(super) tracker: Tracker,
    pub(super) policy: ReadRepairPolicy,
    pub(super) phase: Phase,
    pub(super) timing: Timing,
    pub(super) progress: Progress,
    pub(super) if_behind: IfBehind,
    pub(super) merged: MergedRecord,
    pub(super) repairs: Repairs,
    /// The newest record that a recent change made.
    pub(super) changed: Option<Version>,
    pub(super) session: Option<Box<Session>>,
    /// If it is the read of a watch: the replicas that must be asked.
    pub(super) reporters: Option<ReplicaMask>,
    pub(super) kept: Option<KeptValue>,
}

impl ReadTask {
    pub(super) fn new(context: &mut Context, live: &dyn Liveness, read: Head, plan: &Plan) -> ReadTask {
        let mut tracker = Tracker::planned(context, plan);
        if read.want_receipt {
            tracker.keep_receipt(context);
        }
        tracker.quorum.sort_by(|node| distance(context, live, node));
        let alive = context.shared.alive(live, &tracker.quorum.replicas);
        let hedge_delay = hedge_delay(context, live, &tracker.quorum);
        ReadTask {
            charge: context.load().enter(read.key.len() as u64),
            head: Head { level: Some(plan.level), ..read },
            tracker,
            policy: Self::policy_of(plan),
            phase: Phase::Asking,
            timing: Timing { hedge_at: None, check_at: None, hedge_delay },
            progress: Progress { alive, ..Progress::default() },
            if_behind: IfBehind::Refuse,
            merged: MergedRecord::default(),
            repairs: Repairs::default(),
            changed: None,
            session: None,
            reporters: None,
            kept: None,
        }
    }

    pub(super) fn begin(&mut self, context: &mut Context, slot: Slot) {
        while !self.tracker.can_be_met() && self.ask_next(context, slot, Reason::Needed) {}
        context.wake(self.head.deadline, slot);
        self.hedge_later(context, slot);
    }

    /// Begins as the read of a watch.
    pub(super) fn begin_for_watch(&mut self, context: &mut Context, slot: Slot, reporters: ReplicaMask) {
        (self.reporters, self.policy) = (Some(reporters), Self::policy_of_watch());
        for member in reporters.and(self.progress.alive).iter() {
            let full =
                self.progress.full(&self.tracker, Reason::Needed, context.shared.config.digest_above_bytes);
            self.ask(context, slot, member, full);
        }
        self.begin(context, slot);
    }

    /// For a watch: which reporters have not answered, and the version that a round must at least find.
    pub(super) fn findings(&self, version_min: Option<Version>) -> Option<Findings> {
        let reporters = self.reporters.filter(|_| self.tracker.is_met())?;
        let missed = self.tracker.quorum.replicas.nodes_of(reporters.without(self.tracker.answered));
        Some(Findings { missed, version_min })
    }

    /// Begins as a direct read that has this node's result and has asked `peer`.
    pub(super) fn resume(&mut self, context: &mut Context, slot: Slot, own: ReadResult, peer: NodeId) {
        let this = context.shared.config.node;
        for (node, full) in [(this, FullIf::Always), (peer, FullIf::UpTo(0))] {
            if let Some(member) = self.tracker.quorum.replicas.member(node) {
                self.progress.ask(&mut self.tracker, context.now.mono, member, full);
            }
        }
        self.take(context, this, own);
        self.begin(context, slot);
    }

    /// Updates which replicas are alive.
    pub(super) fn update_alive(&mut self, context: &Context, live: &dyn Liveness) {
        self.progress.alive = context.shared.alive(live, &self.tracker.quorum.replicas);
    }

    /// Ends it. Returns the request, unless it is answered.
    pub(super) fn withdraw(mut self, context: &mut Context) -> Option<(Head, Option<Box<CausalContext>>)> {
        if matches!(self.phase, Phase::Asking | Phase::Repairing) {
            if self.reporters.take().is_none() {
                context.load().withdraw(&mut self.charge);
                self.tracker.silent = self.repairs.waiting;
                self.tracker.report_if_slow(context, &self.head);
                return Some((self.head, self.session.map(|session| Box::new(session.seen))));
            }
            // A watch repeats its read itself.
            self.respond_with(context, ReadEnd::refused(Refusal::Unreachable));
        }
        context.load().end(&mut self.charge);
        None
    }

    pub(super) fn ask_next(&mut self, context: &mut Context, slot: Slot, reason: Reason) -> bool {
        let Some(member) = self.progress.next(&self.tracker) else { return false };
        let digests_only = rarely!("read.digests_only");
        let digest_above = if digests_only { 0 } else { context.shared.config.digest_above_bytes };
        let full = match self.kept {
            _ if !self.head.needs_value => FullIf::UpTo(0),
            Some(_) => FullIf::UpTo(digest_above),
            None => self.progress.full(&self.tracker, reason, digest_above),
        };
        self.ask(context, slot, member, full);
        true
    }

    pub(super) fn ask(&mut self, context: &mut Context, slot: Slot, member: u8, full: FullIf) {
        let is_stand_in = self.tracker.quorum.stand_ins.contains(member);
        let (keyspace, full) = if is_stand_in {
            (self.head.keyspace.for_stand_ins(), FullIf::Always)
        } else {
            (self.head.keyspace, full)
        };
        self.progress.ask(&mut self.tracker, context.now.mono, member, full);
        context.out.push(Effect::Read {
            to: self.tracker.node(member),
            handle: ReadHandle::from(slot),
            keyspace,
            key: self.head.key.clone(),
            token: self.head.token,
            full,
            if_behind: self.tracker.quorum.if_behind(member, self.if_behind),
            deadline: self.head.deadline,
        });
    }

    /// Records the answer of `from`.
    pub(super) fn take(&mut self, context: &mut Context, from: NodeId, result: ReadResult) {
        if !matches!(self.phase, Phase::Asking | Phase::Comparing) {
            context.shared.latencies.record_untimed(context.now.mono, from);
            return context.counters().answers_duplicate += 1;
        }
        let Some(member) = self.tracker.receive(context, from) else { return };
        let elapsed = context.now.mono.since(self.progress.asked_at.get(member));
        context.shared.latencies.record(context.now.mono, from, elapsed);
        match result {
            ReadResult::Record(mut record) => {
                // Truncations don't apply to the copies of stand-ins until these are handed over.
                if self.tracker.quorum.stand_ins.contains(member)
                    && let Some(mark) = context.shared.truncated.get(&self.head.keyspace)
                {
                    record = record.and_then(|record| Some(mark.over(record.view())?.to_record()));
                }
                self.tracker.on_answer(context, member, record.as_ref().map(Record::newest));
                self.merged.record(member, record);
            }
            ReadResult::Chained(held) => self.take_chained(context, member, *held),
            ReadResult::Purged(answer) => {
                let (held, purged) = *answer;
                if let Some(session) = &mut self.session {
                    session.purged = session.purged.max(purged);
                }
                self.take_chained(context, member, held);
            }
            ReadResult::Digest(digest) if !self.progress.asked_for_value.contains(member) => {
                self.tracker.on_answer(context, member, Some(digest.newest()));
                self.merged.digest(member, digest);
            }
            // A duplicate of its first answer: the second one is still outstanding.
            ReadResult::Digest(_) if self.progress.asked_again.contains(member) => {
                context.counters().answers_duplicate += 1;
                self.tracker.waiting.insert(member);
            }
            // It was asked for the value, not a digest: treated as no answer.
            ReadResult::Digest(_) => context.counters().answers_stale += 1,
            ReadResult::Refused(reason) => {
                if reason == Refusal::CatchingUp {
                    context.shared.ask_last(context.now.mono, from);
                }
                self.tracker.on_refusal(member, reason);
            }
        }
        context.load().set_bytes(&mut self.charge, self.head.key.len() as u64 + self.merged.bytes());
    }

    fn take_chained(&mut self, context: &Context, member: u8, held: ChainedRecord) {
        // The changes from before a keyspace became serial are finished, and no round may run on their records.
        let keyspace = context.shared.topology.keyspace(self.head.keyspace);
        let converted_at = keyspace.and_then(|keyspace| keyspace.spec().converted_at());
        let ballot =
            held.chain.map(|chain| chain.ballot).filter(|ballot| Some(ballot.timestamp) > converted_at);
        self.changed = self.changed.max(ballot);
        self.tracker.on_answer(context, member, held.record.as_ref().map(Record::newest));
        self.merged.record(member, held.record);
    }

    /// Continues as far as possible.
    pub(super) fn proceed(&mut self, context: &mut Context, slot: Slot) {
        match self.phase {
            Phase::Asking => self.proceed_asking(context, slot),
            Phase::Repairing => self.proceed_repairing(context, slot),
            Phase::Comparing if self.tracker.waiting.is_empty() => self.compare(context, slot),
            Phase::Finishing if self.repairs.waiting.is_empty() => self.phase = Phase::Over,
            Phase::Comparing | Phase::Finishing | Phase::Over => {}
        }
    }

    fn proceed_asking(&mut self, context: &mut Context, slot: Slot) {
        while !self.tracker.can_be_met() && self.ask_next(context, slot, Reason::Needed) {}
        mutant!(ReadOneShort if self.tracker.count() + 1 >= self.tracker.quorum.required.max(2) => return self.decide(context, slot));
        if self.tracker.is_met() {
            self.decide(context, slot);
        } else if !self.tracker.can_be_met() {
            let Some(incomplete) = self.tracker.retry_refused(context, slot, self.progress.alive) else {
                return self.give_up(context);
            };
            for member in incomplete.iter() {
                self.if_behind = IfBehind::Answer;
                self.ask(context, slot, member, FullIf::Always);
            }
        }
    }

    /// The result of a read that needs no value or has kept it, if the digests settle it. Any difference takes the usual steps,
    /// because a repair needs the value with its chain.
    pub(super) fn agreed_by_digests(&self) -> Option<Record> {
        let may_omit = (!self.head.needs_value || self.kept.is_some())
            && self.tracker.complete_beside_incomplete().is_none();
        let digest = may_omit.then(|| self.merged.agreed_digest(self.tracker.answered))??;
        match self.kept.as_deref().filter(|_| self.head.needs_value) {
            Some((kept, value)) => {
                (*kept == digest).then(|| Record { value: Some(value.clone()), ..digest.without_value() })
            }
            None => Some(digest.without_value()),
        }
    }

    /// Whether this node is not one of the replicas.
    pub(super) fn lacks_copy(&self, context: &Context) -> bool {
        self.tracker.quorum.replicas.member(context.shared.config.node).is_none()
    }

    fn decide(&mut self, context: &mut Context, slot: Slot) {
        if let agreed @ Some(_) = self.agreed_by_digests() {
            self.answer(context, agreed);
            return self.after_answer(context, slot);
        }
        if self.reporters.is_some_and(|reporters| !reporters.and(self.tracker.waiting).is_empty())
            || self.fetch_winner(context, slot)
            || (self.session.is_some() && self.waits_for_session(context, slot))
        {
            return;
        }
        if self.is_newest_doubtful(context) {
            self.tracker.discard_incomplete();
            return self.give_up(context);
        }
        if self.lacks_copy(context) {
            context.shared.kept_values.on_fetched(&self.head, self.merged.newest());
        }
        self.repair_and_answer(context, slot);
    }

    /// Whether only incomplete replicas have the newest value, and the others [may have purged it](crate::purged).
    fn is_newest_doubtful(&mut self, context: &Context) -> bool {
        mutant!(old_disks::OldValueRead => return false);
        self.tracker
            .complete_beside_incomplete()
            .is_some_and(|complete| !self.merged.is_confirmed_by(complete))
            && self.merged.newest().is_some_and(|record| may_be_purged(context, record))
    }

    /// Requests the value if the newest record is only known by its digest; false if it is not.
    pub(super) fn fetch_winner(&mut self, context: &mut Context, slot: Slot) -> bool {
        let Some(member) = self.merged.winner_without_value() else { return false };
        context.counters().digest_mismatches += 1;
        crash_point!("read.winner_asked");
        self.ask(context, slot, member, FullIf::Always);
        true
    }

    /// Handles the deadline and the hedging timer.
    pub(super) fn on_time(&mut self, context: &mut Context, slot: Slot) {
        if self.head.deadline <= context.now.mono {
            match self.phase {
                Phase::Asking if self.has_waited_for_session() => self.fail_session(context),
                Phase::Asking => self.time_out(context, self.tracker.answered),
                Phase::Repairing => self.time_out(context, self.repairs.holders),
                Phase::Comparing => self.compare_answered(context, slot),
                Phase::Finishing | Phase::Over => self.phase = Phase::Over,
            }
            return;
        }
        self.repairs.failed = self.repairs.failed.without(self.tracker.take_outdated());
        if self.timing.check_at.take_if(|at| *at <= context.now.mono).is_some() {
            self.check_replicas(context, slot);
        }
    }

    fn give_up(&mut self, context: &mut Context) {
        if !self.tracker.behind.is_empty() {
            // As if the incomplete replicas were down.
            let alive = self.tracker.quorum.count(self.tracker.answered.or(self.tracker.waiting));
            context.counters().unavailable += 1;
            self.tracker.on_failure(context);
            self.respond_with(
                context,
                ReadEnd::failed(Failure::Unavailable { required: self.tracker.quorum.required, alive }),
            );
            return self.phase = Phase::Over;
        }
        match self.tracker.unanimous_refusals().first() {
            Some((_, reason)) => self.reject(context, reason.clone()),
            None => self.fail_early(context, self.tracker.answered),
        }
    }

    /// No replica is left that could join those that have `answered`.
    pub(super) fn fail_early(&mut self, context: &mut Context, answered: ReplicaMask) {
        match self.tracker.needed_refusal() {
            Some(reason) => self.reject(context, reason),
            None => self.time_out(context, answered),
        }
    }

    fn reject(&mut self, context: &mut Context, reason: Refusal) {
        context.counters().reads_rejected += 1;
        self.respond_with(context, ReadEnd::failed(Failure::Refused(reason)));
        self.phase = Phase::Over;
    }

    fn time_out(&mut self, context: &mut Context, answered: ReplicaMask) {
        let answered = self.tracker.quorum.count(answered);
        context.counters().reads_timed_out += 1;
        self.tracker.on_failure(context);
        self.respond_with(
            context,
            ReadEnd::failed(Failure::TimedOut { answered, required: self.tracker.quorum.required }),
        );
        self.phase = Phase::Over;
    }

    /// Answers with the newest record, whose expiry is judged now. A watch gets it as it is stored.
    pub(super) fn answer(&mut self, context: &mut Context, newest: Option<Record>) {
        assert!(self.tracker.is_met(), "a read is answered below its level");
        let is_held = self.phase != Phase::Repairing || self.tracker.quorum.is_met_by(self.repairs.holders);
        assert!(is_held, "a read is answered before enough replicas hold its record");
        context.counters().reads_answered += 1;
        if self.reporters.is_some()
            && let Some(record) = newest
        {
            return self.respond(context, ReadOutcome::Found { record });
        }
        if newest.as_ref().is_some_and(|it| it.intent_id().is_some())
            && self.tracker.quorum.overlaps_rounds()
            && context.waits_for_intent(&self.head, newest.as_ref())
        {
            return context.load().on_answer(&mut self.charge);
        }
        if self.session.is_some() || newest.as_ref().is_some_and(|record| record.kind() != RecordKind::Plain)
        {
            let end = self.causal_answer(context, newest);
            return self.respond_with(context, end);
        }
        let mut end = context.read_end(&self.head, newest);
        if let ReadEnd::Stored(found) = &mut end
            && found.value().is_empty()
            && let Some(bytes) = self.merged.agreed_bytes(found.record.as_ref())
        {
            found.value_bytes = bytes;
        }
        self.respond_with(context, end);
    }

    /// Answers with the newest record, moved instead of copied: nothing else needs it.
    pub(super) fn answer_last(&mut self, context: &mut Context) {
        let newest = self.merged.take_newest();
        self.answer(context, newest);
    }

    fn respond(&mut self, context: &mut Context, outcome: ReadOutcome) {
        self.respond_with(context, ReadEnd::Outcome(outcome));
    }

    #[inline]
    pub(super) fn respond_with(&mut self, context: &mut Context, end: ReadEnd) {
        context.load().on_answer(&mut self.charge);
        self.tracker.silent = self.repairs.waiting;
        let receipt = self.tracker.finish(context, &self.head);
        context.end_read(self.head.owner, end, receipt, self.findings(None));
    }

    pub(super) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }
}
