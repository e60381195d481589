//! One shard as a state machine: its parts, and how a tick runs.
//!
//! Invariants:
//! - a tick is any number of events and one [`Shard::end_tick`], which sends what is batched (writes per link,
//!   acknowledgements, local reads, a clock ceiling);
//! - the coordinator's effects are carried out before the next event, until there are none;
//! - the shard serves only partitions p with p mod `shards` = `shard`, and refuses all others.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_coordinator::{Coordinator, Effect, WriteResult};
use quorate_membership::Topology;
use quorate_ring::Ring;
use quorate_store::disk::SpaceLevel;
use quorate_store::{Store, Ticket};
use quorate_types::{
    KeyspaceId, Mono, NodeId, Now, PARTITIONS, PartitionId, Refusal, Timestamp, crash_point, mutant,
};

use crate::config::ShardConfig;
use crate::counters::NodeCounters;
use crate::effects::Effects;
use crate::event::{Drain, Event, LinkLoss};
use crate::handoff::{Handoff, HintSlot};
use crate::latest_seal::LatestSeal;
use crate::links::Links;
use crate::liveness::Peers;
use crate::log_queue::{LogQueue, Waiter};
use crate::outbound::{ReadKind, Settled};
use crate::sessions::Sessions;
use crate::stamps::Stamps;
use crate::status::{LimitsReached, ShardStatus};
use crate::truncations::Truncations;

use agreement::AgreementDriver;
use handover::Handover;
use local::{LocalRead, Waiting};
use purging::Purges;
use repairing::Repair;
use requests::{Parked, PendingWrite};
use slow_requests::SlowRequests;
use topology::ShardTopology;
use traces::Traces;
use transfers::Transfers;

mod agreement;
mod causal;
mod changing;
mod connections;
mod disk_room;
mod handover;
mod hints;
mod loading;
mod local;
mod lost_values;
mod memory;
mod order;
mod peer;
mod progress;
mod promises;
mod purging;
mod queues;
mod read_first;
mod repair_view;
mod repairing;
mod requests;
mod route;
mod siblings;
mod slow_requests;
mod stamping;
mod topology;
mod traces;
mod transfers;
mod truncating;
mod voting;

pub use agreement::AgreementStart;
pub use queues::Queue;
pub use topology::{ActiveTopology, ShardUpdate, TopologyUpdate};
pub(crate) use voting::PendingVote;

/// One shard of one replica.
pub struct Shard {
    config: ShardConfig,
    replica: Replica,
    topology: ShardTopology,
    /// Only in shard 0.
    agreement: Option<Box<AgreementDriver>>,
    coordinator: Coordinator,
    stamps: Stamps,
    links: Links,
    peers: Peers,
    clients: Clients,
    hints: Hints,
    promises: promises::Promises,
    siblings: siblings::SiblingWrites,
    purges: Purges,
    latest_seal: LatestSeal,
    repair: Repair,
    transfers: Transfers,
    handover: Handover,
    traces: Traces,
    slow_requests: SlowRequests,
    truncations: Truncations,
    counters: NodeCounters,
    scratch: Scratch,
    housekeeping_due: Mono,
}

/// The store of this shard, and the operations that wait for it.
struct Replica {
    store: Store,
    log: LogQueue,
    /// Reads of this tick.
    reads: Vec<LocalRead>,
    /// Operations that wait for a value from disk.
    waiting: BTreeMap<Ticket, Waiting>,
    /// Why durable records are not being applied.
    stall: Option<local::Stall>,
    memory: memory::MemoryState,
    deferred: loading::Deferred,
    restores: lost_values::Restores,
    /// Reads that wait for a missed truncation, or until this node's disk is verified.
    held_back: Vec<Waiting>,
    /// Writes of peers that wait for the log.
    peer_writes: usize,
    peer_bytes: usize,
}

impl Replica {
    fn new(config: &ShardConfig, store: Store) -> Replica {
        Replica {
            memory: memory::MemoryState::new(config, &store),
            store,
            log: LogQueue::new(),
            reads: Vec::new(),
            waiting: BTreeMap::new(),
            stall: None,
            deferred: loading::Deferred::default(),
            restores: lost_values::Restores::default(),
            held_back: Vec::new(),
            peer_writes: 0,
            peer_bytes: 0,
        }
    }
}

/// Client sessions and requests that wait.
#[derive(Debug)]
struct Clients {
    sessions: Sessions,
    /// Writes that wait for a clock ceiling.
    parked: VecDeque<Parked>,
    /// Writes that read their key first, by the number of that read.
    reading_first: BTreeMap<u64, PendingWrite>,
    read_first_number: u64,
    draining: Option<Drain>,
}

/// Hints on disk, and how many of this shard's are not there yet.
#[derive(Debug)]
struct Hints {
    handoff: Handoff,
    pending: u64,
    /// Results of hints that another shard delivers to this one.
    results: Vec<(HintSlot, WriteResult)>,
}

/// Reused buffers.
#[derive(Debug, Default)]
struct Scratch {
    effects: Vec<Effect>,
    spare: Vec<Effect>,
    settled: Vec<Settled<Waiter>>,
}

impl Shard {
    /// Creates a shard with `store` that issues timestamps above `clock_start`, the stored ceiling. All peers are down.
    ///
    /// The first tick logs a clock ceiling; writes wait until it is durable.
    pub fn new(config: ShardConfig, ring: Arc<Ring>, store: Store, clock_start: Timestamp) -> Shard {
        let topology = Topology::unnamed(ring, &config.coordinator.keyspaces);
        Shard::with_topology(config, ActiveTopology::fixed(Arc::new(topology)), store, clock_start)
    }

    fn with_topology(
        config: ShardConfig,
        active: ActiveTopology,
        store: Store,
        mut clock_start: Timestamp,
    ) -> Shard {
        let held = store.config();
        assert_eq!((held.shard, held.shards), (config.shard, config.shards), "the store of another shard");
        let members: Vec<NodeId> = active.topology.members().iter().map(|member| member.node).collect();
        let rank = members.iter().filter(|&&node| node < config.node).count();
        let limits = &config.limits;
        mutant!(ClockGoesBack => clock_start = Timestamp(0));
        let mut coordinator =
            Coordinator::with_topology(config.for_coordinator(), Arc::clone(&active.topology));
        store.truncations().for_each(|(keyspace, mark)| coordinator.on_truncated(keyspace, mark));
        let sweep_due = store.is_sweeping().then_some(Mono(0));
        let truncations = Truncations::new(sweep_due);
        Shard {
            coordinator,
            topology: ShardTopology::new(active),
            agreement: None,
            stamps: Stamps::new(config.shard, config.generation, clock_start, config.clock),
            links: Links::default(),
            clients: Clients {
                sessions: Sessions::new(
                    limits.session_numbers,
                    limits.session_slots_max,
                    limits.session_grace,
                ),
                parked: VecDeque::new(),
                reading_first: BTreeMap::new(),
                read_first_number: 0,
                draining: None,
            },
            hints: Hints {
                handoff: Handoff::new(config.handoff, (config.shard, config.shards), rank, members.len()),
                pending: 0,
                results: Vec::new(),
            },
            promises: promises::Promises::default(),
            siblings: siblings::SiblingWrites::new(&config),
            purges: Purges::new(),
            latest_seal: LatestSeal::new(store.latest_seal()),
            transfers: Transfers::default(),
            handover: Handover::default(),
            repair: Repair::new(config.node, config.repair),
            peers: Peers::new(config.node, members, config.liveness),
            replica: Replica::new(&config, store),
            traces: Traces::default(),
            slow_requests: SlowRequests::default(),
            truncations,
            counters: NodeCounters::default(),
            scratch: Scratch::default(),
            housekeeping_due: Mono(0),
            config,
        }
    }

    /// Handles an event. Appends its effects to `out`; [`Shard::end_tick`] adds more.
    pub fn on_event(&mut self, now: Now, event: Event, out: &mut Effects) {
        self.peers.on_time(now.mono);
        let now = self.peers.judge_clock(now, self.skew_max_ms());
        mutant!(HintsForgottenAtStart if matches!(event, Event::HintsFound { .. }) => return);
        if self.replica.store.is_loading() {
            self.handle_if_loaded(now, event, out);
        } else {
            self.handle(now, event, out);
        }
    }

    fn handle(&mut self, now: Now, event: Event, out: &mut Effects) {
        match event {
            Event::Request { origin, request } => self.on_request(now, origin, request, out),
            Event::TracedRequest(traced) => self.on_traced_request(now, *traced, out),
            Event::SessionClosed { session } => self.clients.sessions.on_closed(now.mono, session),
            Event::LinkUp { link, peer, direction } => self.on_link_up(now, link, peer, direction, out),
            Event::LinkDown { link, why } => self.on_link_down(now, link, why),
            Event::DialFailed { peer, why } => self.peers.on_dial_failed(now.mono, peer, why),
            Event::Peer { link, message } => self.on_peer(now, link, message, out),
            Event::Logged { through } => self.on_logged(now, through, out),
            Event::Sibling { shard, message } => self.on_other_shard(now, shard, *message, out),
            Event::TopologyUpdate(update) => self.on_topology_update(now, update, out),
            Event::TopologySaved { number } => self.on_topology_saved(number),
            Event::LogFailed => self.on_log_failed(now, out),
            Event::DiskFull(true) => self.replica.set_disk_level(SpaceLevel::Exhausted),
            Event::DiskFull(false) => self.replica.set_disk_level(SpaceLevel::Ample),
            Event::HintsStored { target, settled, refused, backlog } => {
                self.hints.pending = self.hints.pending.saturating_sub(settled);
                self.counters.hints_refused += refused;
                self.hints.handoff.on_backlog(now.mono, target, backlog);
            }
            Event::HintsFound { target, backlog } => self.hints.handoff.on_backlog(now.mono, target, backlog),
            Event::HintPage { target, hints } => self.on_hint_page(now, target, hints, out),
            Event::HintPageFailed { target } => {
                self.counters.hint_pages_failed += 1;
                self.hints.handoff.on_page_failed(now.mono, target);
            }
            Event::Fetched(fetched) => self.on_fetched(now, *fetched, out),
            Event::Runs(runs) => self.replica.store.set_runs(*runs),
            Event::Tick => {}
            Event::Drain(drain) => self.clients.draining = self.clients.draining.max(Some(drain)),
        }
        self.carry_out(now, out);
    }

    /// Ends a tick: runs timers that are due and sends everything batched.
    pub fn end_tick(&mut self, now: Now, out: &mut Effects) {
        self.peers.on_time(now.mono);
        let now = self.peers.judge_clock(now, self.skew_max_ms());
        if now.mono >= self.housekeeping_due {
            self.housekeeping_due = now.mono + self.config.liveness.ping_every / 2;
            self.run_periodic(now, out);
        }
        if self.replica.stall.is_some() {
            self.apply_durable(now, out);
        }
        self.expire_deferred(now, out);
        self.on_liveness_changes(now, out);
        if self.coordinator.next_timer().is_some_and(|at| at <= now.mono) {
            self.coordinator.on_tick(now, &self.peers, &mut self.scratch.effects);
        }
        self.carry_out(now, out);
        self.continue_truncations(now, out);
        self.continue_agreement(now, out);
        self.poll_promises(now, out);
        self.issue_unanswered_dots(now, out);
        // These may have released pages that were held back, or begun changes.
        self.carry_out(now, out);
        self.answer_reads(now, out);
        self.poll_hints(now, out);
        // These pass over all partitions.
        let is_loaded = !self.replica.store.is_loading();
        if is_loaded {
            self.continue_transfers(now, out);
            self.poll_repair(now, out);
            self.continue_handover(now, out);
        }
        self.report_progress(now, out);
        if is_loaded {
            self.poll_purges(now, out);
        }
        self.reserve_stamps(now, out);
        // That may have refused writes which the coordinator answers.
        self.carry_out(now, out);
        self.answer_reads(now, out);
        self.flush_links(now, out);
        self.maintain_store(out);
        self.traces.take_finished(out);
    }

    /// The name of [`Shard::end_tick`] in release 0.1.0.
    #[deprecated(note = "renamed to `end_tick`")]
    pub fn end_turn(&mut self, now: Now, out: &mut Effects) {
        self.end_tick(now, out);
    }

    /// When an [`Event::Tick`] is due if nothing else happens; `None`: never.
    pub fn next_timer(&self) -> Option<Mono> {
        let ready = |target| self.is_hint_target_ready(target);
        let hints = if self.is_ending() { None } else { self.hints.handoff.next_timer(ready) };
        let background = [self.next_purge(), self.next_repair(), self.next_transfer(), self.next_handover()];
        let timers = [
            self.coordinator.next_timer(),
            self.peers.next_timer(),
            self.truncations.next_timer(),
            self.next_agreement(),
            hints,
            self.next_promise(),
            self.siblings.unanswered.first().map(|_| Mono(0)),
            background.into_iter().flatten().min().filter(|_| !self.replica.store.is_loading()),
            self.replica.deferred.next_timer(),
            self.replica.memory.has_work.then_some(Mono(0)),
            // Only housekeeping expires sessions: an earlier tick would do nothing.
            self.clients.sessions.next_timer().map(|at| at.max(self.housekeeping_due)),
        ];
        timers.into_iter().flatten().min()
    }

    /// The store: for checkpoints, digests and tests.
    pub fn store(&self) -> &Store {
        &self.replica.store
    }

    /// The last log record that is applied to the store, with all before it: what a checkpoint started now covers.
    pub fn applied_through(&self) -> u64 {
        self.replica.log.applied_through()
    }

    /// Whether every record that was handed to the log is durable and applied.
    pub fn has_applied_log(&self) -> bool {
        self.replica.log.len() == 0
    }

    /// The highest clock ceiling handed to the log: a checkpoint must contain at least this.
    pub fn clock_ceiling(&self) -> Timestamp {
        self.stamps.ceiling()
    }

    /// Whether the shard is draining and has no client request and no unsaved hint in flight; with
    /// [`Drain::All`], no log record either.
    pub fn quiescent(&self) -> bool {
        let clients_idle = self.clients.parked.is_empty()
            && self.replica.deferred.is_empty()
            && self.siblings.waiting.is_empty()
            && self.coordinator.in_flight().is_idle()
            && self.truncations.len() == 0
            && self.hints.pending == 0;
        let replica_idle = || self.replica.log.len() == 0 && self.replica.waiting.is_empty();
        match self.clients.draining {
            None => false,
            Some(Drain::Clients) => clients_idle,
            Some(Drain::All) => clients_idle && replica_idle(),
        }
    }

    /// Whether peers are refused as well.
    fn is_ending(&self) -> bool {
        self.clients.draining == Some(Drain::All)
    }

    /// Writes that wait for a clock ceiling.
    pub fn parked(&self) -> usize {
        self.clients.parked.len()
    }

    /// The status at `now`.
    pub fn status(&self, now: Now) -> ShardStatus {
        let peers = self.peers.views().map(|mut view| {
            view.in_flight = self.links.in_flight(view.node);
            view
        });
        let (store, topology) = (&self.replica.store, self.topology.topology());
        let is_of_stand_in = |id: KeyspaceId| topology.keyspace(id.for_stand_ins()).is_some();
        let is_dropped =
            |id: KeyspaceId| [id, id.for_stand_ins()].iter().any(|id| topology.dropped().contains(id));
        let is_shown = |id| !is_of_stand_in(id) && !is_dropped(id) && self.keyspace_of_votes(id).is_none();
        let of_stand_in = store.stats().filter(|(id, _)| is_of_stand_in(*id));
        ShardStatus {
            keyspaces: store.stats().filter(|(id, _)| is_shown(*id)).collect(),
            expiring: store.expiring().filter(|(id, _)| is_shown(*id)).collect(),
            expired: store.expired(now.wall_ms).filter(|(id, _)| is_shown(*id)).collect(),
            stand_in_records: of_stand_in.map(|(_, totals)| totals.keys + totals.tombstones).sum(),
            surplus_buckets: self.handover.len() as u64,
            peers: peers.collect(),
            hints: self.hints.handoff.backlogs().collect(),
            hints_pending: self.hints.pending,
            in_flight: self.coordinator.in_flight(),
            log_pending: self.replica.log.len() as u64,
            sessions: self.clients.sessions.len() as u64,
            log_failed: self.replica.log.has_failed(),
            counters: self.counters.entries().chain(self.coordinator.counters().entries()).collect(),
        }
    }

    /// Its counters, without those of the coordinator.
    pub fn counters(&self) -> &NodeCounters {
        &self.counters
    }

    /// How often each limit was reached.
    pub fn limits_reached(&self) -> LimitsReached {
        LimitsReached::new(&self.counters, self.coordinator.counters())
    }

    /// Runs timers that need a precision of only half a ping interval.
    fn run_periodic(&mut self, now: Now, out: &mut Effects) {
        let mut settled = std::mem::take(&mut self.scratch.settled);
        let mut lost = Vec::new();
        for (_, link) in self.links.all_outbound() {
            // The coordinator has its own deadline; the others have none.
            for read in link.expire(now.mono, &mut settled) {
                match read.kind {
                    ReadKind::Repair(ticket) => self.repair.machine.on_unanswered(ticket),
                    ReadKind::Dot(number) => self.siblings.unanswered.push(number),
                    ReadKind::LostValue(number) => self.replica.restores.on_unanswered(number),
                    _ => {}
                }
            }
            lost.extend(settled.drain(..).map(|write| (link.node(), write)));
        }
        self.scratch.settled = settled;
        for (from, (waiter, result)) in lost {
            self.settle(now, from, waiter, result);
        }
        for link in self.peers.on_tick(now.mono) {
            out.close.push(link);
            self.on_link_down(now, link, LinkLoss::ClosedHere);
        }
        self.clients.sessions.on_tick(now.mono);
        self.measure_load(now.mono);
        self.expire_dots(now);
        self.restore_lost_values(now, out);
        self.trim_store(now.mono);
        let lost = self.topology.topology().members().iter().filter(|member| member.state.is_lost());
        self.replica.memory.own.measure(now, &self.replica.store, lost.count());
        self.clear_recreated(out);
        self.topology.is_report_due = true;
    }

    fn reserve_stamps(&mut self, now: Now, out: &mut Effects) {
        if let Err(why) = self.replica.log.check_running() {
            return self.refuse_parked(now, &why, out);
        }
        // A ceiling that far ahead would keep timestamps there after the clock is corrected.
        if let Some(why) = self.clock_is_ahead(now) {
            let refused = self.clients.parked.len() as u64;
            self.counters.clock_ahead_refused += refused;
            self.counters.clock_skew_refused += refused;
            return self.refuse_parked(now, &why, out);
        }
        let log = &mut self.replica.log;
        if let Some(ceiling) = self.stamps.ceiling_to_log(now, log.next_sequence()) {
            log.append_ceiling(ceiling, &mut out.log);
            crash_point!("clock.ceiling_logged");
        }
    }

    /// Refuses if the log has failed, or the disk has no room even for deletions.
    fn check_log(&self) -> Result<(), Refusal> {
        self.replica.check_disk_below(SpaceLevel::Exhausted)
    }

    /// The partitions of this shard.
    fn partitions(&self) -> impl Iterator<Item = PartitionId> + use<> {
        (self.config.shard..PARTITIONS)
            .step_by(self.config.shards)
            .map(|partition| PartitionId(partition as u16))
    }

    fn owns(&self, partition: PartitionId) -> bool {
        usize::from(partition.0) < PARTITIONS && partition.shard(self.config.shards) == self.config.shard
    }
}
