//! Detecting a full disk or a lack of descriptors, and freeing space.
//!
//! Unlike a failed sync, a write that hits a full disk can be retried safely.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Called when a write hits a full disk. Returns whether it freed space, e.g. by deleting a reserve file; if so, the write
/// is retried once. It must not use the log.
pub type MakeRoom = Arc<dyn Fn() -> bool + Send + Sync>;

/// The least time between two attempts to make a segment on a full disk: each may write a segment of zeros and remove it.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The size of a segment on a full disk.
pub(crate) const SMALL_SEGMENT_BYTES: u64 = 64 << 10;

/// The bounds of a new segment's size. They differ only with [`Options::shrink_segments`](crate::Options::shrink_segments).
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentSize {
    pub(crate) least: u64,
    pub(crate) most: u64,
}

impl SegmentSize {
    /// A quarter of the `free` bytes of the disk, within the bounds.
    pub(crate) fn with_free(self, free: Option<u64>) -> u64 {
        let wanted = free.map_or(self.most, |free| (free / 4).max(self.least));
        wanted.next_multiple_of(crate::options::SEGMENT_BYTES_MIN).min(self.most)
    }
}

/// The [`MakeRoom`] callback, if any.
#[derive(Clone, Default)]
pub(crate) struct SpaceReclaimer(pub(crate) Option<MakeRoom>);

impl fmt::Debug for SpaceReclaimer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Some(_)" } else { "None" })
    }
}

impl SpaceReclaimer {
    /// Whether space was freed.
    pub(crate) fn reclaim(&self) -> bool {
        self.0.as_ref().is_some_and(|make| make())
    }

    /// Calls `write`, and once more if the disk was full and space could be freed.
    pub(crate) fn write<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        match write() {
            Err(error) if is_full(&error) && self.reclaim() => write(),
            result => result,
        }
    }
}

/// Whether `error` is a full disk or an exceeded quota.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether the process or the system has no free file descriptor.
pub(crate) fn is_lack_of_descriptors(error: &io::Error) -> bool {
    #[cfg(unix)]
    let codes = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE].map(rustix::io::Errno::raw_os_error);
    // `ERROR_TOO_MANY_OPEN_FILES` and `ERROR_NO_SYSTEM_RESOURCES` of Windows.
    #[cfg(not(unix))]
    let codes = [4, 1450];
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// The error of a write to a full disk.
pub(crate) fn disk_full() -> io::Error {
    #[cfg(unix)]
    return rustix::io::Errno::NOSPC.into();
    #[cfg(not(unix))]
    io::ErrorKind::StorageFull.into()
}
