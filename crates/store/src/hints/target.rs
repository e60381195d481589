//! The hints kept for one target: a log of its own, in order of arrival.
//!
//! A hint's number is its LSN. Progress is a record of the same log (`KIND_HINTS_DELIVERED`), written when the target
//! has acknowledged a page and synced with whatever comes next: after a crash some hints are sent again, which
//! changes nothing at the target. Segments whose hints were all delivered are recycled.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::limits::{VALUE_BYTES_DEFAULT, VALUE_BYTES_MAX};
use quorate_types::{NodeId, crash_point, mutant};
use quorate_wal::{Io, Lsn, Maintenance, Options, Recovery, Replay, SyncPolicy, TailState, Wal};

use super::pending::Pending;
use super::recent::Recent;
use super::{HintOptions, HintStatus};
use crate::error::DiskError;
use crate::hint::{Hint, HintNumber};
use crate::log::{EntryInvalid, KIND_HINT, KIND_HINTS_DELIVERED};
use crate::packed::read_u64;

/// Recycled segments kept per target.
const SPARE_SEGMENTS_MAX: usize = 1;
/// More than the headers of a segment and of two records in it.
const SEGMENT_OVERHEAD_BYTES: u64 = 512;
/// Segments grow by multiples of this.
const SEGMENT_STEP_BYTES: u64 = 2 << 20;

type HintPage = Vec<(HintNumber, Hint)>;

pub(crate) struct TargetLog {
    io: Arc<dyn Io>,
    dir: PathBuf,
    target: NodeId,
    options: HintOptions,
    /// The error, if the log stopped or could not be reopened: see [`TargetLog::recover`].
    log: Result<Log, DiskError>,
    pending: Pending,
    delivered: HintNumber,
    recent: Recent,
    /// Hints taken since the last sync.
    unsynced: u64,
    /// Why some of them may be lost. The next sync fails with it.
    unreported: Option<DiskError>,
    buffer: Vec<u8>,
    /// A reopened log that ends before this record has lost files.
    durable: Lsn,
    /// Read errors since the last page that was read.
    pub read_errors: u32,
}

struct Log {
    wal: Wal,
    /// Reads the records that existed when the log was opened.
    recovery: Recovery,
    cursor: Option<Cursor>,
}

/// The end of the last page, and a reader at that position.
struct Cursor {
    at: HintNumber,
    /// The log's oldest record then: once segments were recycled, the reader may miss one, an empty one at least.
    oldest: Lsn,
    replay: Replay,
}

impl TargetLog {
    /// Opens or makes the log in `dir`, and reads it once. It must reach the record `durable`.
    pub fn open(
        io: Arc<dyn Io>,
        dir: PathBuf,
        target: NodeId,
        options: HintOptions,
        durable: Lsn,
    ) -> Result<TargetLog, DiskError> {
        crate::disk::ensure_dir(&*io, &dir)?;
        let log = Log::open(&io, &dir, options, durable)?;
        let durable = log.wal.durable_lsn();
        let (pending, delivered) = scan(&log.recovery, &dir)?;
        let recent = Recent::above(log.last());
        let (log, unsynced, unreported, buffer) = (Ok(log), 0, None, Vec::new());
        Ok(TargetLog {
            io,
            dir,
            target,
            options,
            log,
            pending,
            delivered,
            recent,
            unsynced,
            unreported,
            buffer,
            durable,
            read_errors: 0,
        })
    }

    pub fn set_bytes_max(&mut self, bytes: u64) {
        self.options.bytes_per_target_max = bytes;
    }

    /// Whether it had a torn tail when last opened.
    pub fn was_torn(&self) -> bool {
        self.log.as_ref().is_ok_and(|log| matches!(log.recovery.tail(), TailState::Torn { .. }))
    }

    pub fn append(&mut self, hint: &Hint) -> Result<HintNumber, DiskError> {
        let hint_bytes = hint.encoded_len() as u64;
        let (bytes, bytes_max) = (self.pending.bytes(), self.options.bytes_per_target_max);
        if bytes + hint_bytes > bytes_max {
            return Err(DiskError::HintsFull { target: self.target, bytes, bytes_max, hint_bytes });
        }
        let is_large = hint_bytes > VALUE_BYTES_DEFAULT as u64;
        if is_large && 2 * hint_bytes + SEGMENT_OVERHEAD_BYTES > self.options.segment_bytes {
            self.enlarge_segments(hint_bytes)?;
        }
        self.buffer.clear();
        hint.encode(&mut self.buffer);
        let lsn = self.log.as_ref().map_err(Clone::clone)?.stage_hint(&self.buffer)?;
        if is_large {
            self.buffer = Vec::new();
        }
        let number = HintNumber(lsn.get());
        self.pending.push(number, hint_bytes as usize, hint.created_wall_ms);
        self.recent.push(number, hint.clone());
        self.unsynced += 1;
        crash_point!("hint.staged");
        Ok(number)
    }

    /// Lets the next segments hold two hints of `hint_bytes`. Large segments for all would waste the disk of most nodes.
    #[cold]
    fn enlarge_segments(&mut self, hint_bytes: u64) -> Result<(), DiskError> {
        // Reopening reads a segment, so a series of growing hints must not cause it each time.
        self.options.segment_bytes =
            (2 * hint_bytes + SEGMENT_OVERHEAD_BYTES).next_multiple_of(SEGMENT_STEP_BYTES);
        self.reopen()
    }

    /// Syncs the log and opens it again, with the current options.
    fn reopen(&mut self) -> Result<(), DiskError> {
        let wal = &self.log.as_ref().map_err(Clone::clone)?.wal;
        // A full disk must not end the log, as a failed close would.
        wal.sync_to(wal.last_lsn())?;
        wal.close()?;
        (self.unsynced, self.durable) = (0, wal.durable_lsn());
        self.log = Log::open(&self.io, &self.dir, self.options, self.durable);
        self.recent = Recent::above(self.log.as_ref().map_err(Clone::clone)?.last());
        Ok(())
    }

    /// Syncs all hints; `None` if there was nothing to sync. An error if any since the last call may be lost.
    pub fn sync(&mut self) -> Result<Option<HintNumber>, DiskError> {
        let synced = self.sync_log().inspect_err(|failure| self.recover(failure.clone()));
        self.unreported.take().map_or(synced, Err)
    }

    fn sync_log(&mut self) -> Result<Option<HintNumber>, DiskError> {
        // A stopped log has refused all hints since.
        let Ok(Log { wal, .. }) = &self.log else { return Ok(None) };
        let last = wal.last_lsn();
        mutant!(HintsNotSynced => { self.unsynced = 0; return Ok(None) });
        if wal.durable_lsn() >= last {
            return Ok(None);
        }
        wal.sync_to(last)?;
        crash_point!("hint.synced");
        (self.unsynced, self.durable) = (0, last);
        Ok(Some(HintNumber(last.get())))
    }

    /// Durable hints above `after` that were not delivered, in order, one at least if there is one, until they pass
    /// `bytes_max`.
    pub fn page(&mut self, after: HintNumber, bytes_max: usize) -> Result<HintPage, DiskError> {
        let log = self.log.as_mut().map_err(|e| e.clone())?;
        // Progress records after the delivered hints may have been recycled with them.
        let recycled = HintNumber(log.wal.oldest_lsn().get() - 1);
        let mut after = after.max(self.delivered).max(recycled);
        let recovered = HintNumber(log.recovery.last_lsn().get());
        if after < recovered {
            let page = log.page(&self.dir, after, bytes_max)?;
            if !page.is_empty() {
                return Ok(page);
            }
            after = recovered;
        }
        if after >= self.recent.floor() {
            // After a failed sync, the number of a hint that is not durable may be reused.
            let durable = HintNumber(log.wal.durable_lsn().get());
            let mut page = self.recent.page(after, bytes_max);
            page.truncate(page.partition_point(|(number, _)| *number <= durable));
            return Ok(page);
        }
        // Hints written since the log was opened, too many to keep in memory: only a reopened log can read them.
        self.reopen()?;
        self.log.as_mut().map_err(|e| e.clone())?.page(&self.dir, after, bytes_max)
    }

    /// Logs that the target has all hints up to `through`, and recycles their segments. If the log fails, the progress is
    /// kept in memory for [`TargetLog::recover`].
    pub fn delivered(&mut self, through: HintNumber) -> Result<(), DiskError> {
        if through <= self.delivered {
            return Ok(());
        }
        self.delivered = through;
        self.pending.delivered(through);
        self.recent.delivered(through);
        self.unsynced = self.unsynced.min(self.pending.hints());
        let wal = &self.log.as_ref().map_err(Clone::clone)?.wal;
        let progress = wal.stage(KIND_HINTS_DELIVERED, &[&self.delivered.0.to_le_bytes()])?;
        crash_point!("hint.progress");
        // With nothing left to deliver, the progress record can be recycled too.
        let done_with = if self.pending.is_empty() { progress } else { Lsn::new(self.delivered.0) };
        wal.checkpoint(done_with);
        Ok(())
    }

    /// Deletes all hints, and the segments that held them.
    pub fn discard(&mut self) -> Result<(), DiskError> {
        self.delivered(self.log.as_ref().map_err(Clone::clone)?.last())?;
        self.sync()?;
        self.log.as_ref().map_err(Clone::clone)?.wal.remove_spares();
        Ok(())
    }

    /// Removes the bytes of all hints from the files, unless any is pending. Returns whether it has.
    pub fn erase(&mut self) -> Result<bool, DiskError> {
        let stopped = self
            .log
            .as_ref()
            .map_or_else(|failure| Some(failure.clone()), |log| log.wal.stopped().map(Into::into));
        if let Some(failure) = stopped.filter(|_| self.pending.is_empty()) {
            self.recover(failure);
        }
        // Reopening may have found hints whose sync had failed.
        if !self.pending.is_empty() {
            return Ok(false);
        }
        self.sync()?;
        let log = self.log.as_mut().map_err(|failure| failure.clone())?;
        log.cursor = None;
        log.wal.checkpoint(log.wal.begin_erasure()?);
        let is_erased = log.wal.finish_erasure()?;
        assert!(is_erased, "a checkpoint of all records has left a segment in {}", self.dir.display());
        Ok(true)
    }

    pub fn status(&self) -> HintStatus {
        HintStatus {
            target: self.target,
            durable: self.pending.hints() - self.unsynced,
            taken: self.pending.hints(),
            bytes: self.pending.bytes(),
            oldest_wall_ms: self.pending.oldest_wall_ms(),
        }
    }

    /// Reopens the log after `failure`, keeping durable hints and the delivery progress, even if that was not logged. If
    /// reopening fails, the state in memory is kept and the next operation retries.
    pub fn recover(&mut self, failure: DiskError) {
        let unreported = self.unreported.take().or_else(|| (self.unsynced > 0).then(|| failure.clone()));
        // Dropped first: it holds the lock.
        self.log = Err(failure);
        let reopened =
            TargetLog::open(Arc::clone(&self.io), self.dir.clone(), self.target, self.options, self.durable);
        let recovered = reopened.and_then(|again| {
            let delivered = std::mem::replace(self, again).delivered;
            self.delivered(delivered.min(self.log.as_ref().map_or(delivered, Log::last)))
        });
        if let Err(failure) = recovered {
            self.log = Err(failure);
        }
        self.unreported = unreported;
    }

    /// Whether it must be reopened. Reopening does not help with a read error of a working log.
    pub fn has_stopped(&self) -> bool {
        self.log.as_ref().map_or(true, |log| log.wal.stopped().is_some())
    }

    /// Syncs and closes the log.
    pub fn close(&self) -> Result<(), DiskError> {
        Ok(self.log.as_ref().map_err(Clone::clone)?.wal.close()?)
    }
}

impl Log {
    fn open(io: &Arc<dyn Io>, dir: &Path, options: HintOptions, durable: Lsn) -> Result<Log, DiskError> {
        let options = Options::new(dir)
            .segment_bytes(options.segment_bytes)
            .record_bytes_max(2 * VALUE_BYTES_MAX as u64)
            .shrink_segments()
            .at_least(durable)
            .spare_segments_max(SPARE_SEGMENTS_MAX)
            .sync(SyncPolicy::Always)
            .maintenance(Maintenance::Inline);
        let (wal, recovery) = Wal::open(&options, Arc::clone(io))?;
        Ok(Log { wal, recovery, cursor: None })
    }

    /// A few large hints fill the log's buffer before their batch ends.
    fn stage_hint(&self, hint: &[u8]) -> Result<Lsn, quorate_wal::Error> {
        match self.wal.stage(KIND_HINT, &[hint]) {
            Err(quorate_wal::Error::Full { .. }) => {
                self.wal.sync_to(self.wal.last_lsn())?;
                self.wal.stage(KIND_HINT, &[hint])
            }
            staged => staged,
        }
    }

    fn last(&self) -> HintNumber {
        HintNumber(self.wal.last_lsn().get())
    }

    fn page(&mut self, dir: &Path, after: HintNumber, bytes_max: usize) -> Result<HintPage, DiskError> {
        let oldest = self.wal.oldest_lsn();
        let mut replay = match self.cursor.take() {
            Some(cursor) if cursor.at == after && cursor.oldest == oldest => cursor.replay,
            _ => self.recovery.replay(Lsn::new(after.0 + 1))?,
        };
        let (mut page, mut bytes, mut at) = (Vec::new(), 0, after);
        while bytes < bytes_max || page.is_empty() {
            let Some(record) = replay.next_record()? else { break };
            at = HintNumber(record.lsn.get());
            if record.kind != KIND_HINT {
                continue;
            }
            bytes += record.payload.len();
            page.push((at, Hint::decode(record.payload).map_err(DiskError::entry(dir, record.lsn))?));
        }
        self.cursor = Some(Cursor { at, oldest, replay });
        Ok(page)
    }
}

/// Reads a whole log: its undelivered hints, and the last delivered one.
fn scan(recovery: &Recovery, dir: &Path) -> Result<(Pending, HintNumber), DiskError> {
    let (mut pending, mut delivered) = (Pending::default(), HintNumber(0));
    let mut records = recovery.replay(recovery.oldest_lsn())?;
    while let Some(quorate_wal::Record { kind, lsn, payload, .. }) = records.next_record()? {
        let invalid = DiskError::entry(dir, lsn);
        match kind {
            KIND_HINT => {
                let created_wall_ms = Hint::decode(payload).map_err(invalid)?.created_wall_ms;
                pending.push(HintNumber(lsn.get()), payload.len(), created_wall_ms);
            }
            KIND_HINTS_DELIVERED if payload.len() != 8 => return Err(invalid(EntryInvalid::TooShort)),
            KIND_HINTS_DELIVERED => delivered = delivered.max(HintNumber(read_u64(payload))),
            kind => return Err(invalid(EntryInvalid::UnknownKind { kind })),
        }
    }
    pending.delivered(delivered);
    Ok((pending, delivered))
}
