//! A request from its arrival at a sender to its result.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::Mono;
use quorate_wire::{Blocked, Instruction, Script, Work, WorkResult};

use super::SenderEffect;

/// Where a request comes from, and how long its client waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The driver's number of its connection.
    pub connection: u64,
    /// The time until its deadline, in milliseconds.
    pub time_left_ms: u32,
}

/// Whether a request waits if it finds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blocking {
    No,
    Yes,
    /// It would, but its client is gone or its node is stopping.
    Stopped,
}

/// What a request waits for, since it first found nothing.
#[derive(Debug)]
pub(super) struct Wait {
    /// Its place among the waiters, which it keeps when it tries again.
    pub(super) place: u64,
    pub(super) until: Option<Mono>,
    pub(super) blocked: Box<Blocked>,
}

#[derive(Debug)]
pub(super) struct Request<Ticket> {
    /// `None` once it is answered. It may still be a part of a batch, whose content must not change.
    ticket: Option<Ticket>,
    pub(super) work: Work,
    pub(super) connection: u64,
    pub(super) bytes: usize,
    timeout: Duration,
    deadline: Mono,
    blocking: Blocking,
    pub(super) wait: Option<Wait>,
}

impl<Ticket> Request<Ticket> {
    pub(super) fn new(now: Mono, ticket: Ticket, mut work: Work, route: Route) -> Request<Ticket> {
        // In a batch, an empty source stands for one that the runner knows.
        scripts_of(&mut work)
            .filter(|script| script.source.is_empty())
            .for_each(|script| script.source = Bytes::from(" "));
        let blocking = if may_block(&work) { Blocking::Yes } else { Blocking::No };
        let (bytes, timeout) =
            (size_of::<Self>() + work.bytes(), Duration::from_millis(route.time_left_ms.into()));
        let (ticket, connection) = (Some(ticket), route.connection);
        Request { ticket, work, connection, bytes, timeout, deadline: now + timeout, blocking, wait: None }
    }

    /// Its size in a batch that has the scripts `included`, to which it adds its own.
    pub(super) fn bytes_with_sources(&mut self, included: &mut BTreeSet<[u8; 20]>) -> usize {
        let new = scripts_of(&mut self.work).filter(|script| included.insert(script.sha));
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

    pub(super) fn stop_blocking(&mut self, now: Mono) {
        (self.blocking, self.deadline) = (Blocking::Stopped, now + self.timeout);
    }

    /// Whether it was waiting when its client left.
    pub(super) fn is_abandoned(&self) -> bool {
        self.blocking == Blocking::Stopped && self.wait.is_some()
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
        if let Some(wait) = &self.wait {
            return wait.until.is_some_and(|until| until <= now);
        }
        self.deadline <= now && (!matches!(self.work, Work::Program(_)) || moving_from + self.timeout <= now)
    }
}

/// Whether `work` waits if it finds nothing.
pub fn may_block(work: &Work) -> bool {
    matches!(work, Work::Program(program) if quorate_commands::may_block(program))
}

/// The calls of scripts in `work`.
pub(crate) fn scripts_of(work: &mut Work) -> impl Iterator<Item = &mut Script> {
    let instructions =
        if let Work::Program(program) = work { &mut program.instructions[..] } else { &mut [] };
    instructions
        .iter_mut()
        .filter_map(|it| if let Instruction::Script(script) = it { Some(script) } else { None })
}
