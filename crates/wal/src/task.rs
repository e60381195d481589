//! Maintenance tasks: preparing the next segment and retiring old ones.
//!
//! Like batches they are effects of the machine, but they run off the hot path.
//!
//! Invariants:
//! - a file is renamed to a segment only when its first 4 KiB are zero and durable, so old contents never look valid;
//! - segments retire oldest first, the directory synced after each: two renames at once could persist only the second,
//!   and leave a gap.

use std::io;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;

use crate::directory::Directory;
use crate::io::{Io, IoFile, OpenMode, random_u64};
use crate::mutants::mutant;
use crate::segment::{BLANK_BYTES, FileRole};
use crate::space::{SMALL_SEGMENT_BYTES, SegmentSize, is_full, is_lack_of_descriptors};

/// Zeros are written and synced in pieces of this size, so a log sync waits for one piece at most. Pieces of 8 MiB delayed
/// it by 17 to 20 ms, for 1 % of the requests of a busy node.
const ZERO_PIECE_BYTES: usize = 1 << 20;

/// What a segment that was made smaller leaves free, so that the next run finds room for more than the smallest segment.
const LEFT_FREE_BYTES: u64 = 2 * SMALL_SEGMENT_BYTES;

/// Prepares or retires a segment, off the hot path.
#[must_use = "the machine waits for `task_completed`"]
#[derive(Debug)]
pub struct SegmentTask(pub(crate) TaskKind, pub(crate) AssertUnwindSafe<Arc<Directory>>);

#[derive(Clone, Copy, Debug)]
pub(crate) enum TaskKind {
    /// Make segment `index`, from the free file `from` if there is one. A new file gets at most `new_bytes_max`, and
    /// down to `bytes_min` if that does not fit.
    Prepare {
        index: u64,
        from: Option<u64>,
        blank: Blank,
        size: SegmentSize,
        new_bytes_max: u64,
        bytes_min: u64,
    },
    /// Take the oldest segment out of the log.
    Retire { index: u64, disposal: Disposal },
    /// Sync the directory after a retirement that had no descriptor for it.
    FinishRetirement { index: u64, disposal: Disposal },
}

/// How much of a reused file is overwritten with zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blank {
    Start,
    Whole,
}

/// What becomes of a retired segment's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposal {
    Spare,
    Removed,
}

/// The result of a [`SegmentTask`].
#[derive(Debug)]
pub struct TaskResult(pub(crate) TaskOutcome);

#[derive(Debug)]
pub(crate) enum TaskOutcome {
    Prepared(Prepared),
    Retired,
    /// No write or sync of the log has failed, so it can be tried again. After a full disk, no segment has changed.
    Failed(io::Error),
    /// This action failed, and left the log's files in an unknown state.
    Broken(&'static str, io::Error),
}

/// A segment without a header, ready for one.
pub(crate) struct Prepared {
    pub(crate) index: u64,
    pub(crate) epoch: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) created_unix_ms: u64,
    pub(crate) file: Arc<dyn IoFile>,
}

impl SegmentTask {
    /// Whether it prepares a segment that may shrink, and not even the smallest one fits on the disk.
    pub(crate) fn lacks_room(&self, io: &dyn Io, dir: &Path) -> bool {
        let TaskKind::Prepare { size, .. } = self.0 else { return false };
        size.least < size.most && usable_bytes(io, dir).is_some_and(|free| free < size.with_free(Some(free)))
    }

    /// Runs the task; blocks on the disk. It uses the directory that the log has locked instead of `io`, if
    /// [`Io::open_dir`] has returned one.
    pub fn run(&self, io: &dyn Io, dir: &Path) -> TaskResult {
        let io = self.1.io.as_deref().unwrap_or(io);
        if let Err(source) = self.1.check_lock() {
            return TaskResult(TaskOutcome::Broken("keep its lock", source));
        }
        let retired = |result| match result {
            Ok(()) => TaskOutcome::Retired,
            Err(source) => failure("retire a segment", source),
        };
        TaskResult(match self.0 {
            TaskKind::Prepare { index, from, blank, size, new_bytes_max, bytes_min } => {
                let mut bytes = size.with_free(usable_bytes(io, dir));
                let bytes_of =
                    |spare| io.open(&FileRole::Free(spare).path(dir), OpenMode::Read).ok()?.len().ok();
                // A spare of the right size needs no zeros, so it is cheaper than a small new file.
                if bytes > new_bytes_max && from.and_then(bytes_of) != Some(bytes) {
                    bytes = new_bytes_max;
                }
                let source = FileRole::Free(from.unwrap_or(index)).path(dir);
                fitting_file(io, &source, (bytes, bytes_min), blank)
                    .and_then(|file| self.name_prepared(io, dir, &source, index, file))
                    .unwrap_or_else(|error| {
                        // The machine forgets the file, so nothing else would free its space.
                        if is_full(&error) && io.open(&source, OpenMode::Read).is_ok() {
                            drop(io.remove(&source));
                        }
                        TaskOutcome::Failed(error)
                    })
            }
            TaskKind::Retire { index, disposal } => {
                match self.1.reserve.lend(io, dir, || take_out(io, dir, index, disposal)) {
                    Ok(()) => retired(sync_retirement(io, dir, index)),
                    Err(source) if is_full(&source) => TaskOutcome::Failed(source),
                    Err(source) => TaskOutcome::Broken("retire a segment", source),
                }
            }
            TaskKind::FinishRetirement { index, .. } => retired(sync_retirement(io, dir, index)),
        })
    }

    /// An `Err` leaves the log untouched.
    fn name_prepared(
        &self,
        io: &dyn Io,
        dir: &Path,
        source: &Path,
        index: u64,
        (file, segment_bytes): (Arc<dyn IoFile>, u64),
    ) -> io::Result<TaskOutcome> {
        let epoch = random_u64(io)?;
        let rename = || io.rename(source, &FileRole::Segment(index).path(dir));
        let synced = match self.1.check_lock().and_then(|()| self.1.reserve.lend(io, dir, rename)) {
            Err(refusal) if is_full(&refusal) => return Err(refusal),
            renamed => renamed.and_then(|()| {
                mutant!(NoDirSyncAfterPrepare => return Ok(()));
                io.sync_dir(dir)
            }),
        };
        if let Err(source) = synced {
            // A second attempt replaces the file, which has no header.
            return Ok(failure("name a prepared segment", source));
        }
        let created_unix_ms = io.unix_ms();
        Ok(TaskOutcome::Prepared(Prepared { index, epoch, segment_bytes, created_unix_ms, file }))
    }
}

/// The free bytes that a new segment may have. The rest may be the reserve of another log, which that log is using just now.
fn usable_bytes(io: &dyn Io, dir: &Path) -> Option<u64> {
    io.free_bytes(dir).map(|free| free.saturating_sub(io.reserve_bytes(dir)))
}

/// Without a descriptor the directory was not opened, so no sync has failed.
fn failure(action: &'static str, source: io::Error) -> TaskOutcome {
    if is_lack_of_descriptors(&source) {
        TaskOutcome::Failed(source)
    } else {
        TaskOutcome::Broken(action, source)
    }
}

/// A [`blank_file`] and its size, which is quartered until it fits on the disk or reaches `bytes_min`.
fn fitting_file(
    io: &dyn Io,
    path: &Path,
    (mut bytes, bytes_min): (u64, u64),
    blank: Blank,
) -> io::Result<(Arc<dyn IoFile>, u64)> {
    unlink_from_backup(io, path)?;
    let mut file = blank_file(io, path, bytes, blank);
    while bytes > bytes_min && file.as_ref().is_err_and(is_full) {
        bytes = (bytes / 4).max(bytes_min).next_multiple_of(8);
        let room = io.check_room(path.parent().unwrap_or(path), bytes + LEFT_FREE_BYTES);
        file = room.and_then(|()| blank_file(io, path, bytes, blank));
    }
    Ok((file?, bytes))
}

/// Replaces the file `path` with an empty one if it has a second name, under which its bytes must stay.
pub(crate) fn unlink_from_backup(io: &dyn Io, path: &Path) -> io::Result<()> {
    mutant!(LinkedFileReused => return Ok(()));
    match io.open(path, OpenMode::Read).and_then(|file| file.has_other_names()) {
        Ok(true) => io.replace(path, &[]),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Makes `path` an allocated file of `bytes` bytes whose first 4 KiB are zero. All but its name is durable.
fn blank_file(io: &dyn Io, path: &Path, bytes: u64, blank: Blank) -> io::Result<Arc<dyn IoFile>> {
    let spare = match io.open(path, OpenMode::ReadWrite) {
        Err(error) if is_lack_of_descriptors(&error) => return Err(error),
        spare => spare.ok(),
    };
    let is_spare = spare.is_some();
    if let Some(file) = spare
        && file.len()? == bytes
    {
        mutant!(RecycledNotBlanked => return fix_size(&*file, bytes).and_then(|()| file.sync_data()).map(|()| file));
        match blank {
            Blank::Start => file.write_all_at(&[0; BLANK_BYTES], 0)?,
            Blank::Whole => fill_zero(&*file, bytes, ZERO_PIECE_BYTES as u64)?,
        }
        fix_size(&*file, bytes)?;
        file.sync_data()?;
        return Ok(file);
    }
    // Check first: a failing attempt would briefly take the remaining space from others.
    let dir = path.parent().unwrap_or(path);
    let check_room = || io.check_room(dir, bytes + io.reserve_bytes(dir));
    // A spare of another size may have the space that is missing.
    check_room()
        .or_else(|full| if is_spare { io.remove(path).and_then(|()| check_room()) } else { Err(full) })?;
    let file = io.open(path, OpenMode::Create)?;
    if let Err(e) = fill_zero(&*file, bytes, ZERO_PIECE_BYTES as u64) {
        drop(file);
        // The file is not part of the log: free its space.
        drop(io.remove(path));
        return Err(e);
    }
    Ok(file)
}

/// Rewrites the last bytes: after a failed sync, the file on disk may be shorter than its reported length.
pub(crate) fn fix_size(file: &dyn IoFile, bytes: u64) -> io::Result<()> {
    file.write_all_at(&[0; 8], bytes - 8)
}

/// Overwrites the whole file with zeros and syncs it: later syncs then change no metadata, which makes them up to ten
/// times as fast as in a growing file. Syncs after each `sync_bytes`, a multiple of 1 MiB.
pub(crate) fn fill_zero(file: &dyn IoFile, bytes: u64, sync_bytes: u64) -> io::Result<()> {
    let zeros = vec![0; ZERO_PIECE_BYTES.min(bytes as usize)];
    for offset in (0..bytes).step_by(ZERO_PIECE_BYTES) {
        let piece = zeros.len().min((bytes - offset) as usize);
        file.fill_at(&zeros[..piece], offset)?;
        let end = offset + piece as u64;
        if end == bytes || end.is_multiple_of(sync_bytes) {
            file.sync_data()?;
        }
    }
    Ok(())
}

fn take_out(io: &dyn Io, dir: &Path, index: u64, disposal: Disposal) -> io::Result<()> {
    let segment = FileRole::Segment(index).path(dir);
    match (disposal == Disposal::Spare).then(|| io.rename(&segment, &FileRole::Free(index).path(dir))) {
        Some(renamed) if !renamed.as_ref().is_err_and(is_full) => renamed,
        // A removal needs no room for a name. Whoever takes a spare that does not exist creates the file.
        _ => io.remove(&segment),
    }
}

fn sync_retirement(io: &dyn Io, dir: &Path, index: u64) -> io::Result<()> {
    mutant!(NoDirSyncAfterRetire => return Ok(()));
    mutant!(TwoRetirementsInOneDirSync if !index.is_multiple_of(2) => return Ok(()));
    io.sync_dir(dir)
}
