//! A whole cluster in one thread on a virtual clock: the production `node`, `store`, `wal` and `wire` code over the
//! memory transport's network and simulated disks, from one seed.
//!
//! Invariants:
//! - everything happens in [`Cluster::step`], in the order of virtual time and then of the seed;
//! - everything random comes from the seed, so the same seed gives the same [`Cluster::trace`];
//! - every message is encoded, sent as bytes and decoded, and every disk write goes through the log's own code;
//! - a shard works in ticks as in production: all events that have arrived, then the end of the tick, then its effects.

mod backups;
mod changes;
pub mod client;
mod contents;
mod counts;
mod crash_points;
mod disk_space;
mod disks;
mod inspect;
mod invariants;
mod links;
mod members;
mod network;
mod replica;
mod spec;
mod storage;
mod tasks;
mod ticks;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_node::{LinkId, Topology};
use quorate_transport::memory::{Endpoint, LinkFaults, Network};
use quorate_types::{BucketId, KeyspaceId, Mono, NodeId, Now, PARTITIONS, PartitionId};
use quorate_wire::Response;

use crate::clocks::ClockError;
#[doc(hidden)]
pub use crate::deprecated::cluster::*;
pub use crate::history::ReadRepairPolicy;
use crate::kernel::{Kernel, Trace, TraceEvent};
use crate::observe::MessageEvent;
use crate::random::Streams;
use changes::Changes;
pub use client::{ClientResponse, WriteResult};
pub(crate) use contents::Contents;
pub use crash_points::Moment;
pub use disk_space::Remedy;
pub use disks::DiskImage;
pub(crate) use disks::is_run;
pub(crate) use inspect::counter_names;
use invariants::Invariants;
use links::Links;
pub use members::Membership;
pub(crate) use members::listed;
use replica::SimReplica;
pub(crate) use spec::REPAIR_INTERVAL_MS;
pub use spec::{ClusterSpec, KeyspaceSpec, Tuning};
pub(crate) use storage::DiskEvent;
pub use storage::Storage;
use tasks::Task;

/// A simulated cluster with its network and clock.
pub struct Cluster {
    spec: ClusterSpec,
    membership: Membership,
    storage: Storage,
    /// All topologies that nodes have had, by epoch.
    topologies: BTreeMap<u64, Arc<Topology>>,
    kernel: Kernel<Task>,
    replicas: Vec<SimReplica>,
    links: Links,
    network: Network,
    answers: BTreeMap<(u64, u64), Response>,
    /// All responses since the last [`Cluster::take_responses`].
    responses: Vec<ClientResponse>,
    /// Nodes that lost power at a planned operation or point.
    power_losses: Vec<usize>,
    /// Nodes whose log has failed.
    log_failures: Vec<usize>,
    /// Losses that nodes have found on their disks.
    disk_events: Vec<(usize, DiskEvent)>,
    /// All values that were logged, by hash, so that inspection never reads a disk.
    values: BTreeMap<u64, Bytes>,
    /// How often each directed link is cut.
    cut: BTreeMap<(usize, usize), usize>,
    /// Directed links on which messages are held back.
    clogged: BTreeSet<(usize, usize)>,
    /// Nodes to which others do not connect yet: see [`Cluster::hide`].
    unseen: BTreeSet<usize>,
    invariants: Invariants,
    /// The number of requests of the cluster's own client.
    numbers: u64,
    /// The messages since the last [`Cluster::take_events`], if they are recorded.
    messages: Option<Vec<MessageEvent>>,
    /// The changes of copies and hints, if they are recorded.
    changes: Option<Box<Changes>>,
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
        let founders = membership.founders(&spec);
        spec.check().and(founders.check()).expect("a specification that was checked");
        let listed = listed(seed, &founders);
        let streams = Streams::new(seed);
        let mut cluster = Cluster {
            membership,
            storage: Storage::default(),
            topologies: BTreeMap::from([(listed.epoch(), Arc::new(listed))]),
            kernel: Kernel::new(streams, spec.order, Mono(1_000_000_000)),
            replicas: (1..=spec.nodes).map(|k| SimReplica::new(k, streams, &spec)).collect(),
            links: Links::default(),
            network: Network::new(streams.number("network", &[]), faults),
            answers: BTreeMap::new(),
            responses: Vec::new(),
            power_losses: Vec::new(),
            log_failures: Vec::new(),
            disk_events: Vec::new(),
            values: BTreeMap::new(),
            cut: BTreeMap::new(),
            clogged: BTreeSet::new(),
            unseen: BTreeSet::new(),
            invariants: Invariants::default(),
            numbers: 0,
            messages: None,
            changes: None,
            spec,
        };
        for nodes in [1..=founders.nodes, founders.nodes + 1..=cluster.spec.nodes] {
            if !nodes.is_empty() {
                nodes.for_each(|k| cluster.restart(k));
                cluster.run_for(Duration::from_secs(3));
            }
        }
        cluster
    }

    /// Its specification.
    pub fn spec(&self) -> &ClusterSpec {
        &self.spec
    }

    /// The time, with the right wall clock.
    pub fn now(&self) -> Now {
        let mono = self.kernel.now();
        Now { mono, wall_ms: crate::clocks::WallClock::default().wall_ms(mono) }
    }

    /// The time at node `k`, whose wall clock may be wrong.
    pub fn now_at(&self, k: usize) -> Now {
        let mono = self.kernel.now();
        Now { mono, wall_ms: self.replicas[k - 1].wall.wall_ms(mono) }
    }

    /// Sets the error of the wall clock of node `k`.
    pub fn set_clock(&mut self, k: usize, error: ClockError) {
        let now = self.kernel.now();
        self.replica(k).wall.set(now, error);
    }

    /// The trace so far.
    pub fn trace(&self) -> &Trace {
        &self.kernel.trace
    }

    /// Records all later events and messages for [`Cluster::take_events`].
    pub fn record_events(&mut self) {
        self.kernel.trace.keep();
        self.messages = Some(Vec::new());
    }

    /// The events and messages since the last call.
    pub fn take_events(&mut self) -> (Vec<TraceEvent>, Vec<MessageEvent>) {
        (self.kernel.trace.take(), self.messages.as_mut().map(std::mem::take).unwrap_or_default())
    }

    /// The first keyspace.
    pub fn keyspace(&self) -> KeyspaceId {
        self.spec.keyspaces[0].id()
    }

    /// The replicas of `key` in keyspace number `space`, in the order of the ring, as node numbers from 1.
    pub fn replicas_in(&self, space: usize, key: &[u8]) -> Vec<usize> {
        self.topology().replicas(self.bucket_of(space, key)).iter().map(|id| self.number_of(*id)).collect()
    }

    /// The partition of `key`.
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.topology().ring().token(key).partition()
    }

    /// The replicas of `key` in the first keyspace.
    pub fn replicas_of(&self, key: &[u8]) -> Vec<usize> {
        self.replicas_in(0, key)
    }

    /// Whether all nodes run, and every bucket has the same digest on all its replicas, which equals the recomputed
    /// one.
    pub fn converged(&self) -> bool {
        self.replicas.iter().all(SimReplica::is_up)
            && self
                .spec
                .keyspaces
                .iter()
                .all(|space| (0..PARTITIONS as u16).map(PartitionId).all(|at| self.agrees(space.id(), at)))
    }

    fn agrees(&self, keyspace: KeyspaceId, partition: PartitionId) -> bool {
        let owners = self.topology().replicas(BucketId { keyspace, partition });
        let mut digests =
            owners.iter().flat_map(|id| self.replicas[self.number_of(*id) - 1].digests(keyspace, partition));
        let first = digests.next();
        digests.all(|digest| Some(digest) == first)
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
            cluster.responses.is_empty()
                && cluster.power_losses.is_empty()
                && cluster.log_failures.is_empty()
                && cluster.disk_events.is_empty()
        };
        while self.kernel.now() < until && quiet(self) {
            self.step();
        }
    }

    /// Advances the time to the next event, and runs that event.
    pub fn step(&mut self) {
        let next = [self.kernel.next_at(), self.network.next_at(), self.next_timer()];
        let Some(at) = next.iter().flatten().min() else { return };
        self.kernel.advance_to(*at);
        let now = self.kernel.now();
        let due: Vec<usize> = (0..3).filter(|i| next[*i].is_some_and(|at| at <= now)).collect();
        match due[self.kernel.choose(due.len())] {
            0 => {
                if let Some(action) = self.kernel.take_due() {
                    self.run_task(action);
                }
            }
            1 => {
                if let Some(delivery) = self.network.poll(now) {
                    self.deliver(delivery.to, &delivery.frame);
                }
            }
            _ => self.run_due_timer(),
        }
    }

    fn next_timer(&self) -> Option<Mono> {
        self.replicas.iter().filter_map(SimReplica::next_timer).min()
    }

    /// Runs a tick of one of the shards whose timers are due.
    fn run_due_timer(&mut self) {
        let now = self.kernel.now();
        let due: Vec<(usize, usize)> = (1..=self.spec.nodes)
            .flat_map(|k| self.replicas[k - 1].shards_due(now).map(move |shard| (k, shard)))
            .collect();
        let (k, shard) = due[self.kernel.choose(due.len())];
        self.run_tick(k, self.replicas[k - 1].incarnation, shard);
    }

    fn run_task(&mut self, action: Task) {
        match action {
            Task::Nothing => {}
            Task::Tick { k, incarnation, shard } => self.run_tick(k, incarnation, shard),
            Task::Dial { from, to } => self.dial(from, to),
            Task::Synced { k, incarnation } => self.log_synced(k, incarnation),
            Task::Checkpoint { k, incarnation } => self.continue_checkpoint(k, incarnation),
            Task::Merge { k, incarnation } => self.continue_merge(k, incarnation),
            Task::CheckSpace { k, incarnation } => self.on_space_check(k, incarnation),
            Task::Interval { k, incarnation } => self.on_interval(k, incarnation),
            Task::Fetch { k, incarnation, shard, number } => self.end_fetch(k, incarnation, shard, number),
            Task::SaveTopology { k, incarnation } => self.save_topology(k, incarnation),
            Task::HintsSynced { k, incarnation, target } => self.sync_hints(k, incarnation, target),
            Task::CloseHalfOpen { link } => self.close_half_open(link),
        }
    }

    /// Adds an event to the trace.
    fn record(&mut self, node: usize, shard: usize, what: &'static str, detail: [u64; 2]) {
        let at = self.kernel.now();
        self.kernel.trace.add(TraceEvent { at, node, shard, what, detail });
    }

    /// The number of a node, from 1.
    fn number_of(&self, id: NodeId) -> usize {
        (1..=self.spec.nodes).find(|k| node_id(*k) == id).expect("a node of the cluster")
    }

    fn replica(&mut self, k: usize) -> &mut SimReplica {
        &mut self.replicas[k - 1]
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
    NodeId::of_name(&format!("n{k}"))
}

/// The network's address of a shard.
fn endpoint(k: usize, shard: usize) -> Endpoint {
    Endpoint { node: node_id(k), port: shard as u64 }
}

/// A frame with the id of its link in front, because the simulated network has no connections.
fn with_link(link: LinkId, frame: &[u8]) -> Bytes {
    let mut bytes = link.0.to_be_bytes().to_vec();
    bytes.extend_from_slice(frame);
    bytes.into()
}
