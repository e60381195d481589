//! A whole cluster in one thread on a virtual clock: the production `node`, `store`, `wal` and `wire` code over the
//! memory transport's network and simulated disks, from one seed.
//!
//! Nothing happens by itself. [`Cluster::step`] moves the clock to the next task, frame or timer and runs it. The seed
//! decides everything random, also the order of simultaneous events, so the same seed gives the same [`Cluster::trace`].
//!
//! For example, a put through n1 waits in the inbox of a shard until its next tick, and passes its start queue. The invariants see the effects of that
//! tick first. Then the links encode and send its messages, and the log writes its record, in the order of a real server.
//! The sync is a later task, so a power cut can come in between and tear the record. The sync and the replies of the other
//! replicas return as events, and the tick that completes the quorum answers the client.
//!
//! [`Cluster`] holds the parts and passes results between them. Each part owns its state: `links` the network, `replica`
//! the machines and their processes, `responses` the answers to clients, and `invariants` what the checks have seen.

mod backups;
mod bandwidth;
mod capacity;
mod changes;
pub mod client;
mod control;
mod datacenters;
mod disk_threads;
mod disks;
mod evicted;
mod executions;
mod hint_writer;
mod inspect;
mod invariants;
mod kinds;
mod links;
mod log_writer;
mod machine;
mod members;
#[doc(hidden)]
pub mod probe;
mod process;
mod replica;
pub(crate) mod responses;
mod run_files;
mod snapshots;
mod spec;
mod start_queues;
mod storage;
mod tasks;

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use quorate_node::{Effects, Topology};
use quorate_store::DiskError;
use quorate_transport::memory::{LinkFaults, Network};
use quorate_types::{KeyspaceId, Mono, NodeId};
use quorate_wal::testkit::SimIo;
use quorate_wire::{Admin, AdminReply, SeedReport};

use crate::clocks::ClockError;
pub use crate::history::ReadRepairPolicy;
use crate::kernel::{Kernel, TraceEvent};
use crate::observe::{Change, MessageEvent};
use crate::plan::Plan;
use crate::random::Streams;
pub use capacity::Capacity;
use changes::Changes;
pub use client::{ClientResponse, WriteResult};
pub(crate) use client::{increment_body, put_body};
pub use datacenters::Datacenters;
pub use disks::DiskImage;
pub(crate) use disks::{files, is_run};
pub(crate) use inspect::{Contents, counter_names};
use invariants::Invariants;
pub(crate) use invariants::{Written, counted_groups};
pub use kinds::KeyspaceKind;
pub(crate) use kinds::REUSED_KEYSPACE;
use links::Links;
pub(crate) use machine::DiskEvent;
pub use machine::Moment;
use machine::{Exit, Host, Incidents, Machine};
pub use members::Membership;
pub(crate) use members::{Topologies, aside_in, listed};
use probe::Probe;
pub(crate) use process::RESERVE_BYTES;
use process::{Process, Start};
use replica::Replicas;
use responses::Clients;
pub(crate) use snapshots::Snapshot;
pub(crate) use spec::{CACHE_BYTES_MAX, REPAIR_INTERVAL_MS, WATCH_BYTES_MAX};
pub use spec::{ClusterSpec, KeyspaceSpec, Tuning};
pub(crate) use start_queues::ClientKind;
pub use storage::{Remedy, Storage};
use tasks::{Task, Work};

/// How long after a crash its links are reset. Until then the frames that were sent before still arrive.
const DETECTION_DELAY: Duration = Duration::from_millis(5);

/// How long new nodes run before the first request, and how many round trips between data centres are added to that.
const START_TIME: Duration = Duration::from_secs(3);
const START_ROUND_TRIPS: u32 = 4;

/// A simulated cluster with its network and clock.
pub struct Cluster {
    spec: ClusterSpec,
    membership: Membership,
    storage: Storage,
    kernel: Kernel<Task>,
    replicas: Replicas,
    links: Links,
    clients: Clients,
    incidents: Incidents,
    invariants: Invariants,
    /// The changes of copies and hints, if they are recorded.
    changes: Option<Box<Changes>>,
    probe: Option<Box<Probe>>,
}

/// Something did not happen in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not within {at_most:?} of virtual time: {what}")]
pub struct Timeout {
    /// What was waited for.
    pub what: String,
    /// The timeout.
    pub at_most: Duration,
}

impl From<Timeout> for String {
    fn from(timeout: Timeout) -> String {
        timeout.to_string()
    }
}

impl Cluster {
    /// Starts all replicas, and runs until they are connected.
    ///
    /// # Panics
    /// If `spec` is invalid: [`ClusterSpec::check`].
    pub fn start(seed: u64, spec: ClusterSpec) -> Cluster {
        Cluster::start_in(seed, spec, LinkFaults::default())
    }

    /// [`Cluster::start`] on a network with `faults`. Some replicas may not be connected yet.
    ///
    /// # Panics
    /// As [`Cluster::start`].
    pub fn start_in(seed: u64, spec: ClusterSpec, faults: LinkFaults) -> Cluster {
        Cluster::start_with(seed, spec, Membership::default(), faults)
    }

    /// [`Cluster::start_in`] with nodes that are not members yet.
    ///
    /// # Panics
    /// If `spec` is invalid, with or without the spares.
    pub fn start_with(seed: u64, spec: ClusterSpec, membership: Membership, faults: LinkFaults) -> Cluster {
        Cluster::start_in_datacenters(seed, spec, membership, Datacenters::default(), faults)
    }

    /// [`Cluster::start_with`] in several data centres.
    ///
    /// # Panics
    /// As [`Cluster::start_with`], and if `datacenters` does not fit the nodes.
    pub fn start_in_datacenters(
        seed: u64,
        spec: ClusterSpec,
        membership: Membership,
        datacenters: Datacenters,
        faults: LinkFaults,
    ) -> Cluster {
        let listed = listed(seed, &spec, membership, &datacenters).expect("a specification that was checked");
        let mut cluster = Cluster::new(seed, spec, listed, membership, datacenters, faults);
        cluster.start_all();
        cluster
    }

    /// Starts the cluster of `plan`.
    pub(crate) fn start_planned(plan: &Plan) -> Cluster {
        let listed = plan.first_topology().expect("a plan that was checked");
        let spec = plan.cluster.clone();
        let datacenters = plan.datacenters.clone();
        let mut cluster =
            Cluster::new(plan.seed, spec, listed, plan.membership, datacenters, LinkFaults::default());
        cluster.storage.set_aside_after_ms = plan.storage.set_aside_after_ms;
        cluster.storage.replace_from_minority = plan.storage.replace_from_minority;
        cluster.storage.runner_cache_bytes = plan.storage.runner_cache_bytes;
        cluster.storage.light_checkpoint_interval_ms = plan.storage.light_checkpoint_interval_ms;
        if let Some(older) = &plan.older {
            older.nodes.iter().for_each(|k| cluster.set_protocol(*k, older.protocol));
        }
        cluster.start_all();
        cluster.set_storage(plan.storage);
        cluster.set_capacity(plan.capacity);
        cluster
    }

    /// A cluster whose nodes are down and have empty disks.
    fn new(
        seed: u64,
        spec: ClusterSpec,
        listed: Topology,
        membership: Membership,
        datacenters: Datacenters,
        faults: LinkFaults,
    ) -> Cluster {
        let streams = Streams::new(seed);
        let serial = spec.serial_space().map(|space| spec.keyspaces[space].id());
        let network = Network::new(streams.number("network", &[]), faults);
        let mut cluster = Cluster {
            membership,
            storage: Storage::default(),
            kernel: Kernel::new(streams, spec.order, Mono(1_000_000_000)),
            replicas: Replicas::default(),
            links: Links::new(network, spec.tuning.protocol, datacenters),
            clients: Clients::default(),
            incidents: Incidents::default(),
            invariants: Invariants::new(listed, Duration::from_millis(spec.tuning.purge_delay_ms), serial),
            changes: None,
            probe: None,
            spec,
        };
        (0..cluster.spec.nodes).for_each(|_| cluster.replicas.add(streams, &cluster.spec));
        cluster
    }

    /// Starts the founders and then the spares, and gives both the time to connect.
    fn start_all(&mut self) {
        let founders = self.spec.nodes - self.membership.spares;
        for nodes in [1..=founders, founders + 1..=self.spec.nodes] {
            if !nodes.is_empty() {
                nodes.for_each(|k| self.restart(k));
                self.run_for(START_TIME + START_ROUND_TRIPS * self.links.datacenters.round_trip());
            }
        }
    }

    /// Runs until `done`.
    ///
    /// # Errors
    /// If that takes more than `at_most` of virtual time.
    pub fn run_until(
        &mut self,
        what: &str,
        at_most: Duration,
        mut done: impl FnMut(&Cluster) -> bool,
    ) -> Result<(), Timeout> {
        let end = self.kernel.now() + at_most;
        self.kernel.at(end, Task::Nothing);
        while !done(self) {
            if self.kernel.now() >= end {
                return Err(Timeout { what: what.to_owned(), at_most });
            }
            self.step();
        }
        Ok(())
    }

    /// Runs until all copies are equal: [`Cluster::converged`].
    ///
    /// # Errors
    /// If that takes more than `at_most` of virtual time.
    pub fn run_until_converged(&mut self, at_most: Duration) -> Result<(), Timeout> {
        let end = self.kernel.now() + at_most;
        while !self.converged() {
            if self.kernel.now() >= end {
                return Err(Timeout { what: "all copies are equal".to_owned(), at_most });
            }
            self.run_for(Duration::from_millis(50));
        }
        Ok(())
    }

    /// Runs for some virtual time.
    pub fn run_for(&mut self, time: Duration) {
        let end = self.kernel.now() + time;
        self.kernel.at(end, Task::Nothing);
        while self.kernel.now() < end {
            self.step();
        }
    }

    /// Runs until `until`, or until a client gets a response, or a node loses power, its log or data.
    pub fn run_until_event(&mut self, until: Mono) {
        self.kernel.at(until, Task::Nothing);
        let quiet = |cluster: &Cluster| {
            let Incidents { power_losses, log_failures, disk_events, .. } = &cluster.incidents;
            !cluster.clients.has_responses()
                && power_losses.len() + log_failures.len() + disk_events.len() == 0
        };
        while self.kernel.now() < until && quiet(self) {
            self.step();
        }
    }

    /// Advances the time to the next event, and runs that event.
    pub fn step(&mut self) {
        let timer = self.replicas.machines().flat_map(Machine::timers).map(|(_, at)| at).min();
        let next = [self.kernel.next_at(), self.links.network.next_at(), timer];
        let Some(at) = next.iter().flatten().min() else { return };
        self.kernel.advance_to(*at);
        let now = self.kernel.now();
        let due: Vec<usize> = (0..3).filter(|i| next[*i].is_some_and(|at| at <= now)).collect();
        match due[self.kernel.choose(due.len())] {
            0 => self.run_due_task(),
            1 => self.links.deliver(&mut self.kernel, &mut self.replicas, |replicas, route, message| {
                self.invariants.on_arrival(now, replicas, route, message);
            }),
            _ => self.run_due_timer(),
        }
    }

    /// Runs a tick of one of the shards whose timers are due.
    fn run_due_timer(&mut self) {
        let timers = self.replicas.machines().flat_map(Machine::timers);
        let due: Vec<_> = timers.filter(|(_, at)| *at <= self.kernel.now()).collect();
        let ((k, shard), _) = due[self.kernel.choose(due.len())];
        self.run_tick(k, shard);
    }

    fn run_due_task(&mut self) {
        match self.kernel.take_due().unwrap_or(Task::Nothing) {
            Task::Nothing => {}
            Task::Dial { from, to } => self.links.dial(&mut self.kernel, &mut self.replicas, from, to),
            Task::PacketSent { from, to } => self.links.end_packet(&mut self.kernel, from, to),
            Task::CloseHalfOpen { link } => {
                self.links.close_half_open(&mut self.kernel, &mut self.replicas, link);
            }
            Task::Process { k, incarnation, .. } if !self.is_up(k) || self.incarnation(k) != incarnation => {}
            Task::Process { k, work: Work::Tick { shard }, .. } => self.run_tick(k, shard),
            // A step of a simulated disk thread would end the process before its last frames have arrived.
            Task::Process { k, .. } if self.replicas[k].machine.has_crashed() => {}
            task @ Task::Process { k, work: Work::Synced, .. } => {
                if let Some(held) = self.probe.as_mut().and_then(|probe| probe.held_logs.get_mut(&k)) {
                    return *held = Some(task);
                }
                self.end_sync(k);
            }
            Task::Process { k, work, .. } => {
                self.in_process(k, |process, host| process.run(host, work));
                if matches!(work, Work::Merge) {
                    self.note_durable(k);
                }
            }
        }
    }

    fn end_sync(&mut self, k: usize) {
        self.in_process(k, |process, host| process.log.end_batch(host));
        self.note_durable(k);
        self.in_process(k, Process::continue_after_sync);
        self.note_durable(k);
    }

    fn note_durable(&mut self, k: usize) {
        let durable = self.in_process(k, |process, host| process.log.take_durable(host));
        for (shard, through) in durable.unwrap_or_default() {
            self.invariants.on_durable((k, shard), through);
        }
    }

    fn run_tick(&mut self, k: usize, shard: usize) {
        let (now, epoch) = (self.kernel.now(), self.replicas.topology_of((k, shard)).epoch());
        let out = self.in_process(k, |process, host| process.run_tick(host, shard));
        let Some(mut out) = out.flatten() else { return };
        self.invariants.check_effects(now, &self.replicas, &self.links, ((k, shard), epoch), &out);
        let records = std::mem::take(&mut self.replicas[k].running_mut().counts.step_records);
        self.invariants.check_step(now, &self.replicas, k, records);
        self.find_changes(k);
        self.probe.iter_mut().for_each(|probe| probe.note(k, &out));
        self.apply_effects(k, shard, &mut out);
        let machine = &mut self.replicas[k].machine;
        machine.crash_now();
        if machine.disk().is_powered_off() {
            // The crash is handled a little later, so that its last frames arrive, as in a real network.
            machine.stop_ticks();
            self.kernel.at(now + DETECTION_DELAY, machine.task(Work::Tick { shard }));
        }
    }

    /// Carries out the effects of a tick: first frames, then the log. It stops at a crash.
    fn apply_effects(&mut self, k: usize, shard: usize, out: &mut Effects) {
        self.links.send_frames(&mut self.kernel, (k, shard), out);
        if self.replicas[k].machine.crash_after(Moment::Frames) {
            return;
        }
        self.in_process(k, |process, host| process.append_to_log(host, shard, out));
        if !self.is_up(k) {
            return;
        }
        let slow_after = self.probe.as_ref().map_or(spec::SLOW_AFTER, |probe| probe.setup.slow_after);
        self.invariants.check_slow_requests(self.kernel.now(), slow_after, out);
        out.answers.extend(self.replicas[k].running_mut().start_queues.take_refusals());
        self.replicas[k].running_mut().counts.answered += (out.answers.len() + out.unanswered.len()) as u64;
        for (origin, response) in out.answers.drain(..) {
            self.clients.respond(&mut self.kernel, origin, Some(response));
        }
        out.unanswered.drain(..).for_each(|origin| self.clients.respond(&mut self.kernel, origin, None));
        self.in_process(k, |process, host| process.run_hint_commands(host, shard, out));
        if !self.is_up(k) {
            return;
        }
        for peer in out.redial.drain(..) {
            self.links.dial_now(&mut self.kernel, &self.replicas, (k, shard), peer);
        }
        self.in_process(k, |process, host| process.apply_effects(host, shard, out));
        for link in out.close.drain(..) {
            self.links.close(&mut self.kernel, &mut self.replicas, link, (k, shard));
        }
    }

    fn host(&mut self, k: usize) -> (Option<&mut Process>, Host<'_>) {
        let Cluster { replicas, kernel, storage, incidents, .. } = self;
        let (process, machine) = replicas[k].split();
        (process, Host { machine, kernel, storage, incidents, exit: None })
    }

    /// Calls `work` if replica `k` runs, and then stops the replica if it can't go on.
    fn in_process<R>(&mut self, k: usize, work: impl FnOnce(&mut Process, &mut Host<'_>) -> R) -> Option<R> {
        let (process, mut host) = self.host(k);
        let result = work(process?, &mut host);
        match host.exit {
            Some(Exit::PowerLoss) => {
                self.cut_power(k);
                self.incidents.power_losses.push(k);
            }
            Some(Exit::LoadFailure) => self.kill(k),
            None => {}
        }
        Some(result)
    }

    /// Starts replica `k` from its disk.
    ///
    /// # Panics
    /// On any error of [`Cluster::try_restart`].
    pub fn restart(&mut self, k: usize) {
        self.try_restart(k).expect("the disk is sound");
    }

    /// Starts replica `k` from its disk.
    ///
    /// # Errors
    /// If its disk fails or is corrupt.
    pub fn try_restart(&mut self, k: usize) -> Result<(), DiskError> {
        self.start_replica(k, None)
    }

    /// [`Cluster::restart`] for a replica whose configuration names the running replica `seed`.
    ///
    /// # Panics
    /// As that does, and if the seed gives no report.
    pub fn restart_with_seed(&mut self, k: usize, seed: usize) {
        let AdminReply::Cluster(cluster) = self.admin(seed, Admin::Show) else {
            panic!("n{seed} gives no report")
        };
        let entries = self.active_topology(seed).topology.entries().clone();
        self.start_replica(k, Some(Box::new(SeedReport { cluster: *cluster, entries })))
            .expect("the disk is sound");
    }

    fn start_replica(&mut self, k: usize, seed: Option<Box<SeedReport>>) -> Result<(), DiskError> {
        let machine = &self.replicas[k].machine;
        self.kernel.record(k, 0, "start", [machine.incarnation(), machine.disk().operations()]);
        let (initial, listed) = (self.invariants.topologies().initial(k), self.replicas[k].listed.clone());
        let entry = listed
            .as_ref()
            .and_then(|it| Some(it.keyspace(KeyspaceId::of_name(REUSED_KEYSPACE))?.spec().clone()));
        let entries = self.probe.as_ref().and_then(|probe| probe.entries.get(&k));
        let start = Start {
            spec: &self.spec,
            setup: self.probe.as_ref().map(|probe| &probe.setup),
            entries: entries.map_or(entry.as_slice(), Vec::as_slice),
            membership: self.membership,
            initial: listed.filter(|_| !initial.is_founded()).unwrap_or(initial),
            limits: self.replicas[k].memory_limits(&self.storage),
            storage: &self.storage,
            now: self.now_at(k),
            protocol: self.protocol(k),
            seed,
        };
        self.replicas[k].start(&start)?;
        self.in_process(k, |process, host| {
            let durable = process.log.wal().durable_lsn().get();
            host.kernel.record(k, 0, "started", [process.generation.0, durable]);
            process.files.wake(host);
            process.hints.start(host);
        });
        self.invariants.on_started(self.kernel.now(), &self.replicas, k);
        self.find_changes(k);
        self.links.dial_all(&mut self.kernel, &self.replicas, k);
        Ok(())
    }

    /// Gives the configuration of node `k` an entry for [`REUSED_KEYSPACE`], from its next start on.
    pub(crate) fn configure(&mut self, k: usize, kind: KeyspaceKind) {
        let mut founders = self.spec.clone().with_nodes(self.spec.nodes - self.membership.spares);
        let (name, n) = (REUSED_KEYSPACE.to_owned(), founders.nodes.min(3));
        founders.keyspaces.push(KeyspaceSpec { name, kind, n, ..KeyspaceSpec::default() });
        let listed = self.links.datacenters.first_topology(self.topology().ring().seed(), &founders);
        self.replicas[k].listed = Some(Arc::new(listed.expect("the plan was checked")));
    }

    /// Starts one more node, which is no member yet, and returns its number.
    pub(crate) fn start_spare(&mut self, streams: Streams) -> usize {
        (self.spec.nodes, self.changes) = (self.spec.nodes + 1, None);
        self.replicas.add(streams, &self.spec);
        self.set_capacity(self.links.capacity);
        self.restart(self.spec.nodes);
        self.spec.nodes
    }

    /// SIGKILL: the process ends, but the data that it has written stays.
    pub fn kill(&mut self, k: usize) {
        self.kernel.record(k, 0, "kill", [0, 0]);
        self.replicas[k].stop(SimIo::kill);
        self.links.reset(&mut self.kernel, &mut self.replicas, k);
    }

    /// The machine loses power: unsynced data is lost, kept or torn.
    pub fn cut_power(&mut self, k: usize) {
        self.kernel.record(k, 0, "power cut", [0, 0]);
        self.replicas[k].stop(SimIo::cut_power);
        self.links.reset(&mut self.kernel, &mut self.replicas, k);
    }

    /// SIGSTOP: it handles no events, but its links stay.
    pub fn pause(&mut self, k: usize) {
        self.kernel.record(k, 0, "pause", [0, 0]);
        self.replicas[k].machine.pause();
    }

    /// SIGCONT: it handles the events that have arrived meanwhile.
    pub fn resume(&mut self, k: usize) {
        self.kernel.record(k, 0, "resume", [0, 0]);
        self.replicas[k].machine.resume(&mut self.kernel);
        self.in_process(k, |process, host| process.log.begin_batch(host));
    }

    /// Sets the number of shards of replica `k`, which must be down.
    pub fn set_shards(&mut self, k: usize, shards: usize) {
        self.replicas[k].machine.set_shards(shards);
    }

    /// Sets the error of the wall clock of node `k`.
    pub fn set_clock(&mut self, k: usize, error: ClockError) {
        self.replicas[k].machine.wall.set(self.kernel.now(), error);
    }

    /// Checks that node `k`, which has started, has kept its promises.
    #[doc(hidden)]
    pub fn check_promises(&mut self, k: usize) {
        self.invariants.check_promises(self.kernel.now(), &self.replicas, k);
    }

    /// Tells the invariants that node `k` has lost its promises and its topology with its disk.
    #[doc(hidden)]
    pub fn on_disk_lost(&mut self, k: usize) {
        self.invariants.on_disk_lost(k);
    }

    /// Records all later events and messages for [`Cluster::take_events`].
    pub fn record_events(&mut self) {
        self.kernel.trace.keep();
        self.links.record_messages();
    }

    /// The events and messages since the last call.
    pub fn take_events(&mut self) -> (Vec<TraceEvent>, Vec<MessageEvent>) {
        (self.kernel.trace.take(), self.links.take_messages())
    }

    /// Records all later changes for [`Cluster::take_changes`].
    pub(crate) fn record_changes(&mut self) {
        self.changes = Some(Box::default());
    }

    /// The changes since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<(Mono, Change)> {
        self.changes.as_mut().map(|changes| changes.take()).unwrap_or_default()
    }

    /// Tracks the copies of `key` in keyspace number `space`, if changes are recorded.
    pub(crate) fn track(&mut self, space: usize, key: &str) {
        let partition = self.partition_of(key.as_bytes()).0;
        if let Some(changes) = &mut self.changes {
            changes.track(self.kernel.now(), &self.spec, space, key, partition);
        }
    }

    /// Compares replica `k`, which runs, with its last recorded state, if changes are recorded.
    fn find_changes(&mut self, k: usize) {
        let Some(mut changes) = self.changes.take() else { return };
        changes.compare_copies(self.kernel.now(), k, |space, key| self.copy_in(space, k, key));
        changes.compare_hints(self.kernel.now(), &self.replicas, k);
        self.changes = Some(changes);
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (now, trace) = (self.kernel.now(), self.trace().hash());
        f.debug_struct("Cluster").field("now", &now).field("trace", &trace).finish_non_exhaustive()
    }
}

/// The id of node `k`.
pub fn node_id(k: usize) -> NodeId {
    fn of_number(k: usize) -> NodeId {
        NodeId::of_name(&format!("n{k}"))
    }
    // The invariants ask for these in every tick.
    static FIRST: LazyLock<[NodeId; 16]> = LazyLock::new(|| std::array::from_fn(of_number));
    FIRST.get(k).copied().unwrap_or_else(|| of_number(k))
}
