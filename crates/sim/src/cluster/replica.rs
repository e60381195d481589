//! A replica: its disk, clock, log, hint logs and shards.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use quorate_node::{
    AgreementStart, Effects, Event, HintBacklog, LineageGuard, Shard, ShardConfig, Topology, TopologyState,
};
use quorate_store::disk::{self, DiskSpace, Identity, OpenOptions, RecoveryReport};
use quorate_store::hints::HintLogs;
use quorate_store::{DiskError, MemoryLimits, Store};
use quorate_types::{BucketId, ClusterId, Generation, KeyspaceId, Mono, NodeId, Now, PartitionId};
use quorate_wal::testkit::SimIo;
use quorate_wal::{Io, Lsn, Maintenance, Options, Underway, Wal};

use super::counts::Counts;
use super::crash_points::Points;
use super::storage::RunFiles;
use super::{Cluster, ClusterSpec, Membership, node_id};
use crate::clocks::WallClock;
use crate::random::{Stream, Streams};

pub(super) const DIR: &str = "/data";

/// A replica, running or not.
pub(super) struct SimReplica {
    pub id: NodeId,
    pub generation: Generation,
    /// The number of its starts.
    pub incarnation: u64,
    /// Shards now, or at its next start.
    pub shards: usize,
    pub wall: WallClock,
    pub disk: SimIo,
    /// No sync ends before this.
    pub stalled_until: Mono,
    /// The last durable LSN when it last stopped.
    pub durable_at_stop: Lsn,
    pub points: Points,
    /// Messages in this incarnation that were sent in an earlier incarnation of their sender.
    pub late_messages: u64,
    /// Hint logs that had a torn tail at its last start.
    pub torn_hint_logs: u64,
    /// The recovery report of its last start.
    pub report: Option<RecoveryReport>,
    pub paused: bool,
    pub index_bytes_max: Option<usize>,
    /// The buckets for which it has ever logged anything.
    pub logged_buckets: BTreeSet<BucketId>,
    /// The keyspaces under which it has ever logged a vote.
    pub vote_keyspaces: BTreeSet<KeyspaceId>,
    inboxes: Vec<Inbox>,
    /// For the durations of syncs.
    pub random: Stream,
    pub running: Option<Running>,
}

/// Events for a shard's next tick.
#[derive(Default)]
struct Inbox {
    events: VecDeque<Event>,
    /// Whether a tick is scheduled.
    scheduled: bool,
    /// The shard's next timer.
    timer: Option<Mono>,
}

/// The state of a running process.
pub(super) struct Running {
    /// The batch that is being synced. It must be dropped before the log, which waits for it.
    pub batch: Option<Underway>,
    pub wal: Wal,
    pub shards: Vec<Shard>,
    pub lineage: LineageGuard,
    pub files: RunFiles,
    pub space: Arc<DiskSpace>,
    /// While it loads: all its data, read from a copy of the disk. Only for inspection.
    preview: Option<Store>,
    pub hints: HintLogs,
    /// The state of the agreement on the topology that is being saved.
    pub topology: Option<TopologyState>,
    /// Hints that are not synced yet.
    pub unsynced_hints: Vec<HintAppend>,
    /// For each shard, the appended records that it has not applied yet.
    pub outstanding: Vec<VecDeque<Appended>>,
    /// For each shard, the last sequence number that was reported as durable. It may not have handled that yet.
    pub reported: Vec<u64>,
    pub failed: bool,
    /// Failed syncs of hint logs.
    pub hint_syncs_failed: u64,
    pub counts: Counts,
}

/// The records that one tick appended to the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Appended {
    pub first: Lsn,
    pub last: Lsn,
    /// The sequence number of the last record.
    pub through: u64,
}

/// An appended hint.
#[derive(Clone, Copy, Debug)]
pub(super) struct HintAppend {
    pub target: NodeId,
    pub shard: usize,
    pub refused: bool,
}

impl SimReplica {
    pub fn new(k: usize, streams: Streams, spec: &ClusterSpec) -> SimReplica {
        SimReplica {
            id: node_id(k),
            generation: Generation(0),
            incarnation: 0,
            shards: spec.shards,
            wall: WallClock::default(),
            disk: SimIo::new(streams.number("disk", &[k as u64])),
            stalled_until: Mono(0),
            durable_at_stop: Lsn::ZERO,
            points: Points::new(k, streams, spec),
            late_messages: 0,
            torn_hint_logs: 0,
            report: None,
            paused: false,
            index_bytes_max: None,
            logged_buckets: BTreeSet::new(),
            vote_keyspaces: BTreeSet::new(),
            inboxes: Vec::new(),
            random: streams.stream("sync", &[k as u64]),
            running: None,
        }
    }

    pub fn is_up(&self) -> bool {
        self.running.is_some()
    }

    /// Adds an event to a shard's inbox. Whether a tick must be scheduled for it.
    pub fn enqueue(&mut self, shard: usize, event: Event) -> bool {
        if self.running.is_none() {
            return false;
        }
        let inbox = &mut self.inboxes[shard];
        inbox.events.push_back(event);
        !self.paused && !std::mem::replace(&mut inbox.scheduled, true)
    }

    /// Runs no more ticks after a crash that is not yet handled.
    pub fn stop_ticks(&mut self) {
        for inbox in &mut self.inboxes {
            (inbox.timer, inbox.scheduled) = (None, true);
        }
    }

    /// Drops the unhandled messages of a link.
    pub fn forget_link(&mut self, shard: usize, gone: quorate_node::LinkId) {
        if let Some(inbox) = self.inboxes.get_mut(shard) {
            inbox.events.retain(|event| !matches!(event, Event::Peer { link, .. } if *link == gone));
        }
    }

    /// The next timer of all shards without a scheduled tick.
    pub fn next_timer(&self) -> Option<Mono> {
        if self.paused || self.running.is_none() {
            return None;
        }
        self.inboxes.iter().filter(|inbox| !inbox.scheduled).filter_map(|inbox| inbox.timer).min()
    }

    /// The shards whose timers are due and that have no scheduled tick.
    pub fn shards_due(&self, now: Mono) -> impl Iterator<Item = usize> {
        let runs = !self.paused && self.running.is_some();
        let due = move |inbox: &Inbox| !inbox.scheduled && inbox.timer.is_some_and(|at| at <= now);
        self.inboxes.iter().enumerate().filter(move |(_, inbox)| runs && due(inbox)).map(|(shard, _)| shard)
    }

    /// Runs one tick: handles all events, the timer if it is due, and the end of the tick. False if it is paused or down.
    pub fn run_tick(&mut self, shard: usize, now: Now, out: &mut Effects) -> bool {
        let Some(running) = self.running.as_mut() else { return false };
        let inbox = &mut self.inboxes[shard];
        inbox.scheduled = false;
        if self.paused {
            return false;
        }
        for event in inbox.events.drain(..) {
            running.shards[shard].on_event(now, event, out);
        }
        let machine = &mut running.shards[shard];
        if machine.next_timer().is_some_and(|at| at <= now.mono) {
            machine.on_event(now, Event::Tick, out);
        }
        machine.on_log_durable(running.wal.durable_lsn().get());
        machine.end_tick(now, out);
        inbox.timer = machine.next_timer();
        running.counts.update_queues(machine);
        running.forget_applied(shard);
        running.update_preview(shard);
        true
    }

    /// Its process, which must run.
    pub fn running_mut(&mut self) -> &mut Running {
        self.running.as_mut().expect("the replica runs")
    }

    /// The digest of a bucket that the store maintains, and the one computed from its records.
    pub fn digests(&self, keyspace: KeyspaceId, partition: PartitionId) -> [u128; 2] {
        let running = self.running.as_ref().expect("convergence is judged with all replicas up");
        let store = running.store_of(partition);
        [store.digest(keyspace, partition), store.recomputed_digest(keyspace, partition)].map(|it| it.0)
    }

    fn start(&mut self, start: &Start<'_>) -> Result<(), DiskError> {
        let started = self.with_points(|this| this.open(start));
        self.crash_now();
        // After a crash this returns the error of a disk without power.
        started.unwrap_or_else(|| self.open(start))
    }

    fn open(&mut self, start: &Start<'_>) -> Result<(), DiskError> {
        let &Start { spec, membership, ref initial, limits, is_lazy, now } = start;
        let dir = Path::new(DIR);
        let io: Arc<dyn Io> = Arc::new(self.disk.clone());
        let identity = Identity {
            cluster: ClusterId::of_name("simulated"),
            cluster_name: "simulated".into(),
            node: self.id,
            node_name: self.id.to_string(),
        };
        let space_limits = super::disk_space::limits(spec.tuning.wal_segment_bytes);
        let space = Arc::new(DiskSpace::new(Arc::clone(&io), dir, space_limits));
        let reserve = Arc::clone(&space);
        let wal = Options::new(disk::wal_dir(dir))
            .shrink_segments()
            .make_room(Arc::new(move || reserve.spend_reserve()))
            .segment_bytes(spec.tuning.wal_segment_bytes)
            .record_bytes_max(spec.tuning.record_bytes_max())
            .maintenance(Maintenance::Inline);
        let (disk, spare) = (disk::new_disk_id(&*io)?, disk::new_disk_id(&*io)?);
        let first = AgreementStart::first(self.id, disk, initial, &[]);
        let options = OpenOptions { identity, shards: self.shards, hash_seed: initial.ring().seed(), wal };
        let open =
            || disk::open_lazily(Arc::clone(&io), dir, options.clone(), Some(first.clone()), now.wall_ms);
        let mut opened = space.with_reserve(open)?;
        for store in &mut opened.stores {
            store.set_limits(limits);
            if !is_lazy {
                store.finish_fetches()?;
            }
        }
        let is_loading = opened.stores.iter().any(Store::is_loading);
        let preview = is_loading.then(|| read_copy(&self.disk, options)).transpose()?;
        let hints = space.with_reserve(|| HintLogs::open(Arc::clone(&io), dir, spec.tuning.hints()))?;
        self.report = Some(opened.report);
        (self.late_messages, self.torn_hint_logs) = (0, hints.torn());
        self.generation = opened.generation;
        self.incarnation += 1;
        let topology = opened.topology.expect("the options have one for an empty disk");
        let agreement =
            AgreementStart::new(&topology, opened.report.last_lsn.get(), spare, Some(initial), &[]);
        let agreement = agreement.expect("its checksum is right, so a node wrote it");
        let shard = |(shard, store)| {
            let config = spec.shard_config(self.id, opened.generation, shard, self.shards);
            let config = ShardConfig { membership: membership.config(), ..config };
            Shard::with_agreement(config, &agreement, store, opened.clock_start)
        };
        let shards: Vec<Shard> = opened.stores.into_iter().enumerate().map(shard).collect();
        self.inboxes = shards.iter().map(|s| Inbox { timer: s.next_timer(), ..Inbox::default() }).collect();
        let counts = Counts::new(&hints);
        self.running = Some(Running {
            batch: None,
            wal: opened.wal,
            shards,
            lineage: agreement.lineage_guard(self.id, &self.id.to_string()),
            files: RunFiles::new(opened.checkpoints, Arc::clone(&space)),
            space,
            preview,
            hints,
            topology: None,
            unsynced_hints: Vec::new(),
            outstanding: vec![VecDeque::new(); self.shards],
            reported: vec![0; self.shards],
            failed: false,
            hint_syncs_failed: 0,
            counts,
        });
        Ok(())
    }
}

/// All data on `disk`, read from a copy so that no planned fault is used up.
fn read_copy(disk: &SimIo, options: OpenOptions) -> Result<Store, DiskError> {
    let copy = disk.fork(0);
    copy.kill();
    copy.end_faults();
    let options = OpenOptions { shards: 1, ..options };
    let mut store = disk::open_lazily(Arc::new(copy), Path::new(DIR), options, None, 0)?.stores.remove(0);
    store.finish_fetches().map(|()| store)
}

/// What a replica starts with.
struct Start<'a> {
    spec: &'a ClusterSpec,
    membership: Membership,
    initial: Arc<Topology>,
    limits: MemoryLimits,
    is_lazy: bool,
    now: Now,
}

impl Running {
    /// The store to inspect for a partition, whether it is loaded or not.
    pub fn store_of(&self, partition: PartitionId) -> &Store {
        let own = self.shards[partition.shard(self.shards.len())].store();
        self.preview.as_ref().filter(|_| !own.is_loaded(partition)).unwrap_or(own)
    }

    pub fn is_loading(&self) -> bool {
        self.preview.is_some()
    }

    /// Only a truncation changes a partition that is not loaded.
    fn update_preview(&mut self, shard: usize) {
        let Some(preview) = &mut self.preview else { return };
        for (keyspace, mark) in self.shards[shard].store().truncations() {
            let _ = preview.truncate(keyspace, mark);
        }
        self.preview.take_if(|_| !self.shards.iter().any(|shard| shard.store().is_loading()));
    }

    pub fn backlog(&self, target: NodeId) -> HintBacklog {
        let status = self.hints.status().into_iter().find(|status| status.target == target);
        status.map_or_else(HintBacklog::default, |status| HintBacklog {
            durable: status.durable,
            bytes: status.bytes,
            oldest_wall_ms: status.oldest_wall_ms,
        })
    }
}

impl Cluster {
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
        self.record(
            k,
            0,
            "start",
            [self.replicas[k - 1].incarnation, self.replicas[k - 1].disk.operations()],
        );
        let start = Start {
            spec: &self.spec,
            membership: self.membership,
            initial: self.initial_topology(k),
            limits: self.memory_limits(k),
            is_lazy: self.storage.lazy_start,
            now: self.now_at(k),
        };
        self.replicas[k - 1].start(&start)?;
        self.schedule_interval(k);
        self.schedule_space_check(k, std::time::Duration::ZERO);
        self.report_damaged_hints(k);
        self.check_topology(k, &self.active_topology(k).clone());
        let replica = &self.replicas[k - 1];
        let running = replica.running.as_ref().expect("just started");
        let found: Vec<_> = running.hints.targets().into_iter().map(|t| (t, running.backlog(t))).collect();
        self.record(k, 0, "started", [replica.generation.0, running.wal.durable_lsn().get()]);
        self.invariants.logged.on_started(k);
        for (target, backlog) in found {
            self.feed_all(k, &Event::HintsFound { target, backlog });
        }
        self.find_changes(k);
        self.dial_all(k);
        Ok(())
    }

    /// [`Cluster::hide`] and [`Cluster::restart`].
    pub fn restart_unseen(&mut self, k: usize) {
        self.hide(k);
        self.restart(k);
    }

    /// Other nodes do not connect to replica `k`, which is down, before it has connected to one and sent a request.
    pub fn hide(&mut self, k: usize) {
        self.unseen.insert(k);
    }

    /// SIGKILL: the process ends, but the data that it has written stays.
    pub fn kill(&mut self, k: usize) {
        self.record(k, 0, "kill", [0, 0]);
        self.stop(k, SimIo::kill);
    }

    /// The machine loses power: unsynced data is lost, kept or torn.
    pub fn cut_power(&mut self, k: usize) {
        self.record(k, 0, "power cut", [0, 0]);
        self.stop(k, SimIo::cut_power);
    }

    fn stop(&mut self, k: usize, how: impl FnOnce(&SimIo)) {
        let replica = self.replica(k);
        // The disk first, so that the end of the process has no effects on it.
        replica.disk.power_off();
        if let Some(running) = replica.running.take() {
            replica.durable_at_stop = running.wal.durable_lsn();
        }
        how(&replica.disk);
        replica.paused = false;
        replica.inboxes.clear();
        self.reset_links(k);
    }

    /// SIGSTOP: it handles no events, but its links stay.
    pub fn pause(&mut self, k: usize) {
        self.record(k, 0, "pause", [0, 0]);
        self.replica(k).paused = true;
    }

    /// SIGCONT: it handles the events that have arrived meanwhile.
    pub fn resume(&mut self, k: usize) {
        self.record(k, 0, "resume", [0, 0]);
        let now = self.kernel.now();
        let replica = &mut self.replicas[k - 1];
        replica.paused = false;
        let incarnation = replica.incarnation;
        for (shard, inbox) in replica.inboxes.iter_mut().enumerate() {
            if !inbox.events.is_empty() && !std::mem::replace(&mut inbox.scheduled, true) {
                self.kernel.at(now, super::Task::Tick { k, incarnation, shard });
            }
        }
        self.begin_batch(k);
    }
}
