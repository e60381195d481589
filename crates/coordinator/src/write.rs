//! Writes: sent to all replicas, answered once, with a hint for each replica that did not acknowledge.
//!
//! Per replica of a write:
//! ```text
//!  alive ─ sent ─► waiting ─┬─ ack ─────────────► acked
//!                           ├─ refused ─────────┐
//!                           ├─ link lost        ├─► missed ─► hinted (if the keyspace hands off, and the write
//!                           └─ deadline passed ─┘             may exist somewhere at all)
//!  believed down ───────────────────────────────► missed ─► hinted, at once
//! ```
//!
//! Invariants:
//! - nothing is sent unless as many replicas are alive as the level needs;
//! - exactly one answer: when enough acknowledged, as soon as that is impossible, or at the deadline;
//! - `Rejected` only if every replica that it was sent to refused it and no hint was stored. A replica that refused
//!   gets its hint only once the write may exist somewhere (an acknowledgement, a lost link, silence, another hint);
//! - after its answer the write stays until each replica has acknowledged or missed it; at most one hint per replica;
//! - a replica may refuse a write because of the topology that it was planned by. If too few others accept it, it is sent to
//!   all again with the same version, and only the new answers count: an earlier acknowledgement may be of a lost disk.
//!   If the new topology does not have its keyspace or level, it ends as at its deadline;
//! - a write below the promise of a replica continues as a change ([`crate::change`]), so it is not lost under one;
//! - a stand-in takes the position of a replica that is down, which gets its hint all the same;
//! - a replica that holds a version of the key from the future refuses an older write (`ClockBehind`). Before its
//!   answer, such a write gets a larger timestamp and is sent again, so that what is acknowledged is read. After the
//!   answer it does not: a later write may already have a timestamp above that version.
//!
//! Source: Cassandra lowers a raced ack count (CASSANDRA-6491) and calls everything after sending a timeout; riak_kv's
//! `enough()` fails early. A client must see from the outcome whether it may retry (gocql#1075).

use std::collections::VecDeque;

use quorate_types::{BucketId, NodeId, Refusal, Version, crash_point, mutant};

use self::task::WriteTask;
use crate::context::{Context, TOPOLOGY_SPREADS_WITHIN};
use crate::effect::{ChangeEffect, Effect};
use crate::plan::Plan;
use crate::replicas::Members;
use crate::request::{ClientWrite, Liveness, StampHandle};
use crate::slab::{Kind, Slab, Slot};
use crate::tracker::Tracker;

mod task;

/// The result of a write at one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// Durable and applied.
    Acked,
    /// Not applied, and never will be.
    Refused(Refusal),
    /// The link ended or no answer came: it may or may not be applied.
    Lost,
}

/// All writes in flight.
#[derive(Debug)]
pub(crate) struct Writes {
    pub(crate) tasks: Slab<WriteTask>,
    /// Answered writes that still wait for a replica, oldest first; some entries may have ended.
    stragglers: VecDeque<Slot>,
    pub(crate) straggling: usize,
}

impl Writes {
    pub(crate) fn new() -> Writes {
        Writes { tasks: Slab::new(Kind::Write), stragglers: VecDeque::new(), straggling: 0 }
    }

    /// `tracker` is new, or that of the first phase of a LINEARIZABLE write.
    #[inline]
    pub(crate) fn start(&mut self, context: &mut Context, write: ClientWrite, plan: &Plan, tracker: Tracker) {
        self.begin(context, WriteTask::new(write, plan, tracker), plan.alive);
    }

    #[inline]
    fn begin(&mut self, context: &mut Context, task: WriteTask, alive: Members) {
        context.shared.load.enter(task.bytes());
        let deadline = task.deadline;
        let slot = self.tasks.insert(task);
        let task = self.tasks.get_mut(slot).expect("it was just inserted");
        task.send(context, slot, alive);
        crash_point!("write.sent");
        task.hint_those_down(context);
        context.wake(deadline, slot);
    }

    pub(crate) fn on_write_result(
        &mut self,
        context: &mut Context,
        from: NodeId,
        slot: Slot,
        result: WriteResult,
    ) {
        let Some(task) = self.tasks.get_mut(slot) else {
            context.counters().answers_stale += 1;
            return;
        };
        if task.settle(context, from, result) {
            crash_point!("write.acked");
            self.conclude(context, slot);
        }
    }

    /// The clock issued a version above the one from the future, or refused to.
    pub(crate) fn on_stamp(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        slot: Slot,
        stamp: Result<Version, Refusal>,
    ) {
        let Some(task) = self.tasks.get_mut(slot).filter(|task| task.is_stamping()) else {
            context.counters().answers_stale += 1;
            return;
        };
        let Some(stamp) = stamp.ok() else {
            task.keep_stamp();
            return self.conclude(context, slot);
        };
        let Some(plan) = task.plan(context, live) else { return self.give_up(context, slot) };
        let Some(task) = self.withdraw(context, slot) else { return };
        context.counters().writes_restamped += 1;
        self.begin(context, task.restamped(stamp).replanned(context, &plan), plan.alive);
    }

    /// Sends the unanswered writes of changed buckets again. One that waits for a timestamp is planned when it has that.
    pub(crate) fn replan(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        has_changed: impl Fn(BucketId) -> bool,
    ) {
        for slot in self.tasks.slots_where(|task| !task.is_answered() && has_changed(task.bucket())) {
            match self.tasks.get_mut(slot).filter(|task| task.is_stamping()) {
                Some(task) => _ = task.stop_waiting(),
                None => self.send_again(context, live, slot),
            }
        }
    }

    fn send_again(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(plan) = self.tasks.get(slot).and_then(|task| task.plan(context, live)) else {
            return self.give_up(context, slot);
        };
        let Some(task) = self.withdraw(context, slot) else { return };
        context.counters().requests_replanned += 1;
        self.begin(context, task.replanned(context, &plan), plan.alive);
    }

    /// Removes a write that will be sent again from a new slot: late answers to the old one find nothing.
    fn withdraw(&mut self, context: &mut Context, slot: Slot) -> Option<WriteTask> {
        let task = self.tasks.remove(slot)?;
        context.shared.load.unanswered -= 1;
        context.shared.load.bytes -= task.bytes();
        Some(task)
    }

    /// Handles the deadline. Before it, sends a write again that was refused for its topology.
    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        if task.deadline <= context.now.mono {
            self.give_up(context, slot);
        } else if task.is_outdated() {
            self.send_again(context, live, slot);
        }
    }

    /// Ends a write by the answers so far: replicas that did not answer have missed it.
    fn give_up(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        context.counters().write_silences += u64::from(task.stop_waiting());
        task.keep_stamp();
        task.deadline = task.deadline.min(context.now.mono);
        crash_point!("write.given_up");
        self.conclude(context, slot);
    }

    /// Ends the oldest answered writes, with hints, until a request of `bytes` fits.
    pub(crate) fn evict_stragglers(&mut self, context: &mut Context, bytes: u64) {
        while self.is_over_limit(context, bytes) {
            let Some(slot) = self.stragglers.pop_front() else { return };
            if let Some(task) = self.tasks.get_mut(slot) {
                task.stop_waiting();
                context.counters().stragglers_cut += 1;
                self.conclude(context, slot);
            }
        }
    }

    fn is_over_limit(&self, context: &Context, bytes: u64) -> bool {
        let config = &context.shared.config;
        self.straggling > config.stragglers_max || !context.shared.load.bytes_fit(config, bytes)
    }

    /// Answers and emits hints as soon as possible, and ends the write when no replica is left to wait for.
    fn conclude(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        if task.is_outbid(context.now.mono) {
            let change = self.withdraw(context, slot).map(WriteTask::into_change);
            context.counters().writes_as_changes += 1;
            return context.shared.change_effects.extend(change.map(Box::new).map(ChangeEffect::Start));
        }
        if let Some(above) = task.starts_restamping() {
            context.out.push(Effect::Stamp { handle: StampHandle::from(slot), above: Some(above) });
        }
        if task.becomes_outdated(context.now.mono) {
            context.wake(context.now.mono + TOPOLOGY_SPREADS_WITHIN, slot);
        }
        if task.is_stamping() || task.is_outdated() {
            return;
        }
        task.hint_the_missed(context);
        task.answer_if_decided(context);
        if task.starts_straggling() {
            self.straggle(slot);
        }
        let Some(task) = self.tasks.get_mut(slot).filter(|task| task.is_over()) else { return };
        mutant!(PendingLeaks if task.deadline <= context.now.mono => return);
        context.shared.load.bytes -= task.bytes();
        self.straggling -= usize::from(task.straggles());
        self.tasks.end(slot);
    }

    fn straggle(&mut self, slot: Slot) {
        while self.stragglers.front().is_some_and(|&oldest| self.tasks.get_mut(oldest).is_none()) {
            self.stragglers.pop_front();
        }
        self.stragglers.push_back(slot);
        self.straggling += 1;
    }
}
