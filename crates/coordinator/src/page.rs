//! Reads one page of a partition: asks as many replicas as the level needs for their next page, and merges them.
//!
//! Each returned record is the newest that any of these replicas holds. Their pages may end at different keys, so the merged page
//! ends where the first incomplete one does. If A's page ends at key 5 and B's at key 9, key 7 must wait for the next page,
//! because A may hold a tombstone for it.
//!
//! A scan also offers further partitions. Those with the same replicas as the first one are read with it, so that the same answers
//! meet the level for them. One of them is returned only if every replica that answered has returned it.
//!
//! Pages repair nothing. A later scan may therefore return an older value, which single reads with blocking repair never do.
//!
//! Source: CASSANDRA-8933 (short reads).

use quorate_membership::ReplicaSets;
use quorate_types::{BucketId, Consistency, Mono, NodeId, PartitionId, mutant};
use quorate_wire::internal::ResponseBody;
use quorate_wire::{Entries, PageOutcome, PageResult};

use self::merge::{Bounds, ReplicaPage, entry_bytes, merge};
use crate::context::Context;
use crate::effect::{Effect, IfBehind, PageAsk};
use crate::head::Owner;
use crate::latency::SILENT_AFTER_MIN;
use crate::load::Charge;
use crate::plan::Plan;
use crate::replicas::{PerReplica, ReplicaMask};
use crate::request::{ClientPage, Liveness, PageHandle, PageReply};
use crate::slab::{Slab, Slot};
use crate::slow::RequestTarget;
use crate::tracker::Tracker;

mod merge;

#[derive(Debug)]
pub(crate) struct PageTask {
    pub(crate) owner: Owner,
    tracker: Tracker,
    ask: PageAsk,
    level: Consistency,
    pages: Vec<ReplicaPage>,
    /// The further partitions that came with each of `pages`.
    further: Vec<Box<[Entries]>>,
    charge: Charge,
    asked_at: PerReplica<Mono>,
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

    /// Ends and returns the pages of changed buckets.
    pub(crate) fn withdraw(
        &mut self,
        context: &mut Context,
        has_changed: impl Fn(BucketId) -> bool,
    ) -> Vec<ClientPage> {
        let slots = self.slots_where(|task| {
            let mut partitions = further_of(&task.ask).iter().chain([&task.ask.partition]);
            partitions.any(|&partition| has_changed(BucketId { keyspace: task.ask.keyspace, partition }))
        });
        let request = |mut task: PageTask| {
            context.load().withdraw(&mut task.charge);
            report_if_slow(context, &task.tracker, task.owner, &task.ask);
            let PageAsk { keyspace, partition, start, scope, limit, deadline, .. } = task.ask;
            ClientPage {
                owner: task.owner,
                keyspace,
                partition,
                start,
                scope,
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
        } else if !task.tracker.can_be_met() && !task.ask_again(context, live, slot) {
            let failed = task.failed();
            self.answer(context, slot, failed);
        }
    }

    fn answer(&mut self, context: &mut Context, slot: Slot, outcome: PageOutcome) {
        let Some(mut task) = self.remove(slot) else { return };
        context.load().on_answer(&mut task.charge);
        context.load().end(&mut task.charge);
        match outcome {
            PageOutcome::Page { .. } | PageOutcome::WithFurther { .. } => {
                context.counters().pages_answered += 1;
            }
            PageOutcome::Rejected { .. } => context.counters().reads_rejected += 1,
            PageOutcome::Unavailable { .. } => context.counters().unavailable += 1,
            PageOutcome::TimedOut { .. } => context.counters().reads_timed_out += 1,
        }
        if !task.tracker.is_met() {
            task.tracker.on_failure(context);
        }
        let receipt =
            task.tracker.finish_with(|tracker| report_if_slow(context, tracker, task.owner, &task.ask));
        context.answer(task.owner, ResponseBody::Page(outcome), receipt);
    }
}

fn report_if_slow(context: &mut Context, tracker: &Tracker, owner: Owner, ask: &PageAsk) {
    if context.is_slow(&owner) {
        let target = RequestTarget::Page { partition: ask.partition, start: ask.start.clone() };
        tracker.report(context, owner, ask.keyspace, target);
    }
}

fn further_of(ask: &PageAsk) -> &[PartitionId] {
    ask.scope.as_ref().map_or(&[], |scope| &scope.further)
}

/// Whether both have the same nodes in any order, and neither is moving.
fn are_same_replicas(a: ReplicaSets, b: ReplicaSets) -> bool {
    let (ReplicaSets::Settled(a), ReplicaSets::Settled(b)) = (a, b) else { return false };
    a.len() == b.len() && a.iter().all(|node| b.contains(node))
}

impl PageTask {
    fn new(context: &mut Context, mut page: ClientPage, plan: &Plan) -> PageTask {
        if let Some((scope, keyspace)) =
            page.scope.as_mut().zip(context.shared.topology.keyspace(page.keyspace))
        {
            let (first, homes) = (keyspace.replica_sets(page.partition), keyspace.homes(page.partition));
            scope.further.retain(|other| {
                are_same_replicas(first, keyspace.replica_sets(*other)) && keyspace.homes(*other) == homes
            });
        }
        let config = &context.shared.config;
        let held_bytes =
            (page.start.key_bytes() + page.scope.as_ref().map_or(0, |scope| scope.prefix.len())) as u64;
        let ask = PageAsk {
            keyspace: page.keyspace,
            partition: page.partition,
            start: page.start,
            scope: page.scope,
            limit: page.limit.clamp(1, config.page_entries_max),
            bytes_max: config.page_bytes_max,
            if_behind: IfBehind::Refuse,
            deadline: page.deadline,
        };
        let mut tracker = Tracker::new(context, plan.quorum);
        let now = context.now.mono;
        let is_silent = |node| context.shared.latencies.silent_since(now, node).is_some();
        let round_trip = |node| context.shared.latencies.long_round_trip_to(node).unwrap_or_default();
        let distance = |node| u32::from(node != config.node) + round_trip(node).as_millis().max(1).ilog2();
        tracker.quorum.sort_by(|node| if is_silent(node) { u32::MAX } else { distance(node) });
        let (asked_at, check_at) = (PerReplica::default(), now + SILENT_AFTER_MIN);
        PageTask {
            owner: page.owner,
            tracker,
            ask,
            level: plan.level,
            pages: Vec::new(),
            further: Vec::new(),
            charge: context.load().enter(held_bytes),
            asked_at,
            check_at,
        }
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
        let alive = context.shared.alive(live, &quorum.replicas);
        while let Some(member) =
            self.tracker.quorum.next_of(alive.without(self.tracker.asked), expected, ReplicaMask::NONE)
        {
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
            let Some(member) = self.tracker.next_to_ask(alive) else { return };
            self.ask_for_page(context, slot, member);
        }
    }

    /// Asks replicas again that refused. False if none is left.
    fn ask_again(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) -> bool {
        let alive = context.shared.alive(live, &self.tracker.quorum.replicas);
        let Some(incomplete) = self.tracker.retry_refused(context, slot, alive) else { return false };
        for member in incomplete.iter() {
            self.ask.if_behind = IfBehind::Answer;
            self.ask_for_page(context, slot, member);
        }
        true
    }

    fn ask_for_page(&mut self, context: &mut Context, slot: Slot, member: u8) {
        self.tracker.ask(ReplicaMask::one(member));
        self.asked_at.set(member, context.now.mono);
        let (to, handle) = (self.tracker.node(member), PageHandle::from(slot));
        let if_behind = self.tracker.quorum.if_behind(member, self.ask.if_behind);
        context.out.push(Effect::ReadPage { to, handle, ask: PageAsk { if_behind, ..self.ask.clone() } });
    }

    fn take(&mut self, context: &mut Context, from: NodeId, result: PageResult) {
        let Some(member) = self.tracker.receive(context, from) else { return };
        let elapsed = context.now.mono.since(self.asked_at.get(member));
        context.shared.latencies.record_page(context.now.mono, from, elapsed);
        let (entries, done, further) = match result {
            PageResult::Page { entries, done } | PageResult::WithChanges { entries, done, .. } => {
                (entries, done, Box::default())
            }
            PageResult::WithFurther { entries, further } => (entries, true, further),
            PageResult::Refused(reason) => return self.tracker.on_refusal(member, reason),
        };
        // It reports more entries but returns none to continue from: treated as no answer.
        if entries.is_empty() && !done {
            context.counters().answers_stale += 1;
            return;
        }
        let bytes: u64 = entries.iter().chain(further.iter().flatten()).map(entry_bytes).sum();
        self.tracker.on_answer(context, member, None);
        context.load().add_bytes(&mut self.charge, bytes);
        self.pages.push(ReplicaPage { entries, done });
        self.further.push(further);
    }

    fn merged(&mut self, context: &Context) -> PageOutcome {
        let bounds = Bounds {
            entries_max: self.ask.limit as usize,
            bytes_max: u64::from(self.ask.bytes_max),
            wall_ms: context.now.wall_ms,
            mark: context.shared.truncated.get(&self.ask.keyspace).copied(),
            is_serial: context
                .shared
                .topology
                .keyspace(self.ask.keyspace)
                .is_some_and(|it| it.spec().is_serial()),
        };
        let (ring, asked) = (context.shared.topology.ring(), further_of(&self.ask));
        let (mut entries, next) = merge(ring, std::mem::take(&mut self.pages), &bounds);
        if let Some(scope) = &self.ask.scope {
            // Replicas of older releases ignore the prefix.
            entries.retain(|(key, _)| key.starts_with(&scope.prefix));
        }
        if next.is_some() || asked.is_empty() {
            return PageOutcome::Page { entries, next };
        }
        mutant!(scans::MergesOneReplica => self.further.truncate(1));
        let mut bytes: u64 = entries.iter().map(entry_bytes).sum();
        let further = asked.iter().enumerate().map_while(|(index, partition)| {
            let pages = self.further.iter_mut().map(|of_replica| {
                Some(ReplicaPage { entries: std::mem::take(of_replica.get_mut(index)?), done: true })
            });
            let (entries, next) = merge(ring, pages.collect::<Option<_>>()?, &bounds);
            bytes += entries.iter().map(entry_bytes).sum::<u64>();
            (next.is_none() && bytes <= bounds.bytes_max).then_some((*partition, entries))
        });
        let further: Box<[_]> = further.collect();
        PageOutcome::WithFurther { entries, is_cut: further.len() < asked.len(), further }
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
