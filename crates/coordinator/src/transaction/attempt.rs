//! The coordinator's side of a transaction: its attempts, from the first read to the answer.
//!
//! ```text
//! reading ─► stamping ─► laying ─► checking ─► committing ─► resolving ─► answer
//!  ▲   └──── it writes nothing ──────▲ └─► answer   │ └─ unknown ─► deciding, as a finisher does
//!  └── waiting ◄── rolling back ◄── a conflict, or all replicas have refused the commit
//! ```
//!
//! Where this node has the only copy, a program that only sets values first tries *putting* them as one atomic batch of the log.

mod answer;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::intent::{Commit, NewState, TransactionId};
use quorate_types::{
    BucketId, KeyspaceId, Level, Mono, Record, Refusal, Scope, Version, crash_point, mutant,
};
use quorate_wire::{Failure, Holder, Output, Writes};

use super::batch::{Batch, Step, Terms, round};
use super::decisions::FreeKey;
use super::ending::Ending;
use super::run::{ClientTransaction, Ran, Reads, Wanted};
use super::waits::{hold, holder};
use crate::access::{AccessKind, AccessResult, AccessTicket, Found, RoundStep, Verdict};
use crate::change::direct::has_only_copy;
use crate::client_change::ATTEMPTS_WITHOUT_HOLD;
use crate::context::Context;
use crate::effect::Effect;
use crate::limits::no_time_for_programs;
use crate::load::Charge;

/// Its accesses end at its deadline, and their failures say more than its own timer could.
const GRACE: Duration = Duration::from_millis(10);
/// The least time that it gets after its deadline to resolve its intents.
const ENDING_MIN: Duration = Duration::from_secs(1);
/// When it asks for holds on the keys for which it still waits. Constant writes can keep a single round from ending.
const HOLD_AFTER: Duration = Duration::from_millis(250);
/// How often it then renews its holds. If they lapsed on a busy node, rivals would keep undoing each other's intents.
const HOLD_EVERY: Duration = Duration::from_millis(125);
/// The most holds that it renews, so that a large transaction does not spend its time on them.
const RENEWED_MAX: usize = 256;
const BACK_OFF_MAX: Duration = Duration::from_millis(100);
/// No tombstone is purged sooner after its deletion: this is the smallest `purge_delay`.
const KEPT_MIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
enum Phase {
    Reading,
    /// Slow programs have used up their share of the shard until then.
    Delayed(Mono),
    Putting,
    Stamping,
    Laying(TransactionId),
    /// With the id, unless it writes nothing.
    Checking(Option<TransactionId>),
    Committing(TransactionId),
    /// It does not know whether its commit has taken effect, or resolves the intents.
    Ending(Ending),
    /// Its commit was never sent, or every replica has refused it.
    RollingBack(Ending),
    BackingOff(Mono),
    Over,
}

#[derive(Debug)]
pub(super) struct Transaction {
    request: ClientTransaction,
    charge: Charge,
    is_answered: bool,
    /// When it gives up even if its commit was sent.
    final_deadline: Mono,
    attempts: u32,
    /// The keys that it has asked the nodes to hold.
    held: BTreeSet<Bytes>,
    holder: Option<Holder>,
    hold_at: Mono,
    /// The next id must be above this version.
    above: Option<Version>,
    phase: Phase,
    batch: Batch,
    // The rest is of the current attempt.
    began: Mono,
    reads: Reads,
    output: Option<Output>,
    /// The keys that it writes, sorted.
    writes: Vec<(Bytes, NewState)>,
    /// Those of them that certainly have no intent of this attempt.
    unlaid: Vec<Bytes>,
    decision: Option<FreeKey>,
    /// Why the attempt can't succeed. That of the last one is the answer at the deadline.
    failure: Option<Failure>,
}

impl Transaction {
    pub(super) fn new(context: &mut Context, request: ClientTransaction) -> Transaction {
        context.counters().transactions += 1;
        let now = context.now.mono;
        Transaction {
            charge: context.load().enter(request.program.bytes() as u64),
            is_answered: false,
            final_deadline: request.deadline + request.deadline.since(now).max(ENDING_MIN),
            attempts: 0,
            held: BTreeSet::new(),
            holder: None,
            hold_at: now + HOLD_AFTER,
            above: None,
            phase: Phase::Reading,
            batch: Batch::default(),
            began: now,
            reads: Reads::default(),
            output: None,
            writes: Vec::new(),
            unlaid: Vec::new(),
            decision: None,
            failure: None,
            request,
        }
    }

    pub(super) fn keyspace(&self) -> KeyspaceId {
        self.request.keyspace
    }

    pub(super) fn may_write(&self) -> bool {
        self.request.program.writes != Writes::Never
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    pub(super) fn release(&mut self, context: &mut Context) {
        context.load().end(&mut self.charge);
    }

    /// Begins an attempt.
    pub(super) fn begin(&mut self, step: &mut Step) {
        if self.attempts == 0 {
            self.holder = Some(holder(step.context, step.slot));
            step.context.wake(self.hold_at, step.slot);
            step.context.wake(self.request.deadline + GRACE, step.slot);
        }
        self.attempts += 1;
        // A later attempt reads, because that waits for the intent or the holder against which the first has lost.
        let is_blind = self.attempts == 1 && self.request.only_sets(step.context);
        let mut keys = if is_blind { Vec::new() } else { self.request.declared_keys() };
        mutant!(transactions::CheckWhileReading if !self.may_write() => keys.extend_from_within(..));
        if self.attempts > ATTEMPTS_WITHOUT_HOLD {
            self.hold(step, keys.iter().chain(self.reads.keys()).chain(&self.held).cloned().collect());
        }
        (self.began, self.failure, self.output) = (step.now(), None, None);
        self.reads = Reads::new(step.context, step.now().0 ^ step.slot.0.rotate_left(24));
        if is_blind {
            self.reads.skip();
        }
        self.writes.clear();
        self.unlaid.clear();
        let wanted = if self.request.is_mere_deletion() { Wanted::Summary } else { Wanted::Value };
        self.read(step, keys.into_iter().map(|key| (key, wanted)));
    }

    fn hold(&mut self, step: &mut Step, keys: BTreeSet<Bytes>) {
        if let Some(holder) = self.holder.filter(|_| !keys.is_empty()) {
            self.held.extend(keys.iter().cloned());
            hold(step.context, step.live, self.request.keyspace, Vec::from_iter(keys), holder);
        }
    }

    fn terms(&self) -> Terms {
        Terms::until(self.request.deadline)
    }

    fn read(&mut self, step: &mut Step, keys: impl Iterator<Item = (Bytes, Wanted)>) {
        // A write at a local level may not have reached the home yet. Only a round can ask both data centres, and make them agree.
        let is_local = self.request.level.is_local();
        let kind = |wanted| match wanted {
            Wanted::Summary | Wanted::Value if !is_local => {
                AccessKind::Read { needs_value: wanted == Wanted::Value }
            }
            _ => round(RoundStep::Inspect),
        };
        let level = if is_local { Level::LocalQuorum } else { Level::Linearizable };
        let age = self.holder.filter(|_| self.may_write());
        self.phase = Phase::Reading;
        self.batch.begin(
            step,
            Terms { level, age, ..self.terms() },
            keys.map(|(key, wanted)| (key, kind(wanted))),
        );
        self.proceed(step);
    }

    fn run(&mut self, step: &mut Step) {
        let (now, programs) = (step.now(), &mut step.context.shared.programs);
        programs.advance(now);
        if let Some(delay) = programs.delay(now, &self.request.program) {
            return self.phase = Phase::Delayed(step.wake_after(delay));
        }
        match self.reads.run(step.context, &self.request) {
            Ran::Lacks(keys) => self.read(step, keys.into_iter()),
            Ran::Refused(why) => self.fail(step, Failure::Refused(why)),
            Ran::Finished(output, writes) => {
                let written: usize =
                    writes.iter().filter_map(|(_, new)| new.value.as_ref()).map(Bytes::len).sum();
                // Values that the program only sets share its memory.
                let bytes = self.request.program.bytes().max(written) + self.reads.bytes + output.bytes();
                step.context.load().set_bytes(&mut self.charge, bytes as u64);
                (self.output, self.writes) = (Some(output), writes);
                if self.writes.is_empty() { self.check(step, None) } else { self.write(step) }
            }
        }
    }

    fn write(&mut self, step: &mut Step) {
        let (shared, key) = (&*step.context.shared, self.writes[0].0.clone());
        let partition = shared.topology.ring().token(&key).partition();
        let is_local = has_only_copy(shared, BucketId { keyspace: step.keyspace, partition });
        if !(is_local && self.reads.are_skipped() && self.request.level.required(1).is_ok()) {
            return self.stamp(step);
        }
        self.phase = Phase::Putting;
        self.batch.begin(step, self.terms(), [(key, AccessKind::Puts(self.writes.clone()))].into_iter());
    }

    fn stamp(&mut self, step: &mut Step) {
        self.decision = self.decision.or_else(|| step.decisions.take(self.request.keyspace));
        let above = self.above.max(self.reads.newest).max(self.decision.map(|key| key.newest));
        self.phase = Phase::Stamping;
        step.context.out.push(Effect::Stamp { handle: step.slot.into(), above });
    }

    pub(super) fn on_stamp(&mut self, step: &mut Step, stamp: Result<Version, Refusal>) {
        assert!(matches!(self.phase, Phase::Stamping), "an id arrives that no attempt has asked for");
        let version = match stamp {
            Ok(version) => version,
            Err(why) => return self.fail(step, Failure::Refused(why)),
        };
        assert!(Some(version) > self.reads.newest, "an id is not above the versions that were read");
        let key = self.decision.get_or_insert(FreeKey { name: version, newest: version, committed: None });
        let id = TransactionId { version, decision: key.name };
        let terms = Terms { level: self.request.level, age: self.holder, ..self.terms() };
        let lays = self.writes.iter().map(|(key, new)| {
            let expected = self.reads.expected(key);
            (key.clone(), round(RoundStep::Lay { id, expected, new: new.clone(), bytes_max: 0 }))
        });
        self.phase = Phase::Laying(id);
        mutant!(transactions::CheckWhileLaying => {
            let unwritten = self.reads.keys().filter(|key| !self.is_written(key));
            let all: Vec<_> = lays.chain(unwritten.map(|key| (key.clone(), AccessKind::Read { needs_value: true }))).collect();
            return self.batch.begin(step, Terms { is_check: true, ..terms }, all.into_iter());
        });
        self.batch.begin(step, terms, lays);
    }

    fn is_written(&self, key: &[u8]) -> bool {
        self.writes.binary_search_by(|(written, _)| written[..].cmp(key)).is_ok()
    }

    /// Begins only once all keys are read and all intents laid, so that there is one moment at which all were as expected.
    fn check(&mut self, step: &mut Step, id: Option<TransactionId>) {
        let mut keys: Vec<Bytes> = self.reads.keys().filter(|key| !self.is_written(key)).cloned().collect();
        mutant!(transactions::ReadKeysUnchecked if id.is_some() => keys.clear());
        mutant!(transactions::ReadOnce if id.is_none() => keys.clear());
        mutant!(transactions::CheckWhileReading if !self.may_write() => keys.clear());
        mutant!(transactions::CheckWhileLaying if id.is_some() => keys.clear());
        keys.extend(self.writes.iter().map(|(key, _)| key.clone()));
        mutant!(transactions::IntentsUnchecked => keys.retain(|key| !self.is_written(key)));
        // One read is atomic by itself. Watched keys need not be of one moment, because `EXEC` compares each.
        if id.is_none() && (self.reads.keys().len() == 1 || self.request.only_watches()) {
            keys.clear();
        }
        let mut terms = Terms { is_check: true, ..self.terms() };
        mutant!(transactions::CheckAtOne => terms.level = Level::One);
        self.phase = Phase::Checking(id);
        let reads = keys.into_iter().map(|key| (key, AccessKind::Read { needs_value: false }));
        self.batch.begin(step, terms, reads);
        self.proceed(step);
    }

    fn commit(&mut self, step: &mut Step, id: TransactionId) {
        crash_point!("transaction.checked");
        self.end_hold(step);
        let value = Commit { id, keys: self.written_keys() }.encode();
        self.phase = Phase::Committing(id);
        step.context.wake(self.final_deadline, step.slot);
        self.batch.begin(
            step,
            self.terms(),
            [(id.decision_key(), AccessKind::Commit(id.version, value))].into_iter(),
        );
    }

    fn written_keys(&self) -> Vec<Bytes> {
        self.writes.iter().map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn on_result(&mut self, step: &mut Step, ticket: AccessTicket, result: AccessResult) {
        let Some(key) = self.batch.end(ticket) else { return };
        match (&mut self.phase, result) {
            (Phase::Putting, AccessResult::Done(Some(version))) => {
                step.context.counters().transactions_committed += 1;
                let versions = self.writes.iter().map(|(key, _)| (key.clone(), version));
                return self.succeed(step, versions.collect());
            }
            (Phase::Putting, AccessResult::Unknown) => return self.give_up(step),
            (Phase::Putting, _) => return self.stamp(step),
            (&mut Phase::Committing(id), result) => return self.on_commit(step, id, result),
            (Phase::Ending(ending), result) if ending.verdict.is_none() => {
                ending.on_decision(step, &result);
                if ending.verdict.is_some() {
                    ending.begin(step, &mut self.batch);
                }
                return;
            }
            (Phase::Ending(ending) | Phase::RollingBack(ending), result) => {
                if ending.on_resolved(step, &mut self.batch, key, &result) {
                    self.on_resolved(step);
                }
                return;
            }
            (Phase::Reading | Phase::Laying(_), AccessResult::Found(found)) => self.on_read(key, found),
            (&mut Phase::Checking(id), AccessResult::Found(Found { record, .. })) => {
                // A write of only the expiry counts as a put does: before the check, it fails the attempt.
                let is_laid = |it: &Record| it.intent_id() == id && it.expiry.is_unfinished();
                let (record, is_written) = (record.as_ref(), self.is_written(&key));
                if !(if is_written {
                    record.is_some_and(is_laid)
                } else {
                    self.reads.is_unchanged(&key, record)
                }) {
                    self.note(Failure::Refused(Refusal::Contended));
                }
            }
            (_, AccessResult::Conflict(newest)) => {
                self.above = self.above.max(newest);
                self.unlaid.push(key);
                self.note(Failure::Refused(Refusal::Contended));
            }
            (_, AccessResult::Failed(failure)) => self.note(failure),
            (_, AccessResult::Done(_) | AccessResult::Found(_) | AccessResult::Unknown) => {}
        }
        self.proceed(step);
    }

    fn on_read(&mut self, key: Bytes, found: Found) {
        // The read has waited for one intent, and found the next.
        if found.record.as_ref().and_then(Record::intent_id).is_some() || !self.reads.add(key, found) {
            self.note(Failure::Refused(Refusal::Contended));
        } else if let Err(why) = self.reads.check_size(&self.request) {
            self.note(Failure::Refused(why));
        }
    }

    /// The attempt can't succeed. A failure that another attempt would meet too replaces any other.
    fn note(&mut self, failure: Failure) {
        if self.failure.as_ref().is_none_or(may_pass) {
            self.failure = Some(failure);
        }
    }

    /// Takes the next step once all accesses of this one have ended.
    fn proceed(&mut self, step: &mut Step) {
        if self.failure.is_some() {
            let unstarted = self.batch.stop();
            // A rollback must come after the intents. Other results are of no use any more.
            if matches!(self.phase, Phase::Laying(_)) {
                self.unlaid.extend(unstarted);
            } else {
                drop(unstarted);
                self.batch.abandon();
            }
        }
        if !self.batch.start_more(step) {
            return;
        }
        let purged_after = KEPT_MIN.max(step.context.shared.config.repeat_within);
        match self.phase {
            _ if self.failure.is_some() => self.roll_back(step),
            Phase::Reading => self.run(step),
            Phase::Laying(id) => {
                crash_point!("transaction.laid");
                self.check(step, Some(id));
            }
            // A key that is still absent may have been written, deleted and purged in so much time.
            Phase::Checking(_)
                if step.now().since(self.began) >= purged_after && self.reads.has_absent_key() =>
            {
                self.note(Failure::Refused(Refusal::Contended));
                self.roll_back(step);
            }
            Phase::Checking(Some(id)) => self.commit(step, id),
            Phase::Checking(None) => self.succeed(step, Vec::new()),
            _ => unreachable!("the other phases have their own results"),
        }
    }

    fn on_commit(&mut self, step: &mut Step, id: TransactionId, result: AccessResult) {
        // The key is given back only after a commit. Its replicas may be down, or a finisher may be at work on it.
        let decision = self.decision.take();
        let mut verdict = match result {
            AccessResult::Done(_) => Some(Verdict::Commit),
            AccessResult::Conflict(newest) => {
                self.above = self.above.max(newest);
                mutant!(transactions::CommitOutbids if newest.is_some() && self.attempts < 9 => {
                    let later = newest.map(|it| Version { timestamp: quorate_types::Timestamp(it.timestamp.0 + 8), ..it });
                    let value = Commit { id, keys: self.written_keys() }.encode();
                    self.attempts += 1;
                    let commit = later.map(|later| (id.decision_key(), AccessKind::Commit(later, value)));
                    return self.batch.begin(step, self.terms(), commit.into_iter());
                });
                self.note(Failure::Refused(Refusal::Contended));
                return self.roll_back(step);
            }
            // It is tried with another key, so even an unavailable one is no reason to give up.
            AccessResult::Failed(failure) => {
                self.note(if may_pass(&failure) { failure } else { Failure::Refused(Refusal::Unreachable) });
                return self.roll_back(step);
            }
            AccessResult::Unknown | AccessResult::Found(_) => None,
        };
        crash_point!("transaction.committed");
        mutant!(transactions::RollbackAfterCommitSent => verdict = verdict.or(Some(Verdict::Abort)));
        self.decision = decision.filter(|_| verdict == Some(Verdict::Commit));
        let terms = Terms { level: self.request.level, ..Terms::until(self.final_deadline) };
        let mut ending = Ending::new(id, verdict, self.written_keys(), terms);
        ending.begin(step, &mut self.batch);
        mutant!(transactions::ReusedBeforeResolved => self.free_decision(step, id));
        mutant!(transactions::AnswerBeforeResolve if verdict == Some(Verdict::Commit) => self.succeed(step, Vec::new()));
        self.phase = Phase::Ending(ending);
    }

    /// The attempt has failed, and will never be committed, because only its coordinator can send the commit.
    fn roll_back(&mut self, step: &mut Step) {
        let is_conflict = self.failure == Some(Failure::Refused(Refusal::Contended));
        step.context.counters().transaction_conflicts += u64::from(is_conflict);
        let (Phase::Laying(id) | Phase::Checking(Some(id)) | Phase::Committing(id)) = self.phase else {
            return self.back_off(step);
        };
        if let Some(failure) = self.failure.clone().filter(|failure| !may_pass(failure)) {
            self.answer_failure(step, failure);
        }
        self.unlaid.sort_unstable();
        let mut keys = self.written_keys();
        keys.retain(|key| self.unlaid.binary_search(key).is_err());
        let mut ending = Ending::new(id, Some(Verdict::Abort), keys, Terms::until(self.final_deadline));
        step.context.wake(self.final_deadline, step.slot);
        if ending.begin(step, &mut self.batch) {
            return self.back_off(step);
        }
        self.phase = Phase::RollingBack(ending);
    }

    fn on_resolved(&mut self, step: &mut Step) {
        let Phase::Ending(ending) = std::mem::replace(&mut self.phase, Phase::Over) else {
            return self.back_off(step);
        };
        let has_level = ending.terms.level == self.request.level
            || matches!(self.request.level, Level::One | Level::Quorum | Level::Linearizable);
        if ending.verdict == Some(Verdict::Commit) {
            step.context.counters().transactions_committed += 1;
            self.free_decision(step, ending.id);
        }
        match ending.verdict {
            Some(Verdict::Commit) if has_level => self.succeed(step, ending.versions),
            // A decision is deleted only after all intents are resolved. One was still there, so there has never been a commit.
            Some(Verdict::Abort) if !ending.versions.is_empty() => {
                self.note(Failure::Refused(Refusal::Contended));
                self.back_off(step);
            }
            // Even without a commit: a finisher may have completed the transaction, and deleted its decision.
            _ => {
                mutant!(transactions::TombstoneMeansFailed if has_level => {
                    return self.fail(step, Failure::Refused(Refusal::Contended));
                });
                self.give_up(step);
            }
        }
    }

    fn free_decision(&mut self, step: &mut Step, id: TransactionId) {
        self.decision = None;
        let key = FreeKey { name: id.decision, newest: id.version, committed: Some(step.now()) };
        step.decisions.give_back(self.request.keyspace, key);
    }

    /// Waits for a random part of the time that the attempt took, so that two rivals don't meet again.
    fn back_off(&mut self, step: &mut Step) {
        let failure = self.failure.clone().expect("an attempt ends for a reason");
        if self.is_answered || !may_pass(&failure) || step.now() >= self.request.deadline {
            return self.fail(step, failure);
        }
        step.context.counters().transaction_retries += 1;
        let random = ((step.now().0 ^ step.slot.0).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58) as u32;
        let longest = match failure {
            // The holds decide who is next.
            Failure::Refused(Refusal::Contended) if self.attempts >= ATTEMPTS_WITHOUT_HOLD => Duration::ZERO,
            Failure::Refused(Refusal::Contended) => step.now().since(self.began),
            _ => Duration::from_millis(1 << self.attempts.min(8)),
        };
        self.phase = Phase::BackingOff(step.wake_after(longest.min(BACK_OFF_MAX) * random / 64));
    }

    pub(super) fn on_timer(&mut self, step: &mut Step) {
        let (now, is_late) = (step.now(), step.now() >= self.request.deadline + GRACE);
        let silence = Failure::Refused(Refusal::DeadlinePassed);
        if self.hold_at <= now && !self.is_answered {
            (self.hold_at, self.attempts) =
                (step.wake_after(HOLD_EVERY), self.attempts.max(ATTEMPTS_WITHOUT_HOLD));
            let renewed = self.held.iter().take(RENEWED_MAX);
            self.hold(step, self.batch.running_keys().chain(renewed).cloned().collect());
        }
        match &mut self.phase {
            Phase::Putting if is_late => self.give_up(step),
            Phase::Committing(_) | Phase::Ending(_) if now >= self.final_deadline => self.give_up(step),
            Phase::Ending(ending) if ending.is_due(step) => _ = ending.begin(step, &mut self.batch),
            Phase::Committing(_) | Phase::Ending(_) | Phase::Over => {}
            Phase::RollingBack(ending) if now < self.final_deadline => {
                if ending.is_due(step) {
                    ending.begin(step, &mut self.batch);
                }
                if is_late {
                    self.answer_failure(step, self.failure.clone().unwrap_or(silence));
                }
            }
            Phase::Laying(_) | Phase::Checking(Some(_)) if is_late => {
                let failure = self.failure.get_or_insert(silence).clone();
                self.answer_failure(step, failure);
                self.roll_back(step);
            }
            Phase::Delayed(_) if is_late => self.fail(step, Failure::Refused(no_time_for_programs())),
            _ if is_late => self.fail(step, self.failure.clone().unwrap_or(silence)),
            &mut Phase::Delayed(until) if until <= now => self.run(step),
            &mut Phase::BackingOff(until) if until <= now && now < self.request.deadline => self.begin(step),
            _ => {}
        }
    }
}

/// Whether another attempt may do better.
fn may_pass(failure: &Failure) -> bool {
    matches!(failure, Failure::Refused(why) if matches!(why, Refusal::Unreachable | Refusal::Promised { .. })
        || why.scope() == Scope::Moment && !matches!(why, Refusal::NeededReplica(_)))
}
