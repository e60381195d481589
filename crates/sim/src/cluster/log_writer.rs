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

use quorate_node::internal::{Effects, Event};
use quorate_wal::{Lsn, Underway, Wal};

use super::machine::Host;
use super::tasks::Work;

pub(crate) struct LogWriter {
    /// The batch that is being synced. It must be dropped before the log, which waits for it.
    batch: Option<Underway>,
    wal: Wal,
    /// For each shard, the appended records that it has not applied yet.
    outstanding: Vec<VecDeque<Appended>>,
    /// For each shard, the last sequence number that was reported as durable. It may not have handled that yet.
    reported: Vec<u64>,
    /// The records that wait for a sync, with their shard. It may have applied them already.
    unsynced: VecDeque<(usize, Appended)>,
    /// The last record for which a shard has requested a sync.
    requested: Lsn,
    has_failed: bool,
}

/// The records that one tick appended to the log.
#[derive(Clone, Copy, Debug)]
struct Appended {
    first: Lsn,
    last: Lsn,
    /// The sequence number of the last record.
    through: u64,
    must_sync: bool,
}

impl LogWriter {
    pub fn new(wal: Wal, shards: usize) -> LogWriter {
        let (outstanding, reported) = (vec![VecDeque::new(); shards], vec![0; shards]);
        LogWriter {
            batch: None,
            wal,
            outstanding,
            reported,
            unsynced: VecDeque::new(),
            requested: Lsn::ZERO,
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

    /// The LSN up to which the shard has applied everything that it appended. A checkpoint covers the log up to here;
    /// later records may not be in memory yet.
    pub fn applied_through(&self, shard: usize) -> Lsn {
        let is_reported = |(of, it): &(usize, Appended)| *of == shard && it.through <= self.reported[shard];
        match self.outstanding[shard].front() {
            // A server would sync the log before it publishes such a checkpoint.
            Some(oldest) if self.unsynced.iter().any(is_reported) => {
                Lsn::new(oldest.first.get() - 1).min(self.wal.durable_lsn())
            }
            Some(oldest) => Lsn::new(oldest.first.get() - 1),
            None => self.wal.durable_lsn(),
        }
    }

    fn stage(&mut self, shard: usize, out: &Effects) -> Result<(), quorate_wal::Error> {
        let Some(through) = out.log.last_sequence() else { return Ok(()) };
        let (mut first, mut last) = (None, Lsn::ZERO);
        for record in out.log.records() {
            last = self.wal.stage(record.kind, &[record.bytes])?;
            first = first.or(Some(last));
        }
        let must_sync = out.log.records().any(|record| record.must_be_durable);
        let appended = Appended { first: first.unwrap_or(last), last, through, must_sync };
        self.outstanding[shard].push_back(appended);
        self.unsynced.push_back((shard, appended));
        Ok(())
    }

    /// Tells each shard which records it may apply: the durable ones, and those up to `written` that need no sync.
    fn report(&mut self, host: &mut Host<'_>, written: Lsn) {
        let durable = self.wal.durable_lsn();
        let is_safe = |it: &&Appended| it.last <= durable || it.last <= written && !it.must_sync;
        for (shard, reported) in self.reported.iter_mut().enumerate() {
            let safe = self.outstanding[shard].iter().take_while(is_safe).last();
            if let Some(&Appended { through, .. }) = safe.filter(|safe| safe.through > *reported) {
                *reported = through;
                host.feed(shard, Event::Logged { through });
            }
        }
    }

    /// Forgets the records that the shard has applied. Durable ones may still wait.
    pub fn forget_applied(&mut self, shard: usize, through: u64) {
        while self.outstanding[shard].front().is_some_and(|oldest| oldest.through <= through) {
            self.outstanding[shard].pop_front();
        }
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
        }
    }

    /// Has the records of `shard` synced, now or after the batch that is under way.
    pub fn request_sync(&mut self, host: &mut Host<'_>, shard: usize) {
        if let Some(newest) = self.outstanding[shard].back().filter(|newest| newest.last > self.requested) {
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
                    self.report(host, batch.last_lsn());
                }
            }
            Err(quorate_wal::Error::NoRoom { .. }) if host.storage.watches_space() => {}
            Err(_) => self.fail(host),
        }
    }

    /// Ends the sync. Returns the shard and the last sequence number of each tick whose records have become durable.
    pub fn end_batch(&mut self, host: &mut Host<'_>) -> Vec<(usize, u64)> {
        let Some(batch) = self.batch.take() else { return Vec::new() };
        let is_synced = batch.complete().is_ok();
        host.kernel.record(host.k(), 0, "synced", [self.wal.durable_lsn().get(), u64::from(is_synced)]);
        if host.detect_power_loss() {
            return Vec::new();
        }
        self.report(host, Lsn::ZERO);
        let durable = self.unsynced.iter().take_while(|(_, it)| it.last <= self.wal.durable_lsn()).count();
        let logged = self.unsynced.drain(..durable).map(|(shard, it)| (shard, it.through)).collect();
        if !is_synced {
            self.fail(host);
        } else if !host.machine.is_paused() {
            self.begin_batch(host);
        }
        logged
    }

    fn fail(&mut self, host: &mut Host<'_>) {
        if !host.detect_power_loss() {
            (self.has_failed, self.batch) = (true, None);
            host.incidents.log_failures.push(host.k());
            host.feed_all(|| Event::LogFailed);
        }
    }
}
