//! Disk errors, each with the state of the data.
//!
//! Missing, corrupt and foreign files and I/O failures are distinct errors; none of them changes the disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::NodeId;
use quorate_wal::{LogId, Lsn};
use thiserror::Error;

use crate::disk::Identity;
use crate::log::EntryInvalid;

/// An error of the data directory.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum DiskError {
    /// An I/O error. Data that was already durable is unaffected.
    #[error("could not {action} {path}: {source}; data that was already durable is unaffected")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: Arc<io::Error>,
    },
    /// Another process has the directory. Nothing was changed.
    #[error(
        "the data directory {dir} is in use by another process: stop it first, or give this node a directory of its \
         own; nothing was changed"
    )]
    Locked {
        /// The data directory.
        dir: PathBuf,
    },
    /// The directory is another cluster's or another node's. Nothing was changed.
    #[error(
        "the data directory {dir} belongs to node {found_node} of cluster {found_cluster}, this is node {node} of \
         cluster {cluster}: start that node, or give this one a directory of its own; nothing was changed",
        found_node = found.node_name, found_cluster = found.cluster_name,
        node = expected.node_name, cluster = expected.cluster_name
    )]
    OtherIdentity {
        /// The data directory.
        dir: PathBuf,
        /// The directory's owner.
        found: Box<Identity>,
        /// The identity of the node that tried to open the directory.
        expected: Box<Identity>,
    },
    /// The directory has data, but a required file is missing. Nothing was changed.
    #[error("{path} is missing, but {proof} exists, so this is not a new directory. Nothing was changed")]
    Lost {
        /// The file that must exist.
        path: PathBuf,
        /// The file that shows that it existed.
        proof: PathBuf,
    },
    /// Bytes that were durable do not read back as they were written. Nothing was overwritten.
    #[error("{path} is corrupt at byte {offset}: {damage}. Nothing was overwritten")]
    Corrupt {
        /// The damaged file.
        path: PathBuf,
        /// The start of the corruption.
        offset: u64,
        /// The kind of corruption.
        damage: Damage,
    },
    /// A file in a version of its format that this release does not know. Nothing was changed.
    #[error(
        "{path} has format version {version}, this release reads {known}: use the release that wrote it, or a newer \
         one; nothing was changed"
    )]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
        /// The version that this release reads.
        known: u32,
    },
    /// The log is not the one that the manifest was written for. Nothing was overwritten.
    #[error(
        "the log in {dir} has id {found}, the manifest belongs to log {expected}; nothing was overwritten"
    )]
    OtherLog {
        /// The log's directory.
        dir: PathBuf,
        /// The id in the manifest.
        expected: LogId,
        /// The log's id.
        found: LogId,
    },
    /// The log ends before the point that the checkpoint was taken at. Nothing was overwritten.
    #[error(
        "the log in {dir} ends at LSN {last}, below the checkpoint's replay point {replay_point}: it lost its end or \
         is an older copy. Nothing was changed. If that was a read error of the disk, the next start succeeds"
    )]
    LogBehind {
        /// The log's directory.
        dir: PathBuf,
        /// Its last record.
        last: Lsn,
        /// Where replay was to begin.
        replay_point: Lsn,
    },
    /// A log record is intact, but this release can't decode it. Nothing was overwritten.
    #[error(
        "record {lsn} of the log in {dir} is intact, but this release can't decode it: {source}; nothing was overwritten; use the \
         release that wrote it, or a newer one"
    )]
    Entry {
        /// The log's directory.
        dir: PathBuf,
        /// The record.
        lsn: Lsn,
        /// The decoding error.
        source: EntryInvalid,
    },
    /// The runs are sorted for another cluster. Nothing was changed.
    #[error(
        "the data files in {dir} are sorted by the hash seed {found:016x}, this cluster has {expected:016x}: they belong to a \
         cluster of another name; nothing was changed"
    )]
    OtherSeed {
        /// The data directory.
        dir: PathBuf,
        /// The seed of its runs.
        found: u64,
        /// That of the cluster.
        expected: u64,
    },
    /// A value was corrupt, and no other replica has supplied it yet.
    #[error(
        "{dir} lacks the value of key {key:?}, which was corrupt on disk: write or delete the key, or let a running node \
         copy it from another replica"
    )]
    ValueLost {
        /// The data directory or snapshot.
        dir: PathBuf,
        /// The first such key.
        key: String,
    },
    /// A log error; its message gives the state of the data.
    #[error(transparent)]
    Wal(#[from] quorate_wal::Error),
    /// The hints kept for this target reached their limit: this hint was not taken.
    #[error(
        "the hints for node {target} hold {bytes} bytes, hints_bytes_max = {bytes_max}: this hint of {hint_bytes} \
         bytes was not taken; the target gets the write by repair"
    )]
    HintsFull {
        /// The hints' target.
        target: NodeId,
        /// Bytes of hints that wait for it.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
        /// The hint's size.
        hint_bytes: u64,
    },
    /// The node ended while it moved its damaged data aside. Nothing was deleted.
    #[error(
        "a refill was interrupted, and has left a part of the damaged data in {path}. Nothing was deleted"
    )]
    RefillInterrupted {
        /// The directory with the files that were moved.
        path: PathBuf,
    },
}

impl DiskError {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> DiskError {
        let path = path.into();
        move |source| DiskError::Io { action, path, source: Arc::new(source) }
    }

    pub(crate) fn value_lost(dir: &Path, key: &[u8]) -> DiskError {
        DiskError::ValueLost { dir: dir.into(), key: String::from_utf8_lossy(key).into_owned() }
    }

    pub(crate) fn entry(dir: &Path, lsn: Lsn) -> impl FnOnce(EntryInvalid) -> DiskError {
        move |source| DiskError::Entry { dir: dir.into(), lsn, source }
    }

    /// Whether a file is corrupt or missing. A file of a newer release is no damage, and neither is a failed system call.
    pub fn is_damage(&self) -> bool {
        use quorate_wal::{Error as Log, Foreign};
        matches!(
            self,
            DiskError::Lost { .. }
                | DiskError::Corrupt { .. }
                | DiskError::OtherLog { .. }
                | DiskError::LogBehind { .. }
                | DiskError::RefillInterrupted { .. }
                | DiskError::Wal(
                    Log::Corrupt(_)
                        | Log::Missing { .. }
                        | Log::Recycled { .. }
                        | Log::Foreign { reason: Foreign::Log, .. }
                )
        )
    }

    /// Whether it failed only because the disk is full.
    pub fn is_disk_full(&self) -> bool {
        match self {
            DiskError::Io { source, .. } | DiskError::Wal(quorate_wal::Error::Io { source, .. }) => {
                is_full(source)
            }
            DiskError::Wal(error) => matches!(error, quorate_wal::Error::NoRoom { .. }),
            _ => false,
        }
    }
}

/// Whether the disk is full or a quota is exceeded.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// A kind of corruption.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum Damage {
    /// Wrong magic bytes.
    #[error("its magic bytes are wrong")]
    Magic,
    /// The contents do not match their checksum.
    #[error("its checksum is wrong")]
    Checksum,
    /// The file ends too early.
    #[error("it ends {missing} bytes too early")]
    Short {
        /// Bytes missing at least.
        missing: u64,
    },
    /// Trailing bytes.
    #[error("{extra} bytes follow its end")]
    Long {
        /// The number of bytes after the end.
        extra: u64,
    },
    /// The file is intact, but not the one that the manifest names.
    #[error("it is intact, but not the file in the manifest")]
    NotTheOne,
    /// A length beyond what this format allows.
    #[error("a length of {bytes} bytes, more than the format allows")]
    Length {
        /// The length.
        bytes: u64,
    },
    /// An invalid record.
    #[error("it has an invalid record: {0}")]
    Entry(EntryInvalid),
    /// The lengths of the fields do not add up to the length of the data.
    #[error("its fields do not fit its length")]
    Fields,
}
