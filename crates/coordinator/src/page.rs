//! Reads one page of a partition: asks as many replicas as the level needs for their next page, and merges them.
//!
//! Each returned record is the newest that any of these replicas holds. Their pages may end at different keys, so the merged page
//! ends where the first incomplete one does. If A's page ends at key 5 and B's at key 9, key 7 must wait for the next page,
//! because A may hold a tombstone for it.
//!
//! A scan also offers [`further`] partitions, which are read with a page that ends its own.
//!
//! Pages repair nothing. A later scan may therefore return an older value, which single reads with blocking repair never do.
//!
//! Source: CASSANDRA-8933 (short reads).

use quorate_types::{BucketId, KeyspaceId, Level, Mono, NodeId, Refusal, mutant};
use quorate_wire::{
    Entries, FailedIn, Failure, IfBehind, PageOutcome, PageResult, ResponseBody, ScanContent,
};

use self::further::Further;
use self::merge::{Bounds, ReplicaPage, entry_bytes, merge};
use crate::answer::PlanError;
use crate::context::Context;
use crate::effect::{Effect, PageAsk};
use crate::head::Owner;
use crate::latency::SILENT_AFTER_MIN;
use crate::load::Charge;
use crate::plan::{Plan, PlanRequest, plan};
use crate::purged::ConfirmedKeys;
use crate::replicas::{PerReplica, ReplicaMask};
use crate::request::{ClientPage, Liveness, PageHandle, PageReply};
use crate::slab::{Slab, Slot};
use crate::slow::RequestTarget;
use crate::tracker::Tracker;

mod further;
pub(crate) mod merge;

#[derive(Debug)]
pub(crate) struct PageTask {
    pub(crate) owner: Owner,
    tracker: Tracker,
    /// Without further partitions, which differ from node to node.
    ask: PageAsk,
    /// What the owner wants of each record. The replicas may be asked for more.
    content: ScanContent,
    level: Level,
    /// Each with the replica that has sent it.
    pages: Vec<(u8, ReplicaPage)>,
    further: Further,
    charge: Charge,
    asked_at: PerReplica<Mono>,
    /// When to look for silent replicas next.
    check_at: Mono,
}

/// The time by which a page judges expiries. In a serial keyspace, a client's page has just waited for the runner, whose clock
/// also decides for `GET`.
///
/// The runner itself judges by the time of its run. So its pages omit only what has been expired for `purge_delay`, which an old
/// disk may have kept after the others have [purged](crate::purged) it.
pub(crate) fn expiry_time_ms(context: &Context, keyspace: KeyspaceId, owner: Owner) -> u64 {
    mutant!(summaries::ScanJudgesExpiry if matches!(owner, Owner::Runner(_)) => return context.now.wall_ms);
    match (context.shared.runner_times.get(&keyspace), owner) {
        (Some(&Some(wall_ms)), Owner::Client(_)) if is_serial(context, keyspace) => wall_ms,
        (_, Owner::Runner(_)) => {
            let purge_delay = 3 * context.shared.config.repeat_within;
            context.now.wall_ms.saturating_sub(purge_delay.as_millis() as u64)
        }
        _ => context.now.wall_ms,
    }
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
        let was_awaited = |task: &mut PageTask| {
            task.further.stop_waiting(node).is_some() | task.tracker.on_peer_down(node).is_some()
        };
        for slot in self.slots_where(was_awaited) {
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
        let outcome = if task.tracker.is_met() { task.merged(context) } else { Err(task.timed_out()) };
        self.answer(context, slot, outcome);
    }

    /// Ends and returns the pages of changed buckets.
    pub(crate) fn withdraw(
        &mut self,
        context: &mut Context,
        has_changed: impl Fn(BucketId) -> bool,
    ) -> Vec<ClientPage> {
        let slots = self.slots_where(|task| {
            task.further.forget_changed(&has_changed);
            has_changed(BucketId { keyspace: task.ask.keyspace, partition: task.ask.partition })
        });
        let request = |mut task: PageTask| {
            context.load().withdraw(&mut task.charge);
            report_if_slow(context, &task.tracker, task.owner, &task.ask);
            let PageAsk { keyspace, partition, start, mut scope, limit, deadline, .. } = task.ask;
            if let Some(scope) = &mut scope {
                (scope.further, scope.content) = (task.further.offered().to_vec(), task.content);
            }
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
            task.ask_for_further(context, live, slot);
            if !task.further.is_waiting() {
                let merged = task.merged(context);
                self.answer(context, slot, merged);
            }
        } else if !task.tracker.can_be_met() && !task.ask_again(context, live, slot) {
            let failed = task.failed();
            self.answer(context, slot, Err(failed));
        }
    }

    fn answer(&mut self, context: &mut Context, slot: Slot, end: Result<PageOutcome, Failure>) {
        let Some(mut task) = self.remove(slot) else { return };
        context.load().on_answer(&mut task.charge);
        context.load().end(&mut task.charge);
        let body = counted(context, end);
        let names_cause = body.refusal().is_some() && task.tracker.needed_refusal().is_some();
        if !task.tracker.is_met() && !names_cause {
            task.tracker.on_failure(context);
        }
        let receipt =
            task.tracker.finish_with(|tracker| report_if_slow(context, tracker, task.owner, &task.ask));
        context.answer(task.owner, body, receipt);
    }
}

/// The plan for a page. If there is none, `owner` has got its answer.
pub(crate) fn plan_page(
    context: &mut Context,
    live: &dyn Liveness,
    owner: Owner,
    request: &PlanRequest,
) -> Option<Plan> {
    let planned = match request.level {
        Some(Level::Linearizable) => Err(PlanError::unsupported("a page at LINEARIZABLE; read it at QUORUM")),
        _ => plan(context, live, request),
    };
    planned.map_err(|why| decline_page(context, owner, why)).ok()
}

pub(crate) fn decline_page(context: &mut Context, owner: Owner, why: PlanError) {
    let Some((declined, receipt)) = context.decline(owner, why) else { return };
    context.answer(owner, ResponseBody::Failed(FailedIn::Scan, declined), receipt);
}

/// Counts the end of a page, and returns its answer.
pub(crate) fn counted(context: &mut Context, end: Result<PageOutcome, Failure>) -> ResponseBody {
    match end {
        Ok(_) => context.counters().pages_answered += 1,
        Err(Failure::Refused(_)) => context.counters().reads_rejected += 1,
        Err(Failure::Unavailable { .. }) => context.counters().unavailable += 1,
        Err(Failure::TimedOut { .. }) => context.counters().reads_timed_out += 1,
    }
    end.map_or_else(|failure| ResponseBody::Failed(FailedIn::Scan, failure), ResponseBody::Page)
}

fn report_if_slow(context: &mut Context, tracker: &Tracker, owner: Owner, ask: &PageAsk) {
    if context.is_slow(&owner) {
        let target = RequestTarget::Page { partition: ask.partition, start: ask.start.clone() };
        tracker.report(context, owner, ask.keyspace, target);
    }
}

/// Orders replicas: this node, then the others by the magnitude of their round trips.
pub(crate) fn distance(context: &Context, node: NodeId) -> u32 {
    let round_trip = context.shared.latencies.long_round_trip_to(node).unwrap_or_default();
    u32::from(node != context.shared.config.node) + round_trip.as_millis().max(1).ilog2()
}

pub(crate) fn is_serial(context: &Context, keyspace: KeyspaceId) -> bool {
    context.shared.topology.keyspace(keyspace).is_some_and(|it| it.spec().is_serial())
}

impl PageTask {
    fn new(context: &mut Context, mut page: ClientPage, plan: &Plan) -> PageTask {
        let (offered, content) = page
            .scope
            .as_mut()
            .map_or_else(Default::default, |scope| (std::mem::take(&mut scope.further), scope.content));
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
        tracker.quorum.sort_by(|node| if is_silent(node) { u32::MAX } else { distance(context, node) });
        let (asked_at, check_at) = (PerReplica::default(), now + SILENT_AFTER_MIN);
        PageTask {
            owner: page.owner,
            tracker,
            ask,
            content,
            level: plan.level,
            pages: Vec::new(),
            further: Further::new(page.keyspace, plan.level, offered),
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
        if self.further.has_asked_others() {
            self.check_at = self.further.give_up_silent(context);
            return context.wake(self.check_at, slot);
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
        let mut ask = PageAsk { if_behind, ..self.ask.clone() };
        if let Some(scope) = &mut ask.scope {
            scope.further = self.further.ask_with_page(context, to);
        }
        context.out.push(Effect::ReadPage { to, handle, ask });
    }

    fn take(&mut self, context: &mut Context, from: NodeId, result: PageResult) {
        if let Some(asked_at) = self.further.stop_waiting(from) {
            context.shared.latencies.record_page(context.now.mono, from, context.now.mono.since(asked_at));
            return self.take_further(context, from, result);
        }
        let Some(member) = self.tracker.receive(context, from) else {
            // It may be a node whose further partitions are not awaited any more.
            return context.shared.latencies.record_untimed(context.now.mono, from);
        };
        let elapsed = context.now.mono.since(self.asked_at.get(member));
        context.shared.latencies.record_page(context.now.mono, from, elapsed);
        let (entries, done, further) = match result {
            PageResult::Page { entries, done } | PageResult::WithChanges { entries, done, .. } => {
                (entries, done, Box::default())
            }
            PageResult::WithFurther { entries, further } => (entries, true, further),
            PageResult::Range(_) => return,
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
        self.pages.push((member, ReplicaPage { entries, done }));
        self.further.on_answer(from, further);
    }

    /// Asks the nodes that the further partitions still need, once the page has met its level.
    fn ask_for_further(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        if self.further.has_asked_others() || self.pages.iter().any(|(_, page)| !page.done) {
            return;
        }
        let answered = self.tracker.quorum.replicas.nodes_of(self.tracker.answered);
        for (to, ask) in self.further.ask_others(context, live, &self.ask, &answered) {
            context.out.push(Effect::ReadPage { to, handle: PageHandle::from(slot), ask });
        }
    }

    /// Takes the answer of a node that was asked for further partitions only.
    fn take_further(&mut self, context: &mut Context, from: NodeId, result: PageResult) {
        let (entries, further) = match result {
            PageResult::Page { entries, done: true }
            | PageResult::WithChanges { entries, done: true, .. } => (entries, Box::default()),
            PageResult::WithFurther { entries, further } => (entries, further),
            PageResult::Refused(Refusal::CatchingUp) => {
                return context.shared.ask_last(context.now.mono, from);
            }
            PageResult::Page { .. }
            | PageResult::WithChanges { .. }
            | PageResult::Range(_)
            | PageResult::Refused(_) => return,
        };
        let bytes = entries.iter().chain(further.iter().flatten()).map(entry_bytes).sum();
        context.load().add_bytes(&mut self.charge, bytes);
        self.further.on_answer(from, std::iter::once(entries).chain(further));
    }

    fn merged(&mut self, context: &Context) -> Result<PageOutcome, Failure> {
        let bounds = Bounds {
            entries_max: self.ask.limit as usize,
            bytes_max: u64::from(self.ask.bytes_max),
            wall_ms: expiry_time_ms(context, self.ask.keyspace, self.owner),
            mark: context.shared.truncated.get(&self.ask.keyspace).copied(),
            is_serial: is_serial(context, self.ask.keyspace),
            content: self.content,
        };
        let mut confirmed = self.tracker.complete_beside_incomplete().map(|complete| {
            let pages = self.pages.iter().filter(|(member, _)| complete.contains(*member));
            ConfirmedKeys::of(pages.map(|(_, page)| &page.entries))
        });
        mutant!(old_disks::OldValueScanned => confirmed = None);
        let pages = std::mem::take(&mut self.pages).into_iter().map(|(_, page)| page).collect();
        let (mut entries, next) = merge(context.shared.topology.ring(), pages, &bounds);
        // A replica that has skipped many keys returns one without the prefix, to say how far it has come.
        let prefix = self.ask.scope.as_ref().map_or(&[][..], |scope| &scope.prefix);
        let keep_matching = |entries: &mut Entries| entries.retain(|(key, _)| key.starts_with(prefix));
        keep_matching(&mut entries);
        if confirmed.is_some_and(|confirmed| !confirmed.doubtful(context, &entries).is_empty()) {
            self.tracker.discard_incomplete();
            return Err(self.failed());
        }
        if next.is_some() || self.further.offered().is_empty() {
            return Ok(PageOutcome::Page { entries, next });
        }
        let mut further = self.further.merged(context, &bounds, &entries);
        further.iter_mut().for_each(|(_, entries)| keep_matching(entries));
        Ok(PageOutcome::WithFurther {
            entries,
            is_cut: further.len() < self.further.offered().len(),
            further,
        })
    }

    fn timed_out(&self) -> Failure {
        Failure::TimedOut { answered: self.tracker.count(), required: self.tracker.quorum.required }
    }

    /// `Unavailable` if some replicas are incomplete, as if they were down; `Refused` if all that were asked refused, or
    /// a needed one lacks data.
    fn failed(&self) -> Failure {
        let Tracker { quorum, answered, waiting, behind, .. } = self.tracker;
        if !behind.is_empty() {
            return Failure::Unavailable {
                required: quorum.required,
                alive: quorum.count(answered.or(waiting)),
            };
        }
        let unanimous = self.tracker.unanimous_refusals().last().map(|(_, reason)| reason.clone());
        match unanimous.or_else(|| self.tracker.needed_refusal()) {
            Some(reason) => Failure::Refused(reason),
            None => self.timed_out(),
        }
    }
}
