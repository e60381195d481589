//! One read, from its first request to its last repair.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::mutants::{Mutant, planted};
use quorate_types::{
    KeyspaceId, Mono, NodeId, NodeTiming, ReadOutcome, Receipt, Record, Refusal, Token, Version, crash_point,
    rarely,
};
use quorate_wire::{FullIf, ReadResult, ResponseBody};

use super::merged::MergedRecord;
use super::progress::{Progress, Reason, hedge_delay, nearest_first};
use super::repair::Repairs;
use crate::ReadRepairPolicy;
use crate::context::Context;
use crate::effect::{Effect, IfBehind};
use crate::plan::Plan;
use crate::replicas::Members;
use crate::request::{ClientRead, Liveness, Origin, ReadHandle};
use crate::slab::Slot;
use crate::slow::{Replies, RequestTarget, Timings};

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
    pub(super) started: Mono,
    pub(super) deadline: Mono,
    hedge_at: Option<Mono>,
    pub(super) hedge_delay: Duration,
}

#[derive(Debug)]
pub(super) struct ReadTask {
    origin: Origin,
    pub(super) keyspace: KeyspaceId,
    pub(super) key: Bytes,
    pub(super) token: Token,
    pub(super) required: u8,
    policy: ReadRepairPolicy,
    pub(super) phase: Phase,
    pub(super) timing: Timing,
    pub(super) progress: Progress,
    pub(super) if_behind: IfBehind,
    pub(super) merged: MergedRecord,
    pub(super) repairs: Repairs,
    pub(super) refusals: Vec<(NodeId, Refusal)>,
    timings: Timings,
    pub(super) receipt: Option<Box<Receipt>>,
    /// Bytes accounted for it besides the key.
    held_bytes: u64,
    in_background: bool,
}

impl ReadTask {
    pub(super) fn new(context: &Context, live: &dyn Liveness, read: ClientRead, plan: &Plan) -> ReadTask {
        let replicas = nearest_first(context, live, &plan.replicas);
        let place = (read.keyspace, read.token.partition());
        let alive = replicas.members_where(|node| context.shared.serves(live, node, place));
        let started = context.now.mono;
        let hedge_delay = hedge_delay(context, live, &replicas, plan.required);
        ReadTask {
            origin: read.origin,
            keyspace: read.keyspace,
            key: read.key,
            token: read.token,
            required: plan.required,
            policy: plan.policy.read_repair_at(plan.level),
            phase: Phase::Asking,
            timing: Timing { started, deadline: read.deadline, hedge_at: None, hedge_delay },
            progress: Progress::new(replicas, alive),
            if_behind: IfBehind::Refuse,
            merged: MergedRecord::default(),
            repairs: Repairs::default(),
            refusals: Vec::new(),
            timings: Timings::default(),
            receipt: context.receipt(&plan.replicas, read.want_receipt.into()),
            held_bytes: 0,
            in_background: false,
        }
    }

    pub(super) fn origin(&self) -> Origin {
        self.origin
    }

    pub(super) fn begin(&mut self, context: &mut Context, slot: Slot) {
        for _ in 0..self.required {
            self.ask_next(context, slot, Reason::Needed);
        }
        context.wake(self.timing.deadline, slot);
        self.hedge_later(context, slot);
    }

    /// Updates which replicas are alive.
    pub(super) fn update_alive(&mut self, context: &Context, live: &dyn Liveness) {
        let place = (self.keyspace, self.token.partition());
        self.progress.alive =
            self.progress.replicas.members_where(|node| context.shared.serves(live, node, place));
    }

    fn ask_next(&mut self, context: &mut Context, slot: Slot, reason: Reason) -> bool {
        let Some(member) = self.progress.next() else { return false };
        let digests_only = rarely!("read.digests_only");
        let digest_above = if digests_only { 0 } else { context.shared.config.digest_above_bytes };
        let full = self.progress.full(reason, digest_above);
        self.ask(context, slot, member, full);
        true
    }

    pub(super) fn ask(&mut self, context: &mut Context, slot: Slot, member: u8, full: FullIf) {
        self.progress.ask(context.now.mono, member, full);
        context.out.push(Effect::Read {
            to: self.progress.replicas.node(member),
            handle: ReadHandle::from(slot),
            keyspace: self.keyspace,
            key: self.key.clone(),
            token: self.token,
            full,
            if_behind: self.if_behind,
            deadline: self.timing.deadline,
        });
    }

    /// Records the answer of `from`.
    pub(super) fn take(&mut self, context: &mut Context, from: NodeId, result: ReadResult) {
        let Some(member) = self.progress.replicas.member(from).filter(|&m| self.progress.asked.contains(m))
        else {
            context.counters().answers_stale += 1;
            return;
        };
        let listening = matches!(self.phase, Phase::Asking | Phase::Comparing);
        if !listening || !self.progress.waiting.remove(member) {
            context.counters().answers_duplicate += 1;
            return;
        }
        let elapsed = context.now.mono.since(self.progress.asked_at(member));
        context.shared.latencies.record(from, elapsed);
        match result {
            ReadResult::Record(record) => {
                self.note_answer(context, from, record.as_ref().map(Record::newest));
                self.progress.answered.insert(member);
                self.merged.record(member, record);
            }
            ReadResult::Digest(digest) if !self.progress.was_asked_for_value(member) => {
                self.note_answer(context, from, Some(digest.newest()));
                self.progress.answered.insert(member);
                self.merged.digest(member, digest);
            }
            // A duplicate of its first answer: the second one is still outstanding.
            ReadResult::Digest(_) if self.progress.was_asked_again(member) => {
                context.counters().answers_duplicate += 1;
                self.progress.waiting.insert(member);
            }
            // It was asked for the value, not a digest: treated as no answer.
            ReadResult::Digest(_) => context.counters().answers_stale += 1,
            ReadResult::Refused(reason) => {
                match reason {
                    Refusal::CatchingUp => {
                        self.progress.behind.insert(member);
                        context.shared.ask_last(context.now.mono, from);
                    }
                    Refusal::RingMismatch { .. } => self.progress.outdated.insert(member),
                    _ => {}
                }
                self.refusals.push((from, reason));
            }
        }
        self.account(context);
    }

    fn note_answer(&mut self, context: &Context, node: NodeId, version: Option<Version>) {
        let elapsed_us = context.elapsed_us(self.timing.started);
        if let Some(member) = self.progress.replicas.member(node) {
            self.timings.record(member, elapsed_us);
        }
        if let Some(receipt) = &mut self.receipt {
            receipt.answered.retain(|earlier| earlier.node != node);
            receipt.answered.push(NodeTiming { node, elapsed_us, version });
        }
    }

    fn account(&mut self, context: &mut Context) {
        let held = self.merged.bytes();
        context.shared.load.bytes = context.shared.load.bytes + held - self.held_bytes;
        self.held_bytes = held;
    }

    pub(super) fn waits_for(&self, node: NodeId) -> bool {
        self.progress.replicas.member(node).is_some_and(|member| self.progress.waiting.contains(member))
    }

    pub(super) fn stop_waiting_for(&mut self, node: NodeId) {
        if let Some(member) = self.progress.replicas.member(node) {
            self.progress.waiting.remove(member);
        }
    }

    /// Continues as far as possible.
    pub(super) fn proceed(&mut self, context: &mut Context, slot: Slot) {
        match self.phase {
            Phase::Asking => self.proceed_asking(context, slot),
            Phase::Repairing => self.proceed_repairing(context, slot),
            Phase::Comparing if self.progress.waiting.is_empty() => self.compare(context, slot),
            Phase::Finishing if self.repairs.waiting.is_empty() => self.phase = Phase::Over,
            Phase::Comparing | Phase::Finishing | Phase::Over => {}
        }
    }

    fn proceed_asking(&mut self, context: &mut Context, slot: Slot) {
        while self.progress.possible_answers() < self.required && self.ask_next(context, slot, Reason::Needed)
        {
        }
        let short = planted(Mutant::ReadOneShort) && !self.progress.answered.is_empty();
        if self.progress.answered.len() + u8::from(short) >= self.required {
            self.decide(context, slot);
        } else if self.progress.possible_answers() < self.required && !self.ask_again(context, slot) {
            self.give_up(context);
        }
    }

    fn decide(&mut self, context: &mut Context, slot: Slot) {
        if self.fetch_winner(context, slot) {
            return;
        }
        let behind = self.merged.behind(self.progress.answered);
        match self.policy {
            ReadRepairPolicy::Blocking if !behind.is_empty() => self.repair_blocking(context, slot, behind),
            ReadRepairPolicy::Background => {
                let newest = self.merged.newest().cloned();
                self.answer(context, newest);
                self.begin_comparing(context, slot);
            }
            ReadRepairPolicy::Blocking | ReadRepairPolicy::Off => {
                self.answer_last(context);
                self.phase = Phase::Over;
            }
        }
    }

    /// Requests the value if the newest record is only known by its digest; false if it is not.
    fn fetch_winner(&mut self, context: &mut Context, slot: Slot) -> bool {
        let Some(member) = self.merged.winner_without_value() else { return false };
        context.counters().digest_mismatches += 1;
        crash_point!("read.winner_asked");
        self.ask(context, slot, member, FullIf::Always);
        true
    }

    fn begin_comparing(&mut self, context: &mut Context, slot: Slot) {
        let config = &context.shared.config;
        if context.shared.load.background >= config.background_max {
            context.counters().background_skipped += 1;
            self.phase = Phase::Over;
            return;
        }
        let full = FullIf::UpTo(config.digest_above_bytes);
        self.timing.deadline = context.now.mono + config.background_timeout;
        self.in_background = true;
        context.shared.load.background += 1;
        self.phase = Phase::Comparing;
        // Incomplete replicas are compared as well, and get what they lack.
        self.if_behind = IfBehind::Answer;
        let behind = std::mem::take(&mut self.progress.behind);
        for member in self.progress.alive.without(self.progress.asked).or(behind).iter() {
            self.ask(context, slot, member, full);
        }
        context.wake(self.timing.deadline, slot);
        self.proceed(context, slot);
    }

    fn compare(&mut self, context: &mut Context, slot: Slot) {
        if self.fetch_winner(context, slot) {
            return;
        }
        let behind = self.merged.behind(self.progress.answered);
        if behind.is_empty() {
            self.phase = Phase::Over;
            return;
        }
        context.counters().repairs_background += 1;
        self.timing.deadline = context.now.mono + context.shared.config.background_timeout;
        context.wake(self.timing.deadline, slot);
        self.phase = Phase::Finishing;
        self.repair(context, slot, behind);
    }

    /// Compares without the replicas that did not answer.
    fn compare_answered(&mut self, context: &mut Context, slot: Slot) {
        self.progress.waiting = Members::NONE;
        while let Some(unseen) = self.merged.winner_without_value() {
            self.progress.answered.remove(unseen);
        }
        self.compare(context, slot);
    }

    /// Handles the deadline and the hedging timer.
    pub(super) fn on_time(&mut self, context: &mut Context, slot: Slot) {
        if self.timing.deadline <= context.now.mono {
            match self.phase {
                Phase::Asking => self.time_out(context, self.progress.answered.len()),
                Phase::Repairing => self.time_out(context, self.repairs.holders.len()),
                Phase::Comparing => self.compare_answered(context, slot),
                Phase::Finishing | Phase::Over => self.phase = Phase::Over,
            }
            return;
        }
        self.retry_outdated();
        if self.timing.hedge_at.is_some_and(|at| at <= context.now.mono) {
            self.timing.hedge_at = None;
            self.hedge(context, slot);
        }
    }

    /// Sets the hedging timer to the p99 of the replicas asked, if there is another one to ask.
    pub(super) fn hedge_later(&mut self, context: &mut Context, slot: Slot) {
        let at_once = rarely!("read.hedged_at_once");
        let at = context.now.mono + if at_once { Duration::ZERO } else { self.timing.hedge_delay };
        if self.can_hedge() && at < self.timing.deadline && context.shared.config.hedge.extra_percent_max > 0
        {
            self.timing.hedge_at = Some(at);
            context.wake(at, slot);
        }
    }

    /// Whether the client waits for a replica that another one could replace.
    fn can_hedge(&self) -> bool {
        match self.phase {
            Phase::Asking => !self.progress.waiting.is_empty() && self.progress.next().is_some(),
            Phase::Repairing => self.next_repair_target().is_some(),
            Phase::Comparing | Phase::Finishing | Phase::Over => false,
        }
    }

    fn hedge(&mut self, context: &mut Context, slot: Slot) {
        if !self.can_hedge() {
            return;
        }
        if !context.shared.hedges.spend() {
            context.counters().hedges_withheld += 1;
            return;
        }
        context.counters().reads_hedged += 1;
        if self.phase == Phase::Asking {
            self.ask_next(context, slot, Reason::Hedge);
        } else {
            self.repair_another(context, slot);
        }
    }

    fn give_up(&mut self, context: &mut Context) {
        if !self.progress.behind.is_empty() {
            // As if the incomplete replicas were down.
            let alive = self.progress.possible_answers();
            context.counters().unavailable += 1;
            self.respond(context, ReadOutcome::Unavailable { required: self.required, alive });
            return self.phase = Phase::Over;
        }
        let unanimous = self.refusals.len() == usize::from(self.progress.asked.len());
        match self.refusals.first().filter(|_| unanimous) {
            Some((_, reason)) => {
                let outcome = ReadOutcome::Rejected { reason: reason.clone() };
                context.counters().reads_rejected += 1;
                self.respond(context, outcome);
                self.phase = Phase::Over;
            }
            None => self.time_out(context, self.progress.answered.len()),
        }
    }

    pub(super) fn time_out(&mut self, context: &mut Context, answered: u8) {
        context.counters().reads_timed_out += 1;
        self.respond(context, ReadOutcome::TimedOut { answered, required: self.required });
        self.phase = Phase::Over;
    }

    /// Answers with the newest record, whose expiry is judged now.
    pub(super) fn answer(&mut self, context: &mut Context, newest: Option<Record>) {
        context.counters().reads_answered += 1;
        let outcome = match newest {
            None => ReadOutcome::NotFound { expired: None },
            Some(Record { value: None, version, .. }) => ReadOutcome::Deleted { version },
            Some(record) if record.is_expired(context.now.wall_ms) => {
                ReadOutcome::NotFound { expired: Some(record.version) }
            }
            Some(record) => ReadOutcome::Found { record },
        };
        self.respond(context, outcome);
    }

    /// Answers with the newest record, moved instead of copied: nothing else needs it.
    pub(super) fn answer_last(&mut self, context: &mut Context) {
        let newest = self.merged.take_newest();
        self.answer(context, newest);
    }

    fn respond(&mut self, context: &mut Context, outcome: ReadOutcome) {
        context.shared.load.unanswered -= 1;
        let mut receipt = self.receipt.take();
        if let Some(receipt) = &mut receipt {
            receipt.refused = std::mem::take(&mut self.refusals);
        }
        context.report_if_slow((self.origin, self.timing.started), |context| {
            let receipt = receipt.as_deref().cloned().unwrap_or_else(|| self.slow_receipt(context));
            let silent = self.progress.replicas.nodes_of(self.progress.waiting.or(self.repairs.waiting));
            (self.keyspace, RequestTarget::Key(self.key.clone()), Replies { receipt, silent })
        });
        context.answer(self.origin, ResponseBody::Read(outcome), receipt);
    }

    fn slow_receipt(&self, context: &Context) -> Receipt {
        let replicas = &self.progress.replicas;
        Receipt {
            answered: self.timings.of(replicas),
            refused: self.refusals.clone(),
            ..context.empty_receipt(replicas)
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// Releases the resources accounted for it.
    pub(super) fn release(&self, context: &mut Context) {
        context.shared.load.bytes -= self.key.len() as u64 + self.held_bytes;
        context.shared.load.background -= usize::from(self.in_background);
    }
}
