//! Detecting a full disk and freeing space.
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

/// The [`MakeRoom`] callback, if any.
#[derive(Clone, Default)]
pub(crate) struct SpaceReclaimer(pub(crate) Option<MakeRoom>);

impl fmt::Debug for SpaceReclaimer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Some(_)" } else { "None" })
    }
}

impl SpaceReclaimer {
    /// Calls `write`, and once more if the disk was full and space could be freed.
    pub(crate) fn write<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        match (write(), &self.0) {
            (Err(error), Some(make)) if is_full(&error) && make() => write(),
            (result, _) => result,
        }
    }
}

/// Whether `error` is a full disk or an exceeded quota.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
