//! The first phase of a LINEARIZABLE write: asks all replicas for their newest version until a majority has answered,
//! requests a larger one from the clock, and passes the write on to the second phase ([`crate::write`]).
//!
//! ```text
//!  asking ──a majority answered─► stamping ──a larger version was issued──► a write like any other, to a majority
//!    │                               └─ the clock refused it, or it is too late ► answer: Rejected
//!    └─ a majority can't be reached any more, or deadline ► answer: Rejected
//! ```
//!
//! This makes each key linearizable whatever the clocks show: what a LINEARIZABLE operation returned or wrote was on
//! a majority when it ended, so a later write finds a version at least as new and gets a larger one. Reads answer
//! only what a majority holds ([`crate::read`]). So the order of the versions agrees with real time, and versions are
//! unique. For example, if a node with a fast clock wrote version 900, a node whose clock shows 500 writes 901.
//!
//! Invariants:
//! - before the write has its version, nothing is written, no hint is stored, and every failure is `Refused`;
//!   afterwards only if every replica refuses the write;
//! - the newest version of a replica is the larger one of value and expiry; tombstones and expired values count as well;
//! - a retry that carries its version has no first phase: the version was issued in the first attempt, after the
//!   operation started, and the operation lasts until its last attempt is answered;
//! - exactly one answer, from the first or the second phase; one deadline for both.
//!
//! Sources: Attiya, Bar-Noy, Dolev, Sharing Memory Robustly in Message-Passing Systems (JACM 1995); Lynch and
//! Shvartsman (FTCS 1997) for several writers.

use quorate_types::{BucketId, NodeId, Record, Refusal, Version, crash_point, mutant, rarely};
use quorate_wire::{FailedIn, Failure, FullIf, IfBehind, ReadResult, ResponseBody};

use crate::context::Context;
use crate::effect::Effect;
use crate::load::Charge;
use crate::plan::{Operation, Plan, choose_replicas};
use crate::replicas::ReplicaMask;
use crate::request::{ClientWrite, Liveness, ReadHandle, ReadReply, StampHandle, WriteVersion};
use crate::slab::{Slab, Slot};
use crate::tracker::Tracker;
use crate::write::Writes;

/// What the first phase waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Answers of a majority.
    Asking,
    /// A larger version from the clock.
    Stamping,
}

#[derive(Debug)]
pub(crate) struct QueryTask {
    pub(crate) write: ClientWrite,
    charge: Charge,
    tracker: Tracker,
    plan: Plan,
    phase: Phase,
    newest: Option<Version>,
}

/// All first phases in flight.
pub(crate) type Queries = Slab<QueryTask>;

impl Queries {
    pub(crate) fn start(&mut self, context: &mut Context, write: ClientWrite, plan: &Plan, tracker: Tracker) {
        context.counters().queries += 1;
        let (charge, deadline) = (context.load().enter(write.bytes()), write.head.deadline);
        let slot = self.insert(QueryTask {
            write,
            charge,
            tracker,
            plan: *plan,
            phase: Phase::Asking,
            newest: None,
        });
        // All live replicas are asked at once, so that the fastest majority decides how long it takes.
        self.get_mut(slot).expect("it was just inserted").ask(context, slot, plan.alive);
        crash_point!("linearizable.asked");
        context.wake(deadline, slot);
    }

    pub(crate) fn on_reply(&mut self, context: &mut Context, reply: ReadReply) {
        let slot = reply.handle.slot();
        let Some(task) = self.get_mut(slot) else {
            context.counters().answers_stale += 1;
            return;
        };
        if task.take(context, reply.from, reply.result) {
            self.proceed(context, slot);
        }
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, node: NodeId) {
        for slot in self.slots_where(|task| task.tracker.on_peer_down(node).is_some()) {
            self.proceed(context, slot);
        }
    }

    /// The clock issued a version larger than all reported ones, or refused to: then nothing was written.
    pub(crate) fn on_stamp(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        slot: Slot,
        stamp: Result<Version, Refusal>,
        writes: &mut Writes,
    ) {
        let Some(task) = self.get_mut(slot).filter(|task| task.phase == Phase::Stamping) else {
            context.counters().answers_stale += 1;
            return;
        };
        let late = task.write.head.deadline <= context.now.mono || rarely!("linearizable.late");
        // The replicas may have changed since they answered.
        let plan = choose_replicas(context, live, task.plan.bucket, Some(task.plan.level), Operation::Write);
        match stamp.and_then(|version| Ok((version, plan?))) {
            Ok(_) if late => self.fail(context, slot, Refusal::DeadlinePassed),
            Ok((version, mut plan)) => {
                let Some(QueryTask { mut tracker, write, .. }) = self.withdraw_one(context, slot) else {
                    return;
                };
                // Those that just answered count as alive: they are a majority in any case.
                let answered = tracker.answered.iter().map(|member| tracker.node(member));
                let answered = answered.filter(|node| !context.shared.lost.contains(node));
                plan.alive =
                    plan.alive.or(answered.filter_map(|node| plan.quorum.replicas.member(node)).collect());
                tracker.restart(context, &plan);
                (tracker.started, tracker.refusals) = (context.now.mono, Vec::new());
                crash_point!("linearizable.second");
                writes.start(context, write, WriteVersion::New(version), &plan, |_| tracker);
            }
            Err(reason) => self.fail(context, slot, reason),
        }
    }

    /// Handles the deadline; before it, asks outdated replicas again.
    pub(crate) fn on_timer(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.get_mut(slot) else { return };
        if task.write.head.deadline > context.now.mono {
            let again = task.tracker.take_outdated();
            return task.ask(context, slot, again);
        }
        let reason = match task.phase {
            Phase::Asking => task.newest_unknown(),
            Phase::Stamping => Refusal::DeadlinePassed,
        };
        self.fail(context, slot, reason);
    }

    /// Ends and returns the writes of changed buckets that wait for answers.
    pub(crate) fn withdraw(
        &mut self,
        context: &mut Context,
        has_changed: impl Fn(BucketId) -> bool,
    ) -> Vec<ClientWrite> {
        let slots = self.slots_where(|task| task.phase == Phase::Asking && has_changed(task.plan.bucket));
        let withdraw = |slot| {
            let QueryTask { tracker, mut write, plan, .. } = self.withdraw_one(context, slot)?;
            tracker.report_if_slow(context, &write.head);
            write.head.level = Some(plan.level);
            Some(write)
        };
        slots.into_iter().filter_map(withdraw).collect()
    }

    fn proceed(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.get_mut(slot).filter(|task| task.phase == Phase::Asking) else { return };
        let mut is_known = task.tracker.is_met();
        mutant!(LinearizableAskOne => is_known = true);
        if is_known {
            task.phase = Phase::Stamping;
            crash_point!("linearizable.known");
            context.out.push(Effect::Stamp { handle: StampHandle::from(slot), above: task.newest });
        } else if task.tracker.can_be_met() {
        } else if !task.tracker.outdated.is_empty() {
            context.wake(context.now.mono + task.tracker.topology_delay(context), slot);
        } else {
            let refusal = task.tracker.unanimous_refusals().first();
            let reason = refusal.map_or_else(|| task.newest_unknown(), |(_, reason)| reason.clone());
            self.fail(context, slot, reason);
        }
    }

    /// Rejects the write: nothing was written, and nothing will be.
    fn fail(&mut self, context: &mut Context, slot: Slot, reason: Refusal) {
        let Some(mut task) = self.withdraw_one(context, slot) else { return };
        context.counters().queries_failed += 1;
        task.tracker.on_failure(context);
        context.counters().writes_rejected += 1;
        let receipt = task.tracker.finish(context, &task.write.head);
        context.answer(
            task.write.head.owner,
            ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason)),
            receipt,
        );
    }

    /// Removes the task and its charge. The caller answers the write, or starts it as another task.
    fn withdraw_one(&mut self, context: &mut Context, slot: Slot) -> Option<QueryTask> {
        let mut task = self.remove(slot)?;
        task.tracker.end_query();
        context.load().withdraw(&mut task.charge);
        Some(task)
    }
}

impl QueryTask {
    /// Asks for versions only, not values.
    fn ask(&mut self, context: &mut Context, slot: Slot, members: ReplicaMask) {
        self.tracker.ask(members);
        for member in members.iter() {
            let (to, handle) = (self.tracker.node(member), ReadHandle::from(slot));
            context.out.push(Effect::read(to, handle, &self.write.head, FullIf::UpTo(0), IfBehind::Refuse));
        }
    }

    /// Records the answer of `from`; false if it changes nothing.
    fn take(&mut self, context: &mut Context, from: NodeId, result: ReadResult) -> bool {
        let Some(member) = self.tracker.receive(context, from) else { return false };
        let newest = match result {
            ReadResult::Record(record) => record.as_ref().map(Record::newest),
            ReadResult::Chained(held) => held.record.as_ref().map(Record::newest),
            ReadResult::Purged(held) => held.0.record.as_ref().map(Record::newest),
            ReadResult::Digest(digest) => Some(digest.newest()),
            ReadResult::Refused(reason) => {
                self.tracker.on_refusal(member, reason);
                return true;
            }
        };
        self.tracker.on_answer(context, member, newest);
        self.newest = self.newest.max(newest);
        true
    }

    fn newest_unknown(&self) -> Refusal {
        Refusal::NewestUnknown { answered: self.tracker.count(), required: self.plan.quorum.required }
    }
}
