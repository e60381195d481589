//! Reads: ask as many replicas as the level needs, merge, repair, answer once.
//!
//! ```text
//!  asking ──enough answered──► a value that would win was only seen as a digest? fetch it, stay
//!    │                         replicas behind, and repair is blocking ► repairing ─enough hold the winner──► answer
//!    │                         otherwise ► answer ── repair is background ► comparing ► finishing
//!    └─ nobody left to ask, or deadline ► answer: TimedOut (Rejected if all replicas refused)
//! ```
//!
//! Invariants:
//! - exactly one answer, merged from at least `required` distinct replicas;
//! - with blocking repair a record is returned only when `required` replicas are known to hold it, which makes quorum
//!   reads of one key monotonic (CASSANDRA-10726, -14740);
//! - expiry is judged here, by this node's wall clock at the moment of the answer; replicas return what they store;
//! - repair writes emit no hints and last no longer than the read, or than `background_timeout` after it (CASSANDRA-15442);
//! - a silent replica is replaced, and later reads ask it last (`latency`);
//! - a replica is asked once, and a second time only for a value of which it returned the digest, or for a session.
//!
//! Sources: Dynamo (SOSP 2007) §5; Dean and Barroso, The Tail at Scale (2013), for hedging.

use quorate_types::{
    BucketId, CausalContext, NodeId, ReadOutcome, Record, Sibling, Siblings, TruncationMark,
};

use self::task::ReadTask;
use crate::context::Context;
use crate::plan::Plan;
use crate::request::{ClientRead, Liveness, ReadReply};
use crate::slab::{Slab, Slot};
use crate::write::WriteResult;

mod hedge;
mod merged;
mod progress;
mod repair;

mod session;
mod task;

/// All reads in flight.
pub(crate) type Reads = Slab<ReadTask>;

/// What a client gets for the newest record of a key.
#[inline]
pub(crate) fn read_outcome(newest: Option<Record>, wall_ms: u64) -> ReadOutcome {
    match newest {
        None => ReadOutcome::NotFound { expired: None },
        Some(Record { value: None, version, .. }) => ReadOutcome::Deleted { version },
        Some(record) if record.is_expired(wall_ms) => ReadOutcome::NotFound { expired: Some(record.version) },
        Some(record) => ReadOutcome::Found { record },
    }
}

/// What a client that takes one value gets of a record with siblings: the newest, or a tombstone.
#[cold]
pub(crate) fn newest_sibling(record: &Record, wall_ms: u64, mark: Option<TruncationMark>) -> Record {
    let visible = Siblings::of(record.view()).visible(wall_ms, mark);
    visible.values.first().map_or(Record::tombstone(record.version), Sibling::to_record)
}

impl Reads {
    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        read: ClientRead,
        seen: Option<Box<CausalContext>>,
        plan: &Plan,
    ) {
        context.shared.load.enter(read.key.len() as u64);
        let hedge = context.shared.config.hedge;
        context.shared.hedges.earn(&hedge);
        let slot = self.insert(ReadTask::new(context, live, read, plan));
        if let Some(task) = self.get_mut(slot) {
            task.session = seen.map(|seen| Box::new(session::Session::new(*seen)));
            task.begin(context, slot);
        }
    }

    pub(crate) fn on_reply(&mut self, context: &mut Context, live: &dyn Liveness, reply: ReadReply) {
        let slot = reply.handle.slot();
        let Some(task) = self.get_mut(slot) else {
            context.shared.latencies.record_untimed(context.now.mono, reply.from);
            context.counters().answers_stale += 1;
            return;
        };
        task.update_alive(context, live);
        task.take(context, reply.from, reply.result);
        self.proceed(context, slot);
    }

    pub(crate) fn on_repair_result(
        &mut self,
        context: &mut Context,
        from: NodeId,
        slot: Slot,
        result: &WriteResult,
    ) {
        context.shared.latencies.record_untimed(context.now.mono, from);
        let Some(task) = self.get_mut(slot) else {
            context.counters().answers_stale += 1;
            return;
        };
        task.repaired(context, from, result);
        self.proceed(context, slot);
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, live: &dyn Liveness, node: NodeId) {
        context.shared.latencies.on_peer_down(node);
        for slot in self.slots_where(|task| task.tracker.on_peer_down(node).is_some()) {
            if let Some(task) = self.get_mut(slot) {
                task.update_alive(context, live);
                self.proceed(context, slot);
            }
        }
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(task) = self.get_mut(slot) else { return };
        task.update_alive(context, live);
        task.on_time(context, slot);
        self.proceed(context, slot);
    }

    /// Ends the reads of changed buckets. Returns those without an answer, which still count as unanswered.
    pub(crate) fn withdraw(
        &mut self,
        context: &mut Context,
        has_changed: impl Fn(BucketId) -> bool,
    ) -> Vec<(ClientRead, Option<Box<CausalContext>>)> {
        let slots = self.slots_where(|task| {
            has_changed(BucketId { keyspace: task.keyspace, partition: task.token.partition() })
        });
        let tasks = slots.into_iter().filter_map(|slot| self.remove(slot));
        tasks.filter_map(|task| task.withdraw(context)).collect()
    }

    fn proceed(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.get_mut(slot) else { return };
        task.proceed(context, slot);
        if task.is_over() {
            task.release(context);
            self.end(slot);
        }
    }
}
