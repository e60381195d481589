//! How a log is opened.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::frame::{FRAME_HEADER_BYTES, SEAL_BYTES};
use crate::hooks::{Hooks, Listener};
use crate::segment::{BLANK_BYTES, SEGMENT_HEADER_BYTES};
use crate::space::{MakeRoom, SMALL_SEGMENT_BYTES, SegmentSize, SpaceReclaimer};
use crate::{Error, Lsn};

/// What an append waits for by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SyncPolicy {
    /// An append waits until its record is on the disk, so the record survives a power loss.
    Always,
    /// Like `Always`, but blocking waiters and futures wait up to `max_wait` for more records to share a slow or costly
    /// sync. The delay ends early when half of `staged_bytes_max` is staged. Zero equals `Always`, which suits most disks.
    /// [`Wal::try_lead`](crate::Wal::try_lead) and [`Wal::sync_to`](crate::Wal::sync_to) don't wait.
    Group {
        /// How long at most the first record of a batch waits for others.
        max_wait: Duration,
    },
    /// Until the operating system has it; a timer syncs all records, including the last. Survives a process crash.
    ///
    /// Power loss can lose the records acknowledged within `every` plus one write and one sync, counted from the write of
    /// the oldest unsynced record to the last acknowledgement. So `every` is both the period and the bound of the lag. The
    /// timer thread may be late: a leader that finds that record older than `every` syncs before it acknowledges anything,
    /// and later appends wait for that sync. In an idle log only the timer syncs: the *age* of unsynced records then
    /// depends on the scheduler, but their amount does not grow.
    Interval {
        /// Time between syncs.
        every: Duration,
    },
    /// Until the operating system has it; nothing syncs but rotation, [`Wal::sync_to`](crate::Wal::sync_to) and
    /// appends that ask for it.
    Os,
}

/// How safe a record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Durability {
    /// Handed to the operating system: survives a process crash.
    Written,
    /// On the disk: survives power loss.
    Durable,
}

/// What opening does about damage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecoveryMode {
    /// Refuses to open, and changes nothing.
    #[default]
    Strict,
    /// Truncates the log after this LSN like [`repair::truncate`](crate::repair::truncate), then opens it. *Every* open
    /// with this option discards all later records again: never leave it in a configuration.
    TruncateAt(Lsn),
}

/// Which thread prepares and recycles segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Maintenance {
    /// A background thread, started on demand, so that rotations do not stall.
    Thread,
    /// The leader or the caller of `checkpoint`; no thread is started. For small logs and tests.
    Inline,
}

/// The log's settings; with the defaults, its files grow with its records.
#[derive(Clone, Debug)]
pub struct Options {
    pub(crate) dir: PathBuf,
    pub(crate) segment_bytes: u64,
    pub(crate) has_default_segments: bool,
    pub(crate) shrinks_segments: bool,
    pub(crate) record_bytes_max: u64,
    pub(crate) staged_bytes_max: u64,
    pub(crate) spare_segments_max: Option<usize>,
    pub(crate) sync: SyncPolicy,
    pub(crate) maintenance: Maintenance,
    pub(crate) recovery: RecoveryMode,
    pub(crate) at_least: Lsn,
    pub(crate) spent: Lsn,
    pub(crate) listener: Listener,
    pub(crate) space: SpaceReclaimer,
}

/// Default size of a segment: 64 MiB.
pub const SEGMENT_BYTES: u64 = 64 << 20;
/// Default bound of a record: 8 MiB.
pub const RECORD_BYTES_MAX: u64 = 8 << 20;
/// Default bound of what waits to be written: 32 MiB.
pub const STAGED_BYTES_MAX: u64 = 32 << 20;
/// Default number of recycled segments kept for use.
pub const SPARE_SEGMENTS_MAX: usize = 4;
/// The least size of a segment.
pub const SEGMENT_BYTES_MIN: u64 = BLANK_BYTES as u64;
/// Records are gathered into frames of about this size.
const FRAME_BYTES_TARGET: u64 = 256 << 10;

impl Options {
    /// The defaults, for the log in `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            segment_bytes: SEGMENT_BYTES,
            has_default_segments: true,
            shrinks_segments: false,
            record_bytes_max: RECORD_BYTES_MAX,
            staged_bytes_max: STAGED_BYTES_MAX,
            spare_segments_max: None,
            sync: SyncPolicy::Always,
            maintenance: Maintenance::Thread,
            recovery: RecoveryMode::Strict,
            at_least: Lsn::ZERO,
            spent: Lsn::ZERO,
            listener: Listener::default(),
            space: SpaceReclaimer::default(),
        }
    }

    /// Bytes of each new segment: a multiple of 8, at least [`SEGMENT_BYTES_MIN`]. Existing ones keep theirs.
    /// The first ones after opening may be smaller: from 4 MiB on, and from 4 KiB on after several short runs. So is one for
    /// which the disk has no room.
    ///
    /// Default: a new log begins with 32 KiB, and a later run with twice what the last segment has in it. Segments then grow to
    /// [`SEGMENT_BYTES`].
    #[must_use]
    pub fn segment_bytes(self, bytes: u64) -> Self {
        Self { segment_bytes: bytes, has_default_segments: false, ..self }
    }

    /// Limits each new segment to a quarter of the disk's [free space](crate::Io::free_bytes), but not below 64 KiB or the
    /// records that wait for it. The log then keeps working on a nearly full disk, and leaves room for the checkpoint that
    /// shortens it. Its first segment is a reserve, and does not start small. Default: a segment shrinks only if it does not fit.
    #[must_use]
    pub fn shrink_segments(self) -> Self {
        Self { shrinks_segments: true, ..self }
    }

    /// The largest record or atomic batch, headers included; never more than about half a segment.
    #[must_use]
    pub fn record_bytes_max(self, bytes: u64) -> Self {
        Self { record_bytes_max: bytes, ..self }
    }

    /// Bytes that may wait to be written before appends answer [`Error::Full`]; at least `record_bytes_max`.
    #[must_use]
    pub fn staged_bytes_max(self, bytes: u64) -> Self {
        Self { staged_bytes_max: bytes, ..self }
    }

    /// Recycled segments kept for use; more are removed. Default: [`SPARE_SEGMENTS_MAX`], and one after
    /// [`Wal::recycle`](crate::Wal::recycle).
    #[must_use]
    pub fn spare_segments_max(self, count: usize) -> Self {
        Self { spare_segments_max: Some(count), ..self }
    }

    /// What appends wait for.
    #[must_use]
    pub fn sync(self, policy: SyncPolicy) -> Self {
        Self { sync: policy, ..self }
    }

    /// Which thread prepares and recycles segments.
    #[must_use]
    pub fn maintenance(self, maintenance: Maintenance) -> Self {
        Self { maintenance, ..self }
    }

    /// How opening handles damage. Default: [`RecoveryMode::Strict`].
    #[must_use]
    pub fn recovery(self, mode: RecoveryMode) -> Self {
        Self { recovery: mode, ..self }
    }

    /// An LSN that the log must reach, e.g. that of a checkpoint. A shorter log has lost its end, is an older copy or was
    /// misread, and is refused ([`Error::Behind`]) before anything is written. Default: no minimum.
    #[must_use]
    pub fn at_least(self, lsn: Lsn) -> Self {
        Self { at_least: lsn, ..self }
    }

    /// Declares that the records up to `lsn` are in a durable checkpoint, and will not be replayed. Damage that provably concerns
    /// only these is passed over, and shown by [`Recovery::skipped_damage`](crate::Recovery::skipped_damage). If the chain of
    /// segments is broken there, the spent segments are renamed to `*.damaged`. Default: every record is needed.
    #[must_use]
    pub fn spent_through(self, lsn: Lsn) -> Self {
        Self { spent: lsn, ..self }
    }

    /// Receives the log's events. Default: none. A bare [`Machine`](crate::Machine) calls no hooks.
    #[must_use]
    pub fn hooks(self, hooks: Arc<dyn Hooks>) -> Self {
        Self { listener: Listener(Some(hooks)), ..self }
    }

    /// Called when opening or writing hits a full disk. Default: none. On copy-on-write file systems (btrfs, ZFS), even a
    /// write into a zero-filled segment needs space.
    #[must_use]
    pub fn make_room(self, make: MakeRoom) -> Self {
        Self { space: SpaceReclaimer(Some(make)), ..self }
    }

    /// The log's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Refuses a log whose last record is `last` if it must have more.
    pub(crate) fn check_reach(&self, last: Lsn) -> Result<(), Error> {
        let at_least = self.at_least;
        if last < at_least { Err(Error::Behind { dir: self.dir.clone(), last, at_least }) } else { Ok(()) }
    }

    pub(crate) fn segment_size(&self) -> SegmentSize {
        let most = self.segment_bytes;
        SegmentSize { least: if self.shrinks_segments { SMALL_SEGMENT_BYTES.min(most) } else { most }, most }
    }

    pub(crate) fn check(&self) -> Result<Limits, Error> {
        let invalid = |option, value, reason| Err(Error::Option { option, value, reason });
        if self.segment_bytes < SEGMENT_BYTES_MIN || !self.segment_bytes.is_multiple_of(8) {
            return invalid("segment_bytes", self.segment_bytes, "a multiple of 8, at least 4096");
        }
        if self.segment_bytes > u64::from(u32::MAX) {
            return invalid("segment_bytes", self.segment_bytes, "less than 4 GiB");
        }
        let overhead = SEGMENT_HEADER_BYTES as u64 + SEAL_BYTES + FRAME_HEADER_BYTES as u64;
        let record_bytes_max = self.record_bytes_max.min((self.segment_bytes - overhead) / 2);
        if self.staged_bytes_max < record_bytes_max {
            return invalid("staged_bytes_max", self.staged_bytes_max, "at least the largest record");
        }
        Ok(Limits {
            segment_size: self.segment_size(),
            starts_small: false,
            record_bytes_max,
            staged_bytes_max: self.staged_bytes_max,
            frame_bytes_target: FRAME_BYTES_TARGET.min(self.segment_bytes / 8),
            spare_segments_max: self.spare_segments_max.unwrap_or(SPARE_SEGMENTS_MAX),
            spares_after_recycle: self.spare_segments_max.unwrap_or(1),
        })
    }
}

/// The sizes of the options, after they were validated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) segment_size: SegmentSize,
    /// Whether recovery has sized the first segment for a short run, so that the next ones grow from there.
    pub(crate) starts_small: bool,
    pub(crate) record_bytes_max: u64,
    pub(crate) staged_bytes_max: u64,
    pub(crate) frame_bytes_target: u64,
    pub(crate) spare_segments_max: usize,
    pub(crate) spares_after_recycle: usize,
}
