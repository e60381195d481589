//! Reads one page of a range of keys in an ordered keyspace.
//!
//! Keys are placed by their hash, so any partition may have the next one. A page therefore asks every shard of enough nodes for
//! each partition to have its level ([`sources`]), and merges their answers ([`merge`]). That usually takes one round trip.
//!
//! Any shard can coordinate a page. Each shard that it asks finds its keys in `store/ordered_index.rs`, and returns them with their
//! tombstones (`node/replica/reads/range.rs`). If the merged page lacks a value, the shards are asked again.
//!
//! Invariants:
//! - all answers of a page were given for one topology. A new one starts the request again, under a new handle;
//! - as with the page of a partition, nothing is repaired.

mod cover;
mod merge;
mod sources;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{BucketId, Limit, Mono, NodeId, PARTITIONS, Receipt, Refusal};
use quorate_wire::{
    FailedIn, Failure, PageOutcome, PageResult, RangeAsk, RangeRequest, RangeValues, ResponseBody,
    ScanContent,
};

use self::cover::Covers;
use self::merge::{MissingValue, merge};
use self::sources::{Progress, Sources};
use crate::answer::PlanError;
use crate::context::Context;
use crate::effect::{Effect, RangeRead};
use crate::head::Owner;
use crate::latency::SILENT_AFTER_MIN;
use crate::load::Charge;
use crate::page::merge::{Bounds, entry_bytes};
use crate::page::{counted, decline_page, expiry_time_ms, is_serial, plan_page};
use crate::plan::{Operation, Plan, PlanRequest};
use crate::quorum::Quorum;
use crate::request::{Liveness, PageReply};
use crate::shortage::shortage;
use crate::slab::{Kind, Slab, Slot};
use crate::slow::{RequestTarget, SlowRequest};
use crate::tracker::TOPOLOGY_SPREADS_WITHIN;

/// The longest wait for replicas that are indexing. It is enough for a small keyspace, and short for a scan that can do without.
const INDEXING_WAIT_MAX: Duration = Duration::from_millis(500);
/// The smallest limit that the shards get after an empty page. A stale replica counts deleted keys as live ones, and would
/// otherwise let a request for one key pass only one of them.
const LIMIT_AFTER_EMPTY_PAGE: u32 = 1_024;

/// A request for a page of a range.
#[derive(Clone, Debug)]
pub struct ClientRange {
    owner: Owner,
    page: Box<RangeRequest>,
    deadline: Mono,
}

impl ClientRange {
    /// The request of `owner`, who waits until `deadline`.
    pub fn new(owner: Owner, page: Box<RangeRequest>, deadline: Mono) -> ClientRange {
        ClientRange { owner, page, deadline }
    }
}

/// Who is asked for values. A request goes on to the next stage if the merged page lacks one.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// Only this node, which holds every partition. The others confirm its versions, and need not read their disks.
    OwnValues,
    /// Every node, but no shard sends more than its share of the bytes.
    SharedBytes,
    /// The range ends with this key, so that few shards have a large value in it.
    LargeValue(Bytes),
}

/// A request, and what its earlier attempts have shown.
#[derive(Debug)]
struct Request {
    owner: Owner,
    page: Box<RangeRequest>,
    deadline: Mono,
    stage: Stage,
    /// The limit that the shards get.
    asked_limit: u32,
    /// Until then it waits for replicas that are indexing.
    indexing_due: Mono,
}

#[derive(Debug)]
struct Attempt {
    request: Request,
    sources: Sources,
    charge: Charge,
    started: Mono,
    /// When to look for silent nodes next, or to start again if it is paused.
    check_at: Mono,
    is_paused: bool,
}

/// All pages of ranges in flight.
#[derive(Debug)]
pub(crate) struct Ranges {
    attempts: Slab<Attempt>,
    covers: Covers,
}

impl Ranges {
    pub(crate) fn new() -> Ranges {
        Ranges { attempts: Slab::new(Kind::Range), covers: Covers::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.attempts.len()
    }

    pub(crate) fn owner_of(&self, slot: Slot) -> Option<Owner> {
        self.attempts.get(slot).map(|attempt| attempt.request.owner)
    }

    pub(crate) fn start(&mut self, context: &mut Context, live: &dyn Liveness, range: ClientRange) {
        let (ClientRange { owner, mut page, deadline }, now) = (range, context.now.mono);
        page.limit = page.limit.clamp(1, context.shared.config.page_entries_max);
        let indexing_due = now + INDEXING_WAIT_MAX.min(deadline.since(now) / 2);
        let (stage, asked_limit) = (Stage::OwnValues, page.limit);
        self.attempt(context, live, Request { owner, page, deadline, stage, asked_limit, indexing_due });
    }

    fn attempt(&mut self, context: &mut Context, live: &dyn Liveness, mut request: Request) {
        let (topology, page) = (Arc::clone(&context.shared.topology), &request.page);
        let Some(keyspace) = topology.keyspace(page.keyspace) else {
            return decline_page(context, request.owner, PlanError::rejected(Refusal::UnknownKeyspace));
        };
        if !keyspace.spec().is_ordered() {
            // Each scan of a prefix tries a range first, so this is not counted as a rejected request.
            let failure = Failure::Refused(Refusal::NotOrdered { keyspace: keyspace.spec().name.clone() });
            return context.answer(request.owner, ResponseBody::Failed(FailedIn::Scan, failure), None);
        }
        // The level and the limits are checked as for the page of any one partition.
        let bucket = BucketId { keyspace: page.keyspace, partition: page.routing_partition() };
        let bytes = (page.range.start().len() + page.range.end().map_or(0, <[u8]>::len)) as u64;
        let planned = PlanRequest {
            bucket,
            level: page.level,
            operation: Operation::Page,
            deadline: request.deadline,
            bytes,
        };
        let Some(Plan { level, .. }) = plan_page(context, live, request.owner, &planned) else { return };
        let (own, now) = (context.shared.config.node, context.now.mono);
        let cover = self.covers.of(&topology, keyspace, level, own);
        // The other replicas of a serial keyspace would send most values anyway, because only a value shows whether it is a head.
        let has_own_values = usize::from(cover.partitions_held(own)) == PARTITIONS
            && !context.shared.is_asked_last(now, own)
            && !keyspace.spec().is_serial();
        if request.stage == Stage::OwnValues && !has_own_values {
            request.stage = Stage::SharedBytes;
        }
        let (deadline, check_at, charge) =
            (request.deadline, now + SILENT_AFTER_MIN, context.load().enter(bytes));
        let sources = Sources::new(cover);
        let slot = self.attempts.insert(Attempt {
            request,
            sources,
            charge,
            started: now,
            check_at,
            is_paused: false,
        });
        context.wake(check_at.min(deadline), slot);
        self.proceed(context, live, slot);
    }

    pub(crate) fn on_reply(&mut self, context: &mut Context, live: &dyn Liveness, reply: PageReply) {
        let PageReply { from, handle, result } = reply;
        let Some(attempt) = self.attempts.get_mut(handle.slot()) else {
            context.shared.latencies.record_untimed(context.now.mono, from);
            context.counters().answers_stale += 1;
            return;
        };
        let answer = match result {
            PageResult::Range(page) => {
                context.load().add_bytes(&mut attempt.charge, page.entries.iter().map(entry_bytes).sum());
                Ok(*page)
            }
            PageResult::Refused(why) => {
                if matches!(why, Refusal::Indexing | Refusal::CatchingUp) {
                    context.shared.ask_last(context.now.mono, from);
                }
                Err(why)
            }
            PageResult::Page { .. } | PageResult::WithChanges { .. } | PageResult::WithFurther { .. } => {
                Err(Refusal::Unreachable)
            }
        };
        if attempt.sources.on_answer(context, from, answer) {
            self.proceed(context, live, handle.slot());
        }
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, live: &dyn Liveness, node: NodeId) {
        for slot in self.attempts.slots_where(|_| true) {
            let attempt = self.attempts.get_mut(slot);
            if attempt.is_some_and(|it| it.sources.on_answer(context, node, Err(Refusal::Unreachable))) {
                self.proceed(context, live, slot);
            }
        }
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(attempt) = self.attempts.get_mut(slot) else { return };
        let (now, deadline) = (context.now.mono, attempt.request.deadline);
        if now >= deadline {
            let Some(quorum) = attempt.sources.unmet() else { return self.finish(context, live, slot) };
            let answered = attempt.sources.counted(&quorum);
            let outcome = Failure::TimedOut { answered: quorum.count(answered), required: quorum.required };
            let receipt = shortage(&context.shared.topology, context.shared.config.node, &quorum, answered);
            self.answer(context, slot, Err(outcome), receipt);
        } else if now >= attempt.check_at && attempt.is_paused {
            self.restart(context, live, slot);
        } else if now >= attempt.check_at {
            attempt.check_at = attempt.sources.check_silence(context);
            context.wake(attempt.check_at.min(deadline), slot);
            self.proceed(context, live, slot);
        }
    }

    /// Starts all requests again, because almost every change of the topology concerns some partition.
    pub(crate) fn on_topology(&mut self, context: &mut Context, live: &dyn Liveness) {
        self.covers = Covers::default();
        for slot in self.attempts.slots_where(|_| true) {
            context.counters().requests_replanned += 1;
            self.restart(context, live, slot);
        }
    }

    fn restart(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(mut attempt) = self.attempts.remove(slot) else { return };
        context.load().withdraw(&mut attempt.charge);
        let (report, before, in_flight) = (attempt.report_if_slow(context), context.out.len(), self.len());
        self.attempt(context, live, attempt.request);
        // A request that ends at once has spent its time in the old attempt. The report must precede the answer.
        let is_reported = |effect: &Effect| matches!(effect, Effect::Slow(_));
        if self.len() == in_flight && !context.out[before..].iter().any(is_reported) {
            context.out.splice(before..before, report);
        }
    }

    fn proceed(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(attempt) = self.attempts.get_mut(slot).filter(|attempt| !attempt.is_paused) else { return };
        match attempt.sources.proceed(context, live) {
            Progress::Met => self.finish(context, live, slot),
            Progress::Waiting(nodes) => {
                for to in nodes {
                    let (ask, deadline) = (Box::new(attempt.ask(context, to)), attempt.request.deadline);
                    context.out.push(Effect::ReadRange(RangeRead { to, handle: slot.into(), ask, deadline }));
                }
            }
            Progress::Short(quorum) if attempt.may_succeed_soon(context.now.mono, &quorum) => {
                (attempt.is_paused, attempt.check_at) = (true, context.now.mono + TOPOLOGY_SPREADS_WITHIN);
                context.wake(attempt.check_at.min(attempt.request.deadline), slot);
            }
            Progress::Short(quorum) => {
                let (outcome, receipt) = attempt.failure(context, live, &quorum);
                self.answer(context, slot, Err(outcome), receipt);
            }
        }
    }

    /// Every partition has its level.
    fn finish(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        let Some(Attempt { request, sources, .. }) = self.attempts.get_mut(slot) else { return };
        let confirmed = sources.screen_incomplete();
        let (page, pages) = (&request.page, sources.take_pages());
        // A replica that has missed a truncation still returns what the others omit.
        let marks = pages.iter().map(|page| page.mark);
        let bounds = Bounds {
            entries_max: page.limit as usize,
            bytes_max: u64::from(context.shared.config.page_bytes_max),
            wall_ms: expiry_time_ms(context, page.keyspace, request.owner),
            mark: marks.fold(context.shared.truncated.get(&page.keyspace).copied(), Ord::max),
            is_serial: is_serial(context, page.keyspace),
            content: page.content,
        };
        match merge(pages, page.range.direction(), &bounds) {
            Ok((entries, Some(next)))
                if entries.is_empty() && request.asked_limit < LIMIT_AFTER_EMPTY_PAGE =>
            {
                context.counters().range_rereads += 1;
                request.page.range = request.page.range.clone().after(&next);
                (request.stage, request.asked_limit) = (Stage::OwnValues, LIMIT_AFTER_EMPTY_PAGE);
                self.restart(context, live, slot);
            }
            Ok((entries, mut next)) => {
                let doubtful = confirmed.map(|it| it.doubtful(context, &entries)).unwrap_or_default();
                let shortage = doubtful.into_iter().find_map(|key| {
                    let topology = &context.shared.topology;
                    let replicas =
                        topology.keyspace(page.keyspace)?.replicas(topology.ring().token(key).partition());
                    let (required, alive) = (replicas.len() as u8, sources.complete_among(replicas) as u8);
                    (alive > 0).then_some(Failure::Unavailable { required, alive })
                });
                if let Some(outcome) = shortage {
                    return self.answer(context, slot, Err(outcome), None);
                }
                if let Stage::LargeValue(last) = &request.stage {
                    next.get_or_insert_with(|| last.clone());
                }
                context.counters().ranges_answered += 1;
                self.answer(context, slot, Ok(PageOutcome::Page { entries, next }), None);
            }
            Err(MissingValue(key)) => {
                context.counters().range_rereads += 1;
                let is_first = request.stage == Stage::OwnValues;
                request.stage = if is_first { Stage::SharedBytes } else { Stage::LargeValue(key) };
                self.restart(context, live, slot);
            }
        }
    }

    fn answer(
        &mut self,
        context: &mut Context,
        slot: Slot,
        end: Result<PageOutcome, Failure>,
        receipt: Option<Box<Receipt>>,
    ) {
        let Some(mut attempt) = self.attempts.remove(slot) else { return };
        context.load().on_answer(&mut attempt.charge);
        context.load().end(&mut attempt.charge);
        let body = counted(context, end);
        let report = attempt.report_if_slow(context);
        context.out.extend(report);
        context.answer(attempt.request.owner, body, receipt);
    }
}

impl Attempt {
    fn report_if_slow(&self, context: &Context) -> Option<Effect> {
        let Request { owner, ref page, .. } = self.request;
        let report = || SlowRequest {
            owner,
            keyspace: page.keyspace,
            target: RequestTarget::Keyspace,
            sent_after: owner.tag().map_or(Duration::ZERO, |tag| tag.elapsed(self.started)),
            replies: self.sources.replies(context.shared.config.node),
        };
        context.is_slow(&owner).then(|| Effect::Slow(Box::new(report())))
    }

    fn ask(&self, context: &Context, to: NodeId) -> RangeAsk {
        let (Request { page, stage, .. }, shared) = (&self.request, &context.shared);
        let has_siblings =
            || shared.topology.keyspace(page.keyspace).is_some_and(|it| it.policy().has_siblings());
        let values = match stage {
            _ if page.content == ScanContent::Keys => RangeValues::Omitted,
            // A merge of siblings keeps older values too, so none may be omitted.
            _ if has_siblings() => RangeValues::Always,
            Stage::OwnValues if to != shared.config.node => RangeValues::Omitted,
            Stage::OwnValues | Stage::SharedBytes => RangeValues::WithinShare,
            Stage::LargeValue(_) => RangeValues::Always,
        };
        let range = page.range.clone();
        RangeAsk {
            keyspace: page.keyspace,
            range: if let Stage::LargeValue(last) = stage { range.through(last) } else { range },
            tag: shared.topology.tag(),
            limit: self.request.asked_limit,
            bytes_max: shared.config.page_bytes_max,
            partitions_held: self.sources.cover.partitions_held(to),
            values,
        }
    }

    /// Whether a replica that `quorum` lacks has refused for a reason that usually passes within moments.
    fn may_succeed_soon(&self, now: Mono, quorum: &Quorum) -> bool {
        self.sources.refusals(quorum.replicas.as_slice()).any(|(_, why)| {
            matches!(why, Refusal::RingMismatch { .. } | Refusal::NotReplica)
                || (matches!(why, Refusal::Indexing) && now < self.request.indexing_due)
        })
    }

    /// A refusal that says more than "down" is passed on. Other replicas that refused count as if they were down.
    fn failure(
        &self,
        context: &mut Context,
        live: &dyn Liveness,
        quorum: &Quorum,
    ) -> (Failure, Option<Box<Receipt>>) {
        let mut refusals = self.sources.refusals(quorum.replicas.as_slice()).map(|(_, why)| why);
        let is_passed_on = |why: &&Refusal| {
            matches!(why, Refusal::Indexing | Refusal::ValueUnreadable) || why.is_queue_full()
        };
        if let Some(reason) = refusals.find(is_passed_on).cloned() {
            if matches!(reason, Refusal::Indexing) {
                context.counters().hits.add(Limit::Indexing);
            }
            return (Failure::Refused(reason), None);
        }
        let usable = self.sources.usable(context, live, quorum);
        let outcome = Failure::Unavailable { required: quorum.required, alive: quorum.count(usable) };
        (outcome, shortage(&context.shared.topology, context.shared.config.node, quorum, usable))
    }
}
