//! A request that waits for a round, and its answer.

use quorate_commands::is_unconditional;
use quorate_types::{Mono, ReadOutcome, Record, Refusal, Version, WriteOutcome, mutant};
use quorate_wire::{Changed, Command, CommandResult, ResponseBody};

use crate::answer::{NotServed, read_outcome};
use crate::context::Context;
use crate::effect::{ChangeEffect, RoundEnd};
use crate::quorum::required_of;
use crate::request::{ChangeKind, ClientChange, WriteHandle};
use crate::slow::RequestTarget;
use crate::tracker::Tracker;

#[derive(Debug)]
pub(super) struct Waiter {
    pub(super) change: ClientChange,
    started: Mono,
    /// The version with which it was first sent to a replica: from then on it may have been made.
    pub(super) id: Option<Version>,
    /// Its result in each round that was proposed, by ballot.
    pub(super) attempts: Vec<(Version, Changed)>,
    /// Its result in this round; `None`: it can't be known whether it was made before.
    pub(super) result: Option<Changed>,
    /// Whether it is a repeated put whose result only says that it is superseded.
    pub(super) is_superseded: bool,
    pub(super) round_trips: u32,
}

impl ClientChange {
    pub(super) fn bytes(&self) -> u64 {
        (self.key.len() + Command::memory_of(&self.commands)) as u64
    }
}

impl Waiter {
    pub(super) fn new(context: &mut Context, change: ClientChange) -> Waiter {
        context.shared.load.enter(change.bytes());
        let id = change.kind.id();
        let (started, attempts) = (context.now.mono, Vec::new());
        Waiter { change, started, id, attempts, result: None, is_superseded: false, round_trips: 0 }
    }

    /// Whether a read may answer it. A change without commands closes a promise, which no read does.
    pub(super) fn may_only_read(&self) -> bool {
        let ClientChange { commands, kind, .. } = &self.change;
        self.id.is_none()
            && self.attempts.is_empty()
            && (*kind == ChangeKind::Read || !commands.is_empty())
            && !commands.iter().any(is_unconditional)
    }

    /// Its round is decided, and the key has `record`.
    pub(super) fn succeed(mut self, context: &mut Context, tracker: &Tracker, record: Option<&Record>) {
        let Some(changed) = self.result.take() else {
            let mut write = self.write().filter(|_| self.attempts.is_empty());
            mutant!(order::LateRefusalIgnored => write = None);
            if let Some(write) = write {
                context.shared.load.bytes -= self.change.bytes();
                return context
                    .shared
                    .change_effects
                    .push_back(ChangeEffect::End(write, RoundEnd::Undecided));
            }
            context.counters().changes_forgotten += 1;
            return self.fail(context, tracker, &NotServed::Rejected(Refusal::too_late()));
        };
        context.counters().changes_written += u64::from(changed.is_written);
        let body = match (self.change.kind, changed.version.filter(|_| changed.is_written)) {
            (ChangeKind::Change(_), _) => {
                context.counters().changes_unmet +=
                    u64::from(!changed.is_written && changed.results.contains(&CommandResult::Unmet));
                ResponseBody::Changed(Box::new(Changed { round_trips: self.round_trips, ..changed }))
            }
            (ChangeKind::Read, _) => ResponseBody::Read(read_outcome(record.cloned(), context.now.wall_ms)),
            (_, None) => ResponseBody::Read(ReadOutcome::NotFound { expired: None }),
            (_, Some(version)) => {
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

    pub(super) fn fail(self, context: &mut Context, tracker: &Tracker, why: &NotServed) {
        let required = self.required(tracker);
        context.counters().changes_failed += 1;
        let body = match (self.change.kind, self.id, why) {
            (ChangeKind::Read, _, &NotServed::Unavailable { required, alive }) => {
                ResponseBody::Read(ReadOutcome::Unavailable { required, alive })
            }
            (ChangeKind::Read, ..) => ResponseBody::Read(ReadOutcome::TimedOut { answered: 0, required }),
            (_, version @ Some(_), _) => {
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
        required_of(self.change.level, tracker.quorum.n())
    }

    fn answer(self, context: &mut Context, round: &Tracker, body: ResponseBody) {
        context.shared.load.bytes -= self.change.bytes();
        context
            .shared
            .change_effects
            .extend(self.write().map(|write| ChangeEffect::End(write, RoundEnd::Answered)));
        let ClientChange { origin, keyspace, key, want_receipt, .. } = self.change;
        let mut tracker = round.clone();
        (tracker.origin, tracker.started) = (origin, self.started);
        if want_receipt {
            tracker.keep_receipt(context);
            tracker.refusals.clear();
        }
        if self.is_superseded && matches!(body, ResponseBody::Write(WriteOutcome::Written { .. })) {
            tracker.mark_superseded(context);
        }
        let receipt = tracker.finish(context, keyspace, || RequestTarget::Key(key));
        context.answer(origin, body, receipt);
    }
}
