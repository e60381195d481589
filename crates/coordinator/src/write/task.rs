//! One write, from its version to the last replica's result.

use quorate_types::{
    BucketId, KeyedRecord, Level, Mono, NodeId, Refusal, Siblings, Timestamp, Version, WriteOutcome, mutant,
};
use quorate_wire::{Command, Condition, ExpiryRequest, Purpose, ResponseBody};

use super::WriteResult;
use crate::change::{ChangeKind, ClientChange};
use crate::context::Context;
use crate::effect::Effect;
use crate::plan::{Operation, Plan, choose_replicas};
use crate::replicas::Members;
use crate::request::{Attempt, ClientWrite, Liveness, RecordPart, WriteHandle};
use crate::slab::Slot;
use crate::slow::RequestTarget;
use crate::tracker::Tracker;

/// The phase of the write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The client waits.
    Open,
    /// The client waits for a timestamp above a future version of the key.
    Stamping,
    /// The client waits until all nodes have the topology for which replicas refused the write.
    Outdated,
    /// Answered.
    Answered,
    /// Answered, but the write still waits for a replica.
    Straggling,
}

/// What to do if a replica holds a newer version from the future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IfNewer {
    /// Retry with a timestamp above that version, at most this often.
    Restamp(u8),
    /// Count it as missed: a retry keeps its version, and the newer version may have followed its first attempt.
    Missed,
    /// Count it as acknowledged: a LINEARIZABLE write has a version above all earlier ones, so the newer one is concurrent.
    Taken,
}

/// More than the number of replicas, each of which may hold another future version.
const RESTAMPS_MAX: u8 = 8;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct WriteTask {
    pub(crate) tracker: Tracker,
    /// The version of the write; the record may carry an older one for the part that it does not change.
    stamp: Version,
    write: KeyedRecord,
    pub(super) deadline: Mono,
    level: Level,
    hinted_handoff: bool,
    phase: Phase,
    if_newer: IfNewer,
    /// The newest future version or seal that a replica reported, wall milliseconds.
    newest_ms: Option<u64>,
    /// Replicas that need a hint.
    missed: Members,
    /// Whether a replica that did not answer, or that got an earlier attempt, may have it.
    doubtful: bool,
    /// Whether it was sent before, with another version or by another plan.
    is_resent: bool,
    wants_context: bool,
}

impl WriteTask {
    #[inline]
    pub(super) fn new(write: ClientWrite, plan: &Plan, tracker: Tracker) -> WriteTask {
        let (keyspace, token, record) = (write.keyspace, write.token, write.record());
        let if_newer = match (plan.level, write.attempt) {
            (Level::Linearizable, _) => IfNewer::Taken,
            (_, Attempt::First) => IfNewer::Restamp(RESTAMPS_MAX),
            (_, Attempt::Retry) => IfNewer::Missed,
        };
        WriteTask {
            tracker,
            stamp: write.version,
            write: KeyedRecord { keyspace, token, key: write.key, record },
            deadline: write.deadline,
            level: plan.level,
            hinted_handoff: plan.policy.hinted_handoff,
            phase: Phase::Open,
            if_newer,
            newest_ms: None,
            missed: Members::NONE,
            doubtful: write.attempt == Attempt::Retry,
            is_resent: false,
            wants_context: matches!(write.part, RecordPart::Siblings { wants_context: true, .. }),
        }
    }

    /// Whether the write may exist somewhere.
    fn may_exist(&self) -> bool {
        self.doubtful || !self.tracker.answered.or(self.tracker.hinted).is_empty()
    }

    /// Bytes of key and value.
    pub(super) fn bytes(&self) -> u64 {
        self.write.bytes() as u64
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_answered() && self.tracker.waiting.is_empty()
    }

    /// The version above which the write needs a new timestamp, once a replica has reported one. Returned once.
    pub(super) fn starts_restamping(&mut self) -> Option<Version> {
        let restamps = match self.if_newer {
            IfNewer::Restamp(left) => left > 0,
            // Below the seals of all replicas: nobody can have read it with this version.
            IfNewer::Taken => self.tracker.waiting.is_empty() && !self.may_exist(),
            IfNewer::Missed => false,
        };
        let newest_ms = self.newest_ms.filter(|_| restamps && self.phase == Phase::Open)?;
        self.phase = Phase::Stamping;
        Some(Version::new(Timestamp::from_parts(newest_ms, u16::MAX), NodeId(u32::MAX)))
    }

    /// Whether it must continue as a change. At ONE, which a change makes less available, that is the last way.
    #[inline]
    pub(super) fn is_outbid(&self, now: Mono) -> bool {
        self.tracker.refusals.iter().any(|(_, why)| matches!(why, Refusal::Promised { .. }))
            && self.phase == Phase::Open
            && now < self.deadline
            && !self.tracker.is_met()
            && (self.tracker.quorum.required > 1 || !self.tracker.can_be_met())
    }

    pub(super) fn into_change(self) -> ClientChange {
        let KeyedRecord { keyspace, token, key, record } = self.write;
        let expiry = record.expiry.at_ms.map_or(ExpiryRequest::Never, ExpiryRequest::AtMs);
        let (condition, put) = (Condition::Always, ChangeKind::Put(self.stamp));
        let (command, kind) = match record.value {
            None => (Command::Delete(condition), put),
            Some(_) if record.version != self.stamp => {
                (Command::Expire(expiry), ChangeKind::Part(Some(self.stamp)))
            }
            Some(value) if record.expiry.version == self.stamp => {
                (Command::Set { value, expiry, condition }, put)
            }
            Some(value) => (Command::Set { value, expiry: ExpiryRequest::Keep, condition }, put),
        };
        let (origin, want_receipt) = (self.tracker.origin, self.tracker.has_receipt());
        ClientChange {
            origin,
            keyspace,
            key,
            token,
            commands: vec![command],
            kind,
            level: self.level,
            deadline: self.deadline,
            want_receipt,
        }
    }

    pub(super) fn is_stamping(&self) -> bool {
        self.phase == Phase::Stamping
    }

    /// No other timestamp will be issued: the replicas' answers to this one decide.
    pub(super) fn keep_stamp(&mut self) {
        self.if_newer = IfNewer::Missed;
        if matches!(self.phase, Phase::Stamping | Phase::Outdated) {
            self.phase = Phase::Open;
        }
    }

    /// Whether too few replicas are left because some refused the write for its topology. True once.
    pub(super) fn becomes_outdated(&mut self, now: Mono) -> bool {
        let is_short = !self.tracker.outdated.is_empty() && !self.tracker.can_be_met();
        let begins = self.phase == Phase::Open && is_short && now < self.deadline;
        if begins {
            self.phase = Phase::Outdated;
        }
        begins
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.phase == Phase::Outdated
    }

    /// The same write, to be sent again. Earlier results may still be read, but don't count.
    pub(super) fn replanned(mut self, context: &Context, plan: &Plan) -> WriteTask {
        let mut kept = Members::NONE;
        mutant!(AcksKeptAfterReplanning if !self.is_stamping() => kept = self.tracker.answered);
        self.tracker.restart(context, plan);
        self.tracker.answered = kept;
        WriteTask { doubtful: true, is_resent: true, newest_ms: None, phase: Phase::Open, ..self }
    }

    /// The same write with a new timestamp. The old one may still be read from a replica.
    pub(super) fn restamped(mut self, stamp: Version) -> WriteTask {
        let record = &mut self.write.record;
        if record.view().has_siblings() {
            let mut siblings = Siblings::of(record.view());
            siblings.values.iter_mut().for_each(|sibling| sibling.version = stamp);
            *record = siblings.into_record(stamp);
        }
        for part in [&mut record.version, &mut record.expiry.version] {
            if *part == self.stamp {
                *part = stamp;
            }
        }
        if let IfNewer::Restamp(left) = &mut self.if_newer {
            *left -= 1;
        }
        self.tracker.refusals.retain(|(_, reason)| !reason.is_too_late());
        WriteTask { stamp, ..self }
    }

    /// Its plan by the active topology; none after its deadline, or if its keyspace or level is gone.
    pub(super) fn plan(&self, context: &Context, live: &dyn Liveness) -> Option<Plan> {
        let plan = choose_replicas(context, live, self.bucket(), Some(self.level), Operation::Write);
        plan.ok().filter(|_| context.now.mono < self.deadline)
    }

    pub(super) fn bucket(&self) -> BucketId {
        self.write.bucket()
    }

    pub(super) fn is_answered(&self) -> bool {
        matches!(self.phase, Phase::Answered | Phase::Straggling)
    }

    pub(super) fn straggles(&self) -> bool {
        self.phase == Phase::Straggling
    }

    /// Whether the write was answered before all replicas were. True once.
    pub(super) fn starts_straggling(&mut self) -> bool {
        let begins = self.phase == Phase::Answered && !self.tracker.waiting.is_empty();
        if begins {
            self.phase = Phase::Straggling;
        }
        begins
    }

    pub(super) fn send(&mut self, context: &mut Context, slot: Slot, mut alive: Members) {
        mutant!(AcksKeptAfterReplanning => alive = alive.without(self.tracker.answered));
        let (replicas, own) = (self.tracker.quorum.replicas, context.shared.config.node);
        self.tracker.ask(alive);
        let stand_ins = self.tracker.quorum.stand_ins;
        let alive = alive.without(stand_ins);
        self.missed = replicas.all().without(alive);
        mutant!(NoHintForDown => self.missed = Members::NONE);
        let (handle, time_left_ms) = (WriteHandle::from(slot), context.time_left_ms(self.deadline));
        let write_to = |to| Effect::Write {
            to,
            handle,
            write: self.write.clone(),
            purpose: Purpose::Write,
            time_left_ms,
        };
        context.out.extend(alive.iter().map(|member| write_to(replicas.node(member))));
        for member in stand_ins.iter() {
            let write = KeyedRecord { keyspace: self.write.keyspace.for_stand_ins(), ..self.write.clone() };
            let (to, purpose) = (replicas.node(member), Purpose::StandIn);
            context.out.push(Effect::Write { to, handle, write, purpose, time_left_ms });
        }
        mutant!(ForeignAckCounts if replicas.member(own).is_none() => context.out.push(write_to(own)));
    }

    /// Records the result at `from`; false if it changes nothing.
    pub(super) fn settle(&mut self, context: &mut Context, from: NodeId, mut result: WriteResult) -> bool {
        let Some(member) = self.tracker.receive(context, from) else {
            mutant!(ForeignAckCounts if from == context.shared.config.node => return self.miscount(&result));
            mutant!(DuplicateAckCounts => return self.miscount(&result));
            return false;
        };
        mutant!(LostIsRefused if result == WriteResult::Lost => result = WriteResult::Refused(Refusal::Unreachable));
        if self.if_newer == IfNewer::Taken
            && matches!(result, WriteResult::Refused(Refusal::ClockBehind { .. }))
        {
            result = WriteResult::Acked;
        }
        match result {
            WriteResult::Acked => {
                context.counters().write_acks += 1;
                self.tracker.on_answer(context, member, None);
            }
            WriteResult::Refused(Refusal::BelowSeal { sealed_ms }) => {
                self.newest_ms = self.newest_ms.max(Some(sealed_ms));
                self.refused_by(context, member, Refusal::too_late());
            }
            WriteResult::Refused(reason) => self.refused_by(context, member, reason),
            WriteResult::Lost => {
                context.counters().write_losses += 1;
                self.missed.insert(member);
                mutant!(NoHintForLost => self.missed.remove(member));
                self.doubtful = true;
            }
        }
        true
    }

    /// For planted bugs only: counts an acknowledgement for a replica that has not sent it.
    fn miscount(&mut self, result: &WriteResult) -> bool {
        let other = self.tracker.waiting.first().filter(|_| *result == WriteResult::Acked);
        other
            .inspect(|&other| self.tracker.answered.insert(other))
            .is_some_and(|other| self.tracker.waiting.remove(other))
    }

    fn refused_by(&mut self, context: &mut Context, member: u8, reason: Refusal) {
        context.counters().write_refusals += 1;
        if let Refusal::Promised { version } = reason {
            mutant!(RefusedPutRestamped => return (self.newest_ms, self.if_newer) = (Some(version.timestamp.wall_ms()), IfNewer::Restamp(1)));
        }
        if let Refusal::ClockBehind { newest_ms, .. } = reason {
            // A hint would not help: it has something newer. It may have applied one part of the record, value or expiry.
            self.newest_ms = self.newest_ms.max(Some(newest_ms));
            self.doubtful = true;
        } else if !is_final(&reason) {
            self.missed.insert(member);
            mutant!(NoHintForRefused => self.missed.remove(member));
        }
        self.tracker.on_refusal(member, reason);
    }

    /// Counts replicas without an answer as missed. Returns how many.
    pub(super) fn stop_waiting(&mut self) -> u8 {
        let silent = std::mem::take(&mut self.tracker.waiting);
        self.tracker.silent = silent;
        self.missed = self.missed.or(silent);
        mutant!(NoHintForSilent => self.missed = self.missed.without(silent));
        self.doubtful |= !silent.is_empty();
        silent.len()
    }

    /// Emits hints for the replicas that were down when the write started.
    pub(super) fn hint_those_down(&mut self, context: &mut Context) {
        if self.hinted_handoff {
            self.hint(context);
        }
    }

    /// Emits hints for replicas that missed the write since, if it may exist somewhere.
    pub(super) fn hint_the_missed(&mut self, context: &mut Context) {
        if self.hinted_handoff && self.may_exist() {
            self.hint(context);
        }
    }

    fn hint(&mut self, context: &mut Context) {
        mutant!(NoHintForDelete if self.write.record.value.is_none() => return);
        for member in self.missed.without(self.tracker.hinted).iter() {
            let target = self.tracker.owner(member);
            context.out.push(Effect::Hint { target, hint: self.write.clone() });
            context.counters().hints_taken += 1;
            self.tracker.on_hint(member);
        }
    }

    /// Answers once enough replicas have acknowledged, or no longer can.
    pub(super) fn answer_if_decided(&mut self, context: &mut Context) {
        if self.phase != Phase::Open {
            return;
        }
        mutant!(WriteOneShort if self.tracker.count() + 1 == self.tracker.quorum.required => self.miscount(&WriteResult::Acked));
        // If all replicas refuse it for good it exists nowhere, so the last answer decides.
        let may_be_refused =
            !self.tracker.waiting.is_empty() && self.is_refused_by(self.tracker.refusals.len());
        if !self.tracker.is_met() && (self.tracker.can_be_met() || may_be_refused) {
            return;
        }
        self.phase = Phase::Answered;
        let outcome = self.outcome();
        match outcome {
            WriteOutcome::Written { .. } => context.counters().writes_written += 1,
            WriteOutcome::Rejected { .. } => context.counters().writes_rejected += 1,
            _ => context.counters().writes_indeterminate += 1,
        }
        let receipt =
            self.tracker.finish(context, self.write.keyspace, || RequestTarget::Key(self.write.key.clone()));
        let body = if self.write.record.view().has_siblings() {
            self.sibling_answer(outcome)
        } else {
            ResponseBody::Write(outcome)
        };
        context.answer(self.tracker.origin, body, receipt);
    }

    #[cold]
    fn sibling_answer(&self, mut outcome: WriteOutcome) -> ResponseBody {
        let mut written = Siblings::of(self.write.record.view());
        written.prune();
        let Siblings { values, mut context } = written;
        if let WriteOutcome::Written { expires_at_ms, .. }
        | WriteOutcome::Indeterminate { expires_at_ms, .. } = &mut outcome
        {
            *expires_at_ms = values.first().and_then(|sibling| sibling.expires_at_ms);
        }
        if !(self.wants_context && self.tracker.is_met()) {
            return ResponseBody::Write(outcome);
        }
        context.set_key(self.write.keyspace, &self.write.key);
        ResponseBody::SiblingWritten { outcome, context: Box::new(context) }
    }

    /// Whether exactly this many replicas answered, all with a [final](is_final) refusal, and no hint or earlier attempt can
    /// bring the write back.
    fn is_refused_by(&self, replicas: usize) -> bool {
        let is_for_good = |reason: &Refusal| reason.is_too_late() || (is_final(reason) && !self.doubtful);
        replicas > 0
            && !self.is_resent
            && self.tracker.refusals.len() == replicas
            && self.tracker.answered.or(self.tracker.hinted).is_empty()
            && self.tracker.refusals.iter().all(|(_, reason)| is_for_good(reason))
    }

    fn outcome(&self) -> WriteOutcome {
        let (acked, required, version) = (self.tracker.count(), self.tracker.quorum.required, self.stamp);
        let expires_at_ms = self.write.record.expiry.at_ms;
        if self.tracker.is_met() {
            return WriteOutcome::Written { version, expires_at_ms, acked, required };
        }
        let replicas = self.tracker.quorum.replicas.all().len();
        let nowhere = self.is_refused_by(usize::from(replicas))
            || (self.tracker.waiting.is_empty() && !self.may_exist());
        match self.tracker.refusals.first().filter(|_| nowhere) {
            Some((_, reason)) => WriteOutcome::Rejected { reason: reason.clone().for_older() },
            None => WriteOutcome::Indeterminate { acked, required, version: Some(version), expires_at_ms },
        }
    }
}

/// Whether a hint would be refused too, and would hold up those behind it. A replica that has room again gets the key by repair.
fn is_final(refusal: &Refusal) -> bool {
    refusal.is_too_late() || refusal.is_memory_full()
}
