//! One write, from its version to the last replica's result.

mod planted;

use quorate_types::{
    KeyedRecord, Level, Mono, NodeId, Record, RecordKind, Refusal, Siblings, Version, WriteOutcome, mutant,
};
use quorate_wire::{FailedIn, Failure, Purpose, ResponseBody};

use super::conflict::{Attempted, Conflict, Next, Stamp, reported};
use crate::client_change::{ClientChange, SentPut};
use crate::context::Context;
use crate::effect::Effect;
use crate::handoff::{Location, Missed, emit_hints, keeps_hint};
use crate::head::Head;
use crate::load::Charge;
use crate::plan::{Handoff, Operation, Plan, choose_replicas};
use crate::replicas::ReplicaMask;
use crate::request::{ClientWrite, Liveness, RecordPart, WriteHandle, WriteResult, WriteVersion};
use crate::slab::Slot;
use crate::tracker::Tracker;

/// The phase of the write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The client waits.
    Open,
    /// The client waits for a timestamp above the versions that replicas reported.
    Stamping,
    /// The client waits for a round. The write still counts the answers of its replicas.
    InRound,
    /// The client waits until the write is sent again: when all nodes have the topology for which replicas refused it, or
    /// more replicas have the newer record.
    Paused,
    /// Answered.
    Answered,
    /// Answered, but the write still waits for a replica.
    Straggling,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct WriteTask {
    /// With the level of its first plan.
    pub(crate) head: Head,
    pub(super) charge: Charge,
    pub(super) tracker: Tracker,
    /// The version of the write; the record may carry an older one for the part that it does not change.
    stamp: Version,
    record: Record,
    /// That of its first plan.
    handoff: Handoff,
    phase: Phase,
    chosen: Stamp,
    /// Only once a replica has refused the version as too low.
    conflict: Option<Box<Conflict>>,
    /// Replicas that need a hint.
    missed: ReplicaMask,
    /// Whether a replica that did not answer, or that got an earlier attempt, may have it.
    doubtful: bool,
    /// Whether it was sent before, with another version or by another plan.
    is_resent: bool,
    is_forwarded: bool,
    wants_context: bool,
}

impl WriteTask {
    #[inline]
    pub(super) fn new(
        mut write: ClientWrite,
        version: WriteVersion,
        plan: &Plan,
        tracker: Tracker,
    ) -> WriteTask {
        let chosen = match (plan.level, version) {
            (Level::Linearizable, WriteVersion::New(_)) => Stamp::Queried,
            (Level::Linearizable, WriteVersion::Repeated(_)) => Stamp::RepeatedQueried,
            (_, WriteVersion::New(_)) => Stamp::Clock,
            (_, WriteVersion::Repeated(_)) => Stamp::Repeated,
            (_, WriteVersion::Committed(_)) => Stamp::Committed,
        };
        WriteTask {
            record: write.take_record(version.get()),
            head: Head { level: Some(plan.level), ..write.head },
            charge: Charge::default(),
            tracker,
            stamp: version.get(),
            handoff: plan.handoff,
            phase: Phase::Open,
            chosen,
            conflict: None,
            missed: ReplicaMask::NONE,
            doubtful: matches!(version, WriteVersion::Repeated(_)),
            is_resent: false,
            is_forwarded: false,
            wants_context: matches!(write.part, RecordPart::Siblings { wants_context: true, .. }),
        }
    }

    /// Whether the write may exist somewhere.
    fn may_exist(&self) -> bool {
        self.doubtful || !self.tracker.answered.or(self.tracker.hinted).is_empty()
    }

    /// Whether a replica may have the write. Stand-ins give no order, so their copies don't keep a put that no round can
    /// decide from getting a new version.
    fn may_exist_on_a_replica(&self) -> bool {
        let Tracker { quorum, answered, hinted, .. } = &self.tracker;
        self.doubtful || !answered.or(*hinted).without(quorum.stand_ins).is_empty()
    }

    /// What a replica that lacks this write has missed.
    fn kind(&self) -> Missed {
        if self.chosen == Stamp::Committed { Missed::CommittedWrite } else { Missed::Write }
    }

    /// Bytes of key and value.
    pub(super) fn bytes(&self) -> u64 {
        (self.head.key.len() + self.record.value.as_ref().map_or(0, bytes::Bytes::len)) as u64
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_answered() && self.tracker.waiting.is_empty()
    }

    /// Checks, at its end, that no replica which lacks a write that may exist was forgotten.
    #[inline]
    pub(super) fn assert_no_replica_is_forgotten(&self) {
        let Tracker { quorum, answered, hinted, refusals, .. } = &self.tracker;
        let has_refused = |member| {
            refusals.iter().any(|(node, why)| *node == self.tracker.node(member) && is_unhinted(why))
        };
        let others = quorum.counted().without(answered.or(*hinted));
        let leaves_hints = || keeps_hint(self.handoff, self.kind(), Location::Near) && self.may_exist();
        assert!(
            others.is_empty() || !leaves_hints() || others.iter().all(has_refused),
            "a replica has neither a write that may exist nor a hint for it"
        );
    }

    /// How the write continues, if replicas refused its version and the client still waits for them.
    #[inline]
    pub(super) fn next(&mut self, now: Mono) -> Option<Next> {
        let is_undecided = self.conflict.as_ref()?.is_undecided;
        if self.phase != Phase::Open || now >= self.head.deadline || self.tracker.is_met() {
            return None;
        }
        let mut may_exist = if is_undecided { self.may_exist_on_a_replica() } else { self.may_exist() };
        mutant!(order::NowhereAfterResend if self.is_resent => may_exist = !self.tracker.answered.is_empty());
        mutant!(order::EarlyHint => may_exist = self.doubtful || !self.tracker.answered.is_empty());
        let write = Attempted {
            tracker: &self.tracker,
            stamp: self.chosen,
            may_exist,
            is_resent: self.is_resent,
            deadline: self.head.deadline,
        };
        let next = self.conflict.as_mut()?.next(now, &write);
        mutant!(RefusedPutRestamped if next == Next::Round => return Some(Next::Restamp));
        // Siblings have no rounds. They are never made twice, because a new version keeps their identity.
        let lacks_round = next == Next::Round && !self.record.kind().merges_by_version();
        Some(if lacks_round { self.without_round() } else { next })
    }

    /// How the write continues if it needs a round and can't have one.
    pub(super) fn without_round(&self) -> Next {
        if self.chosen.is_retry() { Next::Fail } else { Next::Restamp }
    }

    /// Waits for a timestamp. Returns the version that it must exceed.
    pub(super) fn begin_stamping(&mut self) -> Version {
        self.wait_in(Phase::Stamping);
        self.newest_reported()
    }

    fn newest_reported(&self) -> Version {
        self.conflict.as_ref().map_or(self.stamp, |conflict| conflict.newest)
    }

    /// Acknowledges a retry: with the replicas that have something newer, it has reached its level.
    pub(super) fn supersede(&mut self, context: &mut Context) {
        assert!(self.chosen.is_retry(), "a first attempt is acknowledged as superseded");
        let superseding = self.conflict.take().map_or(ReplicaMask::NONE, |conflict| conflict.superseding());
        self.tracker.answered = self.tracker.answered.or(superseding);
        self.tracker.mark_superseded(context);
    }

    pub(super) fn pause(&mut self) {
        self.wait_in(Phase::Paused);
    }

    pub(super) fn begin_round(&mut self) {
        self.wait_in(Phase::InRound);
    }

    fn wait_in(&mut self, phase: Phase) {
        assert!(self.phase == Phase::Open, "a write goes from {:?} to {phase:?}", self.phase);
        self.phase = phase;
    }

    pub(super) fn is_in_round(&self) -> bool {
        self.phase == Phase::InRound
    }

    /// No round has decided it, and none is tried again.
    pub(super) fn end_round(&mut self) {
        self.phase = Phase::Open;
        self.conflict.iter_mut().for_each(|conflict| conflict.is_undecided = true);
    }

    /// Whether it can still get a new version, because the answers that are missing may be refusals too.
    pub(super) fn may_be_unused(&self) -> bool {
        self.chosen.may_restamp() && !self.may_exist_on_a_replica() && self.record.version == self.stamp
    }

    /// The same write as a change. If the round can't decide it, `write` continues.
    pub(super) fn to_change(&self, write: Option<WriteHandle>) -> ClientChange {
        let earlier_max = match self.chosen {
            Stamp::Clock => Some(self.newest_reported()),
            Stamp::Repeated | Stamp::Committed => None,
            Stamp::Queried | Stamp::Restamped | Stamp::RepeatedQueried => Some(self.stamp),
        };
        let (is_retry, exceeds_majority) = (self.chosen.is_retry(), self.tracker.quorum.exceeds_majority());
        let put = SentPut { version: self.stamp, earlier_max, is_retry, exceeds_majority, write };
        ClientChange::of_sent_write(self.head.clone(), self.record.clone(), put)
    }

    pub(super) fn is_stamping(&self) -> bool {
        self.phase == Phase::Stamping
    }

    /// Ends the write's time: the answers so far decide.
    pub(super) fn expire(&mut self, now: Mono) {
        self.head.deadline = self.head.deadline.min(now);
        if matches!(self.phase, Phase::Stamping | Phase::Paused) {
            self.phase = Phase::Open;
        }
    }

    /// Whether too few replicas are left because some refused the write for its topology. True once.
    pub(super) fn becomes_outdated(&mut self, now: Mono) -> bool {
        let is_short = !self.tracker.outdated.is_empty() && !self.tracker.can_be_met();
        let begins = self.phase == Phase::Open && is_short && now < self.head.deadline;
        if begins {
            self.phase = Phase::Paused;
        }
        begins
    }

    pub(super) fn is_paused(&self) -> bool {
        self.phase == Phase::Paused
    }

    /// The same write, to be sent again. Earlier results may still be read, but don't count.
    pub(super) fn replanned(mut self, context: &Context, plan: &Plan) -> WriteTask {
        let mut kept = ReplicaMask::NONE;
        mutant!(AcksKeptAfterReplanning if !self.is_stamping() => kept = self.tracker.answered);
        self.tracker.restart(context, plan);
        self.tracker.answered = kept;
        WriteTask { doubtful: true, is_resent: true, conflict: None, phase: Phase::Open, ..self }
    }

    /// The same write with a new timestamp. The old one may still be read from a replica.
    pub(super) fn restamped(mut self, stamp: Version) -> WriteTask {
        // Its first attempt may have been read and overwritten. With a new version it would take effect twice.
        assert!(!self.chosen.is_retry(), "a retry gets a new version");
        assert!(stamp > self.stamp, "the new version of a write is not above its old one");
        let record = &mut self.record;
        if let Some(mut siblings) = record.view().siblings() {
            siblings.values.iter_mut().for_each(|sibling| sibling.version = stamp);
            siblings.context.add_dot_of(stamp);
            *record = siblings.into_record(stamp);
        }
        for part in [&mut record.version, &mut record.expiry.version] {
            if *part == self.stamp {
                *part = stamp;
            }
        }
        self.tracker.refusals.retain(|(_, reason)| *reason != Refusal::TooLate);
        WriteTask { stamp, chosen: Stamp::Restamped, ..self }
    }

    /// Its plan by the active topology; none after its deadline, or if its keyspace or level is gone.
    pub(super) fn plan(&self, context: &Context, live: &dyn Liveness) -> Option<Plan> {
        let plan = choose_replicas(context, live, self.head.bucket(), self.head.level, Operation::Write);
        plan.ok().filter(|_| context.now.mono < self.head.deadline)
    }

    #[inline]
    fn keyed(&self) -> KeyedRecord {
        self.head.keyed(self.record.clone())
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

    /// Sends the write to every live replica that counts. The level only decides how many of them the client waits for.
    pub(super) fn send(&mut self, context: &mut Context, slot: Slot, mut alive: ReplicaMask) {
        assert!(self.phase == Phase::Open, "a write is sent in the phase {:?}", self.phase);
        mutant!(AcksKeptAfterReplanning => alive = alive.without(self.tracker.answered));
        // Only answers to this attempt count. An earlier one may be for another version, or from a disk that is now lost.
        self.tracker.ask(alive);
        let (replicas, stand_ins) = (&self.tracker.quorum.replicas, self.tracker.quorum.stand_ins);
        let alive = alive.without(stand_ins);
        // A replica that is down has missed the write, even if a stand-in takes it. Its hint waits for the answer, because all
        // others may still refuse the write.
        self.missed = self.tracker.quorum.counted().without(alive);
        let (handle, time_left_ms) = (WriteHandle::from(slot), context.time_left_ms(self.head.deadline));
        let purpose = Purpose::Write;
        let write_to = |to| Effect::Write { to, handle, write: self.keyed(), purpose, time_left_ms };
        context.out.extend(alive.iter().map(|member| write_to(replicas.node(member))));
        // A stand-in keeps the write under another keyspace, so that it is never taken for the copy of a replica.
        for member in stand_ins.iter() {
            let write = KeyedRecord { keyspace: self.head.keyspace.for_stand_ins(), ..self.keyed() };
            let (to, purpose) = (replicas.node(member), Purpose::StandIn);
            context.out.push(Effect::Write { to, handle, write, purpose, time_left_ms });
        }
        planted::after_send(self, context, slot, alive);
    }

    /// Records the result at `from`; false if it changes nothing.
    pub(super) fn settle(&mut self, context: &mut Context, from: NodeId, mut result: WriteResult) -> bool {
        let member = self.tracker.receive(context, from);
        if planted::on_result(self, context, from, member, &mut result) {
            return true;
        }
        // Only the first result of a replica that was asked counts, or one copy could pass for a quorum.
        let Some(member) = member else { return false };
        // This version is above all that were acknowledged before the write began. So the newer record is of a concurrent write,
        // and this one counts as made just before it.
        if let WriteResult::Refused(Refusal::Superseded { .. } | Refusal::ClockBehind { .. }) = result
            && self.chosen.is_checked()
        {
            result = WriteResult::Acked;
        }
        match result {
            WriteResult::Acked => {
                context.counters().write_acks += 1;
                self.tracker.on_answer(context, member, None);
            }
            WriteResult::Refused(reason) => self.refused_by(context, member, reason),
            // The replica may lack the write, so it needs a hint. It may also have it, so the client can't be told that it failed.
            WriteResult::Lost => {
                context.counters().write_losses += 1;
                self.missed.insert(member);
                mutant!(NoHintForLost => self.missed.remove(member));
                self.doubtful = true;
            }
        }
        true
    }

    fn refused_by(&mut self, context: &mut Context, member: u8, mut reason: Refusal) {
        context.counters().write_refusals += 1;
        let is_sealed = matches!(reason, Refusal::BelowSeal { .. });
        // What a seal may have purged of a retry is unknown to rounds too.
        let may_go_on = !(is_sealed && self.chosen.is_retry()) && self.chosen != Stamp::Committed;
        if let Some(version) = reported(&reason).filter(|_| may_go_on) {
            let conflict = self.conflict.get_or_insert_with(|| Box::new(Conflict::new(self.stamp)));
            conflict.on_refusal(member, &reason, version);
        }
        match reason {
            Refusal::BelowSeal { .. } => reason = Refusal::TooLate,
            // A hint would not help: it has something newer.
            Refusal::Superseded { .. } => {}
            // A full replica in another data centre gets a hint, as for a forwarded write, so that the lag shows what it lacks.
            _ if is_final(&reason)
                && !(reason == Refusal::MemoryFull
                    && context.shared.is_remote(self.tracker.owner(member))) => {}
            _ => {
                self.missed.insert(member);
                mutant!(NoHintForRefused => self.missed.remove(member));
            }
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

    /// Emits hints for replicas that missed the write, if it may exist somewhere, and forwards it to other data centres. Not
    /// before the answer is decided: either could deliver a version that the write has given up.
    fn hint_the_missed(&mut self, context: &mut Context) {
        let has_reached_all =
            self.missed.is_empty() && self.tracker.quorum.counted() == self.tracker.quorum.replicas.all();
        if !has_reached_all && self.may_exist() {
            self.hint(context);
            self.forward(context);
        }
    }

    fn forward(&mut self, context: &mut Context) {
        if !std::mem::replace(&mut self.is_forwarded, true) {
            self.tracker.forward(context, || self.keyed());
        }
    }

    pub(super) fn hint(&mut self, context: &mut Context) {
        mutant!(NoHintForDelete if self.record.value.is_none() => return);
        assert!(self.may_exist(), "a write that exists nowhere leaves hints");
        let (members, missed) = (self.missed.without(self.tracker.hinted), self.kind());
        let write = || self.head.keyed(self.record.clone());
        emit_hints(context, &mut self.tracker, self.handoff, members, missed, write);
    }

    /// Answers once enough replicas have acknowledged, or no longer can. From then on it emits hints.
    pub(super) fn answer_if_decided(&mut self, context: &mut Context) {
        if self.is_answered() {
            return self.hint_the_missed(context);
        }
        // A write that will be sent again, or that a round decides, has no outcome yet.
        assert!(self.phase == Phase::Open, "a write is answered in the phase {:?}", self.phase);
        mutant!(WriteOneShort if self.tracker.count() + 1 == self.tracker.quorum.required => planted::miscount(self));
        // If all replicas refuse it for good it exists nowhere, so the last answer decides.
        let may_be_refused =
            !self.tracker.waiting.is_empty() && self.is_refused_by(self.tracker.refusals.len());
        if !self.tracker.is_met() && (self.tracker.can_be_met() || may_be_refused) {
            return;
        }
        // The version is final now, so a hint can't deliver one that was given up. Hints come first, because the receipt names them.
        self.hint_the_missed(context);
        self.phase = Phase::Answered;
        let outcome = self.outcome();
        match outcome {
            Ok(WriteOutcome::Written { .. }) => context.counters().writes_written += 1,
            Err(_) => {
                assert!(
                    self.tracker.answered.or(self.tracker.hinted).is_empty(),
                    "a rejected write was acknowledged or hinted"
                );
                context.counters().writes_rejected += 1;
            }
            Ok(WriteOutcome::Indeterminate { .. }) => {
                context.counters().writes_indeterminate += 1;
                self.tracker.on_failure(context);
            }
        }
        context.load().on_answer(&mut self.charge);
        let receipt = self.tracker.finish(context, &self.head);
        let body = match outcome {
            Ok(outcome) if self.record.kind() == RecordKind::Siblings => self.sibling_answer(outcome),
            Ok(outcome) => ResponseBody::Write(outcome),
            Err(reason) => ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason)),
        };
        context.answer(self.head.owner, body, receipt);
    }

    #[cold]
    fn sibling_answer(&self, mut outcome: WriteOutcome) -> ResponseBody {
        let mut written = Siblings::of(self.record.view());
        written.prune();
        let Siblings { values, mut context } = written;
        let (WriteOutcome::Written { expires_at_ms, .. } | WriteOutcome::Indeterminate { expires_at_ms, .. }) =
            &mut outcome;
        *expires_at_ms = values.first().and_then(|sibling| sibling.expires_at_ms);
        if !(self.wants_context && self.tracker.is_met()) {
            return ResponseBody::Write(outcome);
        }
        context.set_key(self.head.keyspace, &self.head.key);
        ResponseBody::SiblingWritten { outcome, context: Box::new(context) }
    }

    /// Whether exactly this many replicas answered, all with a [final](is_final) refusal, and no hint or earlier attempt can
    /// bring the write back.
    fn is_refused_by(&self, replicas: usize) -> bool {
        let is_for_good =
            |reason: &Refusal| *reason == Refusal::TooLate || (is_final(reason) && !self.doubtful);
        replicas > 0
            && !self.is_resent
            && self.tracker.refusals.len() == replicas
            && self.tracker.answered.or(self.tracker.hinted).is_empty()
            && self.tracker.refusals.iter().all(|(_, reason)| is_for_good(reason))
    }

    fn outcome(&self) -> Result<WriteOutcome, Refusal> {
        let (acked, required, version) = (self.tracker.count(), self.tracker.quorum.required, self.stamp);
        let expires_at_ms = self.record.expiry.at_ms;
        if self.tracker.is_met() {
            return Ok(WriteOutcome::Written { version, expires_at_ms, acked, required });
        }
        let replicas = self.tracker.quorum.replicas.all().len();
        let nowhere = self.is_refused_by(usize::from(replicas))
            || (self.tracker.waiting.is_empty() && !self.may_exist());
        // That a replica has a newer version is not why the write failed, if another one has a different reason.
        let refusals = self.tracker.refusals.iter().map(|(_, reason)| reason);
        match refusals.min_by_key(|reason| reported(reason).is_some()).filter(|_| nowhere) {
            Some(reason) => Err(reason.clone().for_client()),
            None => {
                Ok(WriteOutcome::Indeterminate { acked, required, version: Some(version), expires_at_ms })
            }
        }
    }
}

/// Whether a replica gets no hint after this refusal.
fn is_unhinted(refusal: &Refusal) -> bool {
    is_final(refusal) || matches!(refusal, Refusal::Superseded { .. } | Refusal::ClockBehind { .. })
}

/// Whether a hint would be refused too, and would hold up those behind it. A replica that has room again gets the key by repair.
fn is_final(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::TooLate | Refusal::MemoryFull)
}
