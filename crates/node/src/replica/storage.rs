//! The store and its log, and the state of their disk. [`room`](super::room) says which records a full disk still takes.

use quorate_store::disk::{DiskRoom, Runs, SpaceLevel};
use quorate_store::{Access, LostValue, MemoryLimits, Page, Store};
use quorate_types::limits::VALUE_BYTES_DEFAULT;
use quorate_types::{
    BucketId, KeyspaceId, Limit, Mono, PageStart, PartitionId, Refusal, crash_point, mutant,
};
use quorate_wire::SyncTime;

use super::deferred_sync::DeferredSync;
use super::log_queue::LogQueue;
use super::log_waits::{LogWait, LogWaits};
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::cross_shard::WriteCounts;
use crate::effects::{Effects, LogBuffer};

/// What the parts of the replica work on. Code outside the replica can change it only through methods.
pub(crate) struct Storage {
    pub(super) store: Store,
    pub(super) log: LogQueue,
    pub(super) waits: LogWaits,
    pub(super) deferred: DeferredSync,
    pub(super) serial_writes: u64,
    /// Whether votes and the writes of serial keyspaces are synced under every policy.
    pub(super) syncs_atomic: bool,
}

/// Why the disk takes no write, and the limit that a refused write has hit.
pub(crate) struct DiskRefusal(Refusal, Option<Limit>);

impl DiskRefusal {
    #[cold]
    pub(crate) fn count(&self, counters: &mut NodeCounters) -> Refusal {
        self.1.inspect(|limit| counters.hits.add(*limit));
        self.0.clone()
    }
}

impl Storage {
    /// Refuses if the log has failed, or the disk has reached `level`.
    #[inline]
    pub(crate) fn check_disk_below(&self, level: SpaceLevel) -> Result<(), Refusal> {
        self.log.check_running()?;
        if self.store.disk_room().level < level { Ok(()) } else { Err(Refusal::DiskFull) }
    }

    /// Refuses a write for which the disk has no room, or is too slow. `has_value` is called only if the disk is full.
    #[inline]
    pub(crate) fn check_disk(
        &self,
        counters: &mut NodeCounters,
        has_value: impl FnOnce() -> bool,
    ) -> Result<(), Refusal> {
        self.disk_refusal(has_value).map_or(Ok(()), |refusal| Err(refusal.count(counters)))
    }

    /// The same without counting a hit of a limit.
    #[inline]
    pub(crate) fn disk_refusal(&self, has_value: impl FnOnce() -> bool) -> Option<DiskRefusal> {
        if let Err(why) = self.check_disk_below(SpaceLevel::Exhausted) {
            Some(DiskRefusal(why, None))
        } else if self.store.disk_room().level == SpaceLevel::Full && has_value() {
            Some(DiskRefusal(Refusal::DiskFull, None))
        } else if self.is_stalled() {
            Some(DiskRefusal(Refusal::DiskStalled, Some(Limit::DiskStall)))
        } else if self.store.exceeds_disk_room(self.log.bytes()) {
            Some(DiskRefusal(Refusal::overloaded(Limit::DiskBacklog), Some(Limit::DiskBacklog)))
        } else {
            None
        }
    }

    /// Refuses a large value unless the disk has four times its size free. The margin of a full disk covers only small ones.
    #[inline]
    pub(crate) fn check_disk_for_value(&self, value: Option<&[u8]>) -> Result<(), Refusal> {
        let bytes = value.map_or(0, <[u8]>::len);
        // The limit of the backlog is an eighth of the free space, so this compares four times the size with that space.
        if bytes > VALUE_BYTES_DEFAULT && bytes / 2 > self.store.disk_room().backlog_bytes_max {
            return Err(Refusal::DiskFull);
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn is_stalled(&self) -> bool {
        mutant!(load::StalledDiskTakesWrites => return false);
        self.waits.is_stalled()
    }

    /// Measures how long records wait for the log, at the end of a tick.
    #[inline]
    pub(crate) fn measure_log_wait(&mut self, now: Mono) {
        if self.log.has_failed() || self.store.disk_room().level == SpaceLevel::Exhausted {
            // Writes are refused for that reason, and the speed of the disk is not what records wait for.
            self.waits = LogWaits::default();
        } else {
            self.waits.measure(now, self.log.durable_through(), self.log.next_sequence() - 1);
        }
    }

    pub(crate) fn write_counts(&self) -> WriteCounts {
        WriteCounts { all: self.log.writes(), serial: self.serial_writes }
    }

    pub(crate) fn log_wait(&self) -> LogWait {
        self.waits.report()
    }

    pub(crate) fn sync_time(&self) -> SyncTime {
        self.waits.sync_time()
    }

    pub(crate) fn set_log_overflow(&mut self, records: usize) {
        self.waits.set_overflow(records);
    }

    /// For a driver that only knows whether the disk is full.
    pub(crate) fn set_disk_level(&mut self, level: SpaceLevel) {
        let mut room = DiskRoom::default();
        room.level = level;
        self.store.set_disk_room(room);
    }

    /// Sets what the node's disk has room for.
    pub(crate) fn set_disk_room(&mut self, room: DiskRoom) {
        self.store.set_disk_room(room);
    }

    /// Refuses if the log has failed, or the disk has no room even for deletions.
    pub(crate) fn check_log(&self) -> Result<(), Refusal> {
        self.check_disk_below(SpaceLevel::Exhausted)
    }

    /// Whether a partition is loaded. If not, it is loaded next.
    pub(crate) fn load_partition(&mut self, partition: PartitionId) -> bool {
        self.store.load(partition)
    }

    pub(crate) fn forget_keyspace(&mut self, dropped: KeyspaceId) {
        self.store.forget_keyspace(dropped);
    }

    pub(crate) fn set_runs(&mut self, runs: Runs) {
        self.store.set_runs(runs);
    }

    /// Lends the store, or takes it back. The replica must not be used in between.
    pub(crate) fn exchange_store(&mut self, other: &mut Store) {
        std::mem::swap(&mut self.store, other);
    }

    /// Logs the next ceiling of the clock, if one is needed.
    pub(crate) fn log_ceiling(&mut self, cx: &mut Context) {
        if let Some(ceiling) = cx.clock.ceiling_to_log(cx.now, self.log.next_sequence()) {
            self.log.append_ceiling(ceiling, &mut cx.out.log);
            crash_point!("clock.ceiling_logged");
        }
    }

    /// The record that was just appended is a vote or a write of a serial keyspace.
    #[inline]
    pub(super) fn sync_atomic(&self, log: &mut LogBuffer) {
        if self.syncs_atomic {
            log.require_sync();
        }
    }

    /// Has the log synced under every policy, by repeating the clock's ceiling. Returns the number of that record.
    pub(crate) fn sync_log(&mut self, cx: &mut Context) -> u64 {
        self.log.append_ceiling(cx.clock.ceiling(), &mut cx.out.log);
        self.log.next_sequence() - 1
    }

    pub(crate) fn on_logged(&mut self, through: u64) {
        self.log.on_logged(through);
        crash_point!("log.durable");
    }

    /// Sets the limits of the store's memory.
    pub(crate) fn set_memory_limits(&mut self, limits: MemoryLimits) {
        self.store.set_limits(limits);
    }

    pub(crate) fn release_fetched(&mut self) {
        self.store.release_fetched();
    }

    /// A page of a bucket for a background job. If it is pending, the job gets its ticket when the values are in memory.
    pub(crate) fn get_page(
        &mut self,
        bucket: BucketId,
        start: PageStart<&[u8]>,
        limit: usize,
        bytes_max: usize,
    ) -> Access<Result<Page, LostValue>> {
        self.store.get_page(bucket, start, limit, bytes_max)
    }

    /// Removes a record at an operator's request, if its value is still lost. Returns whether it did.
    pub(crate) fn give_up_only_copy(&mut self, counters: &mut NodeCounters, lost: &LostValue) -> bool {
        let is_removed = self.store.lost_values().contains_key(lost)
            && self.store.is_loaded(lost.token.partition())
            && self.store.remove_lost_value(lost);
        counters.values_given_up += u64::from(is_removed);
        is_removed
    }

    /// Removes the record of a corrupt value; whether there was one.
    pub(crate) fn give_up_value(&mut self, counters: &mut NodeCounters, lost: &LostValue) -> bool {
        let is_removed = self.store.give_up_value(lost);
        counters.values_given_up += u64::from(is_removed);
        is_removed
    }

    pub(crate) fn append_drop(&mut self, bucket: BucketId, out: &mut Effects) {
        self.log.append_drop(bucket, &mut out.log);
    }
}
