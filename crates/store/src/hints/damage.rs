//! Hint logs that can't be read. Anti-entropy brings their target the same writes, so they are set aside.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_types::NodeId;
use quorate_wal::{Error, Io};

use crate::disk::{self, snapshot};
use crate::error::DiskError;

const EXTENSION: &str = "damaged";

/// A hint log that was set aside. None of its hints are delivered any more.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DamagedHints {
    /// The node that they were for.
    pub target: NodeId,
    /// Where its files are now, until the next damaged log of this target replaces them, or deleted values are erased.
    pub moved_to: PathBuf,
    /// What is wrong with it.
    pub problem: String,
}

/// What `failure` shows to be wrong with the files of a log, if anything. The errors' own advice is meant for the node's
/// write-ahead log, and is left out.
pub(super) fn problem(failure: &DiskError) -> Option<String> {
    Some(match failure {
        DiskError::Entry { lsn, source, .. } => format!("record {lsn} can't be decoded: {source}"),
        DiskError::Wal(Error::Corrupt(found)) => {
            format!("{} is corrupt at byte {}", found.path.display(), found.offset)
        }
        DiskError::Wal(Error::Missing { segment, .. }) => format!("segment {segment} is missing"),
        DiskError::Wal(Error::Behind { last, .. }) => format!("the records after {last} are missing"),
        DiskError::Wal(Error::Foreign { path, reason }) => format!("{}: {reason}", path.display()),
        DiskError::Wal(Error::Io { source, .. })
            if source.kind() == ErrorKind::NotFound || is_read_error(failure) =>
        {
            failure.to_string()
        }
        _ => return None,
    })
}

/// Whether the disk failed a read. The next one may succeed.
pub(super) fn is_read_error(failure: &DiskError) -> bool {
    matches!(failure, DiskError::Wal(Error::Io { action: "read", .. }))
}

/// Moves the files of the closed log in `dir` to a directory next to it, and returns that. A crash leaves some of them in
/// `dir`, where the next start delivers them or sets them aside again.
pub(super) fn move_aside(io: &dyn Io, dir: &Path) -> Result<PathBuf, DiskError> {
    let aside = dir.with_extension(EXTENSION);
    snapshot::remove_tree(io, &aside)?;
    disk::ensure_dir(io, &aside)?;
    disk::ensure_dir(io, dir)?;
    for name in disk::names(io, dir)? {
        io.rename(&dir.join(&name), &aside.join(&name))
            .map_err(DiskError::io("set aside", dir.join(&name)))?;
    }
    snapshot::sync_dir(io, &aside)?;
    snapshot::sync_dir(io, dir)?;
    Ok(aside)
}

/// Deletes the logs that were set aside in `hints_dir`.
pub(super) fn remove_all(io: &dyn Io, hints_dir: &Path) -> Result<(), DiskError> {
    let all = disk::names(io, hints_dir)?.into_iter().map(|name| hints_dir.join(name));
    all.filter(|dir| dir.extension().is_some_and(|it| it == EXTENSION)).try_for_each(|dir| {
        snapshot::remove_tree(io, &dir)?;
        // Otherwise a power cut could bring its hints back after an erasure.
        io.sync_dir(hints_dir).map_err(DiskError::io("sync", hints_dir))
    })
}
