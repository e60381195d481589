//! What a shard does for its store: reads from disk, the limits of its memory, and its part of a checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_node::{Effects, Shard};
use quorate_store::PendingChanges;
use quorate_types::Mono;
use tracing::error;

use crate::disk::checkpoints::CheckpointRequests;
use crate::disk::readers::Readers;
use crate::inbox::message::{ChangesRequest, TakenChanges};
use crate::logs::key_in_log;
use crate::release_memory::Pace;
use crate::shard::log::ShardLog;
use crate::state::NodeState;
use crate::state::memory_budget::Overhead;
use crate::state::process::resident_bytes;
use crate::state::storage::ShardStorage;

/// How often the memory of the process is measured and that of the store is reported, at most.
const MEASURE_EVERY: Duration = Duration::from_millis(50);
/// How often lost values and stuck intents are logged, and how many of their keys.
const LOG_LOST_EVERY: Duration = Duration::from_secs(30);
const LOGGED_KEYS_MAX: usize = 10;

/// Connects a shard's store with the disk threads and the node's memory budget.
#[derive(Clone)]
pub(crate) struct StoreDriver {
    readers: Arc<Readers>,
    checkpoints: CheckpointRequests,
    /// With so many bytes of changes a checkpoint is requested; `None`: it was.
    early_checkpoint_at: Option<usize>,
    pending: PendingChanges,
    /// A keyspace that becomes ordered later does not count, because then all nodes index at once.
    is_indexing_since_start: bool,
    measure_due: Mono,
    /// The memory that was lent to a large run at the last measurement.
    lent_bytes: u64,
    /// It is measured only while there is no large run.
    overhead: Overhead,
    log_lost_due: Mono,
    log_stuck_due: Mono,
}

impl StoreDriver {
    pub(crate) fn new(readers: Readers, checkpoints: CheckpointRequests, state: &NodeState) -> StoreDriver {
        let (readers, early_checkpoint_at) = (Arc::new(readers), Some(early_checkpoint_at(state)));
        StoreDriver {
            readers,
            checkpoints,
            early_checkpoint_at,
            pending: PendingChanges::default(),
            is_indexing_since_start: true,
            measure_due: Mono(0),
            lent_bytes: 0,
            overhead: Overhead::default(),
            log_lost_due: Mono(0),
            log_stuck_due: Mono(0),
        }
    }

    /// At the beginning of a tick: sets the store's limits by what the process uses. Returns whether that was due.
    #[inline]
    pub(crate) fn measure(&mut self, now: Mono, state: &NodeState, index: usize, shard: &mut Shard) -> bool {
        let lent_bytes = state.storage.lent_bytes.load(Ordering::Relaxed);
        if now < self.measure_due && lent_bytes == self.lent_bytes {
            return false;
        }
        (self.measure_due, self.lent_bytes) = (now + MEASURE_EVERY, lent_bytes);
        self.report(state, index, shard);
        self.set_limits(now, state, shard);
        let lost = shard.store().lost_values();
        if !lost.is_empty() && now >= self.log_lost_due {
            self.log_lost_due = now + LOG_LOST_EVERY;
            let name = |lost: &quorate_store::LostValue| {
                format!("{}/{}", state.info.keyspace_name(lost.keyspace), key_in_log(&lost.key))
            };
            let keys: Vec<String> = lost.keys().take(LOGGED_KEYS_MAX).map(name).collect();
            error!(
                values = lost.len(),
                keys = keys.join(" "),
                "values can't be read from disk: this replica refuses reads of them until another one has supplied them. If \
                 none does, see `kvctl lost list`, and write the keys again or run `kvctl lost give-up`"
            );
        }
        if now >= self.log_stuck_due && shard.stuck_intents(now).next().is_some() {
            self.log_stuck_due = now + LOG_LOST_EVERY;
            let name =
                |(keyspace, key)| format!("{}/{}", state.info.keyspace_name(keyspace), key_in_log(key));
            let keys: Vec<String> = shard.stuck_intents(now).take(LOGGED_KEYS_MAX).map(name).collect();
            tracing::warn!(
                keys = keys.join(" "),
                "keys are in transactions that can't be finished: start the nodes that are down, or overwrite the keys"
            );
        }
        true
    }

    fn set_limits(&mut self, now: Mono, state: &NodeState, shard: &mut Shard) {
        let (storage, budget) = (&state.storage, &state.storage.budget);
        let resident_bytes = resident_bytes().unwrap_or_default();
        // The allocator keeps freed memory for a second. Loading can fill the budget in less time, so it begins to release earlier.
        let release_above = budget.bytes() / if shard.store().is_loading() { 2 } else { 1 };
        if resident_bytes > release_above
            && let Some(release) = state.release_memory
        {
            release(Pace::Quiet);
        }
        let other_bytes = resident_bytes.saturating_sub(storage.store_bytes());
        let run_bytes = if self.lent_bytes == 0 {
            self.overhead.measure(now, other_bytes);
            0
        } else {
            // A run can grow faster than it is measured, so the cache makes room for all of its allowance in advance.
            self.lent_bytes.max(other_bytes.saturating_sub(self.overhead.bytes))
        };
        shard.set_memory_limits(budget.limits(self.overhead, run_bytes));
        let held_bytes = storage.unevictable_bytes() + state.redis_clients.memory_bytes() as u64;
        shard.set_serial_memory(
            budget.serial_work_bytes_max(held_bytes),
            budget.serial_cache_bytes_max(storage.busy_runners()),
        );
    }

    /// At the end of a tick: starts the reads from disk, and requests a checkpoint if the store needs one. Shard 0 also tells all
    /// shards what it has lent.
    #[inline]
    pub(crate) fn carry_out(
        &mut self,
        state: &NodeState,
        index: usize,
        shard: &Shard,
        effects: &mut Effects,
    ) {
        if !effects.fetches.is_empty() {
            self.readers.submit(index, &mut effects.fetches);
        }
        if index == 0 && state.storage.lent_bytes.load(Ordering::Relaxed) != shard.lent_bytes() as u64 {
            state.storage.lent_bytes.store(shard.lent_bytes() as u64, Ordering::Relaxed);
            state.wake_all();
        }
        let (store, changes) = (shard.store(), shard.store().changes());
        if self.pending != PendingChanges::of(store) || (self.is_indexing_since_start && !is_indexing(shard))
        {
            self.report(state, index, shard);
        }
        if self
            .early_checkpoint_at
            .take_if(|bytes| changes.bytes() >= *bytes || store.needs_checkpoint())
            .is_some()
        {
            self.checkpoints.request_early();
        }
    }

    /// Hands the changes to the checkpoint thread.
    pub(crate) fn send_changes(
        &mut self,
        state: &NodeState,
        shard: &mut Shard,
        log: &ShardLog,
        request: ChangesRequest,
    ) {
        let (applied, ceiling) = (log.applied_lsn(shard.applied_through()), shard.clock_ceiling());
        let changes = shard.take_changes(request.spare);
        self.early_checkpoint_at = Some(early_checkpoint_at(state));
        // Fails only if the node is stopped.
        let _ = request.reply.send(TakenChanges { changes, applied, ceiling });
    }

    /// Updates this shard's part of the node's figures.
    pub(crate) fn report(&mut self, state: &NodeState, index: usize, shard: &Shard) {
        let store = shard.store();
        self.pending = PendingChanges::of(store);
        self.is_indexing_since_start = self.is_indexing_since_start && is_indexing(shard);
        let storage = ShardStorage {
            memory: store.memory(),
            ordered_index_bytes: store.ordered_index_bytes() as usize,
            is_indexing_since_start: self.is_indexing_since_start,
            records: store.records() as usize,
            lasting_overhead_bytes: self.overhead.lasting_bytes(),
            fullness: shard.fullness(),
            log_wait: shard.log_wait(),
            pending: self.pending,
            partitions_loading: store.partitions_loading(),
            lost_values: store.lost_values().len(),
            stuck_intents: shard.stuck_intents(state.clock.mono()).count(),
            large_value_bytes: store.large_value_bytes() as usize,
            values_above_small: store.values_above_small() as usize,
            busy_runners: shard.busy_runners(state.clock.mono()),
        };
        state.storage.set_shard(index, storage);
    }
}

/// Whether `shard` can't answer the ranges of some ordered keyspace yet.
fn is_indexing(shard: &Shard) -> bool {
    let mut keyspaces = shard.active_topology().topology.keyspaces();
    keyspaces.any(|keyspace| keyspace.spec().is_ordered() && !shard.store().is_all_indexed(keyspace.id()))
}

/// Half of the changes at which writes wait.
fn early_checkpoint_at(state: &NodeState) -> usize {
    state.storage.budget.limits(Overhead::default(), 0).changes_bytes_max / 2
}
