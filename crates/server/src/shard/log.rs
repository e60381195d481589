//! The records of a shard in the log that all shards of the node share.
//!
//! Invariants:
//! - records are appended and reported durable in the order of their sequence numbers;
//! - the shard commits in its own thread if that is fast: always without a sync (`interval`, `os`); with a sync only few
//!   records, while no message waits and recent syncs took less than `inline_sync_below`. On a fast disk, passing a sync to
//!   another thread costs more than the sync. If that commit hangs, the standby thread continues the shard;
//! - the flusher thread commits everything else, and the shard goes on meanwhile;
//! - while the shard [defers its sync](quorate_node::Shard::is_sync_deferred), it starts no commit;
//! - a commit contains the records of all shards. The others are woken when it is durable;
//! - a full buffer blocks the shard for [`BUFFER_WAIT_MAX`] at most. The records then wait here, and new writes are refused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_node::{LogBuffer, LogRecord};
use quorate_store::{Appended, AppendedRecords, LogMarks};
use quorate_wal::{Durability, Error, Lsn, Stager, Wal};

use crate::shard::standby::commit_inline;
use crate::state::NodeState;
use crate::state::counters::Counters;
use quorate_config::{SyncPolicy, WalConfig};

/// The most records of a sync in the shard's own thread. The flusher thread syncs larger batches, so that the shard can read the
/// next requests meanwhile. That makes SET a tenth faster with a pipeline of 16.
const INLINE_RECORDS_MAX: u64 = 128;
/// Waiting for the buffer slows writers down to the rate of the disk. A longer wait would make peers declare the node down.
const BUFFER_WAIT_MAX: Duration = Duration::from_secs(1);
const BUFFER_CHECK_EVERY: Duration = Duration::from_millis(1);

/// Appends a shard's records and reports when they are durable. After an error the log takes no more records; acknowledged ones are durable.
pub(crate) struct ShardLog {
    wal: Wal,
    config: WalConfig,
    /// Records for which the buffer of the log had no room, each with its bytes.
    overflow: Vec<(LogRecord<'static>, Vec<u8>)>,
    records: AppendedRecords,
    /// Whether the shard must be woken when a commit of another thread is done.
    must_wake: Arc<AtomicBool>,
    failed: bool,
    counters: Arc<Counters>,
}

impl ShardLog {
    /// For shard `index`.
    pub(crate) fn new(state: &NodeState, index: usize) -> ShardLog {
        let (wal, config) = (state.info.wal.clone(), state.settings.current().wal.clone());
        let must_wake = Arc::new(AtomicBool::new(false));
        let (is_waiting, inbox) = (Arc::clone(&must_wake), Arc::clone(&state.inboxes[index]));
        wal.on_durable(Arc::new(move |_| {
            if is_waiting.swap(false, Ordering::AcqRel) {
                inbox.wake();
            }
        }));
        let counters = Arc::clone(&state.counters);
        ShardLog {
            wal,
            config,
            overflow: Vec::new(),
            records: AppendedRecords::default(),
            must_wake,
            failed: false,
            counters,
        }
    }

    /// Appends the records of a tick. They are not on disk yet.
    pub(crate) fn append(&mut self, records: &LogBuffer) -> Result<(), Error> {
        if self.failed || (records.is_empty() && !self.has_overflow()) {
            return Ok(());
        }
        let staged = if self.has_overflow() { 0 } else { self.stage(records.records())? };
        if staged < records.len() || self.has_overflow() {
            self.stage_later(records.records().skip(staged))?;
        }
        Ok(())
    }

    /// Stages records until the buffer is full, and returns their number.
    fn stage<'a>(&mut self, mut records: impl Iterator<Item = LogRecord<'a>>) -> Result<usize, Error> {
        let (mut stager, mut count) = (self.wal.stager(), 0);
        let mut appended = Appended { first: Lsn::ZERO, last: Lsn::ZERO, through: 0, must_sync: false };
        while let Some(record) = records.next() {
            appended.last = match stage(&mut stager, record, &mut records) {
                Err(Error::Full { .. }) => break,
                staged => staged?,
            };
            if count == 0 {
                appended.first = Lsn::new(appended.last.get() - u64::from(record.followers));
            }
            appended.through = record.sequence + u64::from(record.followers);
            appended.must_sync |= record.must_be_durable;
            count += 1 + record.followers as usize;
        }
        drop(stager);
        if count > 0 {
            self.records.push(appended);
        }
        Ok(count)
    }

    /// Adds `records` to the overflow, and stages as much of it as fits. Only a new overflow is waited for.
    #[cold]
    fn stage_later<'a>(&mut self, records: impl Iterator<Item = LogRecord<'a>>) -> Result<(), Error> {
        let until = Instant::now() + if self.has_overflow() { Duration::ZERO } else { BUFFER_WAIT_MAX };
        let mut overflow = std::mem::take(&mut self.overflow);
        overflow.extend(records.map(|record| (LogRecord { bytes: &[], ..record }, record.bytes.to_vec())));
        loop {
            let staged = self.stage(overflow.iter().map(|(record, bytes)| LogRecord { bytes, ..*record }))?;
            overflow.drain(..staged);
            if overflow.is_empty() || Instant::now() >= until {
                self.overflow = overflow;
                return Ok(());
            }
            self.wal.request_commit();
            std::thread::sleep(BUFFER_CHECK_EVERY);
        }
    }

    /// How many records wait for room in the buffer of the log.
    pub(crate) fn overflow(&self) -> usize {
        self.overflow.len()
    }

    fn has_overflow(&self) -> bool {
        !self.overflow.is_empty()
    }

    /// Commits the outstanding records, here or by the flusher thread. Returns whether more of them may be durable now.
    /// `messages`: how many wait for the next tick.
    pub(crate) async fn commit(&mut self, messages: usize) -> bool {
        if self.is_idle() {
            return false;
        }
        if self.has_overflow() || !self.is_inline(messages) {
            self.counters.log_batches_flushed.increment();
            self.wal.request_commit();
            return self.wait_for_commit();
        }
        commit_inline().await;
        if self.records.outstanding().back().is_some_and(|newest| newest.is_committed(self.marks())) {
            self.counters.log_batches_inline.increment();
            return true;
        }
        self.wait_for_commit() || self.wal_stopped().is_some()
    }

    /// In place of [`ShardLog::commit`], leaves the outstanding records to a later commit, which may be that of another shard.
    /// Returns whether more of them may be durable now.
    pub(crate) fn defer_commit(&self) -> bool {
        if self.has_overflow() {
            self.wal.request_commit();
        }
        self.wait_for_commit()
    }

    fn is_inline(&self, messages: usize) -> bool {
        let syncs = self.config.sync == SyncPolicy::Always
            || self.records.outstanding().iter().any(|appended| appended.must_sync);
        let is_small = messages == 0 && self.outstanding_records() <= INLINE_RECORDS_MAX;
        !syncs || is_small && self.wal.recent_sync() < self.config.inline_sync_below
    }

    /// The records from the oldest to the newest, those of other shards between them included.
    fn outstanding_records(&self) -> u64 {
        let newest = self.records.outstanding().back().map_or(0, |newest| newest.last.get());
        self.records.outstanding().front().map_or(0, |oldest| newest + 1 - oldest.first.get())
    }

    fn wait_for_commit(&self) -> bool {
        self.must_wake.store(true, Ordering::Release);
        // The commit may have been done before the flag was set; then nothing wakes the shard.
        self.records.outstanding().front().is_some_and(|oldest| oldest.is_committed(self.marks()))
    }

    /// The last sequence number that became durable since the last call. The shard has `applied` those up to this one.
    pub(crate) fn newly_durable(&mut self, applied: u64) -> Result<Option<u64>, Error> {
        self.records.forget_applied(applied);
        let through = self.records.newly_committed(self.marks());
        match self.wal_stopped() {
            Some(error) if through.is_none() => Err(error),
            _ => Ok(through),
        }
    }

    /// The LSN up to which the shard has applied all its records, if the last one that it has `applied` has this sequence number.
    pub(crate) fn applied_lsn(&self, applied: u64) -> Lsn {
        self.records.replay_point(applied, self.marks())
    }

    /// The log of the node survives a power failure up to this LSN.
    pub(crate) fn durable_lsn(&self) -> Lsn {
        self.wal.durable_lsn()
    }

    /// Whether nothing is outstanding.
    pub(crate) fn is_idle(&self) -> bool {
        (self.records.outstanding().is_empty() && !self.has_overflow()) || self.failed
    }

    /// Records that the log has failed. Returns whether that is new.
    pub(crate) fn set_failed(&mut self) -> bool {
        self.records.on_log_failed();
        self.overflow.clear();
        !std::mem::replace(&mut self.failed, true)
    }

    fn marks(&self) -> LogMarks {
        LogMarks { committed: self.wal.committed_lsn(), durable: self.wal.durable_lsn() }
    }

    /// Why the log stopped, if records of this shard are outstanding.
    fn wal_stopped(&self) -> Option<Error> {
        if self.failed || self.records.outstanding().is_empty() { None } else { self.wal.stopped() }
    }
}

/// Stages `record` with its followers, which are the next of `later`. Returns the LSN of the last.
fn stage<'a>(
    stager: &mut Stager<'_>,
    record: LogRecord<'a>,
    later: impl Iterator<Item = LogRecord<'a>>,
) -> Result<Lsn, Error> {
    if record.followers > 0 {
        let batch = record.batch(later);
        let batch = batch.iter().map(|(kind, parts)| (*kind, &parts[..]));
        if record.must_be_durable {
            stager.stage_batch_with(Durability::Durable, batch)
        } else {
            stager.stage_batch(batch)
        }
    } else if record.must_be_durable {
        stager.stage_with(Durability::Durable, record.kind, &[record.bytes])
    } else {
        stager.stage(record.kind, &[record.bytes])
    }
}

#[cfg(test)]
mod tests {
    use quorate_wal::{Options, StdIo};

    use super::*;

    #[test]
    fn records_that_overflow_the_buffer_are_logged_later_in_order_and_reported_only_then() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new(dir.path()).record_bytes_max(2_500).staged_bytes_max(2_500);
        let (wal, _) = Wal::open(&options, StdIo::shared()).unwrap();
        // The second and the third are a batch, so the second waits although it would fit.
        let record = |sequence| LogRecord {
            sequence,
            kind: 1,
            bytes: &[],
            must_be_durable: true,
            followers: (sequence == 2).into(),
        };
        let mut log = ShardLog {
            wal: wal.clone(),
            config: WalConfig::default(),
            overflow: (1..=3).map(|sequence| (record(sequence), vec![0; 1_000])).collect(),
            records: AppendedRecords::default(),
            must_wake: Arc::default(),
            failed: false,
            counters: Arc::default(),
        };
        log.stage_later([record(4)].into_iter()).unwrap();
        assert_eq!((log.overflow(), log.newly_durable(0).unwrap()), (3, None));
        wal.sync_to(wal.last_lsn()).unwrap();
        assert_eq!((log.newly_durable(0).unwrap(), log.is_idle()), (Some(1), false));
        log.append(&LogBuffer::default()).unwrap();
        wal.sync_to(wal.last_lsn()).unwrap();
        assert_eq!((log.newly_durable(1).unwrap(), log.is_idle()), (Some(4), true));
        assert_eq!(wal.durable_lsn(), Lsn::new(4));
    }
}
