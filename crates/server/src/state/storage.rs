//! The memory and the runs of a node, as its shards and disk threads last reported them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_node::{Fullness, LogWait};
use quorate_store::disk::Checkpoints;
use quorate_store::{Erasures, MemoryUse, PendingChanges};
use quorate_types::Mono;
use quorate_types::limits::VALUE_BYTES_DEFAULT;
use quorate_wire::SnapshotSummary;
use tokio::sync::watch;

use crate::mutex::Mutex;
use crate::state::clock::wall_ms;
use crate::state::memory_budget::MemoryBudget;
use quorate_config::Config;

/// A node at its limit has room whenever a few keys are purged. That is logged only once it has lasted for this time.
const ROOM_LOGGED_AFTER: Duration = Duration::from_secs(3);

/// The node's memory budget, and the latest figures about its memory and disk.
pub(crate) struct Storage {
    pub(crate) budget: MemoryBudget,
    /// The snapshots as they were last listed, so that a status does not wait for the disk.
    pub(crate) snapshots: watch::Sender<Vec<SnapshotSummary>>,
    /// When the last complete backup began, in wall milliseconds; 0 if this node knows of none.
    pub(crate) last_backup_ms: AtomicU64,
    /// The memory that is lent to a large run of a serial keyspace.
    pub(crate) lent_bytes: AtomicU64,
    pub(crate) erasures: Erasures,
    shards: Vec<Mutex<ShardStorage>>,
    disk: Mutex<DiskStorage>,
    /// Whether the last message about the disk has said that it is slow or hangs.
    is_logged_as_slow: AtomicBool,
    /// When memory was last found full, unless the log has said since that it no longer is.
    full_at: Mutex<Option<Mono>>,
}

/// The part of one shard.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ShardStorage {
    pub(crate) memory: MemoryUse,
    pub(crate) ordered_index_bytes: usize,
    /// Whether it has not yet indexed the keyspaces that were ordered at the start.
    pub(crate) is_indexing_since_start: bool,
    /// Keys and tombstones.
    pub(crate) records: usize,
    /// That of the whole process, as this shard has measured it.
    pub(crate) lasting_overhead_bytes: u64,
    pub(crate) fullness: Fullness,
    pub(crate) log_wait: LogWait,
    pub(crate) pending: PendingChanges,
    pub(crate) partitions_loading: usize,
    pub(crate) lost_values: usize,
    pub(crate) stuck_intents: usize,
    pub(crate) large_value_bytes: usize,
    pub(crate) values_above_small: usize,
    pub(crate) busy_runners: usize,
}

/// The part of the disk threads. Counts are since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskStorage {
    pub(crate) runs: u64,
    pub(crate) run_bytes: u64,
    pub(crate) live_bytes: u64,
    pub(crate) bytes_written: u64,
    pub(crate) bytes_verified: u64,
    pub(crate) has_damage: bool,
    pub(crate) damage_found: u64,
    /// When it ended, and how long it took.
    pub(crate) last_checkpoint: Option<(Instant, Duration)>,
    /// The checkpoints that have failed since then.
    pub(crate) failed_checkpoints: u64,
}

impl Storage {
    pub(crate) fn new(config: &Config, shards: usize) -> Storage {
        let budget = MemoryBudget::of_this_machine(config.limits.memory_bytes_max.0, shards);
        budget.set_serial_work_bytes(config.limits.serial_work_bytes_max.0);
        Storage {
            budget,
            lent_bytes: AtomicU64::new(0),
            snapshots: watch::Sender::default(),
            last_backup_ms: AtomicU64::new(0),
            erasures: Erasures::default(),
            shards: (0..shards).map(|_| Mutex::default()).collect(),
            disk: Mutex::default(),
            is_logged_as_slow: AtomicBool::new(false),
            full_at: Mutex::default(),
        }
    }

    pub(crate) fn set_limits(&self, config: &Config) {
        self.budget.set_configured(config.limits.memory_bytes_max.0);
        self.budget.set_serial_work_bytes(config.limits.serial_work_bytes_max.0);
    }

    pub(crate) fn set_shard(&self, index: usize, storage: ShardStorage) {
        *self.shards[index].lock() = storage;
    }

    /// The age of the last complete backup, if this node knows of one.
    pub(crate) fn last_backup_age_seconds(&self) -> Option<u64> {
        let created_ms = self.last_backup_ms.load(Ordering::Relaxed);
        (created_ms > 0).then(|| wall_ms().saturating_sub(created_ms) / 1_000)
    }

    /// How full each shard is.
    pub(crate) fn fullness(&self) -> Vec<Fullness> {
        self.shards.iter().map(|shard| shard.lock().fullness).collect()
    }

    /// How the disk keeps up with the log, for the shard that it is worst for.
    pub(crate) fn log_wait(&self) -> LogWait {
        let waits = self.shards.iter().map(|shard| shard.lock().log_wait);
        waits
            .max_by_key(|wait| (wait.is_stalled, wait.slow_commit.is_some(), wait.oldest))
            .unwrap_or_default()
    }

    /// Logs when the disk begins or ends to hold up writes, since the status shows that only while it lasts.
    pub(crate) fn log_slow_disk(&self) {
        let wait = self.log_wait();
        let is_slow = wait.is_stalled || wait.slow_commit.is_some();
        match (self.is_logged_as_slow.swap(is_slow, Ordering::Relaxed), is_slow) {
            (false, true) => {
                tracing::warn!(
                    wait_ms = wait.longest().as_millis() as u64,
                    refuses_writes = wait.is_stalled,
                    "the disk is slow or has stalled: check it and its other users"
                );
            }
            (true, false) => tracing::info!("the disk keeps up with writes again"),
            _ => {}
        }
    }

    /// Logs when the node begins and ceases to refuse new keys.
    pub(crate) fn log_full_memory(&self, now: Mono) {
        let shards = self.fullness();
        let mut full_at = self.full_at.lock();
        if !shards.iter().any(|shard| (1..=shard.key_bytes).contains(&shard.key_bytes_max)) {
            if full_at.take_if(|at| now.since(*at) >= ROOM_LOGGED_AFTER).is_some() {
                tracing::info!("there is memory for new keys again");
            }
            return;
        }
        if full_at.replace(now).is_some() {
            return;
        }
        let sum = |of: fn(&Fullness) -> u64| shards.iter().map(of).fold(0, u64::saturating_add);
        let key_bytes = sum(|shard| shard.key_bytes);
        let dead_key_bytes = sum(|shard| shard.dead_key_bytes);
        let cause = if self.budget.is_excessive(self.lasting_overhead_bytes()) {
            "buffers, connections and the program itself leave too little of it. Raise memory_bytes_max, or see `kvctl clients`"
        } else if dead_key_bytes > key_bytes / 4 {
            "deleted and expired keys wait for their purge. `kvctl status` says if something holds it back"
        } else {
            "the keys fill it. Delete keys, raise memory_bytes_max, or add nodes"
        };
        tracing::warn!(
            key_bytes,
            dead_key_bytes,
            key_bytes_max = sum(|shard| shard.key_bytes_max),
            overhead_bytes = self.lasting_overhead_bytes(),
            memory_bytes_max = self.budget.bytes(),
            "memory is full, and new keys are refused: {cause}"
        );
    }

    /// What the process has had outside its stores for some time.
    pub(crate) fn lasting_overhead_bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.lock().lasting_overhead_bytes).max().unwrap_or(0)
    }

    /// The memory of all stores.
    pub(crate) fn store_bytes(&self) -> u64 {
        self.sum(|it| it.memory.index_bytes + it.memory.cache_bytes + it.memory.changes_bytes)
    }

    /// The part of that memory which can't be evicted.
    pub(crate) fn unevictable_bytes(&self) -> u64 {
        self.sum(|it| it.memory.index_bytes + it.memory.changes_bytes)
    }

    /// The partitions that are not loaded yet after the start.
    pub(crate) fn partitions_loading(&self) -> u64 {
        self.sum(|it| it.partitions_loading)
    }

    /// The values that can't be read from disk, and that no other replica has supplied yet.
    pub(crate) fn lost_values(&self) -> u64 {
        self.sum(|it| it.lost_values)
    }

    /// The runners of serial keyspaces that have had requests recently.
    pub(crate) fn busy_runners(&self) -> u64 {
        self.sum(|it| it.busy_runners)
    }

    /// The total size of the values above 1 MiB. It is at least 1 MiB unless all values are small.
    pub(crate) fn large_value_bytes(&self) -> u64 {
        let are_all_small = self.values_above_small() == 0;
        self.sum(|it| it.large_value_bytes).max(if are_all_small { 0 } else { VALUE_BYTES_DEFAULT as u64 })
    }

    pub(crate) fn values_above_small(&self) -> u64 {
        self.sum(|it| it.values_above_small)
    }

    /// The changes that no checkpoint has taken.
    pub(crate) fn pending_changes(&self) -> PendingChanges {
        self.shards.iter().map(|shard| shard.lock().pending).sum()
    }

    pub(crate) fn set_runs(&self, checkpoints: &Checkpoints, config: &Config) {
        let (catalog, mut disk) = (checkpoints.catalog(), self.disk.lock());
        *disk = DiskStorage {
            runs: catalog.runs.len() as u64,
            run_bytes: catalog.bytes(),
            live_bytes: catalog.keyspaces.iter().map(|keyspace| keyspace.totals.bytes).sum(),
            bytes_written: checkpoints.bytes_written(),
            bytes_verified: checkpoints.bytes_verified(wall_ms(), config.checkpoint.scrub_interval),
            has_damage: checkpoints.runs().has_damage(),
            ..*disk
        };
    }

    pub(crate) fn on_checkpoint(&self, took: Duration) {
        let mut disk = self.disk.lock();
        (disk.last_checkpoint, disk.failed_checkpoints) = (Some((Instant::now(), took)), 0);
    }

    pub(crate) fn on_failed_checkpoint(&self) {
        self.disk.lock().failed_checkpoints += 1;
    }

    pub(crate) fn on_damage(&self) {
        self.disk.lock().damage_found += 1;
    }

    pub(crate) fn disk(&self) -> DiskStorage {
        *self.disk.lock()
    }

    /// The total of all shards.
    pub(crate) fn sum(&self, of: impl Fn(&ShardStorage) -> usize) -> u64 {
        self.shards.iter().map(|shard| of(&shard.lock()) as u64).sum()
    }
}
