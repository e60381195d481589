//! A request from its arrival at a sender to its result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, Version};
use quorate_wire::{Blocked, Instruction, Script, Work, WorkResult};

use super::SenderEffect;
use super::peeks::pop_of;

/// A client that closes its side of the connection this soon after a command, as `nc` does, has not given up and reads the reply.
const CLOSED_AT_ONCE: Duration = Duration::from_millis(20);

/// Where a request comes from, and how long its client waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The driver's number of its connection. Requests with the same number run in their order.
    pub connection: u64,
    /// The time until its deadline, in milliseconds.
    pub time_left_ms: u32,
}

/// Whether a request waits if it finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blocking {
    No,
    Yes,
    /// It would, but its client sends no more or its node is stopping. It still gets one attempt.
    Stopped,
    /// It gets no further attempt, because nobody might receive the element.
    Abandoned,
}

/// What a request waits for, since it first found nothing or joined the lines of its keys.
#[derive(Debug)]
pub(super) struct Wait {
    /// Its place among the waiters, which it keeps when it tries again.
    pub(super) place: u64,
    pub(super) until: Option<Mono>,
    pub(super) blocked: Box<Blocked>,
    /// Whether it is known to have found nothing at some moment since it arrived. Only then may it time out.
    pub(super) is_confirmed: bool,
    /// The last place that was taken when it was last woken.
    pub(super) woken_after: u64,
    /// For a consumer of a group: versions of its keys at which it finds nothing.
    pub(super) versions: Option<Vec<Option<Version>>>,
}

#[derive(Debug)]
pub(super) struct Request<Ticket> {
    /// `None` once it is answered, or if it has no client. It may still be a part of a batch, whose content must not change.
    ticket: Option<Ticket>,
    pub(super) work: Work,
    /// Its own work, while a peek is under way in its place.
    pub(super) replaced: Option<Box<Work>>,
    pub(super) connection: u64,
    pub(super) bytes: usize,
    timeout: Duration,
    arrived: Mono,
    deadline: Mono,
    blocking: Blocking,
    /// If it is a blocking pop: its result while its keys are absent.
    pub(super) pop: Option<Box<Blocked>>,
    pub(super) wait: Option<Box<Wait>>,
    /// Whether it may well find something, so that no peek replaces its next attempt.
    pub(super) must_run: bool,
}

impl<Ticket> Request<Ticket> {
    pub(super) fn new(now: Mono, ticket: Option<Ticket>, mut work: Work, route: Route) -> Request<Ticket> {
        // In a batch, an empty source stands for one that the runner knows.
        scripts_of_mut(&mut work)
            .filter(|script| script.source.is_empty())
            .for_each(|script| script.source = Bytes::from(" "));
        let blocking = if may_block(&work) { Blocking::Yes } else { Blocking::No };
        let timeout = Duration::from_millis(route.time_left_ms.into());
        Request {
            ticket,
            replaced: None,
            connection: route.connection,
            bytes: size_of::<Self>() + work.bytes(),
            timeout,
            arrived: now,
            deadline: now + timeout,
            blocking,
            pop: if blocking == Blocking::Yes && work.may_write() { pop_of(&work) } else { None },
            wait: None,
            must_run: false,
            work,
        }
    }

    /// Its size in a batch that has the scripts `included`, to which it adds its own.
    pub(super) fn bytes_with_sources(&self, included: &mut BTreeSet<[u8; 20]>) -> usize {
        let new = scripts_of(&self.work).filter(|script| included.insert(script.sha));
        self.bytes + new.map(|script| script.source.len()).sum::<usize>()
    }

    pub(super) fn answer(&mut self, result: WorkResult, out: &mut Vec<SenderEffect<Ticket>>) {
        out.extend(self.ticket.take().map(|ticket| SenderEffect::Answer(ticket, result)));
    }

    pub(super) fn is_open(&self) -> bool {
        self.ticket.is_some()
    }

    pub(super) fn may_block(&self) -> bool {
        self.blocking == Blocking::Yes
    }

    /// What it waits for, if that is known.
    pub(super) fn awaited(&self) -> Option<&Blocked> {
        self.wait.as_ref().map(|wait| &*wait.blocked).or(self.pop.as_deref())
    }

    /// Its node is stopping.
    pub(super) fn stop_blocking(&mut self, now: Mono) {
        let is_confirmed = self.wait.as_ref().is_some_and(|wait| wait.is_confirmed);
        self.blocking = if is_confirmed { Blocking::Abandoned } else { Blocking::Stopped };
        self.deadline = now + self.timeout;
    }

    /// Its client has closed the connection.
    pub(super) fn on_closed(&mut self, now: Mono) {
        self.stop_blocking(now);
        if now.since(self.arrived) > CLOSED_AT_ONCE {
            self.blocking = Blocking::Abandoned;
        }
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.blocking == Blocking::Abandoned
    }

    /// Whether its client must hear of a failed attempt. A waiter is only delayed by it, unless it needs one to time out.
    pub(super) fn reports_failure(&self, now: Mono) -> bool {
        let can_wait = |wait: &Wait| wait.is_confirmed || wait.until.is_none_or(|until| now < until);
        match self.blocking {
            Blocking::Yes => !self.wait.as_deref().is_some_and(can_wait),
            Blocking::No | Blocking::Stopped => true,
            Blocking::Abandoned => false,
        }
    }

    /// A Redis client can't ask what became of a command, so it gets twice its time from here on.
    pub(super) fn on_sent(&mut self, now: Mono) {
        if matches!(self.work, Work::Program(_)) {
            self.deadline = now + 2 * self.timeout;
        }
    }

    /// When it gets no result from its batch any more.
    pub(super) fn deadline_in_flight(&self) -> Option<Mono> {
        (!self.may_block()).then_some(self.deadline)
    }

    /// Whether it must leave the queue. A Redis client waits as long as the queue is moving, since it can't repeat one command
    /// of a pipeline, and a waiter that was woken has only its own timeout.
    pub(super) fn has_waited_too_long(&self, now: Mono, moving_from: Mono) -> bool {
        if let Some(wait) = self.wait.as_ref().filter(|_| self.may_block()) {
            // One that is not confirmed needs an attempt, for which it waits like a command that arrives at its timeout.
            let end =
                |until: Mono| if wait.is_confirmed { until } else { until.max(moving_from) + self.timeout };
            return wait.until.is_some_and(|until| end(until) <= now);
        }
        self.deadline <= now && (!matches!(self.work, Work::Program(_)) || moving_from + self.timeout <= now)
    }
}

/// Whether `work` waits if it finds nothing.
pub fn may_block(work: &Work) -> bool {
    matches!(work, Work::Program(program) if quorate_commands::may_block(program))
}

/// The calls of scripts in `work`.
pub(super) fn scripts_of(work: &Work) -> impl Iterator<Item = &Script> {
    let instructions = if let Work::Program(program) = work { &program.instructions[..] } else { &[] };
    instructions
        .iter()
        .filter_map(|it| if let Instruction::Script(script) = it { Some(script) } else { None })
}

/// The same for changing them, which copies a shared program if it has any.
pub(crate) fn scripts_of_mut(work: &mut Work) -> impl Iterator<Item = &mut Script> {
    let instructions = match work {
        Work::Program(program) if program.has_script() => &mut Arc::make_mut(program).instructions[..],
        _ => &mut [],
    };
    instructions
        .iter_mut()
        .filter_map(|it| if let Instruction::Script(script) = it { Some(script) } else { None })
}
