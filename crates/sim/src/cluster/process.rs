//! The process of a running replica: the production shards, and the parts that do the work of a server's other threads.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_node::{
    AgreementStart, Effects, Event, LineageGuard, Queue, Shard, ShardConfig, Topology, TopologyState,
};
use quorate_store::disk::{
    self, DiskSpace, Identity, Merger, OpenOptions, RecoveryReport, SpaceLimits, publish_topology,
};
use quorate_store::hints::HintLogs;
use quorate_store::{Compactor, DiskError, Eraser, Erasures, LostValue, MemoryLimits, Store, record_digest};
use quorate_types::{
    AsOf, BucketId, CausalContext, ClusterId, Generation, KeyspaceId, Mono, NodeId, Now, PartitionId,
    RangeCount, Siblings, Timestamp,
};
use quorate_wal::testkit::SimIo;
use quorate_wal::{Io, Maintenance, Options, SyncPolicy};
use quorate_wire::{KeyspaceSpec, SeedReport};

use super::disk_threads::SharedDisk;
use super::executions::Executions;
use super::hint_writer::HintWriter;
use super::log_writer::LogWriter;
use super::machine::{DIR, DiskEvent, Host, Machine};
use super::probe::Setup;
use super::run_files::RunFiles;
use super::start_queues::StartQueues;
use super::tasks::Work;
use super::{ClusterSpec, Membership, Storage};
use crate::interpreter::ListScripts;

/// How long after a failure the state of the agreement is saved again.
const SAVE_AGAIN_AFTER: Duration = Duration::from_millis(20);
/// How long work is put off during a pause.
const PAUSED_FOR: Duration = Duration::from_millis(100);
/// The disk space that a replica holds back. It is smaller than that of a server.
pub(crate) const RESERVE_BYTES: u64 = 512 << 10;

/// Far fewer than on a real node, so that a few dozen keys give a partition many slices.
const SLICE_RECORDS: usize = 4;

pub(crate) struct Process {
    pub log: LogWriter,
    shards: Vec<Shard>,
    pub start_queues: StartQueues,
    pub lineage: LineageGuard,
    pub disk: SharedDisk,
    pub files: RunFiles,
    /// The steps of threads that wait for the sync of the log.
    blocked: Vec<Work>,
    /// While it loads: all data of each shard, read from a copy of the disk. Only for inspection.
    preview: Option<Vec<Store>>,
    pub hints: HintWriter,
    executions: Executions,
    /// The state of the agreement on the topology that is being saved.
    topology: Option<TopologyState>,
    pub generation: Generation,
    pub counts: Counts,
}

/// What the simulator counts from outside the shards, for the checker to compare.
#[derive(Default)]
pub(crate) struct Counts {
    /// Requests passed to the shards.
    pub requests: u64,
    /// Requests that they answered, or reported as not to be answered.
    pub answered: u64,
    /// The largest depth of each queue at the end of a tick.
    pub queues: BTreeMap<&'static str, Queue>,
    /// The most records that one step has examined since this was last reset. A step handles one event, or ends a tick.
    pub step_records: u64,
}

/// What a replica starts with.
pub(crate) struct Start<'a> {
    pub spec: &'a ClusterSpec,
    pub setup: Option<&'a Setup>,
    /// The `[[keyspace]]` entries of its configuration.
    pub entries: &'a [KeyspaceSpec],
    pub membership: Membership,
    pub initial: Arc<Topology>,
    pub limits: MemoryLimits,
    pub storage: &'a Storage,
    pub now: Now,
    /// The newest protocol of its release.
    pub protocol: u16,
    /// The answer of a node that its configuration names.
    pub seed: Option<Box<SeedReport>>,
}

impl Start<'_> {
    fn log_options(&self, space: Arc<DiskSpace>) -> Options {
        Options::new(disk::wal_dir(Path::new(DIR)))
            .shrink_segments()
            .make_room(Arc::new(move || space.spend_reserve()))
            .segment_bytes(self.spec.tuning.wal_segment_bytes)
            .record_bytes_max(self.spec.tuning.record_bytes_max())
            .sync(if self.storage.skips_atomic_syncs { SyncPolicy::Os } else { SyncPolicy::Always })
            .maintenance(Maintenance::Inline)
    }

    fn shard_config(&self, node: NodeId, generation: Generation, shard: usize, shards: usize) -> ShardConfig {
        let &Start { spec, setup, membership, storage, .. } = self;
        let mut config = spec.shard_config(node, generation, shard, shards);
        if let Some(bytes) = storage.runner_cache_bytes {
            config.limits.serial_cache_bytes_max = bytes;
        }
        config.syncs_atomic = !storage.skips_atomic_syncs;
        if storage.light_checkpoint_interval_ms.is_some() {
            config.clock = config.clock.with_early_idling();
        }
        let config = setup.map(|setup| setup.shard_config(&config)).unwrap_or(config);
        ShardConfig { membership: membership.config(storage), ..config }
    }
}

impl Process {
    /// Recovers from the disk of `machine`.
    pub fn open(machine: &Machine, start: &Start<'_>) -> Result<(Process, RecoveryReport), DiskError> {
        let &Start { spec, entries, ref initial, limits, storage, now, .. } = start;
        let (dir, node, shards) = (Path::new(DIR), machine.id(), machine.shards());
        let io: Arc<dyn Io> = Arc::new(machine.disk().clone());
        let identity = Identity {
            cluster: ClusterId::of_name("simulated"),
            cluster_name: "simulated".into(),
            node,
            node_name: node.to_string(),
        };
        let mut space_limits = SpaceLimits::new(spec.tuning.wal_segment_bytes, 0);
        (space_limits.reserve_bytes, space_limits.margin_bytes) = (RESERVE_BYTES, RESERVE_BYTES / 2);
        let space = Arc::new(DiskSpace::new(Arc::clone(&io), dir, space_limits));
        let wal = start.log_options(Arc::clone(&space));
        let (disk, spare) = (disk::new_disk_id(&*io)?, disk::new_disk_id(&*io)?);
        let first = AgreementStart::first(node, disk, initial, entries);
        let options = OpenOptions { identity, shards, hash_seed: initial.ring().seed(), wal };
        let open =
            || disk::open_lazily(Arc::clone(&io), dir, options.clone(), Some(first.clone()), now.wall_ms);
        let mut opened = space.with_reserve(open)?;
        for store in &mut opened.stores {
            store.set_limits(limits);
            store.set_slice_records(SLICE_RECORDS);
            if !storage.lazy_start {
                store.finish_fetches()?;
            }
        }
        let is_loading = opened.stores.iter().any(Store::is_loading);
        let preview = is_loading.then(|| read_copy(machine.disk(), options)).transpose()?;
        let hints =
            space.retry_if_full(&opened.wal, || HintLogs::open(Arc::clone(&io), dir, spec.tuning.hints()))?;
        let (topology, ends) = (opened.topology.expect("it is asked for"), opened.checkpoints.log_ends());
        let agreement = AgreementStart::new(&topology, ends.clone(), spare, Some(initial), entries);
        let mut agreement =
            agreement.expect("its checksum is right, so a node wrote it").with_seed(start.seed.clone());
        agreement.protocol_max = start.protocol;
        let shard = |(shard, store)| {
            let config = start.shard_config(node, opened.generation, shard, shards);
            let mut shard = Shard::with_agreement(config, &agreement, store, opened.clock_start);
            shard.set_interpreter(Box::new(ListScripts));
            shard
        };
        let erasures = Erasures::default();
        let merger = Merger::eager().with_space(Arc::clone(&space));
        let compactor = Compactor::new(merger, Eraser::open(io, dir, node, now, &erasures), now.mono);
        let process = Process {
            shards: opened.stores.into_iter().enumerate().map(shard).collect(),
            start_queues: StartQueues::new(node, shards),
            log: LogWriter::new(opened.wal.clone(), shards),
            lineage: agreement.lineage_guard(node, &node.to_string()),
            disk: SharedDisk { wal: opened.wal, space, erasures },
            files: RunFiles::new(opened.checkpoints, compactor, shards, now.mono),
            blocked: Vec::new(),
            preview,
            hints: HintWriter::new(hints, shards),
            executions: Executions::default(),
            topology: None,
            generation: opened.generation,
            counts: Counts::default(),
        };
        Ok((process, opened.report))
    }

    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    pub fn shards_mut(&mut self) -> &mut [Shard] {
        &mut self.shards
    }

    /// Lets a shard handle its events, its timer if that is due, and the end of the tick. Returns the effects, unless the
    /// process is paused or has lost power.
    pub fn run_tick(&mut self, host: &mut Host<'_>, index: usize) -> Option<Effects> {
        if host.detect_power_loss() {
            return None;
        }
        let losses = |shard: &Shard| (shard.store().lost_values().len(), shard.counters().values_given_up);
        let (now, before) = (host.now(), losses(&self.shards[index]));
        let out = host.machine.with_points(|machine| self.handle_events(machine, index, now)).flatten();
        let after = losses(&self.shards[index]);
        if after.0 > before.0 {
            host.report(DiskEvent::ValueLost);
        }
        if after.1 > before.1 {
            host.report(DiskEvent::ValueGivenUp);
        }
        if out.is_none() {
            host.detect_power_loss();
        } else {
            host.machine.schedule_tick(host.kernel, index, Duration::ZERO);
        }
        out
    }

    fn handle_events(&mut self, machine: &mut Machine, index: usize, now: Now) -> Option<Effects> {
        let (shard, mut out) = (&mut self.shards[index], Effects::new());
        let events = machine.begin_tick(now.mono, index)?;
        let before = shard.store().records_examined();
        let (mut examined, most) = (before, &mut self.counts.step_records);
        let mut end_step = |shard: &Shard| {
            let earlier = std::mem::replace(&mut examined, shard.store().records_examined());
            *most = (examined - earlier).max(*most);
        };
        let more = self.start_queues.run((index, now.mono), events, |event| {
            shard.on_event(now, event, &mut out);
            end_step(shard);
        });
        machine.add_to_tick(index, more);
        if shard.next_timer().is_some_and(|at| at <= now.mono) {
            shard.on_event(now, Event::Tick, &mut out);
            end_step(shard);
        }
        shard.on_log_durable(self.log.wal().durable_lsn().get());
        shard.end_tick(now, &mut out);
        end_step(shard);
        machine.add_records_to_tick(now.mono, index, examined - before);
        let queue_timer = self.start_queues.end_tick((index, now.mono), &out);
        machine.set_timer(index, shard.next_timer().into_iter().chain(queue_timer).min());
        for queue in shard.queues() {
            let fullest = self.counts.queues.entry(queue.limit).or_insert(queue);
            fullest.depth = fullest.depth.max(queue.depth);
        }
        self.log.forget_applied(index, shard.applied_through());
        self.update_preview(index);
        Some(out)
    }

    /// Appends the records of a tick, and starts their sync unless the shard defers it.
    pub fn append_to_log(&mut self, host: &mut Host<'_>, shard: usize, out: &Effects) {
        self.log.append(host, shard, out);
        if !self.shards[shard].is_sync_deferred() {
            self.log.request_sync(host, shard);
        }
    }

    pub fn run_hint_commands(&mut self, host: &mut Host<'_>, shard: usize, out: &mut Effects) {
        for command in out.hints.drain(..) {
            self.hints.take(host, &self.disk, shard, command);
            if host.detect_power_loss() {
                return;
            }
        }
    }

    /// Carries out the effects of a tick on the other shards, the topology file, the runs and the thread of large runs.
    pub fn apply_effects(&mut self, host: &mut Host<'_>, shard: usize, out: &mut Effects) {
        for (recipient, message) in out.cross_shard.drain(..) {
            for other in recipient.among(self.shards.len(), shard) {
                host.feed(other, Event::CrossShard { shard, message: Box::new(message.clone()) });
            }
        }
        if let Some(state) = out.topology.take() {
            let takes = host.sync_time();
            if self.topology.replace(state).is_none() {
                host.schedule(takes, Work::SaveTopology);
            }
        }
        out.fetches.drain(..).for_each(|fetch| self.files.begin_fetch(host, shard, fetch));
        out.snapshots.drain(..).for_each(|order| self.files.begin_snapshot(host, shard, order));
        out.executions.drain(..).for_each(|run| self.executions.begin(host, shard, run));
        if self.shards[shard].store().needs_checkpoint() {
            self.files.hurry_checkpoint(host);
        }
    }

    /// Does work that is due. A sync ends during a pause too; the work on runs is put off.
    pub fn run(&mut self, host: &mut Host<'_>, work: Work) {
        match work {
            Work::Tick { .. } | Work::Synced => unreachable!("the cluster runs {work:?} to check its result"),
            Work::SaveTopology => self.save_topology(host),
            Work::Hints if self.hints.is_syncing() => self.hints.step(host, &self.disk),
            _ if host.machine.is_paused() => host.schedule(PAUSED_FOR, work),
            _ if self.waits_for_sync(work) => self.blocked.push(work),
            Work::Hints => self.hints.step(host, &self.disk),
            Work::Merge => self.files.step_merges(host, &self.disk),
            Work::Fetch { shard, number } => self.files.end_fetch(host, shard, number),
            Work::Executed { shard, number } => self.executions.end(host, shard, number),
            Work::Checkpoint => {
                self.files.step_checkpoints(host, &self.disk, &mut self.shards, &self.log);
                if host.exit.is_none() && host.storage.watches_space() {
                    // Records may have waited for a segment.
                    self.log.begin_batch(host);
                }
            }
        }
    }

    /// Whether the step could block on the batch that is being synced. A checkpoint syncs the log up to its replay point, and an erasure
    /// begins a new segment.
    pub fn waits_for_sync(&self, work: Work) -> bool {
        let marks = self.log.marks();
        self.log.is_syncing()
            && match work {
                Work::Checkpoint => marks.committed > marks.durable,
                Work::Merge => self.disk.erasures.is_in_progress(),
                _ => false,
            }
    }

    /// Takes the steps that have waited for a sync, and begins the next batch.
    pub fn continue_after_sync(&mut self, host: &mut Host<'_>) {
        for work in std::mem::take(&mut self.blocked) {
            if host.exit.is_none() {
                self.run(host, work);
            }
        }
        if host.exit.is_none() && !host.machine.is_paused() {
            self.log.begin_batch(host);
        }
    }

    /// A state is reported as saved only when it is durable. After a crash before that, the disk has it or the previous one.
    fn save_topology(&mut self, host: &mut Host<'_>) {
        let Some(state) = self.topology.take() else { return };
        let publish = || publish_topology(host.machine.disk(), Path::new(DIR), &state.payload);
        match self.disk.space.retry_if_full(self.log.wal(), publish) {
            _ if host.detect_power_loss() => {}
            Ok(()) => host.feed(0, Event::TopologySaved { number: state.number }),
            Err(_) => {
                self.topology = Some(state);
                host.schedule(SAVE_AGAIN_AFTER, Work::SaveTopology);
            }
        }
    }

    pub fn checkpoint(&mut self, host: &mut Host<'_>) {
        self.files.checkpoint(host, &self.disk, &mut self.shards, &self.log);
    }

    /// Does what `kvctl lost give-up` does. Returns the values of `lost` that it has given up.
    pub fn give_up(&mut self, host: &mut Host<'_>, mut lost: Vec<LostValue>) -> Vec<LostValue> {
        lost.retain(|lost| self.shards.iter_mut().any(|shard| shard.give_up_only_copy(lost)));
        if !lost.is_empty() {
            self.files.begin_checkpoint(host);
        }
        lost
    }

    pub fn set_memory_limits(&mut self, limits: MemoryLimits) {
        self.shards.iter_mut().for_each(|shard| shard.set_memory_limits(limits));
    }

    /// Whether it has yet to pull some partition onto a new or outdated disk.
    pub(crate) fn is_refilling(&self) -> bool {
        self.shards.iter().any(|shard| shard.incomplete_partitions().next().is_some())
    }

    /// Whether no record waits for the log.
    pub(crate) fn is_log_idle(&self) -> bool {
        self.shards.iter().all(Shard::has_applied_log) && self.log.is_synced()
    }

    /// Whether the stores have exactly what the log says.
    pub fn has_applied_log(&self) -> bool {
        let has_all_values = self.shards.iter().all(|shard| shard.counters().values_given_up == 0);
        !self.log.has_failed() && self.is_log_idle() && has_all_values
    }

    /// The store to inspect for a partition, whether it is loaded or not.
    pub fn store_of(&self, partition: PartitionId) -> &Store {
        let shard = partition.shard(self.shards.len());
        let own = self.shards[shard].store();
        self.preview.as_ref().filter(|_| !own.is_loaded(partition)).map_or(own, |stores| &stores[shard])
    }

    pub fn executes_slowly_after(&self, time: Mono) -> bool {
        self.executions.slow_until > time
    }

    pub fn is_loading(&self) -> bool {
        self.preview.is_some()
    }

    /// Only a truncation changes a partition that is not loaded.
    fn update_preview(&mut self, shard: usize) {
        let Some(preview) = &mut self.preview else { return };
        for (keyspace, mark) in self.shards[shard].store().truncations() {
            let _ = preview[shard].truncate(keyspace, mark);
        }
        self.preview.take_if(|_| !self.shards.iter().any(|shard| shard.store().is_loading()));
    }

    /// The digest of a bucket that the store maintains, and the one computed from its records.
    pub fn digests(&self, keyspace: KeyspaceId, partition: PartitionId) -> [u128; 2] {
        let store = self.store_of(partition);
        [store.digest(keyspace, partition), store.recomputed_digest(keyspace, partition)].map(|it| it.0)
    }

    /// The digest of what a replay must reproduce of a bucket. It may apply a truncation earlier than the shard did, and then
    /// lacks the dots of truncated siblings. A purge that came before the truncation then also drops the expiries that it has left.
    pub fn replayed_digest(
        &self,
        spec: &ClusterSpec,
        machine: &Machine,
        BucketId { keyspace, partition }: BucketId,
    ) -> u128 {
        let store = self.store_of(partition);
        let has_siblings = spec.keyspaces.iter().any(|space| space.has_siblings() && space.id() == keyspace);
        let purged = store.purged(keyspace, partition);
        if store.truncation(keyspace).is_none() || !has_siblings && purged == Timestamp(0) {
            return store.digest(keyspace, partition).0;
        }
        if !has_siblings {
            let as_of = AsOf::stamped(Timestamp(u64::MAX), purged);
            return store.recomputed_outline(BucketId { keyspace, partition }, as_of, RangeCount::WHOLE)[0].0;
        }
        let digests = store.records_of(keyspace, partition).map(|(key, held)| {
            let record = machine.evicted.record(held);
            // A record on disk loses its truncated siblings only when it is fetched.
            let values = Siblings::of(record.view()).visible(0, store.truncation(keyspace)).values;
            let visible = Siblings { values, context: CausalContext::default() };
            record_digest(key, visible.into_record(record.version).view())
        });
        digests.fold(0, u128::wrapping_add)
    }
}

/// All data on `disk`, read from a copy so that no planned fault is used up.
fn read_copy(disk: &SimIo, options: OpenOptions) -> Result<Vec<Store>, DiskError> {
    let copy = disk.fork(0);
    copy.kill();
    copy.end_faults();
    let mut stores = disk::open_lazily(Arc::new(copy), Path::new(DIR), options, None, 0)?.stores;
    stores.iter_mut().try_for_each(Store::finish_fetches).map(|()| stores)
}
