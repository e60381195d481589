//! Writes and syncs the log of one process.
//!
//! A batch is written at once and synced later. After a crash in between, the disk has all of it, a part, or nothing.
//!
//! Invariants:
//! - a shard learns that a record is durable only after a successful sync, or after its write if the sync policy allows;
//! - as in a server, records whose sync is deferred start no batch, but join the next one of any shard;
//! - after a failed write or sync, the log accepts nothing more, and its shards are notified once;
//! - a process without power has no effects.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_node::{Effects, Event};
use quorate_store::{Appended, AppendedRecords, LogMarks};
use quorate_types::Mono;
use quorate_wal::{Lsn, Underway, Wal};

use super::machine::Host;
use super::tasks::Work;

pub(crate) struct LogWriter {
    /// The batch that is being synced. It must be dropped before the log, which waits for it.
    batch: Option<Underway>,
    wal: Wal,
    /// For each shard, the appended records that it has not applied yet.
    records: Vec<AppendedRecords>,
    /// The last record that was written while the policy did not ask for a sync.
    written: Lsn,
    /// The records that wait for a sync, with their shard. It may have applied them already.
    unsynced: VecDeque<(usize, Appended)>,
    /// The last record for which a shard has requested a sync.
    requested: Lsn,
    sync_due: Mono,
    has_failed: bool,
}

impl LogWriter {
    pub fn new(wal: Wal, shards: usize) -> LogWriter {
        LogWriter {
            batch: None,
            wal,
            records: vec![AppendedRecords::default(); shards],
            written: Lsn::ZERO,
            unsynced: VecDeque::new(),
            requested: Lsn::ZERO,
            sync_due: Mono(0),
            has_failed: false,
        }
    }

    pub fn wal(&self) -> &Wal {
        &self.wal
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub fn is_synced(&self) -> bool {
        self.unsynced.is_empty()
    }

    /// Whether a batch is being synced. A thread that needs the log to itself must wait for that.
    pub fn is_syncing(&self) -> bool {
        self.batch.is_some()
    }

    pub fn marks(&self) -> LogMarks {
        let durable = self.wal.durable_lsn();
        LogMarks { committed: self.written.max(durable), durable }
    }

    /// How far a checkpoint may cover the log, for a shard that has `applied` its records up to this sequence number.
    pub fn replay_point(&self, shard: usize, applied: u64) -> Lsn {
        self.records[shard].replay_point(applied, self.marks())
    }

    fn stage(&mut self, shard: usize, out: &Effects) -> Result<(), quorate_wal::Error> {
        let Some(through) = out.log.last_sequence() else { return Ok(()) };
        let (first, mut last, mut records) = (self.wal.last_lsn().next(), Lsn::ZERO, out.log.records());
        while let Some(record) = records.next() {
            let batch = record.batch(&mut records);
            last = self.wal.stager().stage_batch(batch.iter().map(|(kind, parts)| (*kind, &parts[..])))?;
        }
        let must_sync = out.log.records().any(|record| record.must_be_durable);
        let appended = Appended { first, last, through, must_sync };
        self.records[shard].push(appended);
        self.unsynced.push_back((shard, appended));
        Ok(())
    }

    /// Tells each shard which records it may apply.
    fn report(&mut self, host: &mut Host<'_>) {
        let marks = self.marks();
        for (shard, records) in self.records.iter_mut().enumerate() {
            if let Some(through) = records.newly_committed(marks) {
                host.feed(shard, Event::Logged { through });
            }
        }
    }

    pub fn forget_applied(&mut self, shard: usize, through: u64) {
        self.records[shard].forget_applied(through);
    }

    /// Writes the staged records without sync. Whether there is a new batch to sync.
    fn write_batch(&mut self) -> Result<bool, quorate_wal::Error> {
        if self.has_failed || self.batch.is_some() || self.requested <= self.wal.durable_lsn() {
            return Ok(false);
        }
        let Some(mut batch) = self.wal.begin_batch()? else { return Ok(false) };
        if batch.write().is_err() {
            batch.complete()?;
            return Ok(false);
        }
        self.batch = Some(batch);
        Ok(true)
    }

    /// Appends the records of a tick. A full log counts as a failed one.
    pub fn append(&mut self, host: &mut Host<'_>, shard: usize, out: &Effects) {
        if self.has_failed || out.log.is_empty() {
            return;
        }
        host.occupy_disk(out.log.records().map(|record| record.bytes.len()).sum());
        if self.stage(shard, out).is_err() {
            self.fail(host);
        } else if host.storage.skips_atomic_syncs {
            self.write_at_once(host, out);
        }
    }

    /// Writes the staged records as a node does that syncs once a second. Unlike batches, many such writes can be unsynced together.
    fn write_at_once(&mut self, host: &mut Host<'_>, out: &Effects) {
        let (now, last) = (host.kernel.now(), self.wal.last_lsn());
        let syncs = now >= self.sync_due || out.log.records().any(|record| record.must_be_durable);
        if syncs {
            self.sync_due = now + Duration::from_secs(1);
        }
        if (if syncs { self.wal.sync_to(last) } else { self.wal.commit_to(last) }).is_err() {
            return self.fail(host);
        }
        self.written = last;
        self.report(host);
    }

    /// Has the records of `shard` synced, now or after the batch that is under way.
    pub fn request_sync(&mut self, host: &mut Host<'_>, shard: usize) {
        let newest = self.records[shard].outstanding().back();
        if let Some(newest) = newest.filter(|newest| newest.last > self.requested) {
            self.requested = newest.last;
            self.begin_batch(host);
        }
    }

    /// Writes the staged records if a sync is requested, unless a batch is under way. Their sync ends later.
    pub fn begin_batch(&mut self, host: &mut Host<'_>) {
        match self.write_batch() {
            Ok(false) => {}
            Ok(true) => {
                let takes = host.sync_time();
                host.schedule(takes, Work::Synced);
                if let Some(batch) = self.batch.as_ref().filter(|_| !host.storage.syncs_every_write) {
                    self.written = batch.last_lsn();
                    self.report(host);
                }
            }
            Err(quorate_wal::Error::NoRoom { .. }) if host.storage.watches_space() => {}
            Err(_) => self.fail(host),
        }
    }

    /// Ends the sync of the batch.
    pub fn end_batch(&mut self, host: &mut Host<'_>) {
        let Some(batch) = self.batch.take() else { return };
        let is_synced = batch.complete().is_ok();
        host.kernel.record(host.k(), 0, "synced", [self.wal.durable_lsn().get(), u64::from(is_synced)]);
        if !is_synced {
            self.fail(host);
        }
    }

    /// Tells the shards what has become of their records, after a batch or the step of a thread that may have synced the log. Returns the
    /// shard and the last sequence number of each tick whose records have become durable.
    pub fn take_durable(&mut self, host: &mut Host<'_>) -> Vec<(usize, u64)> {
        if host.detect_power_loss() {
            return Vec::new();
        }
        self.report(host);
        if !self.has_failed && self.wal.stopped().is_some() {
            self.fail(host);
        }
        let durable = self.unsynced.iter().take_while(|(_, it)| it.last <= self.wal.durable_lsn()).count();
        self.unsynced.drain(..durable).map(|(shard, it)| (shard, it.through)).collect()
    }

    fn fail(&mut self, host: &mut Host<'_>) {
        if !host.detect_power_loss() {
            self.report(host);
            self.records.iter_mut().for_each(AppendedRecords::on_log_failed);
            (self.has_failed, self.batch) = (true, None);
            host.incidents.log_failures.push(host.k());
            host.feed_all(|| Event::LogFailed);
        }
    }
}
