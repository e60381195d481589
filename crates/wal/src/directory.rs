//! The directory that a log has locked.
//!
//! Invariant: a log acknowledges no sync, and renames or removes no file, once it has lost its lock.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::{fmt, io};

use crate::Error;
use crate::io::{Io, LockGuard};
use crate::mutants::mutant;

pub(crate) type SharedLock = Arc<Box<dyn LockGuard>>;

/// The way to a log's files. It does not keep them locked.
pub(crate) struct Directory {
    /// From [`Io::open_dir`].
    pub(crate) io: Option<Arc<dyn Io>>,
    lock: Weak<Box<dyn LockGuard>>,
}

impl Directory {
    /// Opens `dir`, and takes its exclusive lock.
    pub(crate) fn lock(by_path: &dyn Io, dir: &Path) -> Result<(Self, SharedLock), Error> {
        let io = by_path.open_dir(dir).map_err(Error::io("lock", dir))?;
        let lock = match io.as_deref().unwrap_or(by_path).lock(&dir.join("LOCK")) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(Error::Locked { dir: dir.to_owned() })
            }
            lock => lock.map(Arc::new).map_err(Error::io("lock", dir)),
        }?;
        Ok((Self { io, lock: Arc::downgrade(&lock) }, lock))
    }

    /// Fails if the lock was taken away. The driver of a [`Machine`](crate::Machine) may have released it on purpose.
    pub(crate) fn check_lock(&self) -> io::Result<()> {
        mutant!(LostLockIgnored => return Ok(()));
        if self.lock.upgrade().is_none_or(|lock| lock.is_held()) {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::NotFound, "its directory or its file LOCK was removed or replaced"))
    }
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").finish_non_exhaustive()
    }
}
