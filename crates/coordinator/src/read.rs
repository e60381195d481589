//! Coordinates a read: asks as many replicas as the level needs, merges their records, repairs stale ones, and answers once.
//!
//! The nearest replica sends its record. The others send only a digest of a large value, and are asked again if their digest
//! would win. A slow or silent replica is replaced by another (`hedge`). If nobody is left to ask or the deadline passes, the
//! answer is `TimedOut`, or `Refused` if all replicas refused or a needed one lacks room or data.
//! Replicas return what they store: only this node's clock decides,
//! at the moment of the answer, whether a value has expired.
//!
//! A read that does not need the value asks all of them for digests, and is answered from those if they are equal.
//! So does one of a large value that this node has [kept](crate::kept_values).
//!
//! `read/repair.rs` explains what becomes of stale replicas.
//!
//! Sources: Dynamo (SOSP 2007) §5; Dean and Barroso, The Tail at Scale (2013), for hedging.

use quorate_types::{BucketId, CausalContext, NodeId};

use self::progress::Session;
use self::task::ReadTask;
use crate::context::Context;
use crate::head::Head;
use crate::plan::Plan;
use crate::request::{Liveness, ReadReply, WriteResult};
use crate::slab::{Slab, Slot};

pub(crate) mod direct;
mod hedge;
mod merged;
pub(crate) mod progress;
mod repair;
mod session;
mod task;
pub(crate) mod watched;

/// All reads in flight.
pub(crate) type Reads = Slab<ReadTask>;

impl Reads {
    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        read: Head,
        seen: Option<Box<CausalContext>>,
        plan: &Plan,
    ) {
        let hedge = context.shared.config.hedge;
        context.shared.hedges.earn(&hedge);
        let slot = self.insert(ReadTask::new(context, live, read, plan));
        if let Some(task) = self.get_mut(slot) {
            if seen.is_none() && task.lacks_copy(context) {
                task.kept = context.shared.kept_values.get(&task.head);
            }
            task.session = seen.map(|seen| Box::new(Session { seen: *seen, ..Session::default() }));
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

    /// Ends the reads of changed buckets. Returns those without an answer.
    pub(crate) fn withdraw(
        &mut self,
        context: &mut Context,
        has_changed: impl Fn(BucketId) -> bool,
    ) -> Vec<(Head, Option<Box<CausalContext>>)> {
        let slots = self.slots_where(|task| has_changed(task.head.bucket()));
        let tasks = slots.into_iter().filter_map(|slot| self.remove(slot));
        tasks.filter_map(|task| task.withdraw(context)).collect()
    }

    fn proceed(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.get_mut(slot) else { return };
        task.proceed(context, slot);
        if task.is_over() {
            context.load().end(&mut task.charge);
            self.end(slot);
        }
    }
}
