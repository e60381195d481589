//! The entry point: plans requests and passes events to the write, read, page and explain tasks.

mod changes;
mod transactions;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_commands::Environment;
use quorate_membership::Topology;
use quorate_ring::Ring;
use quorate_types::{
    BucketId, CausalContext, KeyspaceId, Level, Mono, NodeId, Now, Refusal, TruncationMark, Version, mutant,
};
use quorate_wire::{CacheFigures, ChainedRecord, FailedIn, Promise, ReadResult, ResponseBody};

use crate::answer::{PlanError, ReadEnd};
use crate::caches::Caches;
use crate::change::Changes;
use crate::config::CoordinatorConfig;
use crate::context::{Context, Shared, lost_members};
use crate::counters::Counters;
use crate::deadlines::Deadlines;
use crate::delegation::Delegations;
use crate::effect::Effect;
use crate::explain::Explains;
use crate::head::{Head, Owner};
use crate::kept_values::KeptValues;
use crate::keyless::KeylessPrograms;
use crate::latency::Latencies;
use crate::limits::{DiskTakes, HedgeBudget};
use crate::load::Load;
use crate::page::{Pages, plan_page};
use crate::plan::{Operation, PlanRequest, choose_replicas, plan};
use crate::query::Queries;
use crate::range::{ClientRange, Ranges};
use crate::read::Reads;
use crate::read::direct::{DirectReader, KnownRoute};
use crate::read::watched::WatchRead;
use crate::request::{
    ClientPage, ClientWrite, Liveness, PageReply, ReadReply, StampHandle, WriteHandle, WriteReply,
    WriteVersion,
};
use crate::slab::{Kind, Slot};
use crate::tracker::Tracker;
use crate::transaction::commit::Commits;
use crate::transaction::waits::Waits;
use crate::transaction::{Event, Transactions};
use crate::write::Writes;

/// Requests in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InFlight {
    /// Unanswered requests, and the bytes held.
    pub load: Load,
    /// Writes, answered ones that still wait for a replica included.
    pub writes: usize,
    /// Of those, the answered ones.
    pub stragglers: usize,
    /// LINEARIZABLE writes in their first phase.
    pub queries: usize,
    /// Reads, answered ones that still compare or repair replicas included.
    pub reads: usize,
    /// Pages.
    pub pages: usize,
    /// Explains.
    pub explains: usize,
    /// Transactions, answered ones that still roll back included, and finishers.
    pub transactions: usize,
}

impl InFlight {
    /// Whether nothing is in flight: what a graceful shutdown waits for.
    pub fn is_idle(&self) -> bool {
        *self == InFlight::default()
    }
}

/// Reads and writes in flight on one shard of one node.
///
/// Each `start_*` leads to exactly one answer for its owner, some at once. Effects are pushed in the order in which
/// they must be carried out.
#[derive(Debug)]
pub struct Coordinator {
    shared: Shared,
    writes: Writes,
    changes: Changes,
    delegations: Delegations,
    keyless: KeylessPrograms,
    transactions: Transactions,
    commits: Commits,
    waits: Waits,
    queries: Queries,
    reads: Reads,
    routes: Vec<KnownRoute>,
    pages: Pages,
    ranges: Ranges,
    explains: Explains,
    due: Vec<Slot>,
}

impl Coordinator {
    /// A coordinator with nothing in flight.
    pub fn new(config: CoordinatorConfig, ring: Arc<Ring>) -> Coordinator {
        let topology = Arc::new(Topology::unnamed(ring, &config.keyspaces));
        Coordinator::with_topology(config, topology)
    }

    /// The same with the members and keyspaces of `topology`.
    pub fn with_topology(config: CoordinatorConfig, topology: Arc<Topology>) -> Coordinator {
        let shared = Shared {
            config,
            lost: lost_members(&topology),
            caches: Caches::default().following(&topology),
            kept_values: KeptValues::default(),
            topology,
            deadlines: Deadlines::new(),
            counters: Counters::default(),
            load: Load::default(),
            hedges: HedgeBudget::default(),
            latencies: Latencies::default(),
            behind: BTreeMap::new(),
            truncated: BTreeMap::new(),
            runner_times: BTreeMap::new(),
            handovers: VecDeque::new(),
            programs: Environment::default(),
            disk_takes: DiskTakes::AllValues,
            large_writes: Vec::new(),
        };
        Coordinator {
            shared,
            writes: Writes::new(),
            changes: Changes::new(),
            delegations: Delegations::new(Kind::Delegation),
            keyless: KeylessPrograms::new(),
            transactions: Transactions::new(),
            commits: Commits::new(Kind::Commit),
            waits: Waits::new(Kind::Wait),
            queries: Queries::new(Kind::Query),
            reads: Reads::new(Kind::Read),
            routes: Vec::new(),
            pages: Pages::new(Kind::Page),
            ranges: Ranges::new(),
            explains: Explains::new(Kind::Explain),
            due: Vec::new(),
        }
    }

    /// Switches to `topology`. Requests whose partition has changed start again, writes with the same version: so all that
    /// is sent from now on is planned by `topology`, and may carry its tag. O(requests in flight).
    pub fn on_topology(
        &mut self,
        now: Now,
        live: &impl Liveness,
        topology: &Arc<Topology>,
        out: &mut Vec<Effect>,
    ) {
        let old = std::mem::replace(&mut self.shared.topology, Arc::clone(topology));
        self.shared.lost = lost_members(topology);
        self.shared.caches = self.shared.caches.following(topology);
        let has_changed = |bucket: BucketId| topology.has_changed_since(&old, bucket);
        let mut context = Context { now, shared: &mut self.shared, out };
        self.writes.replan(&mut context, live, has_changed);
        self.changes.replan(&mut context, live, has_changed);
        for slot in self.commits.slots_where(|task| has_changed(task.bucket)) {
            self.commits.give_up(&mut context, slot);
        }
        self.ranges.on_topology(&mut context, live);
        let reads = self.reads.withdraw(&mut context, has_changed);
        let pages = self.pages.withdraw(&mut context, has_changed);
        let queries = self.queries.withdraw(&mut context, has_changed);
        let withdrawn = reads.len() + pages.len() + queries.len();
        self.shared.counters.requests_replanned += withdrawn as u64;
        for (read, seen) in reads {
            self.start_causal_read(now, live, read, seen, out);
        }
        for page in pages {
            self.start_page(now, live, page, out);
        }
        for write in queries {
            self.start_unstamped_write(now, live, write, out);
        }
        self.hand_over(now, live, out);
    }

    /// Starts a write: sends it to all live replicas. The others get hints with the answer.
    ///
    /// Answered at once, with nothing sent: `Unavailable`, or `Refused` (unknown keyspace, a level above `n`, a limit
    /// is reached, the deadline has passed). For a retry this only means that
    /// nothing was sent this time; the first attempt may still have been applied.
    pub fn start_write(
        &mut self,
        now: Now,
        live: &impl Liveness,
        write: ClientWrite,
        version: WriteVersion,
        out: &mut Vec<Effect>,
    ) {
        let request = PlanRequest::of_write(&write);
        let mut context = Context { now, shared: &mut self.shared, out };
        self.writes.evict_stragglers(&mut context, request.bytes);
        match plan(&context, live, &request) {
            Ok(ref plan) => {
                self.writes
                    .start(&mut context, write, version, plan, |context| Tracker::planned(context, plan));
            }
            Err(why) => decline_write(&mut context, &write, why),
        }
    }

    /// Whether a write at `level` (`None`: the keyspace's default) is LINEARIZABLE: it begins with
    /// [`Self::start_unstamped_write`], unless it is a retry that carries its version.
    #[inline]
    pub fn stamps_later(&self, keyspace: KeyspaceId, level: Option<Level>) -> bool {
        mutant!(StampWithoutAsking => return false);
        let default =
            || self.shared.topology.keyspace(keyspace).map(|keyspace| keyspace.policy().write_level);
        level.or_else(default) == Some(Level::Linearizable)
    }

    /// Whether enough replicas are alive for `write`, but only if those for which `predicate` is true accept it.
    pub fn depends_on(
        &mut self,
        now: Now,
        live: &impl Liveness,
        write: &ClientWrite,
        predicate: impl Fn(NodeId) -> bool,
    ) -> bool {
        let context = Context { now, shared: &mut self.shared, out: &mut Vec::new() };
        choose_replicas(&context, live, write.head.bucket(), write.head.level, Operation::Write).is_ok_and(
            |plan| {
                let others = plan.alive.without(plan.quorum.replicas.members_where(predicate));
                plan.quorum.is_met_by(plan.alive) && !plan.quorum.is_met_by(others)
            },
        )
    }

    /// Starts a LINEARIZABLE write: asks all live replicas for their newest version. Once a majority has answered,
    /// [`Effect::Stamp`] requests a larger one, and [`Self::on_stamp`] starts the second phase.
    ///
    /// Answered at once, with nothing sent: as [`Self::start_write`].
    pub fn start_unstamped_write(
        &mut self,
        now: Now,
        live: &impl Liveness,
        write: ClientWrite,
        out: &mut Vec<Effect>,
    ) {
        let request = PlanRequest::of_write(&write);
        let mut context = Context { now, shared: &mut self.shared, out };
        self.writes.evict_stragglers(&mut context, request.bytes);
        match plan(&context, live, &request) {
            Ok(plan) => {
                let mut tracker = Tracker::planned(&context, &plan);
                if write.head.want_receipt {
                    tracker.keep_receipt(&context);
                }
                self.queries.start(&mut context, write, &plan, tracker);
            }
            Err(why) => decline_write(&mut context, &write, why),
        }
    }

    /// Whether a write could start now. If not, it is answered as by [`Self::start_write`].
    pub fn admits_write(
        &mut self,
        now: Now,
        live: &impl Liveness,
        write: &ClientWrite,
        out: &mut Vec<Effect>,
    ) -> bool {
        let mut context = Context { now, shared: &mut self.shared, out };
        self.writes.evict_stragglers(&mut context, write.bytes());
        let planned = plan(&context, live, &PlanRequest::of_write(write));
        planned.map_err(|why| decline_write(&mut context, write, why)).is_ok()
    }

    /// The result of an [`Effect::Stamp`]: a version larger than `above` and than all that the clock issued before,
    /// or the reason why there is none.
    pub fn on_stamp(
        &mut self,
        now: Now,
        live: &impl Liveness,
        handle: StampHandle,
        stamp: Result<Version, Refusal>,
        out: &mut Vec<Effect>,
    ) {
        let (mut context, slot) = (Context { now, shared: &mut self.shared, out }, handle.slot());
        match slot.kind() {
            Some(Kind::Write) => self.writes.on_stamp(&mut context, live, slot, stamp),
            Some(Kind::ChangePhase) => self.changes.on_stamp(&mut context, live, slot, stamp),
            Some(Kind::Transaction) => self.transactions.step(&mut context, live, slot, Event::Stamp(stamp)),
            _ => self.queries.on_stamp(&mut context, live, slot, stamp, &mut self.writes),
        }
        self.hand_over(now, live, out);
    }

    /// Starts a read: asks as many replicas as the level needs, the nearest one for the value itself.
    ///
    /// Answered at once, with nothing sent: as [`Self::start_write`].
    #[inline]
    pub fn start_read(&mut self, now: Now, live: &impl Liveness, read: Head, out: &mut Vec<Effect>) {
        self.start_causal_read(now, live, read, None, out);
    }

    /// For reads that the node answers without a task.
    pub fn direct_reader<'a>(
        &'a mut self,
        now: Now,
        live: &'a dyn Liveness,
        out: &'a mut Vec<Effect>,
    ) -> DirectReader<'a> {
        self.routes.clear();
        let context = Context { now, shared: &mut self.shared, out };
        DirectReader { context, live, tasks: &mut self.reads, routes: &mut self.routes }
    }

    /// With a context, the read goes on until the replicas have what was `seen`, and is answered with all siblings.
    #[inline]
    pub fn start_causal_read(
        &mut self,
        now: Now,
        live: &impl Liveness,
        read: Head,
        seen: Option<Box<CausalContext>>,
        out: &mut Vec<Effect>,
    ) {
        let request = PlanRequest::of(&read, Operation::Read);
        let mut context = Context { now, shared: &mut self.shared, out };
        self.writes.evict_stragglers(&mut context, request.bytes);
        match plan(&context, live, &request) {
            Ok(plan) => self.reads.start(&mut context, live, read, seen, &plan),
            Err(why) => {
                let Some((declined, receipt)) = context.decline(read.owner, why) else { return };
                context.end_read(read.owner, ReadEnd::failed(declined), receipt, None);
            }
        }
    }

    /// Starts the read of a watch. It ends with an [`Effect::WatchRead`] that has `number`.
    pub fn start_watch_read(
        &mut self,
        now: Now,
        live: &impl Liveness,
        number: u64,
        read: WatchRead,
        out: &mut Vec<Effect>,
    ) {
        self.reads.start_for_watch(&mut Context { now, shared: &mut self.shared, out }, live, number, read);
    }

    /// Starts a page read: asks as many replicas as the level needs and merges their answers.
    ///
    /// Answered at once, with nothing sent: as [`Self::start_write`]; also `Refused` at LINEARIZABLE, which a page
    /// can't provide because it repairs nothing.
    pub fn start_page(&mut self, now: Now, live: &impl Liveness, page: ClientPage, out: &mut Vec<Effect>) {
        let request = PlanRequest {
            bucket: BucketId { keyspace: page.keyspace, partition: page.partition },
            level: page.level,
            operation: Operation::Page,
            deadline: page.deadline,
            bytes: page.start.key_bytes() as u64,
        };
        let mut context = Context { now, shared: &mut self.shared, out };
        self.writes.evict_stragglers(&mut context, request.bytes);
        if let Some(plan) = plan_page(&mut context, live, page.owner, &request) {
            self.pages.start(&mut context, live, page, &plan);
        }
    }

    /// Starts the read of a page of a range. It is answered as by [`Self::start_page`], and `Refused` unless its keyspace is ordered.
    pub fn start_range(&mut self, now: Now, live: &impl Liveness, range: ClientRange, out: &mut Vec<Effect>) {
        self.ranges.start(&mut Context { now, shared: &mut self.shared, out }, live, range);
    }

    /// Starts an explain: asks every replica separately. Answered at the latest after `explain_timeout`.
    ///
    /// `hints_here` of the views is left at 0 for the node to fill in.
    pub fn start_explain(&mut self, now: Now, live: &impl Liveness, explain: Head, out: &mut Vec<Effect>) {
        let mut context = Context { now, shared: &mut self.shared, out };
        self.writes.evict_stragglers(&mut context, explain.key.len() as u64);
        self.explains.start(&mut context, live, explain);
    }

    /// The owner of the request with this raw [`WriteHandle`], `ReadHandle` or `PageHandle`, answered or not.
    ///
    /// `None` once the request has ended.
    pub fn owner_of(&self, handle: u64) -> Option<Owner> {
        let slot = Slot(handle);
        match slot.kind()? {
            Kind::Write => self.writes.tasks.get(slot).map(|task| task.head.owner),
            Kind::Read => self.reads.get(slot).map(|task| task.head.owner),
            Kind::Explain => self.explains.get(slot).map(|task| task.head.owner),
            Kind::Page => self.pages.get(slot).map(|task| task.owner),
            Kind::Range => self.ranges.owner_of(slot),
            Kind::Change
            | Kind::DirectChange
            | Kind::ChangePhase
            | Kind::Delegation
            | Kind::Program
            | Kind::Transaction
            | Kind::Commit
            | Kind::Wait => None,
            Kind::Query => self.queries.get(slot).map(|task| task.write.head.owner),
        }
    }

    /// Prefetches the state of a write into the CPU cache, shortly before a result for it is passed in.
    #[inline]
    pub fn prefetch_write(&self, handle: WriteHandle) {
        self.writes.tasks.prefetch(handle.slot());
    }

    /// The result of a write or a repair at `from`.
    pub fn on_write_result(
        &mut self,
        now: Now,
        live: &impl Liveness,
        WriteReply { from, handle, result }: WriteReply,
        out: &mut Vec<Effect>,
    ) {
        let slot = handle.slot();
        let mut context = Context { now, shared: &mut self.shared, out };
        match slot.kind() {
            Some(Kind::Write) => self.writes.on_write_result(&mut context, from, slot, result),
            Some(Kind::Read) => self.reads.on_repair_result(&mut context, from, slot, &result),
            Some(Kind::Delegation) => self.delegations.on_stored(&mut context, live, from, slot, result),
            _ => context.counters().answers_stale += 1,
        }
        self.hand_over(now, live, out);
    }

    /// A replica answered a read, an explain or the first phase of a LINEARIZABLE write.
    pub fn on_read_reply(&mut self, now: Now, live: &impl Liveness, reply: ReadReply, out: &mut Vec<Effect>) {
        let slot = reply.handle.slot();
        let mut context = Context { now, shared: &mut self.shared, out };
        match slot.kind() {
            Some(Kind::Read) => self.reads.on_reply(&mut context, live, reply),
            Some(Kind::Explain) => self.explains.on_reply(&mut context, reply),
            Some(Kind::ChangePhase) => {
                let held = match reply.result {
                    ReadResult::Record(record) => Ok(ChainedRecord { record, chain: None }),
                    ReadResult::Chained(held) => Ok(*held),
                    ReadResult::Refused(why) => Err(why),
                    ReadResult::Digest(digest) => {
                        self.changes.on_digest(&mut context, live, slot, reply.from, digest);
                        return self.hand_over(now, live, out);
                    }
                    ReadResult::Purged(_) => return,
                };
                self.changes.on_reply(
                    &mut context,
                    live,
                    slot,
                    reply.from,
                    held.map(|held| Promise { held, ..Promise::default() }),
                );
            }
            Some(Kind::Delegation) => {
                self.delegations.on_read_reply(&mut context, live, reply.from, slot, reply.result);
            }
            Some(Kind::Commit) => {
                self.commits.on_reply(&mut context, slot, reply.from, Err(Refusal::Unreachable));
            }
            Some(Kind::Query) => self.queries.on_reply(&mut context, reply),
            _ => context.counters().answers_stale += 1,
        }
        self.hand_over(now, live, out);
    }

    /// A replica answered with its part of a page.
    pub fn on_page_reply(&mut self, now: Now, live: &impl Liveness, reply: PageReply, out: &mut Vec<Effect>) {
        let mut context = Context { now, shared: &mut self.shared, out };
        match reply.handle.slot().kind() {
            Some(Kind::Range) => self.ranges.on_reply(&mut context, live, reply),
            _ => self.pages.on_reply(&mut context, live, reply),
        }
    }

    /// A replica has deleted everything of `keyspace` up to `mark`. Must be called before that replica's next page is
    /// passed in: later pages then hide what a replica that missed the truncation still holds.
    pub fn on_truncated(&mut self, keyspace: KeyspaceId, mark: TruncationMark) {
        let known = self.shared.truncated.entry(keyspace).or_insert(mark);
        *known = mark.max(*known);
    }

    /// Sets the time by which the scans of clients judge expiries in a serial keyspace. An older runner reports none.
    pub fn set_runner_time(&mut self, keyspace: KeyspaceId, wall_ms: Option<u64>) {
        self.shared.runner_times.insert(keyspace, wall_ms);
    }

    /// The hits and misses among the reads of a cache that it has answered.
    pub fn cache_reads(&self, cache: KeyspaceId) -> CacheFigures {
        self.shared.caches.reads(cache)
    }

    /// The pings to `node` take `round_trip`. Timeouts and the order of replicas follow it.
    pub fn set_round_trip(&mut self, node: NodeId, round_trip: Duration) {
        self.shared.latencies.set_round_trip(node, round_trip);
    }

    /// Sets how long records wait for the log of `node` if its disk is slow, and otherwise zero.
    pub fn set_sync_time(&mut self, node: NodeId, time: Duration) {
        self.shared.latencies.set_sync_time(node, time);
    }

    /// `node` is down: reads ask another replica, or fail at once if there is none.
    ///
    /// Writes to it are reported one by one ([`Self::on_write_result`]). O(reads and first phases in flight).
    pub fn on_peer_down(&mut self, now: Now, live: &impl Liveness, node: NodeId, out: &mut Vec<Effect>) {
        let mut context = Context { now, shared: &mut self.shared, out };
        self.changes.on_peer_down(&mut context, live, node);
        self.commits.on_peer_down(&mut context, node);
        self.delegations.on_peer_down(&mut context, live, node);
        self.queries.on_peer_down(&mut context, node);
        self.reads.on_peer_down(&mut context, live, node);
        self.pages.on_peer_down(&mut context, live, node);
        self.ranges.on_peer_down(&mut context, live, node);
        self.explains.on_peer_down(&mut context, node);
        self.hand_over(now, live, out);
    }

    /// Handles every deadline that has passed. Late or extra calls are harmless.
    pub fn on_tick(&mut self, now: Now, live: &impl Liveness, out: &mut Vec<Effect>) {
        assert!(self.shared.handovers.is_empty(), "a request is left between two tasks");
        let mut due = std::mem::take(&mut self.due);
        self.shared.deadlines.take_due(now.mono, &mut due);
        for slot in due.drain(..) {
            let mut context = Context { now, shared: &mut self.shared, out };
            match slot.kind() {
                Some(Kind::Write) => self.writes.on_timer(&mut context, live, slot),
                Some(Kind::Read) => self.reads.on_timer(&mut context, live, slot),
                Some(Kind::Explain) => self.explains.on_timer(&mut context, slot),
                Some(Kind::Page) => self.pages.on_timer(&mut context, live, slot),
                Some(Kind::Range) => self.ranges.on_timer(&mut context, live, slot),
                Some(Kind::Query) => self.queries.on_timer(&mut context, slot),
                Some(Kind::Change) => self.changes.on_timer(&mut context, live, slot),
                Some(Kind::DirectChange) => self.changes.direct.on_timer(&mut context, slot),
                Some(Kind::Delegation) => self.delegations.on_timer(&mut context, live, slot),
                Some(Kind::Program) => self.keyless.proceed(&mut context, slot),
                Some(Kind::Transaction) => self.transactions.on_timer(&mut context, live, slot),
                Some(Kind::Commit) => self.commits.give_up(&mut context, slot),
                Some(Kind::Wait) => self.poll_wait(now, live, slot, out),
                Some(Kind::ChangePhase) | None => {}
            }
        }
        self.due = due;
        self.hand_over(now, live, out);
    }

    /// When [`Self::on_tick`] is due: possibly before the next deadline, never later than 2.1 ms after it.
    pub fn next_timer(&self) -> Option<Mono> {
        self.shared.deadlines.next()
    }

    /// What is in flight.
    pub fn in_flight(&self) -> InFlight {
        InFlight {
            load: self.shared.load,
            writes: self.writes.tasks.len(),
            stragglers: self.writes.straggling,
            queries: self.queries.len(),
            reads: self.reads.len(),
            pages: self.pages.len() + self.ranges.len(),
            explains: self.explains.len(),
            transactions: self.transactions.len() + self.commits.len(),
        }
    }

    /// Whether it may still send a write or a proposal for `keyspace`, apart from read repairs. O(requests in flight).
    pub fn has_writes_in(&self, keyspace: KeyspaceId) -> bool {
        self.writes.tasks.values().any(|task| task.head.keyspace == keyspace)
            || self.queries.values().any(|task| task.write.head.keyspace == keyspace)
            || self.delegations.values().any(|task| task.change.head.keyspace == keyspace)
            || self.changes.has_rounds_in(keyspace)
            || self.transactions.has_writes_in(keyspace)
            || self.waits.values().any(|wait| wait.request.head().keyspace == keyspace)
    }

    /// The counters since the start.
    pub fn counters(&self) -> &Counters {
        &self.shared.counters
    }

    /// The settings.
    pub fn config(&self) -> &CoordinatorConfig {
        &self.shared.config
    }
}

fn decline_write(context: &mut Context, write: &ClientWrite, why: PlanError) {
    let Some((declined, receipt)) = context.decline(write.head.owner, why) else { return };
    context.answer(write.head.owner, ResponseBody::Failed(FailedIn::Write, declined), receipt);
}
