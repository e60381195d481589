//! Explain: what each replica holds of a key, asked separately, and answered even if some are silent.
//!
//! Invariants:
//! - exactly one answer, at the latest after `explain_timeout`, with one view per replica in the ring's order;
//! - replicas that are down are not asked; they are shown as not alive and silent;
//! - nothing is repaired, no value is fetched (except empty ones and siblings), and expiry is not judged.

use quorate_types::{NodeId, Siblings, Version};
use quorate_wire::{
    CopyView, Explanation, FullIf, IfBehind, ReadDigest, ReadResult, ReplicaView, ResponseBody,
};

use crate::context::Context;
use crate::effect::Effect;
use crate::head::Head;
use crate::load::Charge;
use crate::plan::plan_explain;
use crate::quorum::Quorum;
use crate::request::{Liveness, ReadHandle, ReadReply};
use crate::slab::{Slab, Slot};
use crate::tracker::Tracker;

#[derive(Debug)]
pub(crate) struct ExplainTask {
    pub(crate) head: Head,
    charge: Charge,
    tracker: Tracker,
    views: Vec<ReplicaView>,
}

/// All explains in flight.
pub(crate) type Explains = Slab<ExplainTask>;

impl Explains {
    pub(crate) fn start(&mut self, context: &mut Context, live: &dyn Liveness, explain: Head) {
        let task = match plan_explain(context, &explain) {
            Ok(quorum) => ExplainTask::new(context, live, explain, quorum),
            Err(reason) => return context.refuse(explain.owner, reason),
        };
        let deadline = task.head.deadline;
        let slot = self.insert(task);
        let Some(task) = self.get_mut(slot) else { return };
        context.wake(deadline, slot);
        let keyspace = context.shared.topology.keyspace(task.head.keyspace);
        let full = if keyspace.is_some_and(|it| it.policy().has_siblings()) {
            FullIf::Always
        } else {
            FullIf::UpTo(0)
        };
        for member in task.tracker.waiting.iter() {
            // Explain shows each replica as it is, also an incomplete one.
            let (to, handle) = (task.tracker.node(member), ReadHandle::from(slot));
            context.out.push(Effect::read(to, handle, &task.head, full, IfBehind::Answer));
        }
        self.end_if_complete(context, slot);
    }

    pub(crate) fn on_reply(&mut self, context: &mut Context, reply: ReadReply) {
        let slot = reply.handle.slot();
        let Some(task) = self.get_mut(slot) else {
            context.counters().answers_stale += 1;
            return;
        };
        if let Some(member) = task.tracker.receive(context, reply.from) {
            task.view(context, member, copy_of(reply.result));
        }
        self.end_if_complete(context, slot);
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, node: NodeId) {
        for slot in self.slots_where(|_| true) {
            let Some(task) = self.get_mut(slot) else { continue };
            if let Some(member) = task.tracker.on_peer_down(node) {
                task.view(context, member, CopyView::Silent);
                self.end_if_complete(context, slot);
            }
        }
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, slot: Slot) {
        let Some(task) = self.get_mut(slot).filter(|task| task.head.deadline <= context.now.mono) else {
            return;
        };
        for member in std::mem::take(&mut task.tracker.waiting).iter() {
            task.view(context, member, CopyView::Silent);
        }
        self.end_if_complete(context, slot);
    }

    fn end_if_complete(&mut self, context: &mut Context, slot: Slot) {
        if self.get_mut(slot).is_none_or(|task| !task.tracker.waiting.is_empty()) {
            return;
        }
        let Some(mut task) = self.remove(slot) else { return };
        context.load().on_answer(&mut task.charge);
        context.load().end(&mut task.charge);
        context.counters().explains_answered += 1;
        let Head { owner, token, .. } = task.head;
        task.tracker.finish(context, &task.head);
        let (n, replicas) = (task.tracker.quorum.required, task.views);
        let winner = replicas.iter().filter_map(|view| version_of(&view.copy)).max();
        let explanation = Explanation { token, partition: token.partition(), n, replicas, winner };
        context.answer(owner, ResponseBody::Explain(Box::new(explanation)), None);
    }
}

impl ExplainTask {
    fn new(context: &mut Context, live: &dyn Liveness, mut head: Head, quorum: Quorum) -> ExplainTask {
        let replicas = quorum.replicas;
        let alive = replicas.members_where(|node| context.shared.is_alive(live, node));
        let view = |member| ReplicaView {
            node: replicas.node(member),
            alive: alive.contains(member),
            elapsed_us: 0,
            copy: CopyView::Silent,
            hints_here: 0,
        };
        let mut tracker = Tracker::new(context, quorum);
        tracker.keep_receipt(context);
        tracker.ask(alive);
        head.deadline = head.deadline.min(context.now.mono + context.shared.config.explain_timeout);
        let charge = context.load().enter(head.key.len() as u64);
        ExplainTask { head, charge, tracker, views: replicas.all().iter().map(view).collect() }
    }

    fn view(&mut self, context: &Context, member: u8, copy: CopyView) {
        match &copy {
            CopyView::Silent => self.tracker.silent.insert(member),
            CopyView::Refused(reason) => self.tracker.on_refusal(member, reason.clone()),
            _ => self.tracker.on_answer(context, member, version_of(&copy)),
        }
        let view = &mut self.views[usize::from(member)];
        (view.copy, view.elapsed_us) = (copy, context.elapsed_us(self.tracker.started));
    }
}

fn copy_of(result: ReadResult) -> CopyView {
    let digest = match result {
        ReadResult::Record(None) => return CopyView::Absent,
        ReadResult::Refused(reason) => return CopyView::Refused(reason),
        ReadResult::Record(Some(record))
            if let Some(Siblings { values, context }) = record.view().siblings() =>
        {
            let values = values.iter().map(|one| (one.version, one.value.len() as u32)).collect();
            return CopyView::Siblings { version: record.version, values, clock: context.clock() };
        }
        ReadResult::Purged(held) => return copy_of(ReadResult::Record(held.0.record)),
        ReadResult::Record(Some(record)) => ReadDigest::of(&record),
        ReadResult::Chained(held) => return copy_of(ReadResult::Record(held.record)),
        ReadResult::Digest(digest) => digest,
    };
    let ReadDigest { version, expiry, value_bytes, tombstone, .. } = digest;
    if tombstone {
        CopyView::Tombstone { version }
    } else {
        CopyView::Present { version, expiry, value_bytes }
    }
}

fn version_of(copy: &CopyView) -> Option<Version> {
    match copy {
        CopyView::Present { version, .. }
        | CopyView::Siblings { version, .. }
        | CopyView::Tombstone { version } => Some(*version),
        CopyView::Absent | CopyView::Refused(_) | CopyView::Silent => None,
    }
}
