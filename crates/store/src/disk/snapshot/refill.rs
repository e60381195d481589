//! Empties a damaged data directory, so that the node can copy its data from the other replicas.
//!
//! The old files are collected in `replacing/`, which is then renamed to `replaced-TIME/`. Unlike a restore, this runs without an
//! operator, so the identity stays in place and the next start can finish the work after a crash.
//!
//! Invariants:
//! - no file is deleted or overwritten;
//! - no node starts while `replacing/` has a file, and afterwards the directory has the new topology and no data.

use std::path::{Path, PathBuf};

use quorate_wal::Io;
use quorate_wal::io::{LockGuard, OpenMode};

use super::{copy_file, rename, runs_dir, sync_dir};
use crate::disk::{Identity, ensure_dir, lock, names, publish_topology, wal_dir};
use crate::error::DiskError;

pub(super) const REPLACING: &str = "replacing";
pub(super) const REPLACED: &str = "replaced-";
/// The log goes first, so that nothing has moved if it is a mount point.
const MOVED: [&str; 8] =
    ["wal", "topology", "starts", "log-ends", "hints", "checkpoints", "runs", "MANIFEST"];

/// The names of the directories in `dir` to which a restore or a refill has moved old data.
pub fn replaced_dirs(io: &dyn Io, dir: &Path) -> Result<Vec<String>, DiskError> {
    let is_replaced =
        |name: &String| name.strip_prefix(REPLACED).is_some_and(|time| time.parse::<u64>().is_ok());
    Ok(names(io, dir)?.into_iter().filter(is_replaced).collect())
}

pub(crate) fn check_not_interrupted(io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
    let path = dir.join(REPLACING);
    if names(io, &path)?.is_empty() { Ok(()) } else { Err(DiskError::RefillInterrupted { path }) }
}

/// The refill of one data directory, which it keeps locked.
pub struct Refill<'a> {
    io: &'a dyn Io,
    dir: &'a Path,
    _lock: Box<dyn LockGuard>,
}

impl<'a> Refill<'a> {
    /// Locks `dir`. [`DiskError::Locked`] if a node runs on it.
    pub fn begin(io: &'a dyn Io, dir: &'a Path) -> Result<Refill<'a>, DiskError> {
        Ok(Refill { io, dir, _lock: lock(io, dir)? })
    }

    /// The size of the runs and the log, which a second copy will have too.
    pub fn bytes(&self) -> u64 {
        let paths = [runs_dir(self.dir), wal_dir(self.dir)].into_iter().flat_map(|dir| {
            names(self.io, &dir).unwrap_or_default().into_iter().map(move |name| dir.join(name))
        });
        paths.filter_map(|path| self.io.open(&path, OpenMode::Read).ok()?.len().ok()).sum()
    }

    /// Moves the data aside, and stores `topology` as that of the empty directory. Returns where the old files are.
    pub fn finish(self, topology: &[u8]) -> Result<PathBuf, DiskError> {
        let (io, dir, aside) = (self.io, self.dir, self.dir.join(REPLACING));
        ensure_dir(io, &aside)?;
        let (found, moved) = (names(io, dir)?, names(io, &aside)?);
        // After an interruption, the topology in `dir` may be the new one, which must not replace the old one.
        for name in
            MOVED.map(String::from).iter().filter(|name| found.contains(name) && !moved.contains(name))
        {
            rename(io, &dir.join(name), &aside.join(name))?;
            sync_dir(io, &aside)?;
            sync_dir(io, dir)?;
        }
        copy_file((io, &Identity::path(dir)), (io, &Identity::path(&aside)))?;
        sync_dir(io, &aside)?;
        publish_topology(io, dir, topology)?;
        let replaced = dir.join(format!("{REPLACED}{}", io.unix_ms() / 1_000));
        rename(io, &aside, &replaced)?;
        sync_dir(io, dir).map(|()| replaced)
    }
}
