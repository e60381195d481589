//! The free space of a data directory's disk, and what it may be used for.
//!
//! Deleted data gives its space back only through a log record, a checkpoint and a merge, and each of these needs space. So a
//! node refuses values before its disk is completely full, and keeps a [`Reserve`] in case other programs fill the rest.
//!
//! Invariants:
//! - the writes that no checkpoint has yet are limited to a fraction of the free space, so the next checkpoint fits;
//! - the reserve is deleted only when something needs it, and is created again a second after its last use, so that other
//!   programs have little time to take its space;
//! - each level ends as soon as there is space.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};

use quorate_wal::{Io, Wal};

use super::reserve::{RESERVE_BYTES, RESERVE_INODES, Reserve};
use crate::error::DiskError;

/// The time from the last use of the reserve, or the last attempt to refill it, to the next attempt.
const REFILL_AFTER_MS: u64 = 1_000;
/// More than one, because a refill that has already begun may take the freed space.
const RETRIES_WITH_RESERVE: usize = 3;
/// The file system does not report its free space.
const UNKNOWN: u64 = u64::MAX;

/// How full a disk is. Each level includes the measures of those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SpaceLevel {
    /// Nothing is restricted.
    #[default]
    Ample,
    /// The log keeps no spare segments, and runs are rewritten for less dead data.
    Low,
    /// Values are refused. Deletions are accepted, and merges may use the reserve.
    Full,
    /// Deletions of single keys are refused too. What is left is kept for truncations, drops and the topology.
    Exhausted,
}

/// What may be written to a disk now. The default has no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskRoom {
    /// Which writes are accepted.
    pub level: SpaceLevel,
    /// How much the node may still write before it refuses values; `None` if the file system does not say.
    pub available_bytes: Option<u64>,
    /// The limit of the changes of all shards that wait for a checkpoint, and also of the writes that wait behind them.
    pub backlog_bytes_max: usize,
    /// Whether a full disk takes a value that replaces a larger one. Both need space until a merge.
    pub takes_smaller_values: bool,
}

impl Default for DiskRoom {
    fn default() -> DiskRoom {
        DiskRoom {
            level: SpaceLevel::Ample,
            available_bytes: None,
            backlog_bytes_max: usize::MAX,
            takes_smaller_values: true,
        }
    }
}

/// The sizes from which the levels follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpaceLimits {
    /// The size of the reserve.
    pub reserve_bytes: u64,
    /// With less free space than this beside the reserve, the disk is full.
    pub margin_bytes: u64,
    /// The size of a log segment. Space is low if two of them would make the disk full.
    pub segment_bytes: u64,
}

impl SpaceLimits {
    /// The limits of a node with these settings.
    pub fn new(segment_bytes: u64, value_bytes_max: u64) -> SpaceLimits {
        let margin_bytes = RESERVE_BYTES.max(4 * value_bytes_max);
        SpaceLimits { reserve_bytes: RESERVE_BYTES, margin_bytes, segment_bytes }
    }

    fn full_below(self) -> u64 {
        self.reserve_bytes + self.margin_bytes
    }

    /// The level with `usable` bytes, the reserve included.
    fn level(self, usable: u64, before: SpaceLevel) -> SpaceLevel {
        // Without this, every segment that comes or goes would change the level.
        let hysteresis = if before >= SpaceLevel::Full { self.margin_bytes / 2 } else { 0 };
        if usable < self.reserve_bytes / 4 {
            SpaceLevel::Exhausted
        } else if usable < self.full_below() + hysteresis {
            SpaceLevel::Full
        } else if usable < self.full_below() + 2 * self.segment_bytes {
            SpaceLevel::Low
        } else {
            SpaceLevel::Ample
        }
    }
}

/// The free space and the reserve of one data directory, shared by all threads of its node.
pub struct DiskSpace {
    io: Arc<dyn Io>,
    dir: PathBuf,
    limits: SpaceLimits,
    reserve: Reserve,
    /// When to create the reserve again, by the clock of `io`. It is 0 until the first attempt.
    refill_due_ms: AtomicU64,
    /// The free bytes and those of the reserve at the last check.
    usable_bytes: AtomicU64,
    free_inodes: AtomicU64,
    level: AtomicU8,
}

impl DiskSpace {
    /// That of the data directory `dir`. It counts as ample until it is measured.
    pub fn new(io: Arc<dyn Io>, dir: &Path, limits: SpaceLimits) -> DiskSpace {
        DiskSpace {
            reserve: Reserve::with_bytes(Arc::clone(&io), dir, limits.reserve_bytes),
            io,
            dir: dir.into(),
            limits,
            refill_due_ms: AtomicU64::new(0),
            usable_bytes: AtomicU64::new(UNKNOWN),
            free_inodes: AtomicU64::new(UNKNOWN),
            level: AtomicU8::new(SpaceLevel::Ample as u8),
        }
    }

    /// What the node with the log `wal` may write, as of the last measurement. Takes no lock.
    pub fn room(&self, wal: &Wal) -> DiskRoom {
        let level = match self.level() {
            _ if wal.is_out_of_room() => SpaceLevel::Exhausted,
            SpaceLevel::Ample if wal.is_short_of_room() => SpaceLevel::Low,
            level => level,
        };
        let usable = self.usable_bytes.load(Relaxed);
        let available = usable.saturating_sub(self.limits.full_below());
        // One checkpoint is being written, one collects changes, and writes wait behind it; each byte of these three is in the
        // log and in a run. An exhausted disk takes no more of them, and a truncation must not wait for its checkpoint.
        let backlog = if level == SpaceLevel::Exhausted { u64::MAX } else { usable / 8 };
        DiskRoom {
            level,
            available_bytes: if level >= SpaceLevel::Full {
                Some(0)
            } else {
                (usable != UNKNOWN).then_some(available)
            },
            backlog_bytes_max: usize::try_from(backlog).unwrap_or(usize::MAX),
            // The rest is for deletions and merges.
            takes_smaller_values: usable >= self.limits.reserve_bytes / 4 * 3,
        }
    }

    /// How many more files the disk can hold, as of the last measurement; `None` if that is not limited.
    pub fn free_inodes(&self) -> Option<u64> {
        Some(self.free_inodes.load(Relaxed)).filter(|free| *free != UNKNOWN)
    }

    /// Measures the free space, and removes the spare segments of `wal` if it is low. `checkpoint_failure` is the error of the
    /// last checkpoint. Blocks on the disk.
    pub fn measure(&self, wal: &Wal, checkpoint_failure: Option<&DiskError>) {
        let is_stuck = checkpoint_failure.is_some_and(DiskError::is_disk_full);
        let (mut usable, before) = (self.read_usable_bytes(), self.level());
        if is_stuck || self.limits.level(usable, before) >= SpaceLevel::Low {
            wal.remove_spares();
            usable = self.read_usable_bytes();
        }
        let level = if is_stuck { SpaceLevel::Exhausted } else { self.limits.level(usable, before) };
        self.free_inodes.store(self.io.free_inodes(&self.dir).unwrap_or(UNKNOWN), Relaxed);
        let level = if self.lacks_inodes() { level.max(SpaceLevel::Full) } else { level };
        self.usable_bytes.store(usable, Relaxed);
        self.level.store(level as u8, Relaxed);
    }

    /// [`DiskSpace::measure`], and refills the reserve unless a checkpoint waits for space. Call it after each checkpoint, and a
    /// few times a second.
    ///
    /// # Errors
    /// The reserve can't be written for another reason than a full disk. The node works without it.
    pub fn check(&self, wal: &Wal, checkpoint_failure: Option<&DiskError>) -> Result<(), DiskError> {
        self.measure(wal, checkpoint_failure);
        let due_ms = self.refill_due_ms.load(Relaxed);
        let is_due = due_ms == 0 || self.reserve.is_spent() && self.now_ms() >= due_ms;
        if !is_due || checkpoint_failure.is_some_and(DiskError::is_disk_full) {
            return Ok(());
        }
        self.postpone_refill();
        self.reserve.refill()
    }

    /// Calls `write`. If the disk is too full for it, calls it again with the space of the reserve and of the spare segments of
    /// `wal`. The log may have spares if the disk filled or a checkpoint ended after the last measurement.
    pub fn retry_if_full<T>(
        &self,
        wal: &Wal,
        mut write: impl FnMut() -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        self.with_reserve(|| {
            let result = write();
            if result.as_ref().is_err_and(DiskError::is_disk_full) {
                wal.remove_spares();
            }
            result
        })
    }

    /// As [`DiskSpace::retry_if_full`], with the reserve alone. It is for a start, when the log is not open yet.
    pub fn with_reserve<T>(&self, mut write: impl FnMut() -> Result<T, DiskError>) -> Result<T, DiskError> {
        let mut result = write();
        for retry in 0..RETRIES_WITH_RESERVE {
            // Another thread may have deleted the reserve since the first attempt.
            if !result.as_ref().is_err_and(DiskError::is_disk_full) || !self.spend_reserve() && retry > 0 {
                break;
            }
            result = write();
        }
        result
    }

    /// Deletes the reserve, and returns whether that freed space. Values are refused until it is refilled.
    pub fn spend_reserve(&self) -> bool {
        self.postpone_refill();
        self.reserve.spend()
    }

    pub(crate) fn overwrite_reserve(&self) -> Result<(), DiskError> {
        self.reserve.overwrite()
    }

    pub(super) fn level(&self) -> SpaceLevel {
        use SpaceLevel::{Ample, Exhausted, Full, Low};
        let measured = [Ample, Low, Full, Exhausted][usize::from(self.level.load(Relaxed))];
        if self.reserve.is_spent() { measured.max(Full) } else { measured }
    }

    /// The bytes that a merge which writes `bytes` must leave free. With ample space these are at least `free_bytes_min`.
    pub(super) fn merge_margin(&self, bytes: u64, free_bytes_min: u64) -> u64 {
        match self.level() {
            SpaceLevel::Ample => free_bytes_min.max(self.limits.margin_bytes),
            SpaceLevel::Low => self.limits.margin_bytes,
            // A run without live data needs no room at all.
            SpaceLevel::Full | SpaceLevel::Exhausted => bytes.min(self.limits.reserve_bytes / 2),
        }
    }

    /// Fails unless `bytes` are free for a merge. On a full disk it deletes the reserve if that is needed and enough.
    pub(super) fn make_room(&self, bytes: u64) -> io::Result<()> {
        // The manifest needs some space too.
        let with_manifest = bytes + self.limits.reserve_bytes / 8;
        let fits_only_with_reserve = bytes..with_manifest + self.limits.reserve_bytes;
        // The result and the manifest need an inode each.
        if self.free_inodes().is_some_and(|free| free < 2)
            || self.level() >= SpaceLevel::Full && fits_only_with_reserve.contains(&self.read_usable_bytes())
        {
            self.spend_reserve();
        }
        self.io.check_room(&self.dir, bytes)
    }

    fn lacks_inodes(&self) -> bool {
        self.free_inodes().is_some_and(|free| free < RESERVE_INODES)
    }

    fn read_usable_bytes(&self) -> u64 {
        self.io.free_bytes(&self.dir).map_or(UNKNOWN, |free| free.saturating_add(self.reserve.held_bytes()))
    }

    fn postpone_refill(&self) {
        self.refill_due_ms.store(self.now_ms() + REFILL_AFTER_MS, Relaxed);
    }

    fn now_ms(&self) -> u64 {
        self.io.monotonic().as_millis() as u64
    }
}
