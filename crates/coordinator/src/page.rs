//! Reads one page of a partition: asks as many replicas as the level needs for their next page, and merges them.
//!
//! Each returned record is the newest that any of these replicas holds. Their pages may end at different keys, so the merged page
//! ends where the first incomplete one does. If A's page ends at key 5 and B's at key 9, key 7 must wait for the next page,
//! because A may hold a tombstone for it.
//!
//! Pages repair nothing. A later scan may therefore return an older value, which single reads with blocking repair never do.
//!
//! Source: CASSANDRA-8933 (short reads).

use quorate_types::{BucketId, Consistency, Mono, NodeId};
use quorate_wire::{PageOutcome, PageResult, ResponseBody};

use self::merge::{Bounds, ReplicaPage, entry_bytes, merge};
use crate::context::Context;
use crate::effect::{Effect, IfBehind, PageAsk};
use crate::latency::SILENT_AFTER_MIN;
use crate::plan::Plan;
use crate::replicas::{MEMBERS_MAX, ReplicaMask};
use crate::request::{ClientPage, Liveness, PageHandle, PageReply};
use crate::slab::{Slab, Slot};
use crate::slow::RequestTarget;
use crate::tracker::Tracker;

mod merge;

#[derive(Debug)]
pub(crate) struct PageTask {
    pub(crate) tracker: Tracker,
    ask: PageAsk,
    level: Consistency,
    pages: Vec<ReplicaPage>,
    held_bytes: u64,
    asked_at: [Mono; MEMBERS_MAX],
    /// When to look for silent replicas next.
    check_at: Mono,
}

/// All page reads in flight.
pub(crate) type Pages = Slab<PageTask>;

impl Pages {
    pub(crate) fn start(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        page: ClientPage,
        plan: &Plan,
    ) {
        let task = PageTask::new(context, page, plan);
        context.shared.load.enter(task.held_bytes);
        let (deadline, check_at) = (task.ask.deadline, task.check_at);
        let slot = self.insert(task);
        context.wake(deadline, slot);
        context.wake(check_at, slot);
        self.proceed(context, live, slot);
    }

    pub(crate) fn on_reply(&mut self, context: &mut Context, live: &dyn Liveness, reply: PageReply) {
        let slot = reply.handle.slot();
        let Some(task) = self.get_mut(slot) else {
            context.shared.latencies.record_untimed(context.now.mono, reply.from);
            context.counters().answers_stale += 1;
            return;
        };
        task.take(context, reply.from, reply.result);
        self.proceed(context, live, slot);
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, live: &dyn Liveness, node: NodeId) {
        for slot in self.slots_where(|task| task.tracker.on_peer_down(node).is_some()) {
            self.proceed(context, live, slot);
        }
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(task) = self.get_mut(slot) else { return };
        if task.ask.deadline > context.now.mono {
            task.tracker.take_outdated();
            task.replace_silent(context, live, slot);
            return self.proceed(context, live, slot);
        }
        let timed_out = task.timed_out();
        self.answer(context, slot, timed_out);
    }

    /// Ends and returns the pages of changed buckets, which still count as unanswered.
    pub(crate) fn withdraw(
        &mut self,
        context: &mut Context,
        has_changed: impl Fn(BucketId) -> bool,
    ) -> Vec<ClientPage> {
        let slots = self.slots_where(|task| {
            has_changed(BucketId { keyspace: task.ask.keyspace, partition: task.ask.partition })
        });
        let request = |task: PageTask| {
            context.shared.load.bytes -= task.held_bytes;
            let PageAsk { keyspace, partition, start, limit, deadline, .. } = task.ask;
            task.tracker.report_if_slow(context, keyspace, || RequestTarget::Page {
                partition,
                start: start.clone(),
            });
            ClientPage {
                origin: task.tracker.origin,
                keyspace,
                partition,
                start,
                limit,
                level: Some(task.level),
                deadline,
            }
        };
        slots.into_iter().filter_map(|slot| self.remove(slot)).map(request).collect()
    }

    fn proceed(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(task) = self.get_mut(slot) else { return };
        task.ask_as_many_as_needed(context, live, slot);
        if task.tracker.is_met() {
            let merged = task.merged(context);
            self.answer(context, slot, merged);
        } else if !task.tracker.can_be_met() && !task.ask_again(context, slot) {
            let failed = task.failed();
            self.answer(context, slot, failed);
        }
    }

    fn answer(&mut self, context: &mut Context, slot: Slot, outcome: PageOutcome) {
        let Some(mut task) = self.remove(slot) else { return };
        context.shared.load.bytes -= task.held_bytes;
        match outcome {
            PageOutcome::Page { .. } => context.counters().pages_answered += 1,
            PageOutcome::Rejected { .. } => context.counters().reads_rejected += 1,
            PageOutcome::Unavailable { .. } => context.counters().unavailable += 1,
            PageOutcome::TimedOut { .. } => context.counters().reads_timed_out += 1,
        }
        let PageAsk { keyspace, partition, start, .. } = task.ask;
        task.tracker.finish(context, keyspace, || RequestTarget::Page { partition, start });
        context.answer(task.tracker.origin, ResponseBody::Page(outcome), None);
    }
}

impl PageTask {
    fn new(context: &Context, page: ClientPage, plan: &Plan) -> PageTask {
        let config = &context.shared.config;
        let held_bytes = page.start.key_bytes() as u64;
        let ask = PageAsk {
            keyspace: page.keyspace,
            partition: page.partition,
            start: page.start,
            limit: page.limit.clamp(1, config.page_entries_max),
            bytes_max: config.page_bytes_max,
            if_behind: IfBehind::Refuse,
            deadline: page.deadline,
        };
        let mut tracker = Tracker::new(context, page.origin, plan.quorum);
        let now = context.now.mono;
        let is_silent = |node| context.shared.latencies.silent_since(now, node).is_some();
        tracker
            .quorum
            .sort_by(|node| if is_silent(node) { u32::MAX } else { u32::from(node != config.node) });
        let (asked_at, check_at) = ([now; MEMBERS_MAX], now + SILENT_AFTER_MIN);
        PageTask { tracker, ask, level: plan.level, pages: Vec::new(), held_bytes, asked_at, check_at }
    }

    /// Asks other replicas in place of the silent ones, if the check is due.
    fn replace_silent(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let (now, Tracker { quorum, answered, waiting, .. }) = (context.now.mono, &self.tracker);
        if now < self.check_at {
            return;
        }
        let (expected, check_at) =
            context.shared.latencies.check_silence(now, &quorum.replicas, *waiting, &self.asked_at);
        let mut expected = expected.or(*answered);
        for member in context.shared.alive(live, &quorum.replicas).without(self.tracker.asked).iter() {
            if self.tracker.quorum.is_met_by(expected) || context.shared.config.hedge.extra_percent_max == 0 {
                break;
            }
            context.counters().reads_hedged += 1;
            self.ask_for_page(context, slot, member);
            expected.insert(member);
        }
        self.check_at = check_at;
        context.wake(check_at, slot);
    }

    fn ask_as_many_as_needed(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let alive = context.shared.alive(live, &self.tracker.quorum.replicas);
        while !self.tracker.can_be_met() {
            let Some(member) = alive.without(self.tracker.asked).first() else { return };
            self.ask_for_page(context, slot, member);
        }
    }

    /// Asks replicas again that refused. False if none is left.
    fn ask_again(&mut self, context: &mut Context, slot: Slot) -> bool {
        let Some(incomplete) = self.tracker.retry_refused(context, slot) else { return false };
        for member in incomplete.iter() {
            self.ask.if_behind = IfBehind::Answer;
            self.ask_for_page(context, slot, member);
        }
        true
    }

    fn ask_for_page(&mut self, context: &mut Context, slot: Slot, member: u8) {
        self.tracker.ask(ReplicaMask::one(member));
        self.asked_at[usize::from(member)] = context.now.mono;
        let (to, handle) = (self.tracker.node(member), PageHandle::from(slot));
        context.out.push(Effect::ReadPage { to, handle, ask: self.ask.clone() });
    }

    fn take(&mut self, context: &mut Context, from: NodeId, result: PageResult) {
        let Some(member) = self.tracker.receive(context, from) else { return };
        let elapsed = context.now.mono.since(self.asked_at[usize::from(member)]);
        context.shared.latencies.record_page(context.now.mono, from, elapsed);
        match result {
            // It reports more entries but returns none to continue from: treated as no answer.
            PageResult::Page { entries, done: false }
            | PageResult::WithChanges { entries, done: false, .. }
                if entries.is_empty() =>
            {
                context.counters().answers_stale += 1;
            }
            PageResult::Page { entries, done } | PageResult::WithChanges { entries, done, .. } => {
                let bytes: u64 = entries.iter().map(entry_bytes).sum();
                self.tracker.on_answer(context, member, None);
                self.held_bytes += bytes;
                context.shared.load.bytes += bytes;
                self.pages.push(ReplicaPage { entries, done });
            }
            PageResult::Refused(reason) => self.tracker.on_refusal(member, reason),
        }
    }

    fn merged(&mut self, context: &Context) -> PageOutcome {
        let bounds = Bounds {
            entries_max: self.ask.limit as usize,
            bytes_max: u64::from(self.ask.bytes_max),
            wall_ms: context.now.wall_ms,
            mark: context.shared.truncated.get(&self.ask.keyspace).copied(),
        };
        let (entries, next) = merge(context.shared.topology.ring(), std::mem::take(&mut self.pages), &bounds);
        PageOutcome::Page { entries, next }
    }

    fn timed_out(&self) -> PageOutcome {
        PageOutcome::TimedOut { answered: self.tracker.count(), required: self.tracker.quorum.required }
    }

    /// `Unavailable` if some replicas are incomplete, as if they were down; `Rejected` if all that were asked refused.
    fn failed(&self) -> PageOutcome {
        let Tracker { quorum, answered, waiting, behind, .. } = self.tracker;
        if !behind.is_empty() {
            return PageOutcome::Unavailable {
                required: quorum.required,
                alive: quorum.count(answered.or(waiting)),
            };
        }
        match self.tracker.unanimous_refusals().last() {
            Some((_, reason)) => PageOutcome::Rejected { reason: reason.clone() },
            None => self.timed_out(),
        }
    }
}
