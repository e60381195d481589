//! A request that waits for a round, and its answer.

use std::sync::Arc;
use std::time::Duration;

use quorate_commands::{Environment, is_unconditional};
use quorate_types::{Mono, ReadOutcome, Record, Refusal, Version, WriteOutcome, mutant};
use quorate_wire::{Changed, Command, CommandResult, Executed, Output, Program, ResponseBody, Writes};

use crate::answer::{NotServed, read_outcome};
use crate::context::Context;
use crate::effect::{ChangeEffect, RoundEnd};
use crate::request::{ChangeKind, ClientChange, WriteHandle};
use crate::slab::Slot;
use crate::slow::RequestTarget;
use crate::tracker::Tracker;

/// The error of a program that was aborted for lack of disk space. Its client gets [`Refusal::disk_full`].
pub(super) const DISK_FULL: &str = "the disk is full";

/// The result of a request in a round that was proposed.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) ballot: Version,
    pub(super) changed: Changed,
    pub(super) output: Option<Arc<Output>>,
}

/// What a change has if another data centre has [delegated](crate::delegation) it.
#[derive(Debug)]
pub(crate) struct FromAfar {
    /// A write that the replicas there have, and the voters may still lack.
    pub(crate) local: Option<Record>,
}

#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) from_afar: Option<Box<FromAfar>>,
    pub(super) change: ClientChange,
    pub(super) started: Mono,
    /// What it adds to the load of the coordinator.
    bytes: u64,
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
    pub(super) output: Option<Arc<Output>>,
    /// The output with which its program was aborted. It is not run again.
    pub(super) aborted: Option<Arc<Output>>,
    /// Whether it is a repeated put whose result only says that it is superseded.
    pub(super) is_superseded: bool,
    pub(super) round_trips: u32,
}

impl ClientChange {
    /// Whether it is a client's change or program that no replica has seen.
    pub(super) fn is_new(&self) -> bool {
        matches!(self.kind, ChangeKind::Change(None) | ChangeKind::SentOnce)
            && (self.program.is_some() || !self.commands.is_empty())
    }

    pub(crate) fn bytes(&self) -> u64 {
        (self.key.len()
            + Command::memory_of(&self.commands)
            + self.program.as_deref().map_or(0, Program::bytes)) as u64
    }
}

impl Waiter {
    #[inline]
    pub(super) fn new(context: &mut Context, change: ClientChange) -> Waiter {
        let bytes = change.bytes();
        context.shared.load.enter(bytes);
        let id = change.kind.id();
        let (started, attempts) = (context.now.mono, Vec::new());
        let mut may_extend = change.kind == ChangeKind::SentOnce;
        mutant!(load::ProgramsNotProlonged => may_extend &= change.program.is_none());
        Waiter {
            from_afar: None,
            may_extend,
            change,
            bytes,
            proposed: None,
            started,
            id,
            attempts,
            result: None,
            output: None,
            aborted: None,
            is_superseded: false,
            round_trips: 0,
        }
    }

    /// Counts `bytes` in the load of the coordinator until it is answered.
    pub(super) fn hold(&mut self, context: &mut Context, bytes: usize) {
        self.bytes += bytes as u64;
        context.shared.load.bytes += bytes as u64;
    }

    pub(super) fn was_proposed(&self) -> bool {
        self.proposed.is_some() || !self.attempts.is_empty()
    }

    /// The write that it has brought along, which only a full round takes into account.
    pub(super) fn far_write(&self) -> Option<&Record> {
        self.from_afar.as_ref()?.local.as_ref()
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
        (self.id, self.proposed) = (None, None);
    }

    /// Whether it must fail for its deadline. A change that may have been applied, and whose sender can't ask again, first gets
    /// its time once more; `slot` is woken after that.
    pub(super) fn is_overdue(&mut self, context: &mut Context, slot: Slot) -> bool {
        let (deadline, now) = (&mut self.change.deadline, context.now.mono);
        if *deadline <= now && self.id.is_some() && std::mem::take(&mut self.may_extend) {
            *deadline = now + deadline.since(self.started);
            context.wake(*deadline, slot);
        }
        *deadline <= now
    }

    /// Its deadline, with the time that it may still get in addition.
    pub(super) fn final_deadline(&self) -> Mono {
        let deadline = self.change.deadline;
        if self.may_extend { deadline + deadline.since(self.started) } else { deadline }
    }

    /// Takes the request out of the coordinator without an answer.
    pub(super) fn withdraw(self, context: &mut Context) -> ClientChange {
        context.shared.load.unanswered -= 1;
        context.shared.load.bytes -= self.bytes;
        self.change
    }

    /// Whether a read may answer it. A change without commands closes a promise, which no read does.
    pub(super) fn may_only_read(&self) -> bool {
        let ClientChange { commands, program, kind, .. } = &self.change;
        let may_write_nothing = match program {
            Some(program) => program.writes < Writes::Usually,
            None => {
                (*kind == ChangeKind::Read || !commands.is_empty()) && !commands.iter().any(is_unconditional)
            }
        };
        self.id.is_none() && !self.was_proposed() && may_write_nothing && self.far_write().is_none()
    }

    /// How long its program must wait for time to run.
    pub(super) fn delay(&self, now: Mono, environment: &Environment) -> Option<Duration> {
        environment.delay(now, self.change.program.as_ref().filter(|_| self.aborted.is_none())?)
    }

    /// Its round is decided, and the key has `record`.
    pub(super) fn succeed(&mut self, context: &mut Context, tracker: &Tracker, record: Option<&Record>) {
        let Some(changed) = self.result.take() else {
            let mut write = self.write().filter(|_| !self.was_proposed());
            mutant!(order::LateRefusalIgnored => write = None);
            if let Some(write) = write {
                context.shared.load.bytes -= self.bytes;
                return context
                    .shared
                    .change_effects
                    .push_back(ChangeEffect::End(write, RoundEnd::Undecided));
            }
            context.counters().changes_forgotten += 1;
            return self.fail(context, tracker, &NotServed::Rejected(Refusal::too_late()));
        };
        if let Some(record) = record.filter(|_| self.from_afar.is_some()) {
            context.shared.decided.insert(self.change.origin.number, record.clone());
        }
        context.counters().changes_written += u64::from(changed.is_written);
        let body =
            match (self.change.kind, changed.version.filter(|_| changed.is_written), self.take_output()) {
                (.., Some(Output::Aborted(error))) if error == DISK_FULL => {
                    ResponseBody::Write(WriteOutcome::Rejected { reason: Refusal::disk_full() })
                }
                (.., Some(output)) => {
                    context.counters().changes_unmet += u64::from(output == Output::WatchFailed);
                    let (is_written, version) = (changed.is_written, changed.version.or(changed.based_on));
                    ResponseBody::Executed(Box::new(Executed { output, is_written, version }))
                }
                (ChangeKind::Change(_) | ChangeKind::SentOnce, ..) => {
                    context.counters().changes_unmet +=
                        u64::from(!changed.is_written && changed.results.contains(&CommandResult::Unmet));
                    ResponseBody::Changed(Box::new(Changed { round_trips: self.round_trips, ..changed }))
                }
                (ChangeKind::Read, ..) => {
                    ResponseBody::Read(read_outcome(record.cloned(), context.now.wall_ms))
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
        self.answer(context, tracker, body);
    }

    /// The output of the attempt that was committed, if the request has a program.
    fn take_output(&mut self) -> Option<Output> {
        let mut output = self.output.take()?;
        let earlier = || self.attempts.iter().filter_map(|attempt| attempt.output.clone());
        mutant!(programs::ReplyOfFailedAttempt => output = earlier().next().unwrap_or(output));
        mutant!(programs::PublishedBeforeCommit => if let Output::Finished { publications: all, .. } = Arc::make_mut(&mut output) {
            for failed in earlier() {
                if let Output::Finished { publications, .. } = &*failed {
                    all.extend_from_slice(publications);
                }
            }
        });
        // Without other references, the output is not copied.
        self.attempts.clear();
        Some(Arc::unwrap_or_clone(output))
    }

    pub(super) fn fail(&self, context: &mut Context, tracker: &Tracker, why: &NotServed) {
        let required = self.required(tracker);
        context.counters().changes_failed += 1;
        let body = match (self.change.kind, self.id, why) {
            (ChangeKind::Read, _, &NotServed::Unavailable { required, alive }) => {
                ResponseBody::Read(ReadOutcome::Unavailable { required, alive })
            }
            (ChangeKind::Read, ..) => ResponseBody::Read(ReadOutcome::TimedOut { answered: 0, required }),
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
            (.., NotServed::Rejected(reason)) => {
                ResponseBody::Write(WriteOutcome::Rejected { reason: reason.clone().for_older() })
            }
            (.., &NotServed::Unavailable { required, alive }) => {
                ResponseBody::Write(WriteOutcome::Unavailable { required, alive })
            }
        };
        self.answer(context, tracker, body);
    }

    /// The write that waits for the end of the round.
    fn write(&self) -> Option<WriteHandle> {
        if let ChangeKind::Put(put) = self.change.kind { put.write } else { None }
    }

    /// The expiry of a write that became a change.
    fn expires_at_ms(&self) -> Option<u64> {
        use quorate_wire::ExpiryRequest::AtMs;
        match self.change.commands[..] {
            [Command::Set { expiry: AtMs(at), .. } | Command::Expire(AtMs(at))] => Some(at),
            _ => None,
        }
    }

    fn required(&self, tracker: &Tracker) -> u8 {
        tracker.quorum.required_at(self.change.level)
    }

    fn answer(&self, context: &mut Context, round: &Tracker, body: ResponseBody) {
        context.shared.load.bytes -= self.bytes;
        context
            .shared
            .change_effects
            .extend(self.write().map(|write| ChangeEffect::End(write, RoundEnd::Answered)));
        let ClientChange { origin, keyspace, ref key, want_receipt, .. } = self.change;
        if !(want_receipt
            || self.is_superseded
            || context.shared.config.is_slow(context.now.mono, origin.tag))
            && matches!(body, ResponseBody::Changed(_) | ResponseBody::Executed(_))
        {
            context.shared.load.unanswered -= 1;
            return context.answer(origin, body, None);
        }
        let mut tracker = round.clone();
        (tracker.origin, tracker.started) = (origin, self.started);
        if want_receipt {
            tracker.keep_receipt(context);
            tracker.refusals.clear();
        }
        if self.is_superseded && matches!(body, ResponseBody::Write(WriteOutcome::Written { .. })) {
            tracker.mark_superseded(context);
        }
        let receipt = tracker.finish(context, keyspace, || RequestTarget::Key(key.clone()));
        context.answer(origin, body, receipt);
    }
}
