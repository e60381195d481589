//! Errors, each with its effect on the data.
//!
//! Torn, corrupt, missing and rejected are different cases. A torn tail (a partial write that nothing on disk confirms as
//! durable) is not an error: recovery reports it and continues.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::Lsn;

/// The errors of this crate. Cheap to clone: a poisoned log returns the same cause to every caller.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Bytes that were durable no longer read back. Nothing was overwritten, nothing was cut.
    #[error(transparent)]
    Corrupt(Box<Corruption>),
    /// A segment that must exist does not. Nothing was changed.
    #[error(
        "the log in {dir} lacks segment {segment:010}: {reason}. Nothing was changed. Put the file back, or restore \
         the directory from a backup or from the other replicas"
    )]
    Missing {
        /// The log's directory.
        dir: PathBuf,
        /// The index of the segment that is gone.
        segment: u64,
        /// The evidence that it existed.
        reason: MissingProof,
    },
    /// The requested records were recycled, or never existed. Nothing was changed.
    #[error("cannot replay from LSN {from}: the log begins at LSN {oldest}, older records are gone")]
    Recycled {
        /// The LSN asked for.
        from: Lsn,
        /// The oldest LSN still there.
        oldest: Lsn,
    },
    /// The log ends before the record that [`at_least`](crate::Options::at_least) asks for. Nothing was changed.
    #[error(
        "the log in {dir} ends at LSN {last}, below the required LSN {at_least}: it lost its end, is an older copy, or \
         the disk returned wrong data. Nothing was changed: open it again, or restore the right log"
    )]
    Behind {
        /// The log's directory.
        dir: PathBuf,
        /// Its last record.
        last: Lsn,
        /// The record that it must have.
        at_least: Lsn,
    },
    /// The truncation point is inside a frame, possibly an atomic batch. Nothing was changed.
    #[error(
        "LSN {lsn} is among records that were written atomically: the log can end after LSN {before} or after LSN \
         {after}. Nothing was changed"
    )]
    CutInside {
        /// Where the log was to end.
        lsn: Lsn,
        /// Where it can end before that.
        before: Lsn,
        /// Where it can end after that.
        after: Lsn,
    },
    /// A file of another log, or of a version of the format this build does not know. Nothing was changed.
    #[error("{path} is not usable by this build: {reason}. Nothing was changed")]
    Foreign {
        /// The file.
        path: PathBuf,
        /// What is foreign about it.
        reason: Foreign,
    },
    /// Another process (or another handle in this one) has the log open. Nothing was changed.
    #[error("the log in {dir} is in use by another process: stop it first, or use another directory")]
    Locked {
        /// The log's directory.
        dir: PathBuf,
    },
    /// Too many bytes wait to be written; the record was rejected. Wait for the pending ones
    /// ([`commit_to`](crate::Wal::commit_to), [`when_durable`](crate::Wal::when_durable)), then try again.
    /// [`append_blocking`](crate::Wal::append_blocking) and [`append_async`](crate::Wal::append_async) do that for you.
    #[error(
        "the log has {staged_bytes} bytes waiting to be written, the limit is {staged_bytes_max}: the record \
         was rejected. Wait for pending writes, then try again"
    )]
    Full {
        /// Bytes staged or being written.
        staged_bytes: u64,
        /// The bound, an option.
        staged_bytes_max: u64,
    },
    /// The disk is full, and pending records need another segment. They stay in memory and are retried automatically;
    /// durable records are not affected. Free space and [wait again](crate::Append#a-full-disk), but do not append them again.
    /// A lack of file descriptors for that segment has the same effect.
    #[error(
        "{}: {source}. Records up to LSN {written} are written; later ones wait in memory until there is {}",
        lack(.dir, .source).0,
        lack(.dir, .source).1
    )]
    NoRoom {
        /// The log's directory.
        dir: PathBuf,
        /// Everything up to here is written.
        written: Lsn,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// The record or atomic batch exceeds the configured limit. It was rejected.
    #[error(
        "a record or batch of {bytes} bytes exceeds the limit of {bytes_max}: it was rejected. Split it, or raise \
         record_bytes_max (at most half a segment)"
    )]
    TooLarge {
        /// Its size on disk.
        bytes: u64,
        /// The bound: an option, at most half a segment.
        bytes_max: u64,
    },
    /// An atomic batch without records. Nothing was appended.
    #[error("empty batch: nothing was appended")]
    EmptyBatch,
    /// An earlier write or sync failed; or a hook, subscriber or waker panicked, or the directory or its lock was removed (see
    /// `action`). Records that were not durable may or may not be on disk. This handle never writes again, because a later
    /// successful sync would prove nothing (fsyncgate, 2018). Reopen the log to recover.
    #[error(
        "the log in {dir} stopped permanently when it could not {action}: {source}. Records up to LSN {durable} are \
         durable; later ones may or may not be. Restart to recover"
    )]
    Poisoned {
        /// The log's directory.
        dir: PathBuf,
        /// What failed.
        action: &'static str,
        /// Everything up to here is safe.
        durable: Lsn,
        /// The cause.
        source: Arc<io::Error>,
    },
    /// The log was closed by its owner. The record was rejected.
    #[error("the log is closed: the record was rejected")]
    Closed,
    /// The last handle was dropped while a caller waited, or [`close`](crate::Wal::close) failed. The log is left as after a
    /// crash. Nothing more is written: another process may own the directory by now.
    #[error(
        "the log in {dir} was dropped with pending records: those up to LSN {durable} are durable, later ones may \
         or may not be on disk. Reopen it to find out, and close it before dropping the last handle"
    )]
    Dropped {
        /// The log's directory.
        dir: PathBuf,
        /// Everything up to here is safe.
        durable: Lsn,
    },
    /// A file system error. It is never treated as the end of the log; nothing was truncated.
    #[error("could not {action} {path}: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: Arc<io::Error>,
    },
    /// An option is out of its range. Nothing was opened.
    #[error("option {option} = {value} is out of range: {reason}")]
    Option {
        /// The option's name.
        option: &'static str,
        /// What was given.
        value: u64,
        /// What is allowed.
        reason: &'static str,
    },
    /// An append waited for room in the staging area, which a full disk keeps occupied. Unlike with [`Error::NoRoom`], the
    /// record was rejected.
    #[error(
        "the disk and the staging area of the log in {dir} are full: {source}. The record was rejected. Free disk \
         space or checkpoint, then append it again"
    )]
    #[non_exhaustive]
    DiskFull {
        /// The log's directory.
        dir: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
}

impl Error {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source: Arc::new(source) }
    }
}

/// What keeps a log from making another segment, and what it waits for.
fn lack(dir: &Path, source: &io::Error) -> (String, &'static str) {
    if crate::space::is_lack_of_descriptors(source) {
        return (format!("the log in {} can't open another file", dir.display()), "a free descriptor");
    }
    (format!("the disk of the log in {} has no space for another segment", dir.display()), "space")
}

/// Where durable bytes are damaged, and the evidence that they were durable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the log is corrupt: {path}, byte {offset}, after LSN {after_lsn}: {proof}. Nothing was overwritten or cut. \
     A `verify` of the log shows what is readable"
)]
#[non_exhaustive]
pub struct Corruption {
    /// The damaged file.
    pub path: PathBuf,
    /// The first byte that cannot be trusted.
    pub offset: u64,
    /// The last record before the damage that is intact.
    pub after_lsn: Lsn,
    /// Why this is corruption and not a torn tail.
    pub proof: CorruptionProof,
}

/// Why unreadable bytes are corruption, not the torn tail of an unacknowledged write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CorruptionProof {
    /// An intact frame further on says that more was durable.
    #[error("unreadable, but the intact frame at byte {offset} proves that LSN {durable} was durable")]
    Witness {
        /// Where that frame is.
        offset: u64,
        /// Up to where it says the log was durable.
        durable: Lsn,
    },
    /// The following segment says that this one went further.
    #[error("unreadable, but the next segment records LSN {last} and an end at byte {end}")]
    Successor {
        /// The offset at which it says this one ended.
        end: u64,
        /// The last LSN it says this one had.
        last: Lsn,
    },
    /// The search for a later intact frame hit its limit: too many bytes look like frames and fail their checksum. No log
    /// writes such bytes, and it is unknown whether more was durable.
    #[error("unreadable, and the search for a later intact frame hit its limit after {checked_bytes} bytes")]
    Undecided {
        /// Bytes that were checksummed.
        checked_bytes: u64,
    },
    /// The header does not match its checksum, or is blank, though a later or earlier segment relies on it.
    #[error("the segment header is damaged")]
    Header,
    /// The header is damaged and intact frames lie after it.
    #[error("the segment header is damaged, with intact frames after it from byte {offset}")]
    FramesBehindHeader {
        /// The first of them.
        offset: u64,
    },
    /// The header is intact but does not continue its predecessor.
    #[error("the segment header does not continue the segment before it")]
    Chain,
    /// The file ends before its segment does; segments have their full size before they get their name.
    #[error("the file ends here, it must have {bytes} bytes")]
    Short {
        /// Bytes it must have at least.
        bytes: u64,
    },
    /// An intact frame does not continue the LSNs before it.
    #[error("LSN {expected} must follow, the frame there begins at LSN {found}")]
    Discontinuity {
        /// The LSN that must follow.
        expected: Lsn,
        /// The LSN that does.
        found: Lsn,
    },
    /// A frame matches its checksum, but its records do not fill it.
    #[error("a frame passes its checksum but its records do not fill it")]
    Malformed,
    /// The damage is before the truncation point.
    #[error("no intact record follows, but the records up to LSN {keep} were to be kept")]
    BeforeCut {
        /// The last record to keep.
        keep: Lsn,
    },
    /// A successful sync in this process covered more.
    #[error("unreadable, but the disk acknowledged up to LSN {durable} to this process")]
    Acknowledged {
        /// The LSN up to which the log was durable.
        durable: Lsn,
    },
}

/// The evidence that a missing segment existed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MissingProof {
    /// Segments before and after it exist.
    #[error("there are segments before and after it")]
    Gap,
    /// The segment before it is sealed and names it.
    #[error("the segment before it is full and names it as its successor")]
    Sealed,
}

/// What is foreign about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Foreign {
    /// Written in a version of the format this build does not read.
    #[error("format version {0} is unknown, this build reads 1")]
    Version(u32),
    /// Uses features of the format this build does not know.
    #[error("it needs unknown format features {0:#x}")]
    Features(u32),
    /// Belongs to another log.
    #[error("it belongs to another log")]
    Log,
}
