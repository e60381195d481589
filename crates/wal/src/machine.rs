//! The state machine of the log. It starts no thread, never waits and never calls the disk, so a test can choose any order of
//! events.
//!
//! A record gets its LSN when it is staged in memory. The driver takes the staged records as a batch, writes it, and reports the
//! result. If records 1 to 3 are in flight and record 4 is staged meanwhile, a successful sync makes 3 the durable LSN, and 4
//! goes into the next batch. A failed sync is final: the kernel may have dropped the pages, so a second sync could succeed
//! without them.
//!
//! ```text
//!   stage ──▶ [staged] ──take_batch──▶ [in flight] ──completed──▶ [written] ─sync─▶ [durable]
//!                                                        └─ error ──▶ poisoned, permanently
//! ```
//!
//! Invariants:
//! - at most one batch and one maintenance task are in flight;
//! - `durable <= written <= staged`; none of them ever falls;
//! - a batch syncs if any record in it, or before it and still un-synced, asked for it: the strictest member wins;
//! - after a failed write or sync nothing is staged, taken or acknowledged any more; a write that finds no space can be
//!   repeated instead.
//!
//! [`Wal`](crate::Wal) is its blocking driver; a simulator can drive it directly.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::batch::{Batch, Placed, Rotation};
use crate::directory::Directory;
use crate::frame::{FrameKind, RECORD_HEADER_BYTES, SEAL_BYTES};
use crate::hold::Holds;
use crate::io::{ClosedFile, Io, IoFile, LockGuard};
use crate::mutants::mutant;
use crate::options::{Durability, Limits, Options, RecoveryMode};
use crate::recovery::{Recovery, recover};
use crate::repair::truncate_locked;
use crate::segment::{Begun, Predecessor, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::staging::Staging;
use crate::task::{Prepared, TaskKind};
use crate::{Error, LogId, Lsn};

mod erasure;
mod maintenance;
mod pins;
mod space;

pub use pins::PinStats;

/// The log's progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Marks {
    /// The last record staged.
    pub staged: Lsn,
    /// Up to here the operating system has everything.
    pub written: Lsn,
    /// Up to here the disk has everything.
    pub durable: Lsn,
}

impl Marks {
    /// The last LSN that has reached `durability`.
    pub fn at(&self, durability: Durability) -> Lsn {
        match durability {
            Durability::Written => self.written,
            Durability::Durable => self.durable,
        }
    }
}

/// The result of [`Machine::take_batch`].
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "one per write to the disk: not worth an allocation")]
pub enum Take {
    /// A batch to write.
    Batch(Batch),
    /// All records have the requested durability.
    Nothing,
    /// A batch is in flight: call `completed` first.
    Busy,
    /// The segment is full and a task must prepare the next, or the last batch hit a full disk.
    NeedsSegment,
}

/// The segment being written.
pub(crate) struct Active {
    pub(crate) header: SegmentHeader,
    pub(crate) file: Arc<dyn IoFile>,
    /// Where the next frame goes.
    pub(crate) offset: u64,
    /// Checksum of the last frame.
    pub(crate) chain_crc: u32,
}

/// A segment older than the active one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OldSegment {
    pub(crate) index: u64,
    pub(crate) epoch: u64,
    pub(crate) first_lsn: Lsn,
    pub(crate) last_lsn: Lsn,
    pub(crate) bytes: u64,
}

/// The segment that holds a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentRange {
    pub(crate) index: u64,
    pub(crate) epoch: u64,
    pub(crate) first_lsn: Lsn,
    /// Its last valid record; `None` for the active segment.
    pub(crate) last_lsn: Option<Lsn>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum InFlight {
    None,
    Batch,
    Rotation,
}

/// The log without its disk.
pub struct Machine {
    dir: PathBuf,
    pub(crate) directory: Arc<Directory>,
    limits: Limits,
    staging: Staging,
    active: Active,
    next: Option<Prepared>,
    kept: VecDeque<OldSegment>,
    free: Vec<u64>,
    /// The files of segments before this one are overwritten whole if they are reused.
    clean_from: u64,
    holds: Holds,
    marks: Marks,
    /// A sync was requested up to here.
    demand: Lsn,
    /// Everything up to here is safe elsewhere.
    cut: Lsn,
    pins: BTreeMap<u64, PinStats>,
    pins_made: u64,
    in_flight: InFlight,
    task_in_flight: bool,
    prepare_failed: Option<Arc<io::Error>>,
    /// The rest of a retirement, which must be the next task.
    unfinished: Option<TaskKind>,
    postponed: Option<space::Postponed>,
    stopped: Option<Error>,
}

/// A newly opened log, without a driver.
#[non_exhaustive]
pub struct Opened {
    /// The log's state machine.
    pub machine: Machine,
    /// The recovered records.
    pub recovery: Recovery,
    /// Locks the directory until dropped.
    pub lock: Box<dyn LockGuard>,
}

impl Machine {
    /// Like [`Wal::open`](crate::Wal::open), with the same errors, for a caller that runs batches and tasks itself.
    pub fn open(options: &Options, io: &Arc<dyn Io>) -> Result<Opened, Error> {
        let limits = options.check()?;
        let dir = &options.dir;
        io.ensure_dir(dir).map_err(Error::io("make, or sync the directory above,", dir))?;
        let (directory, lock) = Directory::lock(&**io, dir)?;
        let io = directory.io.as_ref().unwrap_or(io);
        if let RecoveryMode::TruncateAt(last) = options.recovery {
            options.check_reach(last)?;
            truncate_locked(&**io, dir, last)?;
        }
        let (active, free, mut recovery) = recover(io, options)?;
        let (holds, lock) = Holds::under(lock);
        recovery.hold_by(&holds);
        let last = recovery.last_lsn();
        let machine = Self {
            dir: dir.clone(),
            directory: Arc::new(directory),
            limits: Limits { starts_small: recovery.starts_small, ..limits },
            staging: Staging::new(last.next(), limits.frame_bytes_target),
            active,
            next: None,
            kept: recovery.kept(),
            free,
            clean_from: 0,
            holds,
            marks: Marks { staged: last, written: last, durable: last },
            demand: last,
            cut: Lsn::ZERO,
            pins: BTreeMap::new(),
            pins_made: 0,
            in_flight: InFlight::None,
            task_in_flight: false,
            prepare_failed: None,
            unfinished: None,
            postponed: None,
            stopped: None,
        };
        Ok(Opened { machine, recovery, lock })
    }

    /// The log's progress.
    pub fn marks(&self) -> Marks {
        Marks { staged: self.staging.last_lsn(), ..self.marks }
    }

    /// Which log this is.
    pub fn log_id(&self) -> LogId {
        self.active.header.log_id
    }

    /// The oldest record that is still there; one more than the last if there is none.
    pub fn oldest_lsn(&self) -> Lsn {
        self.kept.front().map_or(self.active.header.first_lsn, |kept| kept.first_lsn)
    }

    /// The segment that holds record `lsn`, which must be written or come next.
    pub(crate) fn segment_of(&self, lsn: Lsn) -> Result<SegmentRange, Error> {
        if lsn < self.oldest_lsn() {
            return Err(Error::Recycled { from: lsn, oldest: self.oldest_lsn() });
        }
        let kept = self.kept.get(self.kept.partition_point(|kept| kept.last_lsn < lsn));
        let active = &self.active.header;
        Ok(kept.map_or(
            SegmentRange {
                index: active.index,
                epoch: active.epoch,
                first_lsn: active.first_lsn,
                last_lsn: None,
            },
            |kept| SegmentRange {
                index: kept.index,
                epoch: kept.epoch,
                first_lsn: kept.first_lsn,
                last_lsn: Some(kept.last_lsn),
            },
        ))
    }

    /// Bytes of the segments in use, as far as they are filled.
    pub fn retained_bytes(&self) -> u64 {
        self.kept.iter().map(|kept| kept.bytes).sum::<u64>() + self.active.offset
    }

    /// Segments in use, the active one included.
    pub fn segments(&self) -> usize {
        self.kept.len() + 1
    }

    /// Bytes staged or in flight.
    pub fn staged_bytes(&self) -> u64 {
        self.staging.bytes()
    }

    /// Why the log has stopped, if it has.
    pub fn stopped(&self) -> Option<&Error> {
        self.stopped.as_ref()
    }

    pub(crate) fn check_running(&self) -> Result<(), Error> {
        self.stopped.clone().map_or(Ok(()), Err)
    }

    /// Stages a record, the concatenation of `parts`. Copies once, allocates nothing once warm.
    ///
    /// # Errors
    /// [`Error::TooLarge`], [`Error::Full`], [`Error::Poisoned`], [`Error::Closed`]: the record was rejected.
    #[inline]
    pub fn stage(&mut self, kind: u8, parts: &[&[u8]], durability: Durability) -> Result<Lsn, Error> {
        let payload_bytes = parts.iter().map(|part| part.len()).sum::<usize>();
        self.admit(payload_bytes + RECORD_HEADER_BYTES)?;
        self.staging.reserve(payload_bytes + RECORD_HEADER_BYTES);
        let lsn = self.staging.push(kind, parts, payload_bytes);
        mutant!(WeakestMember => self.demand = self.marks.durable);
        if durability == Durability::Durable {
            self.demand = lsn;
        }
        Ok(lsn)
    }

    /// Stages an atomic batch; returns the LSN of its last record.
    ///
    /// # Errors
    /// As [`Machine::stage`], and [`Error::EmptyBatch`]: none of them was appended.
    pub fn stage_batch<'a, I>(&mut self, records: I, durability: Durability) -> Result<Lsn, Error>
    where
        I: Iterator<Item = (u8, &'a [&'a [u8]])> + Clone,
    {
        let bytes = |parts: &[&[u8]]| parts.iter().map(|part| part.len()).sum::<usize>();
        let total = records.clone().map(|(_, parts)| bytes(parts) + RECORD_HEADER_BYTES).sum::<usize>();
        self.admit(total)?;
        let mut mark = self.staging.reserve(total);
        let mut last = None;
        for (kind, parts) in records {
            let payload_bytes = bytes(parts);
            if self.staging.bytes_since(&mark) + payload_bytes + RECORD_HEADER_BYTES > total
                || self.staging.count_since(&mark) >= crate::frame::COUNT_MAX / 2
            {
                self.staging.undo(&mark);
                return Err(Error::TooLarge { bytes: total as u64, bytes_max: self.limits.record_bytes_max });
            }
            mutant!(BatchInSeveralFrames if last.is_some() => mark = self.staging.split());
            last = Some(self.staging.push(kind, parts, payload_bytes));
        }
        let lsn = last.ok_or(Error::EmptyBatch)?;
        if durability == Durability::Durable {
            self.demand = lsn;
        }
        Ok(lsn)
    }

    #[inline]
    fn admit(&self, bytes: usize) -> Result<(), Error> {
        let (bytes, staged) = (bytes as u64, self.staging.bytes());
        if self.stopped.is_none()
            && bytes <= self.limits.record_bytes_max
            && staged + bytes <= self.limits.staged_bytes_max
        {
            return Ok(());
        }
        Err(self.refusal(bytes))
    }

    #[cold]
    fn refusal(&self, bytes: u64) -> Error {
        if let Some(error) = &self.stopped {
            return error.clone();
        }
        if bytes > self.limits.record_bytes_max {
            return Error::TooLarge { bytes, bytes_max: self.limits.record_bytes_max };
        }
        Error::Full { staged_bytes: self.staging.bytes(), staged_bytes_max: self.limits.staged_bytes_max }
    }

    /// Asks that everything up to `lsn` be durable: the next batch syncs.
    pub fn demand(&mut self, lsn: Lsn) {
        self.demand = self.demand.max(lsn.min(self.staging.last_lsn()));
    }

    /// What to write now: everything staged that fits the segment.
    pub fn take_batch(&mut self) -> Take {
        if self.in_flight != InFlight::None {
            return Take::Busy;
        }
        if self.stopped.is_some() {
            return Take::Nothing;
        }
        if self.is_postponed() {
            return Take::NeedsSegment;
        }
        let Some(first) = self.staging.oldest_frame_bytes() else { return self.take_sync_or(Take::Nothing) };
        let full = self.is_full(first);
        let mut batch = if full {
            // A segment that was shrunk before this frame was staged may be too small, and is prepared again.
            match self.next.take().filter(|next| next.segment_bytes >= segment_bytes_for(first)) {
                // Written records can still be synced.
                None if self.no_room().is_some() && self.marks.written > self.marks.durable => {
                    return self.take_sync_or(Take::NeedsSegment);
                }
                None => return Take::NeedsSegment,
                Some(next) => self.rotate(&next),
            }
        } else {
            self.batch()
        };
        self.place(&mut batch);
        self.in_flight = if full { InFlight::Rotation } else { InFlight::Batch };
        Take::Batch(batch)
    }

    fn is_full(&self, frame_bytes: u64) -> bool {
        self.active.offset + frame_bytes + SEAL_BYTES > self.active.header.segment_bytes
    }

    /// Whether a batch is in flight.
    pub fn is_busy(&self) -> bool {
        self.in_flight != InFlight::None
    }

    fn take_sync_or(&mut self, otherwise: Take) -> Take {
        if !self.must_sync() {
            return otherwise;
        }
        self.in_flight = InFlight::Batch;
        Take::Batch(self.batch())
    }

    fn must_sync(&self) -> bool {
        self.demand > self.marks.durable
    }

    /// Puts staged frames into `batch` until its segment is full.
    fn place(&mut self, batch: &mut Batch) {
        let segment_bytes = batch.rotation.as_ref().map_or(&self.active.header, |r| &r.header).segment_bytes;
        while let Some(bytes) = self.staging.oldest_frame_bytes()
            && batch.end + bytes + SEAL_BYTES <= segment_bytes
            && let Some(mut frame) = self.staging.pop()
        {
            let payload_bytes = frame.payload_bytes() as u64;
            frame.pad();
            batch.last_lsn = frame.last_lsn();
            batch.frames.push(Placed { frame, payload_bytes, offset: batch.end });
            batch.end += bytes;
        }
    }

    /// A frame that carries the durable mark, without sync, if the log is idle: the next frame overwrites it. Narrows
    /// the window in which corruption of the last batch looks like a torn tail.
    pub fn take_watermark(&mut self) -> Option<Batch> {
        let idle = self.in_flight == InFlight::None && self.staging.is_empty() && self.stopped.is_none();
        if !idle || self.marks.durable < self.marks.written || self.is_postponed() {
            return None;
        }
        self.in_flight = InFlight::Batch;
        Some(Batch { control: Some(FrameKind::Watermark), ..self.batch() })
    }

    /// The final batch, which records a clean close. Call it when nothing is staged and everything is durable.
    pub fn take_close(&mut self) -> Option<Batch> {
        let batch = self.take_watermark()?;
        self.stopped = Some(Error::Closed);
        Some(Batch { control: Some(FrameKind::Close), syncs: true, ..batch })
    }

    /// An empty batch after what is written.
    fn batch(&self) -> Batch {
        Batch {
            rotation: None,
            frames: Vec::new(),
            control: None,
            file: Arc::clone(&self.active.file),
            directory: Arc::clone(&self.directory),
            binding: self.active.header.binding(),
            durable_lsn: self.marks.durable,
            last_lsn: self.marks.written,
            syncs: self.must_sync(),
            end: self.active.offset,
            last_crc: self.active.chain_crc,
        }
    }

    /// An empty batch at the start of the next segment.
    fn rotate(&self, next: &Prepared) -> Batch {
        let old = &self.active;
        let header = SegmentHeader {
            log_id: old.header.log_id,
            index: next.index,
            epoch: next.epoch,
            first_lsn: self.marks.written.next(),
            segment_bytes: next.segment_bytes,
            previous: Predecessor {
                epoch: old.header.epoch,
                last_lsn: self.marks.written,
                end: old.offset + SEAL_BYTES,
                chain_crc: 0,
            },
            begun: Begun::Rotation,
            created_unix_ms: next.created_unix_ms,
        };
        let rotation = Rotation {
            old_file: Arc::clone(&old.file),
            old_binding: old.header.binding(),
            seal_offset: old.offset,
            header,
        };
        Batch {
            rotation: Some(rotation),
            file: Arc::clone(&next.file),
            binding: header.binding(),
            end: SEGMENT_HEADER_BYTES as u64,
            ..self.batch()
        }
    }

    /// Reports the result of a batch. An error, with the action that failed, poisons the log.
    pub fn completed(&mut self, batch: Batch, result: Result<(), (&'static str, io::Error)>) {
        assert!(self.in_flight != InFlight::None, "completed without a batch in flight");
        self.in_flight = InFlight::None;
        match result {
            // A task failed meanwhile, and waiters already have the error.
            Ok(()) if self.is_poisoned() => {}
            Ok(()) => self.advance(batch),
            Err((action, source)) => self.poison(action, source),
        }
    }

    fn advance(&mut self, batch: Batch) {
        if let Some(rotation) = batch.rotation {
            self.kept.push_back(OldSegment {
                index: self.active.header.index,
                epoch: self.active.header.epoch,
                first_lsn: self.active.header.first_lsn,
                last_lsn: rotation.header.previous.last_lsn,
                bytes: rotation.header.previous.end,
            });
            // The rotation synced the old segment.
            self.marks.durable = self.marks.durable.max(rotation.header.previous.last_lsn);
            self.active.header = rotation.header;
            self.active.file = batch.file;
        }
        self.active.offset = batch.end;
        self.active.chain_crc = batch.last_crc;
        self.marks.written = batch.last_lsn;
        mutant!(WeakestMember => self.marks.durable = batch.last_lsn);
        if batch.syncs {
            self.marks.durable = batch.last_lsn;
        }
        for placed in batch.frames {
            self.staging.recycle(placed.frame, placed.payload_bytes);
        }
    }

    /// Stops the log because its last handle was dropped.
    pub(crate) fn abandon(&mut self) {
        let durable = self.marks.durable;
        self.stopped.get_or_insert_with(|| Error::Dropped { dir: self.dir.clone(), durable });
    }

    /// Closes the files of a log that has stopped, because Windows would not let the next run replace them.
    pub(crate) fn close_files(&mut self) {
        assert!(self.stopped.is_some(), "a running log closes its files");
        (self.active.file, self.next, self.postponed) = (Arc::new(ClosedFile), None, None);
    }

    /// Poisons the log after a fatal failure in the driver.
    pub fn stop(&mut self, action: &'static str, source: io::Error) {
        self.poison(action, source);
    }

    fn is_poisoned(&self) -> bool {
        matches!(self.stopped, Some(Error::Poisoned { .. }))
    }

    /// Keeps the first cause, so that all callers get the same error.
    fn poison(&mut self, action: &'static str, source: impl Into<Arc<io::Error>>) {
        if !self.is_poisoned() {
            let (dir, durable) = (self.dir.clone(), self.marks.durable);
            self.stopped = Some(Error::Poisoned { dir, action, durable, source: source.into() });
        }
    }
}

/// The size of the smallest segment that holds a frame.
fn segment_bytes_for(frame_bytes: u64) -> u64 {
    SEGMENT_HEADER_BYTES as u64 + frame_bytes + SEAL_BYTES
}
