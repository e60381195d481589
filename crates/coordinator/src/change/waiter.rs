//! A request that waits for a round, and its answer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::Environment;
use quorate_types::collection::has_mark;
use quorate_types::intent::{Intent, TransactionId};
use quorate_types::{Mono, ReadOutcome, Receipt, Record, Refusal, Version, WriteOutcome, mutant, prefetch};
use quorate_wire::{
    Changed, Command, CommandResult, Condition, Executed, ExpiryRequest, FailedIn, Failure, KeyName,
    LargeKey, Output, ResponseBody, Writes,
};

use crate::access::AccessResult;
use crate::answer::ReadEnd;
use crate::client_change::{ChangeKind, ClientChange, Work};
use crate::context::Context;
use crate::handover::{Blocked, Handover, RoundEnd};
use crate::head::Owner;
use crate::limits::LargeWrite;
use crate::load::Charge;
use crate::request::WriteHandle;
use crate::slab::Slot;
use crate::tracker::Tracker;

/// What a request has besides the results of its commands, after it has run in one round.
#[derive(Clone, Debug)]
pub(super) enum Run {
    Output(Output),
    /// The disk or the quota has no room for what its program has written.
    Refused(Refusal),
    Step(AccessResult),
    /// It did not run, because the key has an intent. Its transaction is unknown if the round has left the value out.
    Blocked(Option<TransactionId>),
}

/// The result of a request in a round that was proposed.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) ballot: Version,
    pub(super) changed: Changed,
    pub(super) output: Option<Arc<Run>>,
}

#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) change: ClientChange,
    pub(super) started: Mono,
    pub(super) charge: Charge,
    /// Whether it gets more time if its outcome is open at its deadline.
    may_extend: bool,
    /// The version with which it was first sent to a replica: from then on it may have been made.
    pub(super) id: Option<Version>,
    /// The ballot with which `result` was proposed, and the attempts before that one.
    pub(super) proposed: Option<Version>,
    pub(super) attempts: Vec<Attempt>,
    /// Its result in this round; `None`: it can't be known whether it was made before.
    pub(super) result: Option<Changed>,
    /// The output of its program in this round.
    pub(super) output: Option<Arc<Run>>,
    /// The output with which its program was aborted. It is not run again.
    pub(super) aborted: Option<Arc<Run>>,
    /// Whether it is a repeated put whose result only says that it is superseded.
    pub(super) is_superseded: bool,
    /// Whether `result` is that of an earlier round, which has applied the request.
    pub(super) is_applied: bool,
    pub(super) round_trips: u32,
}

impl Waiter {
    #[expect(clippy::inline_always, reason = "it is built in its slot")]
    #[inline(always)]
    pub(super) fn new(context: &mut Context, change: ClientChange) -> Waiter {
        let charge = context.load().enter(change.bytes());
        let id = change.kind.id();
        let (started, attempts) = (context.now.mono, Vec::new());
        let mut may_extend = matches!(change.kind, ChangeKind::SentOnce) && change.step().is_none();
        mutant!(load::ProgramsNotProlonged => may_extend &= change.program().is_none());
        Waiter {
            may_extend,
            change,
            charge,
            proposed: None,
            started,
            id,
            attempts,
            result: None,
            output: None,
            aborted: None,
            is_superseded: false,
            is_applied: false,
            round_trips: 0,
        }
    }

    pub(super) fn was_proposed(&self) -> bool {
        self.proposed.is_some() || !self.attempts.is_empty()
    }

    /// Whether the chain lists it if it writes, so that a retry can find it.
    pub(super) fn is_listed(&self) -> bool {
        !matches!(self.change.kind, ChangeKind::SentOnce | ChangeKind::Read)
    }

    /// The write that it has brought along, which only a full round takes into account.
    pub(super) fn far_write(&self) -> Option<&Record> {
        self.change.far_write.as_deref()
    }

    /// Whether it is a new change that no round has proposed, and that builds on what the voters have.
    pub(super) fn is_new(&self) -> bool {
        self.change.is_new() && !self.was_proposed() && self.far_write().is_none()
    }

    /// Keeps the result that was proposed last, before another round replaces it.
    pub(super) fn keep_attempt(&mut self) {
        if let Some(ballot) = self.proposed.take()
            && let Some(changed) = self.result.take()
        {
            self.attempts.push(Attempt { ballot, changed, output: self.output.take() });
        }
    }

    /// Its only proposal was refused by every replica that got it, so it is certainly not applied.
    pub(super) fn forget_proposal(&mut self) {
        assert!(self.attempts.is_empty(), "a change counts as not applied although it had earlier proposals");
        (self.id, self.proposed) = (None, None);
    }

    /// Whether it must fail for its deadline. A change that may have been applied, and whose sender can't ask again, first gets
    /// its time once more; `slot` is woken after that.
    pub(super) fn is_overdue(&mut self, context: &mut Context, slot: Slot) -> bool {
        let (deadline, now) = (&mut self.change.head.deadline, context.now.mono);
        if *deadline <= now && self.id.is_some() && std::mem::take(&mut self.may_extend) {
            // The late timer of a busy shard adds nothing. Only a node that has missed most of that time, as in a pause, gets all of it.
            let time = deadline.since(self.started);
            *deadline = if now.since(*deadline) < time / 2 { *deadline } else { now } + time;
            context.wake(*deadline, slot);
        }
        *deadline <= now
    }

    /// Its deadline, with the time that it may still get in addition.
    pub(super) fn final_deadline(&self) -> Mono {
        let deadline = self.change.head.deadline;
        if self.may_extend { deadline + deadline.since(self.started) } else { deadline }
    }

    /// Takes the request out of the coordinator without an answer.
    pub(super) fn withdraw(mut self, context: &mut Context) -> ClientChange {
        context.load().withdraw(&mut self.charge);
        self.change
    }

    /// Whether a read may answer it. A change without commands closes a promise, which no read does.
    pub(super) fn may_only_read(&self) -> bool {
        let may_write_nothing = match &self.change.work {
            Work::Program(program) => program.writes < Writes::Usually,
            Work::Commands(_) => self.change.is_conditional(),
            Work::Step(step) => step.may_only_read(),
            Work::Nothing | Work::Confirm(_) => self.change.kind == ChangeKind::Read,
        };
        self.id.is_none() && !self.was_proposed() && may_write_nothing && self.far_write().is_none()
    }

    /// Whether digests can't answer it, because they have no chain. Only a chain has the earlier versions of a value, and a
    /// replica that got its record from a hint lacks it. A read comes here only after it has found differing copies.
    pub(super) fn needs_all_chains(&self) -> bool {
        use Condition::Version;
        let has_version = |it: &Command| {
            matches!(it, Command::Set { condition: Version(_), .. } | Command::Delete(Version(_)))
        };
        self.change.kind == ChangeKind::Read
            || self.change.step().is_some()
            || self.change.commands().iter().any(has_version)
            || self.change.program().is_some_and(|program| program.watch.is_some())
    }

    /// Reports that it has written a large `value`, unless its request has one, which was counted on arrival.
    #[inline]
    pub(super) fn report_if_large(&self, context: &mut Context, value: Option<&Bytes>) {
        let head = &self.change.head;
        let is_large = |value: &Bytes| value.len() >= context.shared.config.value_bytes_warn;
        if let Some(value) = value.filter(|value| is_large(value))
            && self.result.as_ref().is_some_and(|changed| changed.is_written)
            && !matches!(head.owner, Owner::Runner(_))
            && !Intent::marks(value)
            && !self
                .change
                .commands()
                .iter()
                .any(|it| matches!(it, Command::Set { value, .. } if is_large(value)))
        {
            let key = LargeKey::new(KeyName::new(head.keyspace, &head.key), value.len() as u64, None);
            context.shared.large_writes.push(LargeWrite { key, is_collection: has_mark(value) });
        }
    }

    /// How long its program must wait for time to run.
    pub(super) fn delay(&self, now: Mono, environment: &Environment) -> Option<Duration> {
        environment.delay(now, self.change.program().filter(|_| self.aborted.is_none())?)
    }

    /// Its round is decided, and the key has `record`.
    pub(super) fn succeed(&mut self, context: &mut Context, tracker: &Tracker, record: Option<&Record>) {
        let Some(changed) = self.result.take() else {
            let mut write = self.write().filter(|_| !self.was_proposed());
            mutant!(order::LateRefusalIgnored => write = None);
            if let Some(write) = write {
                context.load().withdraw(&mut self.charge);
                return context.hand_over(Handover::FromRound(write, RoundEnd::Undecided));
            }
            context.counters().changes_forgotten += 1;
            return self.fail(context, tracker, &Failure::Refused(Refusal::TooLate));
        };
        // They were computed before the sync, and are read when the reply is written.
        changed.results.first().into_iter().for_each(prefetch);
        context.counters().changes_written += u64::from(changed.is_written);
        let body =
            match (self.change.kind, changed.version.filter(|_| changed.is_written), self.take_output()) {
                (.., Some(Run::Blocked(id))) => return self.wait_for(context, id),
                (_, version, Some(Run::Step(result))) => {
                    let is_done = matches!(result, AccessResult::Done(_));
                    return self
                        .end_step(context, if is_done { AccessResult::Done(version) } else { result });
                }
                (.., Some(Run::Refused(reason))) => {
                    ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason))
                }
                (.., Some(Run::Output(output))) => {
                    context.counters().changes_unmet += u64::from(output == Output::WatchFailed);
                    let (is_written, version) = (changed.is_written, changed.version.or(changed.based_on));
                    ResponseBody::Executed(Box::new(Executed::new(output, is_written, version)))
                }
                (ChangeKind::Change(_) | ChangeKind::SentOnce, ..) => {
                    context.counters().changes_unmet +=
                        u64::from(!changed.is_written && changed.results.contains(&CommandResult::Unmet));
                    ResponseBody::Changed(Box::new(Changed { round_trips: self.round_trips, ..changed }))
                }
                (ChangeKind::Read, ..) => {
                    if context.waits_for_intent(&self.change.head, record) {
                        return context.load().withdraw(&mut self.charge);
                    }
                    let end = context.read_end(&self.change.head, record.cloned());
                    return self.end_read(context, tracker, end);
                }
                (_, None, _) => ResponseBody::Read(ReadOutcome::NotFound { expired: None }),
                (_, Some(version), _) => {
                    let (acked, required) = (tracker.count(), self.required(tracker));
                    ResponseBody::Write(WriteOutcome::Written {
                        version,
                        expires_at_ms: self.expires_at_ms().or(changed.expires_at_ms),
                        acked,
                        required,
                    })
                }
            };
        self.answer(context, tracker, body, record);
    }

    /// Its round has found an intent, and is decided. So no earlier proposal for the request can still take effect.
    #[cold]
    fn wait_for(&mut self, context: &mut Context, id: Option<TransactionId>) {
        context.load().withdraw(&mut self.charge);
        let mut change = Box::new(self.change.clone());
        context.report_if_slow(change.head.owner, change.head.keyspace, Some(&change.head.key));
        change.head.needs_value = true;
        change.is_met_locally = false;
        context.hand_over(match id {
            Some(id) => Handover::Wait(Blocked::Change(change), id),
            None => Handover::Change(change),
        });
    }

    fn end_step(&mut self, context: &mut Context, result: AccessResult) {
        let Owner::Access(ticket) = self.change.head.owner else { unreachable!("only an access has a step") };
        context.load().withdraw(&mut self.charge);
        context.end_access(ticket, result);
    }

    /// The output of the attempt that was committed, if the request has a program.
    fn take_output(&mut self) -> Option<Run> {
        let mut output = self.output.take()?;
        let earlier = || self.attempts.iter().filter_map(|attempt| attempt.output.clone());
        mutant!(programs::ReplyOfFailedAttempt => output = earlier().next().unwrap_or(output));
        mutant!(programs::PublishedBeforeCommit => if let Run::Output(Output::Finished { publications: all, .. }) = Arc::make_mut(&mut output) {
            for failed in earlier() {
                if let Run::Output(Output::Finished { publications, .. }) = &*failed {
                    all.extend_from_slice(publications);
                }
            }
        });
        // Without other references, the output is not copied.
        self.attempts.clear();
        Some(Arc::unwrap_or_clone(output))
    }

    pub(super) fn fail(&mut self, context: &mut Context, tracker: &Tracker, why: &Failure) {
        if self.change.step().is_some() {
            return self.end_step(context, AccessResult::Failed(why.clone()));
        }
        let required = self.required(tracker);
        context.counters().changes_failed += 1;
        let body = match (self.change.kind, self.id, why) {
            (ChangeKind::Read, _, Failure::Refused(why)) => {
                let failure = why
                    .of_needed_replica()
                    .map_or(Failure::TimedOut { answered: 0, required }, Failure::Refused);
                return self.end_read(context, tracker, ReadEnd::failed(failure));
            }
            (ChangeKind::Read, ..) => return self.end_read(context, tracker, ReadEnd::failed(why.clone())),
            (kind, id @ Some(_), _) => {
                // No chain lists the id of such a change, so a retry with it would be applied again.
                let version = id.filter(|_| kind != ChangeKind::SentOnce);
                context.counters().writes_indeterminate += 1;
                ResponseBody::Write(WriteOutcome::Indeterminate {
                    acked: 0,
                    required,
                    version,
                    expires_at_ms: self.expires_at_ms(),
                })
            }
            (.., Failure::Refused(reason)) => {
                ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason.clone().for_client()))
            }
            _ => ResponseBody::Failed(FailedIn::Write, why.clone()),
        };
        self.answer(context, tracker, body, None);
    }

    /// The write that waits for the end of the round.
    fn write(&self) -> Option<WriteHandle> {
        if let ChangeKind::Put(put) = self.change.kind { put.write } else { None }
    }

    /// Whether it is a put that gives its value another expiry than `at_ms`.
    pub(super) fn sets_other_expiry(&self, at_ms: Option<u64>) -> bool {
        matches!(self.change.kind, ChangeKind::Put(_))
            && matches!(self.change.commands(), [Command::Set { expiry, .. }] if *expiry != ExpiryRequest::Keep)
            && self.expires_at_ms() != at_ms
    }

    /// The expiry of a write that became a change.
    pub(super) fn expires_at_ms(&self) -> Option<u64> {
        use ExpiryRequest::AtMs;
        match *self.change.commands() {
            [Command::Set { expiry: AtMs(at), .. } | Command::Expire(AtMs(at))] => Some(at),
            _ => None,
        }
    }

    fn required(&self, tracker: &Tracker) -> u8 {
        tracker.quorum.required_at(self.change.level())
    }

    fn answer(
        &mut self,
        context: &mut Context,
        round: &Tracker,
        body: ResponseBody,
        record: Option<&Record>,
    ) {
        if let Some(write) = self.write() {
            context.hand_over(Handover::FromRound(write, RoundEnd::Answered));
        }
        if let Some(holder) = self.change.holder() {
            context.end_hold(self.change.head.keyspace, vec![self.change.head.key.clone()], holder);
        }
        let receipt = self.finish(context, round, Some(&body));
        context.answer_with_record(self.change.head.owner, body, receipt, record);
    }

    fn end_read(&mut self, context: &mut Context, round: &Tracker, end: ReadEnd) {
        let receipt = self.finish(context, round, None);
        let findings = if let Work::Confirm(findings) = &mut self.change.work {
            Some(std::mem::take(&mut **findings))
        } else {
            None
        };
        context.end_read(self.change.head.owner, end, receipt, findings);
    }

    /// Releases the request, and reports it if it is slow. Returns the receipt for its answer, which is `body` unless it is a read.
    #[expect(clippy::inline_always, reason = "most changes leave at its first condition")]
    #[inline(always)]
    fn finish(
        &mut self,
        context: &mut Context,
        round: &Tracker,
        body: Option<&ResponseBody>,
    ) -> Option<Box<Receipt>> {
        context.load().on_answer(&mut self.charge);
        context.load().end(&mut self.charge);
        let head = &self.change.head;
        // Most changes have nothing to report, and so need no copy of the tracker, which the whole batch shares.
        if matches!(body, Some(ResponseBody::Changed(_) | ResponseBody::Executed(_)))
            && !(head.want_receipt || self.is_superseded || context.is_slow(&head.owner))
        {
            return None;
        }
        let mut tracker = round.clone();
        tracker.started = self.started;
        if head.want_receipt {
            tracker.keep_receipt(context);
            tracker.refusals.clear();
        }
        if self.is_superseded && matches!(body, Some(ResponseBody::Write(WriteOutcome::Written { .. }))) {
            tracker.mark_superseded(context);
        }
        if matches!(body, Some(ResponseBody::Write(WriteOutcome::Indeterminate { .. }))) {
            tracker.name_refusal(context, round.needed_refusal());
        }
        tracker.finish(context, head)
    }
}
