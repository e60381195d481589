//! The accesses of one step of a transaction, of which only so many run at once.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, Mono};
use quorate_wire::Holder;

use super::decisions::Decisions;
use crate::access::{Access, AccessKind, AccessTicket, RoundStep};
use crate::context::Context;
use crate::effect::Effect;
use crate::request::Liveness;
use crate::slab::Slot;

const CONCURRENT_MAX: usize = 256;

/// What a step of a transaction or a finisher works with.
pub(super) struct Step<'a, 'b> {
    pub(super) context: &'a mut Context<'b>,
    pub(super) live: &'a dyn Liveness,
    pub(super) slot: Slot,
    pub(super) keyspace: KeyspaceId,
    pub(super) decisions: &'a mut Decisions,
}

impl Step<'_, '_> {
    pub(super) fn now(&self) -> Mono {
        self.context.now.mono
    }

    /// Sets a timer, and returns its time.
    pub(super) fn wake_after(&mut self, time: Duration) -> Mono {
        self.context.wake(self.now() + time, self.slot);
        self.now() + time
    }
}

/// What the accesses of a batch have in common.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub(super) level: Level,
    pub(super) deadline: Mono,
    pub(super) age: Option<Holder>,
    pub(super) is_check: bool,
}

impl Terms {
    /// At a majority, and regardless of holds.
    pub(super) fn until(deadline: Mono) -> Terms {
        Terms { level: Level::Linearizable, deadline, age: None, is_check: false }
    }
}

pub(super) fn round(step: RoundStep) -> AccessKind {
    AccessKind::Round(Box::new(step))
}

#[derive(Debug, Default)]
pub(super) struct Batch {
    number: u32,
    /// The key of each access that has started and has no result yet.
    started: Vec<Option<Bytes>>,
    running: usize,
    queued: VecDeque<Access>,
    extended: Option<Mono>,
}

impl Batch {
    /// Begins these accesses in place of the earlier ones.
    pub(super) fn begin(
        &mut self,
        step: &mut Step,
        terms: Terms,
        accesses: impl Iterator<Item = (Bytes, AccessKind)>,
    ) {
        self.abandon();
        let (Terms { level, deadline, age, is_check }, keyspace) = (terms, step.keyspace);
        let first = AccessTicket { shard: 0, is_check, task: step.slot.0, batch: self.number, index: 0 };
        self.queued.extend(accesses.zip(0..).map(|((key, kind), index)| Access {
            ticket: AccessTicket { index, ..first },
            keyspace,
            key,
            level,
            deadline,
            age,
            kind,
        }));
        self.start_more(step);
    }

    /// Gives the accesses that have not started a later deadline.
    pub(super) fn extend_to(&mut self, deadline: Mono) {
        self.extended = Some(deadline);
    }

    pub(super) fn running_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.started.iter().flatten()
    }

    /// Ignores the results that are still to come.
    pub(super) fn abandon(&mut self) {
        self.started.clear();
        self.queued.clear();
        (self.number, self.running) = (self.number.wrapping_add(1), 0);
    }

    /// Starts no further access, and returns the keys of those that have not started.
    pub(super) fn stop(&mut self) -> impl Iterator<Item = Bytes> {
        self.queued.drain(..).map(|access| access.key)
    }

    /// An access has ended. Returns its key, unless it is of an earlier batch.
    pub(super) fn end(&mut self, ticket: AccessTicket) -> Option<Bytes> {
        let key =
            self.started.get_mut(ticket.index as usize).filter(|_| ticket.batch == self.number)?.take()?;
        self.running -= 1;
        Some(key)
    }

    /// Starts the accesses for which there is room. Returns whether all have ended.
    pub(super) fn start_more(&mut self, step: &mut Step) -> bool {
        while self.running < CONCURRENT_MAX
            && let Some(mut access) = self.queued.pop_front()
        {
            access.deadline = self.extended.map_or(access.deadline, |extended| extended.max(access.deadline));
            self.running += 1;
            self.started.push(Some(access.key.clone()));
            step.context.out.push(Effect::Access(Box::new(access)));
        }
        self.running == 0
    }
}
