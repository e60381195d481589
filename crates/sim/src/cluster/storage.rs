//! The work on a replica's runs: checkpoints, merges, the scrub, and reads for its shards.
//!
//! Each is a chain of tasks with other events in between, as the threads of a server are.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quorate_node::Event;
use quorate_store::disk::{Checkpoints, DiskSpace, MergeStep, Merger, Scrub, lock_checkpoints};
use quorate_store::{Changes, DiskError, Fetch, MemoryLimits};
use serde::{Deserialize, Serialize};

use super::replica::Running;
use super::{Cluster, Remedy, Task};

/// How long after a failure or during a pause a task is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The runs are sampled for dead entries after one in so many checkpoints.
const SAMPLE_ONE_IN: u64 = 4;
/// The bytes of a step of the scrub.
const SCRUB_BYTES: u64 = 16 << 10;

/// How the replicas use memory and disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Storage {
    /// `checkpoint_interval`; `None`: only checkpoints that are planned or needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkpoint_interval_ms: Option<u64>,
    /// `scrub_interval`. The scrub takes one step in each checkpoint interval.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scrub_interval_ms: Option<u64>,
    /// A shard with more memory evicts values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes_max: Option<usize>,
    /// A shard with so many changes waits for a checkpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes_bytes_max: Option<usize>,
    /// The longest time of a read of values or of a partition.
    pub read_us_most: u64,
    /// Whether a replica serves before its partitions are loaded, as in production. Runs are faster without.
    pub lazy_start: bool,
    /// Replicas watch their disk space. At the end of a run, data fills their disks and is given up in this way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_disks: Option<Remedy>,
    /// At the end of a run, keys fill the memory of the replicas and are given up in this way. Not with `full_disks`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_memory: Option<Remedy>,
    /// Bits of the hint logs of this node flip, just before or after each of its restarts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotten_hints: Option<usize>,
}

impl Default for Storage {
    fn default() -> Storage {
        Storage {
            checkpoint_interval_ms: None,
            scrub_interval_ms: None,
            memory_bytes_max: None,
            changes_bytes_max: None,
            read_us_most: 100,
            lazy_start: true,
            full_disks: None,
            full_memory: None,
            rotten_hints: None,
        }
    }
}

impl Storage {
    pub(crate) fn is_default(&self) -> bool {
        *self == Storage::default()
    }
}

/// The state of that work in a running replica.
pub(super) struct RunFiles {
    checkpoints: Mutex<Checkpoints>,
    is_checkpointing: bool,
    /// Of the last attempt.
    pub checkpoint_failure: Option<DiskError>,
    /// The buffers of the last checkpoint.
    spare: Vec<Changes>,
    merger: Merger,
    is_merging: bool,
    scrub: Scrub,
    /// The reads that have begun, by number.
    fetches: BTreeMap<u64, Fetch>,
    fetches_begun: u64,
}

impl RunFiles {
    pub fn new(checkpoints: Checkpoints, space: Arc<DiskSpace>) -> RunFiles {
        RunFiles {
            checkpoints: Mutex::new(checkpoints),
            is_checkpointing: false,
            checkpoint_failure: None,
            spare: Vec::new(),
            merger: Merger::eager().with_space(space),
            is_merging: false,
            scrub: Scrub::default(),
            fetches: BTreeMap::new(),
            fetches_begun: 0,
        }
    }

    pub fn find_waste(&mut self) {
        self.merger.find_waste(&self.checkpoints);
    }

    pub fn checkpoints(&self) -> MutexGuard<'_, Checkpoints> {
        lock_checkpoints(&self.checkpoints)
    }
}

/// What a step of a checkpoint has done.
#[derive(Clone, Copy)]
enum CheckpointStep {
    /// It has taken the changes of this shard.
    Taken(usize),
    Published,
}

impl Running {
    fn checkpoint_step(&mut self) -> Result<CheckpointStep, DiskError> {
        let next = self.files.checkpoints().added();
        if next == self.shards.len() {
            let written = self.space.with_reserve(|| self.files.checkpoints().write(&self.wal));
            self.files.checkpoint_failure = written.as_ref().err().cloned();
            (self.files.spare, self.files.is_checkpointing) = (written?, false);
            return Ok(CheckpointStep::Published);
        }
        let (applied, ceiling) = (self.applied_through(next), self.shards[next].clock_ceiling());
        let changes = self.shards[next].take_changes(self.files.spare.pop().unwrap_or_default());
        self.files.checkpoints().add(changes, applied, ceiling);
        Ok(CheckpointStep::Taken(next))
    }
}

impl Cluster {
    /// Sets how all replicas use memory and disk from now on.
    pub fn set_storage(&mut self, storage: Storage) {
        let watched_space = self.watches_space();
        let had_interval = std::mem::replace(&mut self.storage, storage).checkpoint_interval_ms.is_some();
        for k in 1..=self.spec.nodes {
            self.apply_memory_limits(k);
            if !watched_space {
                self.schedule_space_check(k, Duration::ZERO);
            }
            if !had_interval {
                self.schedule_interval(k);
            }
        }
    }

    /// Sets the size at which the index of a shard of replica `k` is full, also after a restart; `None`: unlimited.
    pub fn set_index_bytes_max(&mut self, k: usize, bytes: Option<usize>) {
        self.replica(k).index_bytes_max = bytes;
        self.apply_memory_limits(k);
    }

    /// The memory that the keys take in the fullest shard of replica `k`, which runs.
    pub(crate) fn key_bytes(&self, k: usize) -> usize {
        self.running(k).shards.iter().map(|shard| shard.fullness().key_bytes as usize).max().unwrap_or(0)
    }

    pub(super) fn memory_limits(&self, k: usize) -> MemoryLimits {
        MemoryLimits {
            bytes_max: self.storage.memory_bytes_max.unwrap_or(usize::MAX),
            index_bytes_max: self.replicas[k - 1].index_bytes_max.unwrap_or(usize::MAX),
            changes_bytes_max: self.storage.changes_bytes_max.unwrap_or(usize::MAX),
        }
    }

    fn apply_memory_limits(&mut self, k: usize) {
        let limits = self.memory_limits(k);
        let shards = self.replica(k).running.iter_mut().flat_map(|running| &mut running.shards);
        shards.for_each(|shard| shard.set_memory_limits(limits));
    }

    /// Writes a whole checkpoint of replica `k`, which must run, at once.
    ///
    /// # Panics
    /// If the disk fails.
    pub fn checkpoint(&mut self, k: usize) {
        // One that has begun may lack the last changes.
        for _ in 0..=u8::from(self.running(k).files.is_checkpointing) {
            self.replica(k).running_mut().files.is_checkpointing = true;
            while self.running(k).files.is_checkpointing {
                let step = self.replica(k).running_mut().checkpoint_step().expect("a checkpoint is written");
                self.on_checkpoint_step(k, step);
            }
        }
    }

    /// Begins a checkpoint of replica `k`, unless one is being written.
    pub fn begin_checkpoint(&mut self, k: usize) {
        let replica = &mut self.replicas[k - 1];
        let Some(running) = &mut replica.running else { return };
        if !std::mem::replace(&mut running.files.is_checkpointing, true) {
            self.kernel.at(self.kernel.now(), Task::Checkpoint { k, incarnation: replica.incarnation });
        }
    }

    /// Takes the changes of the next shard, or writes all. After a failure it writes the same changes again.
    pub(super) fn continue_checkpoint(&mut self, k: usize, incarnation: u64) {
        let task = Task::Checkpoint { k, incarnation };
        if !self.may_work(k, incarnation, task) || !self.running(k).files.is_checkpointing {
            return;
        }
        match self.on_disk(k, Running::checkpoint_step) {
            None => {}
            Some(Err(_)) => self.kernel.at(self.kernel.now() + RETRY_AFTER, task),
            Some(Ok(step)) => {
                self.on_checkpoint_step(k, step);
                if self.running(k).files.is_checkpointing {
                    self.after_slice(task);
                } else {
                    self.check_space(k);
                }
            }
        }
    }

    fn on_checkpoint_step(&mut self, k: usize, step: CheckpointStep) {
        if let CheckpointStep::Taken(shard) = step {
            // Writes may have waited for this.
            return self.feed(k, shard, Event::Tick);
        }
        self.announce_runs(k);
        let replica = self.replica(k);
        if replica.random.one_in(SAMPLE_ONE_IN) {
            replica.running_mut().files.find_waste();
        }
        self.begin_merges(k);
    }

    pub(super) fn begin_merges(&mut self, k: usize) {
        if !std::mem::replace(&mut self.replica(k).running_mut().files.is_merging, true) {
            self.after_slice(Task::Merge { k, incarnation: self.incarnation(k) });
        }
    }

    /// After a failure, merges go on with the next checkpoint.
    pub(super) fn continue_merge(&mut self, k: usize, incarnation: u64) {
        let (task, bytes_max) = (Task::Merge { k, incarnation }, 4 * self.spec.tuning.slice_bytes as u64);
        if !self.may_work(k, incarnation, task) {
            return;
        }
        match self.on_disk(k, |Running { files, .. }| files.merger.step(&files.checkpoints, bytes_max)) {
            None => {}
            Some(Ok(MergeStep::Continued)) => self.after_slice(task),
            Some(Ok(MergeStep::Published)) => {
                self.announce_runs(k);
                self.after_slice(task);
            }
            Some(Ok(MergeStep::Idle) | Err(_)) => self.replica(k).running_mut().files.is_merging = false,
        }
    }

    fn announce_runs(&mut self, k: usize) {
        let runs = self.running(k).files.checkpoints().runs().clone();
        self.feed_all(k, &Event::Runs(Box::new(runs)));
    }

    pub(super) fn schedule_interval(&mut self, k: usize) {
        let Some(ms) = self.storage.checkpoint_interval_ms else { return };
        let task = Task::Interval { k, incarnation: self.incarnation(k) };
        self.kernel.at(self.kernel.now() + Duration::from_millis(ms), task);
    }

    /// Begins a checkpoint if anything has changed or is damaged, and takes a step of the scrub.
    pub(super) fn on_interval(&mut self, k: usize, incarnation: u64) {
        if !self.may_work(k, incarnation, Task::Interval { k, incarnation }) {
            return;
        }
        self.schedule_interval(k);
        let has_changes = self.running(k).shards.iter().any(|shard| !shard.store().changes().is_empty());
        if has_changes || self.has_damage(k) {
            self.begin_checkpoint(k);
        }
        if let Some(ms) = self.storage.scrub_interval_ms {
            let time = (self.now_at(k).wall_ms, Duration::from_millis(ms));
            self.on_disk(k, |Running { files, .. }| files.scrub.step(&files.checkpoints, time, SCRUB_BYTES));
        }
    }

    /// Scrubs all runs of replica `k`, which must run, at once.
    pub fn scrub(&mut self, k: usize) {
        let (time, mut scrub) = ((self.now_at(k).wall_ms, Duration::from_millis(2)), Scrub::default());
        let mut step = |running: &mut Running| scrub.step(&running.files.checkpoints, time, u64::MAX);
        while matches!(self.on_disk(k, &mut step), Some(Ok(1..))) {}
    }

    /// Whether a run of replica `k`, which must run, is known to be damaged.
    pub fn has_damage(&self, k: usize) -> bool {
        self.running(k).files.checkpoints().runs().has_damage()
    }

    pub(super) fn begin_fetch(&mut self, k: usize, shard: usize, fetch: Fetch) {
        let replica = &mut self.replicas[k - 1];
        let takes = Duration::from_micros(1 + replica.random.below(self.storage.read_us_most));
        let (at, incarnation) = ((self.kernel.now() + takes).max(replica.stalled_until), replica.incarnation);
        let files = &mut replica.running_mut().files;
        files.fetches_begun += 1;
        files.fetches.insert(files.fetches_begun, fetch);
        self.kernel.at(at, Task::Fetch { k, incarnation, shard, number: files.fetches_begun });
    }

    /// A partition that can't be loaded ends the process.
    pub(super) fn end_fetch(&mut self, k: usize, incarnation: u64, shard: usize, number: u64) {
        if !self.may_work(k, incarnation, Task::Fetch { k, incarnation, shard, number }) {
            return;
        }
        let read = |running: &mut Running| running.files.fetches.remove(&number).map(Fetch::run);
        let Some(fetched) = self.on_disk(k, read).flatten() else { return };
        if let Some(failure) = fetched.failure() {
            self.disk_events.push((k, DiskEvent::LoadFailed(failure.clone())));
            return self.kill(k);
        }
        self.feed(k, shard, Event::Fetched(Box::new(fetched)));
    }

    /// What has happened to the replicas' data since the last call.
    pub(crate) fn take_disk_events(&mut self) -> Vec<(usize, DiskEvent)> {
        std::mem::take(&mut self.disk_events)
    }

    /// Whether this incarnation of replica `k` runs. If it is paused, `task` is put off.
    pub(super) fn may_work(&mut self, k: usize, incarnation: u64, task: Task) -> bool {
        if !self.is_up(k) || self.incarnation(k) != incarnation {
            return false;
        }
        if self.is_paused(k) {
            self.kernel.at(self.kernel.now() + RETRY_AFTER, task);
        }
        !self.is_paused(k)
    }

    /// Calls `work` with the crash points of replica `k`. `None`: it has lost power.
    pub(super) fn on_disk<R>(&mut self, k: usize, work: impl FnOnce(&mut Running) -> R) -> Option<R> {
        let result = self.replica(k).with_points(|this| work(this.running_mut()));
        self.replica(k).crash_now();
        let is_dark = self.detect_power_loss(k);
        result.filter(|_| !is_dark)
    }

    fn after_slice(&mut self, task: Task) {
        self.kernel.at(self.kernel.now() + Duration::from_micros(self.spec.tuning.slice_us), task);
    }
}

/// A loss that a replica has found on its disk.
#[derive(Clone, Debug)]
pub(crate) enum DiskEvent {
    /// It could not load a partition, and has stopped.
    LoadFailed(DiskError),
    /// It could not read a value.
    ValueLost,
    /// It has removed a record whose value no replica has.
    ValueGivenUp,
    /// It has set a damaged hint log aside.
    HintsSetAside,
}
