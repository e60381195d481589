//! One shard as a state machine: its parts, and how a tick runs.
//!
//! The shard has no protocol of its own. It passes each event to the part that it concerns, and each result of a part to
//! the part that waits for it.
//!
//! Invariants:
//! - a tick is any number of events and one [`Shard::end_tick`], which sends what is batched (writes per link,
//!   acknowledgements, local reads, a clock ceiling);
//! - the coordinator's effects are carried out before the next event, until there are none;
//! - the shard serves only partitions p with p mod `shards` = `shard`, and refuses all others.

mod access;
mod dispatch;
mod peer_messages;

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_coordinator::Origin;
use quorate_coordinator::PageReply;
use quorate_coordinator::machine::Effect;
use quorate_membership::Topology;
use quorate_ring::Ring;
use quorate_store::Store;
use quorate_store::disk::SpaceLevel;
use quorate_types::{Mono, NodeId, Now, Timestamp, mutant};
use quorate_wire::Request;

use crate::background::{Jobs, Schedule};
use crate::clock::Clock;
use crate::cluster::Cluster;
use crate::cluster::start::AgreementStart;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::cross_shard::{ActiveTopology, CrossShardMessage, Recipient};
use crate::effects::Effects;
use crate::event::Event;
use crate::forwards::Forwards;
use crate::loading::Deferred;
use crate::outcome::{JobResult, Outcome};
use crate::peers::Peers;
use crate::peers::outbound::Settled;
use crate::replica::LocalReplica;
use crate::replica::reads::range::RangeAsker;
use crate::report::Report;
use crate::requests::Requests;
use crate::serial::Serial;
use crate::timers::earliest;
use crate::topology::ShardTopology;
use crate::undelete::Undelete;
use crate::waiter::{ReadKind, Waiter};
use crate::watches::Watches;

/// A long queue of reads could otherwise keep a tick from ending.
const SERIAL_POLLS_MAX: usize = 16;

/// One shard of one replica.
pub struct Shard {
    shared: Shared,
    replica: LocalReplica,
    deferred: Deferred,
    jobs: Jobs,
    forwards: Forwards,
    undelete: Undelete,
    requests: Requests,
    watches: Watches,
    serial: Serial,
    cluster: Cluster,
    housekeeping_due: Mono,
    /// Buffers that are empty between calls, and kept for their memory.
    effects: Vec<Effect>,
    settled: Vec<Settled<Waiter>>,
}

/// The lower parts, which the others borrow as a [`Context`].
struct Shared {
    config: ShardConfig,
    topology: ShardTopology,
    peers: Peers,
    clock: Clock,
    report: Report,
    counters: NodeCounters,
    outcomes: VecDeque<Outcome>,
}

impl Shared {
    /// Returns `now` with the wall time that most nodes show, if this node's clock is wrong.
    #[inline]
    fn observe_time(&mut self, now: Now) -> Now {
        self.peers.detector_mut().on_time(now.mono);
        self.peers.detector_mut().clocks_mut().judge_clock(now)
    }

    #[inline]
    fn context<'a>(&'a mut self, now: Now, out: &'a mut Effects) -> Context<'a> {
        let Shared { config, topology, peers, clock, report, counters, outcomes } = self;
        Context { now, config, topology, peers, clock, report, counters, outcomes, out }
    }
}

impl Shard {
    /// Creates a shard with `store` that issues timestamps above `clock_start`, the stored ceiling. All peers are down.
    ///
    /// The first tick logs a clock ceiling; writes wait until it is durable.
    pub fn new(config: ShardConfig, ring: Arc<Ring>, store: Store, clock_start: Timestamp) -> Shard {
        let topology = Topology::unnamed(ring, &config.coordinator.keyspaces);
        Shard::with_topology(config, ActiveTopology::fixed(Arc::new(topology)), store, clock_start)
    }

    /// As [`Shard::new`], with the members and keyspaces that the cluster agrees on. All shards of a node have the same `start`.
    pub fn with_agreement(
        config: ShardConfig,
        start: &AgreementStart,
        store: Store,
        clock_start: Timestamp,
    ) -> Shard {
        let (cluster, active) = Cluster::new(&config, start);
        let mut shard = Shard { cluster, ..Shard::with_topology(config, active, store, clock_start) };
        if clock_start > Timestamp(0) {
            shard.jobs.lag.on_restart();
        }
        // The jobs only look at the store here: they need no time, and have no effects.
        shard.notify(Now { mono: Mono(0), wall_ms: 0 }, JobResult::Started, &mut Effects::new());
        shard
    }

    fn with_topology(
        config: ShardConfig,
        active: ActiveTopology,
        store: Store,
        mut clock_start: Timestamp,
    ) -> Shard {
        let held = store.config();
        assert_eq!((held.shard, held.shards), (config.shard, config.shards), "the store of another shard");
        mutant!(ClockGoesBack => clock_start = Timestamp(0));
        let topology = ShardTopology::new(&config, active);
        Shard {
            requests: Requests::new(&config, topology.current(), &store),
            replica: LocalReplica::new(&config, topology.current(), store),
            deferred: Deferred::default(),
            jobs: Jobs::new(&config, &topology),
            forwards: Forwards::default(),
            undelete: Undelete::default(),
            watches: Watches::default(),
            serial: Serial::default(),
            cluster: Cluster::default(),
            housekeeping_due: Mono(0),
            effects: Vec::new(),
            settled: Vec::new(),
            shared: Shared {
                peers: Peers::new(&config, topology.current()),
                clock: Clock::new(config.shard, config.generation, clock_start, config.clock),
                report: Report::default(),
                counters: NodeCounters::default(),
                outcomes: VecDeque::new(),
                topology,
                config,
            },
        }
    }

    /// Handles an event. Appends its effects to `out`; [`Shard::end_tick`] adds more.
    pub fn on_event(&mut self, now: Now, event: Event, out: &mut Effects) {
        let now = self.shared.observe_time(now);
        mutant!(HintsForgottenAtStart if matches!(event, Event::HintsFound { .. }) => return);
        if self.replica.store().is_loading() {
            self.handle_if_loaded(now, event, out);
        } else {
            self.handle(now, event, out);
        }
    }

    /// The same as [`Shard::on_event`] with [`Event::Request`], without copying the request into an event and out of it.
    #[inline]
    pub fn on_request(&mut self, now: Now, origin: Origin, request: Request, out: &mut Effects) {
        let now = self.shared.observe_time(now);
        if self.replica.store().is_loading() {
            return self.handle_if_loaded(now, Event::Request { origin, request }, out);
        }
        self.requests.on_request(&mut self.shared.context(now, out), &mut self.replica, origin, request);
        self.dispatch_effects(now, out);
    }

    #[cold]
    fn handle_if_loaded(&mut self, now: Now, event: Event, out: &mut Effects) {
        if let Some(event) = self.deferred.admit(&self.shared.context(now, out), &mut self.replica, event) {
            self.handle(now, event, out);
        }
        while let Some(batch) = self.deferred.take_excess(&self.replica) {
            self.handle(now, batch, out);
        }
    }

    fn handle(&mut self, now: Now, event: Event, out: &mut Effects) {
        let (cx, replica) = (&mut self.shared.context(now, out), &mut self.replica);
        match event {
            Event::Request { origin, request } => self.requests.on_request(cx, replica, origin, request),
            Event::TracedRequest(traced) => {
                cx.report.begin_trace(traced.origin, traced.trace);
                self.requests.on_request(cx, replica, traced.origin, traced.request);
            }
            Event::SessionClosed { session } => {
                self.requests.sessions_mut().on_closed(now.mono, session);
                self.watches.on_session_closed(cx, replica, session);
            }
            Event::ConnectionClosed { connection } => {
                self.requests.refuse_abandoned(cx, connection, self.deferred.take_blocking(connection));
                self.serial.unblock(now.mono, Some(connection));
            }
            Event::LinkUp { link, peer, direction } => self.on_link_up(now, link, peer, direction, out),
            Event::LinkDown { link, why } => self.on_link_down(now, link, why, out),
            Event::DialFailed { peer, why } => cx.peers.detector_mut().on_dial_failed(now.mono, peer, why),
            Event::Peer { link, message } => self.on_peer(now, link, message, out),
            Event::Logged { through } => self.on_logged(now, through, out),
            Event::CrossShard { shard, message } => self.on_other_shard(now, shard, *message, out),
            Event::Seed(report) => self.cluster.on_seed(*report),
            Event::TopologySaved { number } => self.cluster.on_topology_saved(now.mono, number),
            Event::LogFailed => self.on_log_failed(now, out),
            Event::DiskFull(true) => replica.storage.set_disk_level(SpaceLevel::Exhausted),
            Event::DiskFull(false) => replica.storage.set_disk_level(SpaceLevel::Ample),
            Event::HintsStored { target, settled, refused, backlog } => {
                replica.backlog.on_hints_stored(cx, target, settled, refused);
                cx.notify_jobs(JobResult::HintsStored { target, oldest_ms: backlog.oldest_wall_ms });
                self.jobs.hints.handoff_mut().on_backlog(now.mono, target, backlog);
            }
            Event::HintsFound { target, backlog } => {
                self.jobs.lag.on_hints_found(cx, target, backlog.oldest_wall_ms);
                self.jobs.hints.handoff_mut().on_backlog(now.mono, target, backlog);
            }
            Event::HintPage { target, hints } => self.jobs.hints.on_page(cx, replica, target, hints),
            Event::HintPageFailed { target } => {
                cx.counters.hint_pages_failed += 1;
                self.jobs.hints.handoff_mut().on_page_failed(now.mono, target);
            }
            Event::Fetched(fetched) => self.on_fetched(now, *fetched, out),
            Event::Executed(executed) => self.serial.on_executed(*executed),
            Event::SnapshotEnded(order) => self.undelete.on_snapshot(cx, &order),
            Event::Runs(runs) => replica.storage.set_runs(*runs),
            Event::Tick => {}
            Event::Drain(drain) => {
                replica.drain(drain);
                self.watches.on_drain(cx, replica);
                self.serial.unblock(now.mono, None);
            }
        }
        self.dispatch_effects(now, out);
    }

    /// Ends a tick: runs timers that are due and sends everything batched.
    pub fn end_tick(&mut self, now: Now, out: &mut Effects) {
        let now = self.shared.observe_time(now);
        self.catch_up(now, out);
        self.advance_requests(now, out);
        self.advance_topology(now, out);
        self.read_and_watch(now, out);
        self.close_confirmed_links(now, out);
        self.flush(now, out);
        self.cluster.unconfirmed().withhold(out);
        self.requests.assert_tick_is_done();
        assert!(!self.replica.reads.has_queued(), "local reads are left after a tick");
    }

    /// Handles what has become due without an event. This comes first, because it may start and end requests.
    fn catch_up(&mut self, now: Now, out: &mut Effects) {
        if now.mono >= self.housekeeping_due {
            self.housekeeping_due = now.mono + self.shared.config.liveness.ping_every / 2;
            self.run_periodic(now, out);
        }
        // The driver takes a checkpoint between two ticks, and no event reports that.
        if self.replica.resume_parts() || self.replica.awaits_checkpoint() {
            self.apply_durable(now, out);
        }
        if self.deferred.next_timer().is_some_and(|due| due <= now.mono) {
            for event in self.deferred.take_expired(now, &self.replica) {
                self.handle(now, event, out);
            }
        }
        // After the housekeeping, which finds the silent peers. Requests then stop waiting for those in this tick.
        self.on_liveness_changes(now, out);
    }

    fn advance_requests(&mut self, now: Now, out: &mut Effects) {
        // The changes of a tick start together, so that their records are prefetched together.
        self.requests.start_arrived_changes(&mut self.shared.context(now, out), &mut self.replica);
        // Deadlines come after all events, so that an answer which has arrived in this tick still counts.
        self.requests.on_tick(&mut self.shared.context(now, out), &mut self.replica);
        let (cx, store) = (&mut self.shared.context(now, out), self.replica.store());
        self.undelete.poll(cx, store, |keyspace| self.requests.unfinished_in(store, keyspace));
        self.dispatch_effects(now, out);
        // The answers of this tick are counted by the topology under which they came, so this precedes the next one.
        self.requests.truncator().poll(&mut self.shared.context(now, out), &mut self.replica);
        self.replica.marks.sweep(&mut self.replica.storage, now);
    }

    /// Applies the topology that the agreement has decided. The jobs come later, so that they plan by the new one.
    fn advance_topology(&mut self, now: Now, out: &mut Effects) {
        let decided = self.cluster.poll(&mut self.shared.context(now, out), &self.replica);
        self.dispatch_outcomes(now, out);
        if let Some(active) = decided {
            out.cross_shard.push((Recipient::Others, CrossShardMessage::Topology(active.clone())));
            self.apply_topology(now, &active, out);
        }
        self.cluster.poll_drops(&mut self.shared.context(now, out), &mut self.replica);
    }

    /// Answers the reads of the tick. They come after its writes were applied, so that they return the newest records.
    fn read_and_watch(&mut self, now: Now, out: &mut Effects) {
        self.poll_jobs(now, Schedule::BeforeReads, out);
        // Before the watches are served, so that a key which changed in this tick becomes an event in it too.
        self.replica.report_changes(&mut self.shared.context(now, out));
        self.dispatch_effects(now, out);
        // These writes start here, and `answer_reads` carries out their effects.
        self.requests.issue_unanswered_dots(&mut self.shared.context(now, out), &mut self.replica);
        self.answer_reads(now, out);
        self.serve_serial_keyspaces(now, out);
        self.serve_watches(now, out);
        self.poll_jobs(now, Schedule::AfterReads, out);
        if !self.replica.store().is_loading() {
            self.poll_jobs(now, Schedule::WhenLoaded, out);
        }
        // After all jobs, whose progress it reports.
        self.cluster.report_progress(
            &mut self.shared.context(now, out),
            &mut self.replica,
            &self.requests,
            &self.jobs.surplus_buckets,
        );
    }

    fn close_confirmed_links(&mut self, now: Now, out: &mut Effects) {
        for link in self.cluster.unconfirmed().confirmed_links() {
            self.close_link(now, link, out);
        }
    }

    /// Hands over what the steps before have gathered.
    fn flush(&mut self, now: Now, out: &mut Effects) {
        // After all that may park a write, so that its ceiling is logged in this tick.
        self.requests.reserve_stamps(&mut self.shared.context(now, out), &mut self.replica);
        // That may have refused writes which the coordinator answers.
        self.answer_reads(now, out);
        let cx = &mut self.shared.context(now, out);
        self.replica.seals.flush_latest(cx);
        // After all that may send or apply a write, so that each link gets one batch and one acknowledgement per tick.
        cx.peers.flush(now, self.replica.backlog.credit_bytes(cx.config), cx.out);
        // After the reads, because it starts the reads from disk that they have asked for.
        self.replica.memory.maintain_store(cx, &mut self.replica.storage);
        self.replica.end_tick(now.mono);
        cx.report.flush_spans(cx.out);
    }

    /// Sets the interpreter for scripts. A shard without one refuses them.
    pub fn set_interpreter(&mut self, interpreter: Box<dyn quorate_coordinator::Interpreter>) {
        self.requests.set_interpreter(interpreter);
    }

    /// Sets [`serial_work_bytes_max`](crate::ShardLimits::serial_work_bytes_max) and
    /// [`serial_cache_bytes_max`](crate::ShardLimits::serial_cache_bytes_max), which follow the free memory of the node.
    pub fn set_serial_memory(&mut self, work_bytes_max: usize, cache_bytes_max: usize) {
        let limits = &mut self.shared.config.limits;
        (limits.serial_work_bytes_max, limits.serial_cache_bytes_max) = (work_bytes_max, cache_bytes_max);
    }

    /// Names the node that has the clients. It runs the serial keyspaces for which no other replica is better.
    pub fn prefer_runner(&mut self, node: Option<NodeId>) {
        self.shared.peers.set_with_clients(node);
    }

    /// Limits the large values that it keeps of the keys of other nodes, and drops the unused ones. Call it about once a second.
    pub fn sweep_kept_values(&mut self, bytes_max: usize) {
        self.requests.sweep_kept_values(bytes_max);
    }

    /// The memory that the node has lent to a large run. Only shard 0 knows it; the others return 0.
    #[inline]
    pub fn lent_bytes(&self) -> usize {
        self.serial.lent_bytes()
    }

    /// The number of its runners that have had requests recently, and so need a share of the memory for caches.
    pub fn busy_runners(&self, now: Mono) -> usize {
        self.serial.busy_runners(now)
    }

    /// When an [`Event::Tick`] is due if nothing else happens; `None`: never.
    pub fn next_timer(&self) -> Option<Mono> {
        earliest(&[
            self.requests.next_timer(),
            self.shared.peers.next_timer(),
            self.cluster.next_timer(&self.shared.config),
            self.jobs.next_timer(&self.shared.topology, &self.shared.peers, &self.replica),
            self.deferred.next_timer(),
            self.watches.next_timer(),
            self.serial.next_timer(),
            self.undelete.next_timer(),
            self.replica.next_timer(),
            // Only housekeeping expires sessions: an earlier tick would do nothing.
            self.requests.sessions().next_timer().map(|at| at.max(self.housekeeping_due)),
        ])
    }

    /// Lets the serial keyspaces go on as far as they can without the disk, other shards and other nodes.
    #[inline]
    fn serve_serial_keyspaces(&mut self, now: Now, out: &mut Effects) {
        for _ in 0..SERIAL_POLLS_MAX {
            let cx = &mut self.shared.context(now, out);
            if !self.serial.is_due(cx) {
                break;
            }
            self.serial.poll(cx, &mut self.replica, &mut self.requests);
            self.answer_reads(now, out);
        }
    }

    /// Lets the watches go as far as they can without other shards, so that a local change becomes an event in one tick.
    #[inline]
    fn serve_watches(&mut self, now: Now, out: &mut Effects) {
        while self.watches.next_timer().is_some_and(|due| due <= now.mono) {
            self.watches.poll(&mut self.shared.context(now, out), &mut self.replica, &mut self.requests);
            self.answer_reads(now, out);
        }
    }

    /// Runs timers that need a precision of only half a ping interval.
    fn run_periodic(&mut self, now: Now, out: &mut Effects) {
        let (reads, writes) = self.shared.peers.expire(now);
        for (from, read) in reads {
            // The coordinator has its own deadlines.
            if !matches!(read.kind, ReadKind::Key(_) | ReadKind::Page(_) | ReadKind::Proposal(_)) {
                self.requests.fail_read(&mut self.shared.context(now, out), from, read);
            }
        }
        self.dispatch_outcomes(now, out);
        for (from, (waiter, result)) in writes {
            self.on_write_result(now, from, waiter, result, out);
        }
        for link in self.shared.peers.detector_mut().on_tick(now.mono) {
            self.close_link(now, link, out);
        }
        let cx = &mut self.shared.context(now, out);
        self.requests.sessions_mut().on_tick(now.mono);
        self.jobs.repair.measure_load(cx.counters, now.mono);
        self.replica.issuer().expire_dots(now.mono);
        self.poll_jobs(now, Schedule::Periodic, out);
        let cx = &mut self.shared.context(now, out);
        self.replica.run_periodic(cx);
        self.cluster.request_report();
    }

    fn on_liveness_changes(&mut self, now: Now, out: &mut Effects) {
        for change in self.shared.peers.detector_mut().take_changes() {
            if change.down.is_none() {
                self.shared.counters.peers_up += 1;
                self.jobs.hints.handoff_mut().on_alive(now.mono, change.peer);
            } else {
                self.shared.counters.peers_down += 1;
                self.serial.on_link_lost(now.mono, change.peer);
                self.requests.on_peer_down(&self.shared.context(now, out), change.peer);
            }
            self.watches.on_cluster_changed();
            out.peers.push(change);
        }
    }

    fn on_other_shard(&mut self, now: Now, from: usize, message: CrossShardMessage, out: &mut Effects) {
        let (cx, replica) = (&mut self.shared.context(now, out), &mut self.replica);
        match message {
            CrossShardMessage::Topology(active) => self.apply_topology(now, &active, out),
            CrossShardMessage::HandedOver(through) => drop(self.shared.topology.set_handed_over(through)),
            CrossShardMessage::Pulled(partition) => self.cluster.on_pulled(partition),
            CrossShardMessage::Progress(progress) => self.cluster.on_progress(*progress),
            CrossShardMessage::AskWrites => {
                out.cross_shard
                    .push((Recipient::FIRST, CrossShardMessage::Writes(replica.storage.write_counts())));
            }
            CrossShardMessage::Writes(writes) => self.cluster.on_writes(writes),
            CrossShardMessage::Confirmed(peer) => drop(self.cluster.unconfirmed().confirm(peer)),
            CrossShardMessage::DropFormerCopies(copies) => cx.emit(Outcome::DropFormerCopies(copies)),
            CrossShardMessage::FormerCopiesDropped => self.cluster.on_former_copies_dropped(out),
            CrossShardMessage::Hint(slot, write) => {
                assert!(cx.topology.owns(write.token.partition()), "a hint is sent to the wrong shard");
                self.jobs.hints.deliver(cx, replica, slot, cx.config.node, write);
            }
            CrossShardMessage::HintResult(slot, result) => self.jobs.hints.on_hint_result(slot, &result),
            CrossShardMessage::Identical(as_of_ms) => self.jobs.lag.on_shard_identical(cx, from, as_of_ms),
            CrossShardMessage::Watches(messages) => self.watches.on_messages(cx, replica, from, messages),
            CrossShardMessage::Serial(steps) => self.serial.on_steps(cx, replica, &mut self.requests, steps),
            CrossShardMessage::Transactions(steps) => self.requests.on_steps(cx, replica, steps),
            CrossShardMessage::Quotas(counted, parts) => {
                self.jobs.quotas.on_shard_report(from, counted, parts);
            }
            CrossShardMessage::SyncTime(sync) => self.jobs.slowness.on_shard_report(cx, from, sync),
            CrossShardMessage::Delays(delays) => cx.peers.set_delays(*delays),
            CrossShardMessage::Cache(cache, part) => self.jobs.evictions.on_part(from, cache, part),
            CrossShardMessage::ReadRange(handle, ask) => {
                replica.reader().read_range(cx, RangeAsker::Shard(from, handle), ask);
            }
            CrossShardMessage::RangePage(handle, result) => {
                self.requests.on_page_reply(cx, PageReply { from: cx.config.node, handle, result: *result });
            }
            CrossShardMessage::Undelete(message) => {
                self.undelete.on_message(cx, (cx.config.node, from as u16), None, *message);
            }
            CrossShardMessage::Truncation(message) => {
                self.requests.truncator().on_other_shard(cx, replica, from, message);
            }
        }
    }

    #[inline]
    fn poll_jobs(&mut self, now: Now, schedule: Schedule, out: &mut Effects) {
        for (_, poll) in Jobs::POLLS.iter().filter(|(when, _)| *when == schedule) {
            poll(&mut self.jobs, &mut self.shared.context(now, out), &mut self.replica);
            self.dispatch_outcomes(now, out);
        }
    }

    fn apply_topology(&mut self, now: Now, active: &ActiveTopology, out: &mut Effects) {
        if active.topology.is_separated_from(self.shared.topology.current()) {
            self.replica.marks.take_postponed();
            for link in self.shared.peers.links().all() {
                self.close_link(now, link, out);
            }
        }
        // What was planned or admitted by the old topology is carried out under it.
        self.answer_reads(now, out);
        let old = self.shared.topology.replace(active.clone());
        let is_new_epoch = active.topology != old.topology;
        if is_new_epoch {
            self.shared.peers.set_tag(now, active.topology.tag());
            self.requests.on_new_epoch(&self.shared.context(now, out));
            self.watches.on_cluster_changed();
            self.cluster.unconfirmed().on_topology(self.shared.config.node, &active.topology);
            let members = active.topology.members().iter().map(|member| member.node);
            for link in self.shared.peers.detector_mut().set_members(now.mono, members) {
                self.close_link(now, link, out);
            }
            self.replica.on_new_epoch(&mut self.shared.context(now, out));
        }
        if is_new_epoch || active.is_disk_registered != old.is_disk_registered {
            self.cluster.request_report();
        }
        if active.is_disk_verified && !old.is_disk_verified {
            self.requests.truncator().on_disk_verified(&mut self.shared.context(now, out), &mut self.replica);
        }
        self.notify(now, JobResult::TopologyReplaced(old), out);
        self.replica.reader().read_held_back(&mut self.shared.context(now, out));
        self.requests.retry_held(&mut self.shared.context(now, out), &mut self.replica);
        self.dispatch_outcomes(now, out);
    }
}
