//! Recovery: from a directory to a writable log.
//!
//! 1. Lock, read all headers, and check the chain ([`layout`](crate::layout)).
//! 2. Sync the segments and the directory, so that a power cut cannot undo what is read (redb issue 299). Then find the end of
//!    the newest segment.
//! 3. Start a new segment, whose header names the last record *confirmed* durable. Later intact frames are copied into it
//!    and synced before it is renamed into the log: after an EIO, Linux still serves pages that are not on disk.
//!
//! No segment with a trace of a record is written, truncated or removed. The newest is replaced only if it has no frame
//! with records and only zeros after its last frame: to its end if recovery created it, else up to byte 4,096 (after that,
//! a reused file holds old bytes).

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::checkpoint::{self, Stored};
use crate::error::CorruptionProof;
use crate::frame::{FRAME_ALIGN, FRAME_HEADER_BYTES, FrameFields, FrameHeader, FrameKind, SEAL_BYTES};
use crate::hold::Holds;
use crate::hooks::RecoveryReport;
use crate::io::{Io, IoFile, OpenMode, random_u64};
use crate::layout::{Layout, Segment, Tail, corrupt};
use crate::machine::{Active, OldSegment};
use crate::mutants::mutant;
use crate::replay::{Replay, ReplayAhead, Span};
use crate::reserve;
use crate::scan::{Position, Window};
use crate::segment::{Begun, FileRole, Predecessor, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::space::{self, SpaceReclaimer};
use crate::spent::Spent;
use crate::task::{fill_zero, fix_size, unlink_from_backup};
use crate::{Error, LogId, Lsn, Options, SEGMENT_BYTES_MIN};

/// Size of the segment that recovery creates, unless it must hold more: zeroing 64 MiB would delay opening by a second.
pub(crate) const FIRST_BYTES: u64 = 4 << 20;

/// The first segment of a new log with the default sizes. From 4 KiB, a busy log would need two more rotations to grow.
const NEW_LOG_BYTES: u64 = 32 << 10;

/// The space that earlier runs may leave unused in their last segments before a run starts with a smaller one.
const UNUSED_BYTES_MAX: u64 = 2 * FIRST_BYTES;

/// How the log had ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TailState {
    /// There was no log: it was made.
    Created,
    /// It was closed cleanly.
    Closed,
    /// It was not closed, and there is no trace of a frame after the last intact one. (In a reused file, a large frame that
    /// lacks its first 4 KiB leaves no trace.)
    Open,
    /// The frame after the last intact one is incomplete or damaged, and no later frame confirms it as durable. Its records
    /// are not delivered; its bytes stay until a checkpoint recycles the segment.
    Torn {
        /// The end of the last intact frame.
        offset: u64,
    },
}

/// The result of recovery, with access to the records.
#[derive(Clone)]
pub struct Recovery {
    io: Arc<dyn Io>,
    spans: Vec<Span>,
    tail: TailState,
    copied: u64,
    skipped_damage: Option<Error>,
    /// Whether the new segment was sized for a short run.
    pub(crate) starts_small: bool,
    pub(crate) stored: Stored,
}

impl Recovery {
    /// The record after the [stored checkpoint](crate::Wal::store_checkpoint), or the oldest one if that is later or no
    /// checkpoint is stored. Pass it to [`Recovery::replay`].
    ///
    /// If the log was truncated below its checkpoint, this is no later than the first record that was appended afterwards.
    pub fn resume_lsn(&self) -> Lsn {
        self.stored.lsn.next().max(self.oldest_lsn())
    }

    /// Which log this is: compare it with what your manifest says.
    pub fn log_id(&self) -> LogId {
        self.newest().header.log_id
    }

    /// The oldest record there is; one more than [`Recovery::last_lsn`] if there is none.
    pub fn oldest_lsn(&self) -> Lsn {
        self.spans.first().map_or(Lsn::new(1), |span| span.header.first_lsn)
    }

    /// The last record there is. A log that ends below what a checkpoint already holds has lost data, and must not be
    /// written to: new records would take LSNs that the next replay skips. Only the caller can know, and says so with
    /// [`Options::at_least`].
    pub fn last_lsn(&self) -> Lsn {
        self.newest().last_lsn
    }

    /// How the log had ended.
    pub fn tail(&self) -> TailState {
        self.tail
    }

    /// Records that no later write confirmed, and that were therefore copied into the new segment.
    pub fn copied_records(&self) -> u64 {
        self.copied
    }

    /// The first damage that opening has passed over because of [`Options::spent_through`].
    pub fn skipped_damage(&self) -> Option<&Error> {
        self.skipped_damage.as_ref()
    }

    /// The records from `from` on ([`Lsn::ZERO`]: from the first ever). Replay before you
    /// [`checkpoint`](crate::Wal::checkpoint): that recycles the files read here.
    ///
    /// With feature `mmap`, and while the log is open and has recycled no segment, segments are read through memory maps.
    /// Dropping the log then leaves its directory locked until the replay is dropped, or through with the segment.
    ///
    /// # Errors
    /// [`Error::Recycled`] if older records than the oldest are asked for.
    pub fn replay(&self, from: Lsn) -> Result<Replay, Error> {
        let from = self.check_start(from)?;
        Ok(Replay::new(Arc::clone(&self.io), self.spans.clone(), from))
    }

    /// As [`Recovery::replay`], with a thread that reads and checks ahead while you apply.
    ///
    /// # Errors
    /// [`Error::Recycled`], or [`Error::Io`] if the thread cannot be started.
    pub fn replay_ahead(&self, from: Lsn) -> Result<ReplayAhead, Error> {
        let from = self.check_start(from)?;
        ReplayAhead::start(Arc::clone(&self.io), self.spans.clone(), from)
    }

    fn check_start(&self, from: Lsn) -> Result<Lsn, Error> {
        let (from, oldest) = (from.max(Lsn::new(1)), self.oldest_lsn());
        if from < oldest { Err(Error::Recycled { from, oldest }) } else { Ok(from) }
    }

    /// Allows mapping all segments but the newest under a hold.
    pub(crate) fn hold_by(&mut self, holds: &Holds) {
        for span in self.spans.iter_mut().rev().skip(1) {
            span.holds = Some(holds.clone());
        }
    }

    /// All segments but the newest.
    pub(crate) fn kept(&self) -> VecDeque<OldSegment> {
        let kept = |span: &Span| OldSegment {
            index: span.header.index,
            epoch: span.header.epoch,
            first_lsn: span.header.first_lsn,
            last_lsn: span.last_lsn,
            bytes: span.end,
        };
        self.spans[..self.spans.len() - 1].iter().map(kept).collect()
    }

    pub(crate) fn report(&self) -> RecoveryReport {
        RecoveryReport {
            log_id: self.log_id(),
            oldest_lsn: self.oldest_lsn(),
            last_lsn: self.last_lsn(),
            tail: self.tail,
            copied_records: self.copied,
        }
    }

    fn newest(&self) -> &Span {
        self.spans.last().expect("recovery begins a segment, so there is one")
    }
}

/// Returns the active segment, the spare files and the records. The caller holds the lock and has checked the options.
pub(crate) fn recover(io: &Arc<dyn Io>, options: &Options) -> Result<(Active, Vec<u64>, Recovery), Error> {
    let dir = &*options.dir;
    let mut spent = Spent::new(&**io, options);
    let mut layout = synced_layout(&**io, options, &mut spent)?;
    let tail = spent.tail(&layout)?;
    options.check_reach(tail.as_ref().map_or(Lsn::ZERO, |tail| tail.last_lsn))?;
    spent.set_aside()?;
    mutant!(GoesOnInTheTornSegment => if let Some(tail) = tail.as_ref().filter(|t| !t.sealed && t.last_lsn > Lsn::ZERO) {
        let Segment { path, header, .. } = &layout.segments[layout.segments.len() - 1];
        let file = io.open(path, OpenMode::ReadWrite).map_err(Error::io("open", path))?;
        let active = Active { header: *header, file, offset: tail.end, chain_crc: tail.chain_crc };
        let spans = layout.spans(tail.end, tail.last_lsn, tail.chain_crc);
        return Ok((active, layout.free, Recovery { io: Arc::clone(io), spans, tail: tail.state(), copied: 0, skipped_damage: None, starts_small: false, stored: Stored::default() }));
    });
    let plan = match (layout.segments.last(), &tail) {
        (Some(newest), Some(tail)) if tail.is_empty(newest) => Plan::instead_of(newest),
        (Some(newest), Some(tail)) => Plan::after(&**io, newest, tail, &layout.checkpoints)?,
        _ => Plan::fresh(&**io)?,
    };
    layout.segments.retain(|segment| segment.header.index < plan.index);
    let bytes_min = if options.shrinks_segments { space::SMALL_SEGMENT_BYTES } else { SEGMENT_BYTES_MIN };
    let builder = SegmentBuilder { io: &**io, dir, plan: &plan, space: &options.space, bytes_min };
    let usual = options.segment_size().with_free(io.free_bytes(dir));
    // A log that must keep working on a nearly full disk needs the unused part of its segment as a reserve.
    let small = plan
        .short_run_bytes(options, &layout.segments)
        .filter(|bytes| !options.shrinks_segments && *bytes < usual.min(FIRST_BYTES));
    let (active, last_lsn) = builder.build(&mut layout, small.unwrap_or(usual))?;
    let path = FileRole::Segment(plan.index).path(dir);
    layout.segments.push(Segment { path, header: active.header, file_bytes: active.header.segment_bytes });
    let mut spans = layout.spans(active.offset, last_lsn, active.chain_crc);
    // An empty newest segment was replaced, and has no positions.
    if let (Some(tail), [.., scanned, _]) = (&tail, &mut spans[..]) {
        scanned.positions.clone_from(&tail.positions);
    }
    spent.skip_in(&layout, &mut spans)?;
    let tail = tail.map_or(TailState::Created, |tail| tail.state());
    let copied = last_lsn.get() - plan.previous.last_lsn.get();
    let covered =
        spans.iter().filter_map(|span| checkpoint::within(&layout.checkpoints, &span.header, span.last_lsn));
    let stored = Stored { lsn: covered.max().unwrap_or_default(), name: layout.checkpoints.pop() };
    Ok((
        active,
        layout.free,
        Recovery {
            io: Arc::clone(io),
            spans,
            tail,
            copied,
            skipped_damage: spent.damage,
            starts_small: small.is_some(),
            stored,
        },
    ))
}

/// Reads the headers, and makes the segments durable.
fn synced_layout(io: &dyn Io, options: &Options, spent: &mut Spent<'_>) -> Result<Layout, Error> {
    let (dir, old_bytes_min) = (&*options.dir, options.segment_size().least.min(FIRST_BYTES));
    let found = spent.layout();
    match &found {
        Ok(layout) if spent.damage.is_none() => sync_segments(io, dir, layout, old_bytes_min)?,
        _ => sync_segments(io, dir, &Layout::list(io, dir)?, old_bytes_min)?,
    }
    found
}

/// Makes the segments durable before their frames are read.
///
/// The log syncs a segment before it begins the next, so old ones need this only if another program has just copied them. Those
/// below `old_bytes_min` are left out: short runs can leave thousands, and each sync flushes the drive.
pub(crate) fn sync_segments(
    io: &dyn Io,
    dir: &Path,
    layout: &Layout,
    old_bytes_min: u64,
) -> Result<(), Error> {
    /// The prepared segment, the active one, and the one that it followed.
    const RECENT: usize = 3;
    mutant!(Unsettled => return Ok(()));
    for (nth, index) in layout.indices.iter().enumerate() {
        let is_left_out = |bytes| nth + RECENT < layout.indices.len() && bytes < old_bytes_min;
        if layout.segments.get(nth).is_some_and(|segment| is_left_out(segment.file_bytes)) {
            continue;
        }
        let path = FileRole::Segment(*index).path(dir);
        // Windows syncs only through a handle that may write. Unix also syncs a file that is protected from writes.
        let file = io.open(&path, OpenMode::ReadWrite).or_else(|_| io.open(&path, OpenMode::Read));
        let file = file.map_err(Error::io("open", &path))?;
        if !file.len().is_ok_and(is_left_out) {
            file.sync_data().map_err(Error::io("sync", &path))?;
        }
    }
    io.sync_dir(dir).map_err(Error::io("sync", dir))
}

/// The header fields and contents of the new segment.
pub(crate) struct Plan {
    pub(crate) log_id: LogId,
    pub(crate) index: u64,
    pub(crate) previous: Predecessor,
    /// Intact frames after the last confirmed record, as (segment, from, to).
    pub(crate) copy: Option<(Segment, u64, u64)>,
}

impl Plan {
    fn fresh(io: &dyn Io) -> Result<Self, Error> {
        let mut id = [0; 16];
        io.fill_random(&mut id).map_err(Error::io("draw a log id for", "the log"))?;
        let log_id = LogId::new(u128::from_le_bytes(id));
        Ok(Self { log_id, index: 1, previous: Predecessor::default(), copy: None })
    }

    /// Replaces a newest segment without a trace of a record. Its header may not be on disk if that write failed; and
    /// repeated opens must not grow the log.
    fn instead_of(newest: &Segment) -> Self {
        let header = &newest.header;
        Self { log_id: header.log_id, index: header.index, previous: header.previous, copy: None }
    }

    /// Twice what the last run wrote into its last segment. With a chosen size of segments, that is only if several runs have left
    /// much of theirs unused. Each run begins a segment, so the space of a program that runs briefly and often would otherwise
    /// follow its runs, not its records.
    fn short_run_bytes(&self, options: &Options, segments: &[Segment]) -> Option<u64> {
        let used = self.copy.as_ref().map_or(self.previous.end, |(_, _, end)| *end);
        let bytes = if used == 0 { NEW_LOG_BYTES } else { 2 * used.min(FIRST_BYTES) };
        let bytes = bytes.next_multiple_of(SEGMENT_BYTES_MIN);
        if options.has_default_segments {
            return Some(bytes);
        }
        let reopened = segments.windows(2).filter(|pair| pair[1].header.begun == Begun::Recovery);
        let ends =
            reopened.map(|pair| (&pair[0], pair[1].header.previous.end)).chain([(segments.last()?, used)]);
        // One restart in a large segment is no sign of short runs.
        let unused =
            ends.map(|(segment, end)| segment.header.segment_bytes.min(FIRST_BYTES).saturating_sub(end));
        (unused.sum::<u64>() > UNUSED_BYTES_MAX).then_some(bytes)
    }

    fn after(io: &dyn Io, newest: &Segment, tail: &Tail, checkpoints: &[String]) -> Result<Self, Error> {
        let mut scanner = newest.scanner(io)?;
        let mut trusted = tail.confirmed;
        mutant!(NoCopyAtRecovery => trusted = tail.last_lsn);
        // A stored checkpoint confirms the frame of its record, which must stay in the segment that it names.
        let mut checkpointed =
            checkpoint::within(checkpoints, &newest.header, tail.last_lsn).unwrap_or_default();
        mutant!(CheckpointConfirmsNothing => checkpointed = Lsn::ZERO);
        let Position { offset: mut end, mut last_lsn, mut chain_crc } =
            Position::at_most(trusted, &tail.positions, &newest.header);
        scanner.offset = end;
        while last_lsn < trusted.max(checkpointed) {
            let Some(frame) = scanner.step()? else { break };
            (last_lsn, end, chain_crc) = (frame.last_lsn(), scanner.offset, frame.crc);
            if frame.first_lsn <= checkpointed {
                trusted = trusted.max(last_lsn);
            }
        }
        if last_lsn != trusted {
            return Err(corrupt(&newest.path, end, last_lsn, CorruptionProof::Malformed));
        }
        let copy = (tail.last_lsn > last_lsn).then(|| (newest.clone(), end, tail.end));
        let previous = Predecessor { epoch: newest.header.epoch, last_lsn, end, chain_crc };
        Ok(Self { log_id: newest.header.log_id, index: newest.header.index + 1, previous, copy })
    }
}

/// Creates a segment from a plan.
pub(crate) struct SegmentBuilder<'a> {
    pub(crate) io: &'a dyn Io,
    pub(crate) dir: &'a Path,
    pub(crate) plan: &'a Plan,
    pub(crate) space: &'a SpaceReclaimer,
    /// The smallest size that is tried on a full disk.
    pub(crate) bytes_min: u64,
}

impl SegmentBuilder<'_> {
    /// Returns the new segment and the log's last record. On a full disk it makes the smallest segment, with the space of the
    /// reserve and of the spares, so that most of the reserve is left for the next time.
    pub(crate) fn build(&self, layout: &mut Layout, segment_bytes: u64) -> Result<(Active, Lsn), Error> {
        reserve::fill(self.io, self.dir);
        let mut built = self.try_build(layout, segment_bytes);
        let is_full = matches!(&built, Err(Error::Io { source, .. }) if space::is_full(source));
        if is_full && reserve::release(self.io, self.dir) {
            layout.free.retain(|index| self.io.remove(&FileRole::Free(*index).path(self.dir)).is_err());
            built = self.try_build(layout, SEGMENT_BYTES_MIN);
            reserve::fill(self.io, self.dir);
        }
        built
    }

    /// Can be repeated after an error, because `layout` follows each rename and the file is written again from its start.
    fn try_build(&self, layout: &mut Layout, segment_bytes: u64) -> Result<(Active, Lsn), Error> {
        let overhead = SEGMENT_HEADER_BYTES as u64 + SEAL_BYTES + 2 * FRAME_HEADER_BYTES as u64;
        let to_copy = self.plan.copy.as_ref().map_or(0, |(_, from, to)| to - from);
        let least = (to_copy + overhead).next_multiple_of(FRAME_ALIGN);
        let path = FileRole::New(self.plan.index).path(self.dir);
        let fail = |action| Error::io(action, &path);
        let (file, bytes) = self.file(layout, &path, least, segment_bytes).map_err(fail("make"))?;
        let header = SegmentHeader {
            log_id: self.plan.log_id,
            index: self.plan.index,
            epoch: random_u64(self.io).map_err(fail("draw an epoch for"))?,
            first_lsn: self.plan.previous.last_lsn.next(),
            segment_bytes: bytes,
            previous: self.plan.previous,
            begun: Begun::Recovery,
            created_unix_ms: self.io.unix_ms(),
        };
        file.write_all_at(&header.encode(), 0).map_err(fail("write"))?;
        let mut active =
            Active { header, file, offset: SEGMENT_HEADER_BYTES as u64, chain_crc: header.crc() };
        let last_lsn = self.copy_tail(&mut active)?;
        mutant!(RecoveredSegmentNotSynced => return self.publish(&path).map(|()| (active, last_lsn)));
        active.file.sync_data().map_err(fail("sync"))?;
        self.keep_prepared(layout)?;
        self.publish(&path)?;
        Ok((active, last_lsn))
    }

    /// Makes a spare of the prepared segment that the new one replaces. Freeing its blocks would delay opening, and
    /// zeroing others would delay the first rotation.
    fn keep_prepared(&self, layout: &mut Layout) -> Result<(), Error> {
        let index = self.plan.index;
        if layout.headerless.is_none_or(|prepared| prepared.index != index) {
            return Ok(());
        }
        // A sealed segment needs a successor at all times: the `.new` file, from here on.
        self.io.sync_dir(self.dir).map_err(Error::io("sync", self.dir))?;
        let path = FileRole::Segment(index).path(self.dir);
        self.io.rename(&path, &FileRole::Free(index).path(self.dir)).map_err(Error::io("rename", &path))?;
        layout.headerless = None;
        layout.free.retain(|free| *free != index);
        layout.free.push(index);
        Ok(())
    }

    fn publish(&self, path: &Path) -> Result<(), Error> {
        let name = FileRole::Segment(self.plan.index).path(self.dir);
        self.io.rename(path, &name).map_err(Error::io("name", path))?;
        mutant!(NoDirSyncAfterRecovery => return Ok(()));
        self.io.sync_dir(self.dir).map_err(Error::io("sync the directory of", path))
    }

    /// The new segment's file and its size: at most `wanted`, at least `least`. On a full disk it reuses a file or creates
    /// a small one, so that the log can still be opened for reading.
    fn file(
        &self,
        layout: &mut Layout,
        path: &Path,
        least: u64,
        wanted: u64,
    ) -> io::Result<(Arc<dyn IoFile>, u64)> {
        let size = |bytes: u64| least.max(wanted.min(bytes));
        let (bytes, first, small) = (size(wanted), size(FIRST_BYTES), size(space::SMALL_SEGMENT_BYTES));
        if first < bytes {
            self.remove_stale(layout)?;
            unlink_from_backup(self.io, path)?;
            match self.create_zeroed(path, first) {
                Err(error) if space::is_full(&error) => {}
                file => return file.map(|file| (file, first)),
            }
        }
        match self.zeroed(layout, path, bytes) {
            Err(error) if space::is_full(&error) => {
                let mut zeroed = |bytes| self.zeroed(layout, path, bytes).map(|file| (file, bytes));
                let file = match self.space.write(|| zeroed(small)) {
                    Err(error) if space::is_full(&error) && size(self.bytes_min) < small => {
                        zeroed(size(self.bytes_min))
                    }
                    file => file,
                };
                // Free the space of the partly filled file. Its name stays, because it may be the only successor of a sealed segment.
                file.inspect_err(|_| drop(self.io.open(path, OpenMode::Create)))
            }
            file => file.map(|file| (file, bytes)),
        }
    }

    /// Removes what interrupted recoveries left of other segments.
    fn remove_stale(&self, layout: &mut Layout) -> io::Result<()> {
        let new = std::mem::take(&mut layout.new);
        let (ours, stale): (Vec<u64>, Vec<u64>) = new.iter().partition(|index| **index == self.plan.index);
        layout.new = ours;
        stale.iter().try_for_each(|index| self.io.remove(&FileRole::New(*index).path(self.dir)))
    }

    /// A zeroed `.new` file. In order of preference: the leftover of an interrupted recovery, the prepared segment that it
    /// replaces, a spare, a new file. Only the last needs disk space.
    fn zeroed(&self, layout: &mut Layout, path: &Path, bytes: u64) -> io::Result<Arc<dyn IoFile>> {
        let index = self.plan.index;
        let source = if layout.new.contains(&index) {
            None
        } else if let Some(headerless) = layout.headerless {
            Some(FileRole::Segment(headerless.index))
        } else {
            layout.free.last().copied().map(FileRole::Free)
        };
        if let Some(source) = source {
            self.io.rename(&source.path(self.dir), path)?;
            if layout.headerless.take().is_none() {
                layout.free.pop();
            }
            layout.new.push(index);
            self.io.sync_dir(self.dir)?;
        }
        self.remove_stale(layout)?;
        unlink_from_backup(self.io, path)?;
        if let Ok(file) = self.io.open(path, OpenMode::ReadWrite)
            && file.len()? == bytes
        {
            if !Window::new(Arc::clone(&file), path)?.is_zero(0..bytes)? {
                fill_zero(&*file, bytes, FIRST_BYTES)?;
            }
            fix_size(&*file, bytes)?;
            return Ok(file);
        }
        self.create_zeroed(path, bytes)
    }

    fn create_zeroed(&self, path: &Path, bytes: u64) -> io::Result<Arc<dyn IoFile>> {
        let file = self.io.open(path, OpenMode::Create)?;
        // Nothing else waits for the disk yet.
        fill_zero(&*file, bytes, FIRST_BYTES)?;
        Ok(file)
    }

    /// Copies the unconfirmed records with their LSNs, and a watermark after them: all of it is durable by the time the
    /// file is renamed. Returns the log's last record.
    fn copy_tail(&self, active: &mut Active) -> Result<Lsn, Error> {
        let durable_lsn = self.plan.previous.last_lsn;
        let Some((ref segment, from, to)) = self.plan.copy else { return Ok(durable_lsn) };
        let fail = || Error::io("copy the tail of", &segment.path);
        let mut scanner = segment.scanner(self.io)?;
        scanner.offset = from;
        let mut last = durable_lsn;
        while scanner.offset < to {
            let Some(frame) = scanner.step()? else { break };
            if frame.kind != FrameKind::Records {
                continue;
            }
            let mut bytes = [&[0; FRAME_HEADER_BYTES], scanner.payload(&frame)?].concat();
            bytes.resize(bytes.len().next_multiple_of(FRAME_ALIGN as usize), 0);
            let FrameHeader { kind, payload_bytes, first_lsn, count, .. } = frame;
            let fields = FrameFields { kind, payload_bytes, first_lsn, durable_lsn, count };
            active.chain_crc = active.header.binding().seal(&mut bytes, active.offset, &fields);
            active.file.write_all_at(&bytes, active.offset).map_err(fail())?;
            active.offset += bytes.len() as u64;
            last = frame.last_lsn();
        }
        let mark =
            active.header.binding().control(FrameKind::Watermark, active.offset, last.next(), last, &[]);
        active.file.write_all_at(&mark, active.offset).map_err(fail())?;
        Ok(last)
    }
}
