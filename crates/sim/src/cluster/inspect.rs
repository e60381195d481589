//! What a test can read of a cluster: its topology, and the copies, hints and counters of its replicas. Reading never
//! changes the trace.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::Counters;
use quorate_node::{ActiveTopology, NodeCounters, Queue, Topology};
use quorate_store::disk::RecoveryReport;
use quorate_store::{Held, LostValue};
use quorate_transport::memory::NetworkStatistics;
use quorate_types::failpoints::Point;
use quorate_types::{
    BucketId, Hits, KeyVote, KeyspaceId, Mono, NodeId, Now, PartitionId, Record, RecordRef, Timestamp,
    Version,
};
use quorate_wal::testkit::SimIo;
use quorate_wire::MemberState;
use xxhash_rust::xxh3::xxh3_64;

use super::disks::{DiskImage, files};
use super::invariants::Invariants;
use super::machine::Machine;
use super::process::{Counts, Process};
use super::replica::Replica;
use super::{Cluster, ClusterSpec, node_id};
use crate::history::{
    BucketDigests, HintCounts, NetworkCounts, NodeState, QueueDepth, RequestCounts, StateTime,
};
use crate::kernel::Trace;

/// Counters of the simulator.
const HINT_SYNCS_FAILED: &str = "hint syncs failed";
const LATE_MESSAGES: &str = "messages of a former life";

/// The names of all [`Cluster::counters`].
pub(crate) fn counter_names() -> impl Iterator<Item = &'static str> {
    let shards = NodeCounters::DESCRIPTIONS.iter().chain(Counters::DESCRIPTIONS).map(|(name, _)| *name);
    shards.chain(Hits::default().entries().map(|(name, _)| name)).chain([HINT_SYNCS_FAILED, LATE_MESSAGES])
}

/// The digest, seal and purge of each bucket that is in use, votes included.
pub(crate) type Contents = BTreeMap<BucketId, (u128, Timestamp, Timestamp)>;

impl Cluster {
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
        Now { mono, wall_ms: self.replicas[k].machine.wall.wall_ms(mono) }
    }

    /// The trace so far.
    pub fn trace(&self) -> &Trace {
        &self.kernel.trace
    }

    /// The violations so far.
    pub fn violations(&self) -> &[String] {
        self.invariants.violations()
    }

    pub(crate) fn invariants(&self) -> &Invariants {
        &self.invariants
    }

    /// The newest protocol of node `k`.
    pub(crate) fn protocol(&self, k: usize) -> u16 {
        let own = self.links.protocols.get(&k).copied();
        own.unwrap_or(self.spec.tuning.protocol).max(quorate_wire::PROTOCOL_MIN)
    }

    pub(crate) fn number_of(&self, node: NodeId) -> usize {
        self.replicas.number_of(node)
    }

    pub(crate) fn replica(&self, k: usize) -> &Replica {
        &self.replicas[k]
    }

    /// The newest topology that any node has had.
    pub fn topology(&self) -> &Arc<Topology> {
        self.invariants.topologies().newest()
    }

    /// The present topology of replica `k`, which must run, and its incomplete copies, from its shard 0.
    pub fn active_topology(&self, k: usize) -> &ActiveTopology {
        self.replicas[k].shards()[0].active_topology()
    }

    /// The first keyspace.
    pub fn keyspace(&self) -> KeyspaceId {
        self.spec.keyspaces[0].id()
    }

    /// The index and the id of the serial keyspace, which must exist.
    pub(crate) fn serial_keyspace(&self) -> (usize, KeyspaceId) {
        let space = self.spec.serial_space().expect("the plan has a serial keyspace");
        (space, self.spec.keyspaces[space].id())
    }

    /// The replicas of `key` in keyspace number `space`, in the order of the ring, as node numbers from 1.
    pub fn replicas_in(&self, space: usize, key: &[u8]) -> Vec<usize> {
        let replicas = self.topology().replicas(self.bucket_of(space, key));
        replicas.iter().map(|node| self.number_of(*node)).collect()
    }

    /// The replicas of `key` in the first keyspace.
    pub fn replicas_of(&self, key: &[u8]) -> Vec<usize> {
        self.replicas_in(0, key)
    }

    /// The partition of `key`.
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.topology().ring().token(key).partition()
    }

    pub(crate) fn bucket_of(&self, space: usize, key: &[u8]) -> BucketId {
        BucketId { keyspace: self.spec.keyspaces[space].id(), partition: self.partition_of(key) }
    }

    /// Whether all nodes run, and every bucket has the same digest on all its replicas, which equals the recomputed
    /// one.
    pub fn converged(&self) -> bool {
        let agrees = |keyspace| PartitionId::all().all(|partition| self.agrees(keyspace, partition));
        (1..=self.spec.nodes).all(|k| self.is_up(k)) && self.spec.keyspaces.iter().all(|it| agrees(it.id()))
    }

    /// The digest that `node` keeps for a bucket, and the one that its records give.
    fn digests_at(&self, node: NodeId, keyspace: KeyspaceId, partition: PartitionId) -> [u128; 2] {
        self.replicas[self.number_of(node)].running().digests(keyspace, partition)
    }

    fn agrees(&self, keyspace: KeyspaceId, partition: PartitionId) -> bool {
        let owners = self.topology().replicas(BucketId { keyspace, partition });
        let mut digests = owners.iter().flat_map(|node| self.digests_at(*node, keyspace, partition));
        let first = digests.next();
        digests.all(|digest| Some(digest) == first)
    }

    /// What keeps the running nodes from having the newest topology, and the members from holding exactly the copies that
    /// belong on them. `None`: nothing.
    pub fn unbalanced(&self) -> Option<String> {
        let topology = self.topology();
        if let Some((id, place)) = topology.misplaced().next() {
            return Some(format!(
                "{} partitions must move, such as {id:?}: {place:?}",
                topology.misplaced().count()
            ));
        }
        if let Some(aside) = topology.aside() {
            return Some(format!("n{} has not returned: {aside:?}", self.number_of(aside.node())));
        }
        (1..=self.spec.nodes).filter(|k| self.is_up(*k)).find_map(|k| {
            let active = self.active_topology(k);
            if active.topology != *topology {
                return Some(format!("n{k} has epoch {} of {}", active.topology.epoch(), topology.epoch()));
            }
            let state = topology.member(node_id(k))?.state;
            let shards = self.replicas[k].shards().iter();
            let surplus: u64 = shards.map(|shard| shard.status(self.now()).surplus_buckets).sum();
            let behind = active.behind.iter().count();
            (state != MemberState::Active || surplus > 0 || behind > 0).then(|| {
                format!("n{k} is {state:?}, has {surplus} surplus buckets, and lacks {behind} partitions")
            })
        })
    }

    /// The members that node `k`, which runs, suspects to have failed.
    pub fn suspected_by(&self, k: usize) -> Vec<usize> {
        let table = self.replicas[k].shards()[0].gossip_table(self.kernel.now());
        let is_suspected = |k: &usize| table.iter().any(|row| row.node == node_id(*k) && row.is_suspected);
        (1..=self.spec.nodes).filter(is_suspected).collect()
    }

    /// Whether replica `k` runs (it may be paused).
    pub fn is_up(&self, k: usize) -> bool {
        self.replicas[k].is_up()
    }

    /// Whether replica `k` is paused.
    pub fn is_paused(&self, k: usize) -> bool {
        self.replicas[k].machine.is_paused()
    }

    /// The number of starts of replica `k`.
    pub fn incarnation(&self, k: usize) -> u64 {
        self.replicas[k].machine.incarnation()
    }

    /// The number of shards of replica `k`, now or at its next start.
    pub fn shards(&self, k: usize) -> usize {
        self.replicas[k].machine.shards()
    }

    /// The recovery report of the last start of replica `k`.
    pub fn report(&self, k: usize) -> Option<RecoveryReport> {
        self.replicas[k].report
    }

    /// The number of hint logs that had a torn tail at the last start of replica `k`.
    pub fn torn_hint_logs(&self, k: usize) -> u64 {
        self.replicas[k].torn_hint_logs
    }

    /// Whether the log of replica `k` has failed.
    pub fn refuses_writes(&self, k: usize) -> bool {
        self.replicas[k].process().is_some_and(|running| running.log.has_failed())
    }

    /// The copy of `key` in the first keyspace at replica `k`, which must run.
    pub fn copy(&self, k: usize, key: &[u8]) -> Option<Record> {
        self.copy_in(0, k, key)
    }

    /// The copy of `key` in keyspace number `space` at replica `k`, which must run.
    pub fn copy_in(&self, space: usize, k: usize, key: &[u8]) -> Option<Record> {
        let token = self.topology().ring().token(key);
        let store = self.replicas[k].running().store_of(token.partition());
        let held = store.held(self.spec.keyspaces[space].id(), token, key)?;
        if held.has_siblings() {
            return Some(self.replicas[k].machine.evicted.record(held));
        }
        let cold = || {
            let value = held.value_hash().and_then(|hash| self.invariants.logged().value(hash));
            let value = value.expect("a value on disk was logged").clone();
            Record { version: held.version(), value: Some(value), expiry: held.expiry() }
        };
        Some(held.resident().map_or_else(cold, RecordRef::to_record))
    }

    /// The value that any replica has logged for a key with `version`.
    pub(crate) fn logged_value(&self, key: &[u8], version: Version) -> Option<Bytes> {
        self.invariants.logged().value_of(self.topology().ring().token(key), version).cloned()
    }

    /// What replica `k`, which runs, holds.
    pub(crate) fn contents(&self, k: usize) -> Contents {
        let process = self.replicas[k].running();
        let all = self.invariants.logged().buckets(k).map(|(&bucket, &has_votes)| {
            let (BucketId { keyspace, partition }, store) = (bucket, process.store_of(bucket.partition));
            let (sealed, purged) = (store.sealed(keyspace, partition), store.purged(keyspace, partition));
            // A promise is applied before it is durable, so it can overtake a purge, and keep a vote that a replay drops.
            let may_differ = purged > Timestamp(0) && has_votes;
            let machine = &self.replicas[k].machine;
            let digest = if may_differ { 0 } else { process.replayed_digest(&self.spec, machine, bucket) };
            (bucket, (digest, sealed, purged))
        });
        all.filter(|(_, state)| *state != (0, Timestamp(0), Timestamp(0))).collect()
    }

    /// Whether replica `k`, which runs, could not read the siblings of a key in `bucket`.
    pub(crate) fn has_lost_siblings(&self, k: usize, bucket: BucketId) -> bool {
        let store = self.replicas[k].running().store_of(bucket.partition);
        store.lost_values().keys().any(|lost| {
            lost.token.partition() == bucket.partition
                && store.has_lost_siblings(bucket.keyspace, lost.token, &lost.key)
        })
    }

    /// How the copy of each other replica compares with one whose value replica `k` has lost; `None`: it can't answer.
    pub(crate) fn other_copies(&self, k: usize, lost: &LostValue) -> Vec<Option<Ordering>> {
        let (keyspace, partition) = (lost.keyspace, lost.token.partition());
        let version = |k| {
            let store = self.replicas[k].running().store_of(partition);
            store.held(keyspace, lost.token, &lost.key).map(Held::version)
        };
        let topology = self.topology();
        let replicas =
            topology.keyspace(keyspace).into_iter().flat_map(|it| it.replica_sets(partition).replicas());
        let others = replicas.filter(|id| !topology.is_lost(*id)).map(|id| self.replicas.number_of(id));
        let compare = |other| {
            (self.is_up(other) && !self.replicas[other].lost_values().contains(lost))
                .then(|| version(other).cmp(&version(k)))
        };
        others.filter(|other| *other != k).map(compare).collect()
    }

    /// Whether a replica of a key waits for a proposal.
    pub fn has_open_promise(&self, space: usize, key: &[u8]) -> bool {
        let (keyspace, token) = (self.spec.keyspaces[space].id(), self.topology().ring().token(key));
        let mut replicas = self.replicas_in(space, key).into_iter().filter(|k| self.is_up(*k));
        let store = |k: usize| self.replicas[k].running().store_of(token.partition());
        replicas.any(|k| store(k).vote(keyspace, token, key).is_some_and(KeyVote::is_open))
    }

    /// Whether replica `k` runs and has partitions that are not loaded yet.
    pub fn is_loading(&self, k: usize) -> bool {
        self.replicas[k].process().is_some_and(Process::is_loading)
    }

    /// Whether a run of replica `k`, which must run, is known to be damaged.
    pub fn has_damage(&self, k: usize) -> bool {
        self.replicas[k].running().files.checkpoints().runs().has_damage()
    }

    /// The disk of replica `k`, on which faults can be planned.
    pub fn disk(&self, k: usize) -> &SimIo {
        self.replicas[k].machine.disk()
    }

    /// Whether the log of replica `k`, which has started, ends before what was durable when it stopped.
    pub fn has_lost_records(&self, k: usize) -> bool {
        self.replicas[k].has_lost_records()
    }

    /// When the last stall of a disk ends.
    pub fn stalled_until(&self) -> Mono {
        self.replicas.machines().map(Machine::stalls_end).max().unwrap_or(Mono(0))
    }

    /// A copy of the disk of replica `k`, which may run.
    pub fn disk_image(&self, k: usize) -> DiskImage {
        DiskImage(files(self.disk(k)).collect())
    }

    /// Whether replica `k` has found its file `starts` damaged.
    pub(crate) fn has_lost_starts(&self, k: usize) -> bool {
        self.disk(k).paths().iter().any(|path| path.ends_with("starts.damaged"))
    }

    /// How often replica `k` reached this point, or took this rare branch.
    pub fn point_count(&self, k: usize, point: Point) -> u64 {
        self.replicas[k].machine.point_count(point)
    }

    /// The number of undelivered hints on disk at replica `k`.
    pub fn hints_at(&self, k: usize) -> u64 {
        self.durable_hints(k).values().sum()
    }

    /// The number of undelivered hints on disk at replica `k`, by target.
    pub fn durable_hints(&self, k: usize) -> BTreeMap<NodeId, u64> {
        self.replicas[k].running().hints.durable()
    }

    /// The number of hints of replica `k` that are not on disk yet.
    pub fn hints_pending(&self, k: usize) -> u64 {
        self.replicas[k].running().shards().iter().map(|shard| shard.status(self.now()).hints_pending).sum()
    }

    /// Whether replica `k` may have lost hints at a start: a flipped bit looks like a torn tail, or a log was unreadable.
    pub(crate) fn may_have_lost_hints(&self, k: usize) -> bool {
        self.storage.rotten_hints == Some(k) || self.disk(k).fired().reads_failed > 0
    }

    /// What is in flight at replica `k`, as text. `None`: nothing, or it is down.
    pub fn in_flight(&self, k: usize) -> Option<String> {
        self.replicas[k].shards().iter().find_map(|shard| {
            let (status, parked) = (shard.status(self.now()), shard.parked());
            let is_idle = status.in_flight.is_idle() && parked == 0;
            let (in_flight, log, hints) = (status.in_flight, status.log_pending, status.hints_pending);
            let lent = shard.lent_bytes();
            let busy = !is_idle || log > 0 || hints > 0 || lent > 0;
            busy.then(|| {
                format!("{in_flight:?}, parked {parked}, log {log}, hints {hints}, bytes lent {lent}")
            })
        })
    }

    /// The nodes that each shard of replica `k` takes for slow.
    #[doc(hidden)]
    pub fn slow_nodes(&self, k: usize) -> Vec<Vec<NodeId>> {
        let shards = self.replicas[k].shards().iter();
        shards.map(|shard| shard.delays().slow_nodes().iter().map(|slow| slow.node).collect()).collect()
    }

    /// The nodes that replica `k` takes for overloaded.
    #[doc(hidden)]
    pub fn overloaded_nodes(&self, k: usize) -> Vec<NodeId> {
        self.replicas[k].shards()[0].delays().overloaded_nodes().collect()
    }

    /// The node that replica `k` ranks first as the runner of a serial keyspace.
    #[doc(hidden)]
    pub fn runner_at(&self, k: usize) -> Option<NodeId> {
        let statuses = self.replicas[k].shards().iter().map(|shard| shard.status(self.now()));
        statuses.flat_map(|status| status.keyspaces.into_values()).find_map(|keyspace| keyspace.runner)
    }

    /// The sums of the counters of all shards of replica `k` since its start.
    pub fn counters(&self, k: usize) -> BTreeMap<&'static str, u64> {
        let mut sum = BTreeMap::new();
        let shards = self.replicas[k].shards().iter();
        for (name, count) in shards.map(|shard| shard.status(self.now())).flat_map(|status| status.counters) {
            *sum.entry(name).or_default() += count;
        }
        let failed = self.replicas[k].process().map_or(0, |running| running.hints.syncs_failed);
        sum.insert(HINT_SYNCS_FAILED, failed);
        sum.insert(LATE_MESSAGES, self.links.late_messages(k));
        sum
    }

    /// The hint counts of the present incarnation of replica `k`, which runs. `None` if they are unknown: after a failure of a
    /// hint log, during a power cut, and if the disk had bad reads, misdirected writes or rotten hints.
    pub fn hint_counts(&self, k: usize, at_ns: u64) -> Option<HintCounts> {
        let hints = &self.replicas[k].running().hints;
        let ((found, taken), status) = (hints.counts()?, hints.logs().status());
        let counters = self.counters(k);
        let count = |name| counters.get(name).copied().unwrap_or(0);
        let disk = self.disk(k);
        let was_correct = disk.fired().reads_stale == 0 && disk.fired().writes_misdirected == 0;
        let is_known = !disk.is_powered_off() && was_correct && !self.may_have_lost_hints(k);
        is_known.then(|| HintCounts {
            at_ns,
            node: node_id(k),
            life: Some(self.incarnation(k)),
            found,
            taken,
            delivered: count("hints_replayed"),
            expired: count("hints_expired"),
            dropped: count("hints_dropped"),
            left: status.iter().map(|log| log.taken).sum(),
            durable: self.hints_at(k),
        })
    }

    /// The request counts of the present incarnation of replica `k`, which runs and has nothing in flight.
    pub fn request_counts(&self, k: usize, at_ns: u64) -> RequestCounts {
        let Counts { requests: taken, answered, .. } = self.replicas[k].running().counts;
        RequestCounts { at_ns, node: node_id(k), taken, answered, under_way: 0 }
    }

    /// The largest depths of the queues of replica `k` in this incarnation.
    pub fn queue_depths(&self, k: usize, at_ns: u64) -> Vec<QueueDepth> {
        let queues = self.replicas[k].running().counts.queues.values();
        let seen = queues.map(|&Queue { limit, depth, bound }| QueueDepth {
            at_ns,
            node: Some(node_id(k)),
            name: limit.to_owned(),
            depth_max: depth,
            bound,
        });
        seen.collect()
    }

    /// How far `datacenter` is behind the writes that replica `k` has coordinated, as that replica reports it.
    pub fn lag(&self, k: usize, datacenter: &str) -> Duration {
        let of_shard = self.replicas[k].shards().iter().filter_map(|shard| {
            let name = self.links.datacenters.name_in(&shard.active_topology().topology, datacenter);
            Some(shard.replication_lag(self.now_at(k)).into_iter().find(|(of, _)| of == name)?.1)
        });
        of_shard.max().unwrap_or_default()
    }

    /// The number of links that replica `k` has dialled or accepted.
    pub fn links_at(&self, k: usize) -> usize {
        self.links.count_at(k)
    }

    /// The counts of the frames from one node to another.
    pub fn link_statistics(&self, from: usize, to: usize) -> NetworkStatistics {
        self.links.network.link_statistics(node_id(from), node_id(to))
    }

    /// The counts of frames.
    pub fn network_statistics(&self) -> NetworkStatistics {
        self.links.network.statistics()
    }

    /// The counts of frames.
    pub fn network_counts(&self, at_ns: u64) -> NetworkCounts {
        let counts = self.links.network.statistics();
        NetworkCounts {
            at_ns,
            sent: counts.sent,
            duplicated: counts.duplicated,
            delivered: counts.delivered,
            dropped: counts.dropped,
            under_way: self.links.network.in_flight(),
            reordered: counts.reordered,
        }
    }

    /// Everything that replica `k` holds in memory.
    pub fn state(&self, k: usize, at_ns: u64, moment: StateTime) -> NodeState {
        let running = self.replicas[k].running();
        let stored: BTreeSet<KeyspaceId> =
            running.shards().iter().flat_map(|shard| shard.store().stats()).map(|(id, _)| id).collect();
        let records = stored
            .into_iter()
            .filter(|id| self.topology().keyspace(id.for_votes()).is_none())
            .flat_map(|keyspace| PartitionId::all().map(move |partition| BucketId { keyspace, partition }))
            .map(|bucket| running.store_of(bucket.partition).records_in(bucket) as u64);
        let mut digests = Vec::new();
        for space in &self.spec.keyspaces {
            for partition in PartitionId::all() {
                let bucket = BucketId { keyspace: space.id(), partition };
                let digest = running.replayed_digest(&self.spec, &self.replicas[k].machine, bucket);
                digests.extend_from_slice(&digest.to_le_bytes());
            }
        }
        let hash = format!("{:016x}", xxh3_64(&digests));
        NodeState { at_ns, node: node_id(k), moment, records: records.sum(), hash }
    }

    /// The digests of all buckets that are not empty, at all their replicas. All nodes must run.
    pub fn buckets(&self, at_ns: u64) -> Vec<BucketDigests> {
        let mut seen = Vec::new();
        for (place, space) in self.spec.keyspaces.iter().enumerate() {
            for partition in PartitionId::all() {
                let owners = self.topology().replicas(BucketId { keyspace: space.id(), partition });
                let digests: Vec<_> = owners
                    .iter()
                    .map(|node| (*node, self.digests_at(*node, space.id(), partition)))
                    .collect();
                if digests.iter().all(|(_, digests)| *digests == [0, 0]) {
                    continue;
                }
                seen.extend(digests.into_iter().map(|(node, [kept, recomputed])| BucketDigests {
                    at_ns,
                    node,
                    keyspace: (place > 0).then(|| space.name.clone()),
                    partition: partition.0,
                    kept: format!("{kept:032x}"),
                    recomputed: format!("{recomputed:032x}"),
                }));
            }
        }
        seen
    }
}
