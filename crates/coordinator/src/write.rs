//! Coordinates a write: sends it to all live replicas, answers the client once, and keeps a hint for each replica that missed it.
//!
//! The level only decides how many acknowledgements the client waits for. Take a write at QUORUM to the replicas A, B and C. When
//! A and B have it on disk, the client gets `Written`, and every later quorum read will meet one of them. The write stays here
//! until C has answered too. If C is down, refuses, or is silent until the deadline, it gets one hint, also if a stand-in took
//! its place.
//!
//! Replicas that the level can't count, in other data centres, are not sent the write. It is forwarded to them with the answer.
//!
//! A failure must tell the client whether the write may exist. If fewer replicas are alive than the level needs, nothing is sent,
//! and the answer is `Unavailable`. If every replica that received it refused it, the answer is `Refused`. Otherwise a replica
//! may have applied it, so the answer is `Indeterminate`, as soon as the level is out of reach or at the deadline. Hints are made
//! no earlier than the answer, for the last version, and only if the write may exist: a hint must never deliver a rejected write.
//!
//! Two refusals make the write start again if too few other replicas accept it:
//! - The replica has another topology. The write is sent to all replicas again with the same version. Only the new answers count,
//!   because an earlier acknowledgement may have come from a disk that is now lost. If the new topology lacks its keyspace or
//!   can't meet its level, the write ends as it would at its deadline.
//! - The replica has a newer record or promise. The write gets a new version or continues as a compare-and-set ([`conflict`]), so
//!   that it wins over every write that was acknowledged before it began.
//!
//! Sources: riak_kv's `enough()` for failing early; CASSANDRA-6491 and gocql#1075 for outcomes that mislead clients.

use std::collections::VecDeque;

use quorate_types::{BucketId, Limit, NodeId, Refusal, Version, crash_point, mutant};

use self::conflict::Next;
use self::task::WriteTask;
use crate::client_change::ClientChange;
use crate::context::Context;
use crate::effect::Effect;
use crate::handover::{Handover, RoundEnd};
use crate::plan::Plan;
use crate::replicas::ReplicaMask;
use crate::request::{ClientWrite, Liveness, StampHandle, WriteHandle, WriteResult, WriteVersion};
use crate::slab::{Kind, Slab, Slot};
use crate::tracker::Tracker;

mod conflict;
mod task;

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

    /// `tracker` returns a new one, or that of the first phase of a LINEARIZABLE write.
    #[inline]
    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        write: ClientWrite,
        version: WriteVersion,
        plan: &Plan,
        tracker: impl FnOnce(&Context) -> Tracker,
    ) {
        let want_receipt = write.head.want_receipt;
        let task =
            self.begin(context, plan.alive, |context| WriteTask::new(write, version, plan, tracker(context)));
        if want_receipt && !task.tracker.has_receipt() {
            task.tracker.keep_receipt(context);
        }
    }

    /// Stores and sends the task that `make` returns. It is large, so it is made only when its place is known.
    #[inline]
    fn begin(
        &mut self,
        context: &mut Context,
        alive: ReplicaMask,
        make: impl FnOnce(&Context) -> WriteTask,
    ) -> &mut WriteTask {
        let (slot, task) = self.tasks.insert_with(|| make(context));
        task.charge = context.load().enter(task.bytes());
        task.send(context, slot, alive);
        crash_point!("write.sent");
        mutant!(order::EarlyHint => task.hint(context));
        context.wake(task.head.deadline, slot);
        task
    }

    #[inline]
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

    /// The clock issued a version above the reported ones, or refused to.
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
        let Some((stamp, plan)) = stamp.ok().zip(task.plan(context, live)) else {
            return self.give_up(context, slot);
        };
        let Some(task) = self.withdraw(context, slot) else { return };
        context.counters().writes_restamped += 1;
        self.begin(context, plan.alive, |context| task.restamped(stamp).replanned(context, &plan));
    }

    /// The write as a change. It stays here only if it can continue after a round that does not decide it.
    pub(crate) fn take_change(&mut self, context: &mut Context, slot: Slot) -> Option<ClientChange> {
        let task = self.tasks.get_mut(slot).filter(|task| task.is_in_round())?;
        context.counters().writes_as_changes += 1;
        if !task.may_be_unused() {
            return Some(self.withdraw(context, slot)?.to_change(None));
        }
        // The change counts as unanswered in its place.
        context.load().on_answer(&mut task.charge);
        Some(task.to_change(Some(WriteHandle::from(slot))))
    }

    pub(crate) fn on_round_end(&mut self, context: &mut Context, slot: Slot, end: RoundEnd) {
        let Some(task) = self.tasks.get_mut(slot).filter(|task| task.is_in_round()) else { return };
        task.end_round();
        if end == RoundEnd::Undecided {
            // The round has given the request back without an answer.
            context.load().add_request(&mut task.charge, 0);
        }
        match end {
            RoundEnd::Answered => {
                context.load().end(&mut task.charge);
                self.tasks.end(slot);
            }
            RoundEnd::Impossible if task.without_round() == Next::Restamp => restamp(context, task, slot),
            RoundEnd::Undecided | RoundEnd::Impossible => {
                context.wake(task.head.deadline, slot);
                self.conclude(context, slot);
            }
        }
    }

    /// Sends the unanswered writes of changed buckets again. One that waits for a timestamp is planned when it has that.
    pub(crate) fn replan(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        has_changed: impl Fn(BucketId) -> bool,
    ) {
        let is_open = |task: &WriteTask| !task.is_answered() && !task.is_in_round();
        for slot in self.tasks.slots_where(|task| is_open(task) && has_changed(task.head.bucket())) {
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
        self.begin(context, plan.alive, |context| task.replanned(context, &plan));
    }

    /// Removes a write that will be sent again from a new slot: late answers to the old one find nothing.
    fn withdraw(&mut self, context: &mut Context, slot: Slot) -> Option<WriteTask> {
        let mut task = self.tasks.remove(slot)?;
        context.load().withdraw(&mut task.charge);
        Some(task)
    }

    /// Handles the deadline. Before it, sends a paused write again, or ends a brief wait.
    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(task) = self.tasks.get_mut(slot).filter(|task| !task.is_in_round()) else { return };
        if task.head.deadline <= context.now.mono {
            self.give_up(context, slot);
        } else if task.is_paused() {
            self.send_again(context, live, slot);
        } else {
            self.conclude(context, slot);
        }
    }

    /// Ends a write by the answers so far: replicas that did not answer have missed it.
    fn give_up(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        context.counters().write_silences += u64::from(task.stop_waiting());
        task.expire(context.now.mono);
        crash_point!("write.given_up");
        self.conclude(context, slot);
    }

    /// Ends the oldest answered writes, with hints, until a request of `bytes` fits.
    pub(crate) fn evict_stragglers(&mut self, context: &mut Context, bytes: u64) {
        while self.is_over_limit(context, bytes) {
            let Some(slot) = self.stragglers.pop_front() else { return };
            if let Some(task) = self.tasks.get_mut(slot) {
                task.stop_waiting();
                context.counters().hits.add(Limit::Stragglers);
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
        match task.next(context.now.mono) {
            None | Some(Next::Fail) => {}
            Some(Next::Wait(until)) => return until.into_iter().for_each(|until| context.wake(until, slot)),
            Some(Next::Restamp) => restamp(context, task, slot),
            Some(Next::Resend(at)) => {
                task.pause();
                context.wake(at, slot);
            }
            Some(Next::Round) => {
                task.begin_round();
                context.hand_over(Handover::ToRound(WriteHandle::from(slot)));
            }
            Some(Next::Superseded) => task.supersede(context),
        }
        if task.becomes_outdated(context.now.mono) {
            context.wake(context.now.mono + task.tracker.topology_delay(context), slot);
        }
        // A write that will be sent again has no outcome yet, and must leave no hints for the version that it may give up.
        if task.is_stamping() || task.is_paused() || task.is_in_round() {
            return;
        }
        task.answer_if_decided(context);
        if task.starts_straggling() {
            self.straggle(slot);
        }
        let Some(task) = self.tasks.get_mut(slot).filter(|task| task.is_over()) else { return };
        mutant!(PendingLeaks if task.head.deadline <= context.now.mono => return);
        task.assert_no_replica_is_forgotten();
        context.load().end(&mut task.charge);
        self.straggling =
            self.straggling.checked_sub(task.straggles().into()).expect("each straggler is counted");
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

/// Requests a version above those that the replicas reported.
fn restamp(context: &mut Context, task: &mut WriteTask, slot: Slot) {
    let above = Some(task.begin_stamping());
    context.out.push(Effect::Stamp { handle: StampHandle::from(slot), above });
}
