//! The directory that a log has locked.
//!
//! Invariant: a log acknowledges no sync, and renames or removes no file, once it has lost its lock.

use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

use crate::Error;
use crate::io::{Io, LockGuard};
use crate::mutants::mutant;
use crate::reserve::Reserve;

pub(crate) type SharedLock = Arc<Box<dyn LockGuard>>;

/// The way to a log's files. It does not keep them locked.
pub(crate) struct Directory {
    /// From [`Io::open_dir`].
    pub(crate) io: Option<Arc<dyn Io>>,
    pub(crate) reserve: Reserve,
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
        Ok((Self { io, reserve: Reserve::default(), lock: Arc::downgrade(&lock) }, lock))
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
