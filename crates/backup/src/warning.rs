//! What an operator should know about a backup or a restore that has succeeded.

use std::path::PathBuf;

use crate::coverage::Gap;
use crate::error::{Damaged, Error};

/// One such fact. The enum is exhaustive, so that `kvctl` does not compile without a text for each.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Warning {
    /// The `backup.json` at `path` had a `fault`, so the backups were found by their own files.
    Rebuilt { path: PathBuf, fault: IndexFault },
    /// The copy of `node` has an `error`. The other copies are used, so writes that only it had may be missing.
    DamagedCopy { node: String, error: Error },
    /// The snapshots that are read lack a part of a keyspace.
    Gap(Gap),
    /// The snapshots of some nodes can't be read, so only the others are used.
    NotRead(Error),
    /// The members or keyspaces have changed between the snapshots of two nodes.
    DifferentEpochs,
    /// Transactions were unfinished while the snapshots were taken, so these may have a part of one.
    Transactions,
    /// The new backup lacks these values, and has all others.
    Partial(Damaged),
    /// The previous backup may have values that the new one lacks, and is kept in this directory.
    KeptBeforeLoss(PathBuf),
    /// The previous backup is the last of an earlier cluster, and is kept in this directory.
    KeptBeforeRestore(PathBuf),
    /// Some nodes were left out, each for one of these errors. The backup has every write that was acknowledged at `QUORUM`.
    NodesDown(Vec<Error>),
    /// The file system of this directory can't sync directories.
    NotSynced(PathBuf),
    /// The permissions of this directory can't be changed, so other users may be able to read it.
    NotPrivate(PathBuf),
    /// Some nodes were not notified of the backup, and report the age of an earlier one.
    NotNoted(Error),
    /// The description of a backup is missing until the next one.
    NotDescribed(Error),
    /// Files of a backup that is not kept remain.
    NotPruned(Error),
    /// The new `keyspace` gets `n` copies, while the keyspace `other` has more.
    FewerCopies { keyspace: String, n: usize, other: String, other_n: usize },
    /// The backup has no key with the prefix that was selected.
    NoKeyWithPrefix,
    /// Because of `error`, the restored cluster must take over the backups in `dir` before it can continue them.
    NotHandedOver { dir: PathBuf, error: Error },
}

/// What was wrong with `backup.json`.
#[derive(Clone, Copy, Debug)]
pub enum IndexFault {
    /// It did not list all backups.
    Incomplete,
    /// It could not be read.
    Damaged,
    /// It did not exist.
    Missing,
}
