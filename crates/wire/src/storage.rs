//! Requests of operators about one node's storage: snapshots, their files, and statistics.
//!
//! They have connections of their own ([`Role::Storage`](crate::Role::Storage)), which no shard serves: a backup delays no
//! client. Each request gets one reply, in order.

use bytes::Bytes;
use quorate_types::{KeyspaceId, Token};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::HotKeys;

/// The most bytes that one [`StorageRequest::Read`] returns.
pub const READ_BYTES_MAX: u32 = 1 << 20;

/// A request to one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageRequest {
    /// Statistics of memory and disk.
    Report,
    /// All snapshots that have a name.
    List,
    /// Writes a checkpoint and keeps it as a snapshot.
    Create {
        /// Its name. `None`: the node chooses one, and deletes the snapshot when the connection closes.
        name: Option<String>,
    },
    /// Deletes a snapshot.
    Delete {
        /// Its name.
        name: String,
    },
    /// Checks every byte of one run of a snapshot.
    Verify {
        /// The snapshot.
        name: String,
        /// The index of the run in its manifest.
        run: u32,
    },
    /// Reads a part of a snapshot's file, unchecked.
    Read {
        /// The snapshot.
        name: String,
        /// `MANIFEST`, `identity`, `topology`, `created` or `runs/NAME.run`.
        file: String,
        /// Where the part begins.
        offset: u64,
        /// Its length; cut at [`READ_BYTES_MAX`] and at the end of the file.
        bytes: u32,
    },
    /// The next keys whose values the node can't read from its disk.
    LostKeys {
        /// The last key of the previous page.
        after: Option<LostKey>,
    },
    /// Deletes those of the keys whose values are still lost and have no other replica.
    GiveUp(Vec<LostKey>),
    /// The node's busiest and largest keys.
    HotKeys,
    /// Notes that a backup of the cluster is complete. Only for nodes whose report has `last_backup_ms`; others close the connection.
    BackedUp {
        /// When its first checkpoint began, milliseconds since the Unix epoch.
        created_ms: u64,
    },
    /// Erases deleted values from the disk, and waits some seconds for that. Only for nodes whose report has `purge_delay_ms`.
    Erase {
        /// The erasure to wait for, from [`StorageReply::Erasing`]. `None` asks for a new one.
        number: Option<u64>,
    },
    /// The traffic of the node's clients.
    Clients,
    /// The snapshots that were taken before truncations and drops. Only for nodes whose report has `undelete_window_ms`.
    Deletions,
    /// The collections that have outgrown ordinary keyspaces. Only for nodes whose status has `large_collection_bytes`.
    LargeCollections,
    /// The truncations and drops with and without snapshots. Only for nodes whose report has `unkept_deletions`.
    AllDeletions,
    /// Delays the transactions that would begin to write in ordinary keyspaces. Only for nodes of protocol 12 or later.
    PauseTransactions {
        /// For how long from now, at most five seconds. 0 ends the pause.
        pause_ms: u32,
    },
}

/// The answer to a [`StorageRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageReply {
    /// To `Report`: numbers by name.
    Report(Vec<(String, u64)>),
    /// To `List`, by name.
    Snapshots(Vec<SnapshotSummary>),
    /// To `Create`.
    Created(SnapshotSummary),
    /// To `Delete`, `Verify`, `BackedUp` and `Erase`.
    Done,
    /// To `Read`.
    Read {
        /// The length of the whole file.
        file_bytes: u64,
        /// The part.
        bytes: Bytes,
    },
    /// The request failed and changed nothing.
    Failed(StorageFailure),
    /// To `LostKeys`: a page, which is empty at the end. To `GiveUp`: the keys that were deleted.
    LostKeys(Vec<LostKey>),
    /// To `HotKeys` and `LargeCollections`.
    HotKeys(HotKeys),
    /// To `Erase`, while the erasure has not ended.
    Erasing {
        /// Its number.
        number: u64,
    },
    /// To `Clients`.
    Clients(crate::clients::ClientsReport),
    /// To `Deletions`.
    Deletions(Vec<crate::KeptSnapshot>),
    /// To `AllDeletions`.
    AllDeletions(Vec<crate::KeptSnapshot>, Vec<crate::UnkeptDeletion>),
    /// To `PauseTransactions`.
    Intents(IntentCounts),
}

/// What shows whether the snapshot of a node may have a part of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntentCounts {
    /// The intents in its store, and the transactions that it coordinates and that may write.
    pub unfinished: u64,
    /// The intents that have outlasted several attempts to finish them.
    pub stuck: u64,
    /// The intents and commits that its store has taken since the start.
    pub applied: u64,
}

impl IntentCounts {
    /// Those of two shards together.
    #[must_use]
    pub fn plus(self, other: IntentCounts) -> IntentCounts {
        IntentCounts {
            unfinished: self.unfinished + other.unfinished,
            stuck: self.stuck + other.stuck,
            applied: self.applied + other.applied,
        }
    }
}

/// A key whose value a node can't read from its disk. Pages are in the order of these fields.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LostKey {
    /// Its keyspace.
    pub keyspace: KeyspaceId,
    /// Its token.
    pub token: Token,
    /// The key.
    pub key: Bytes,
    /// Whether no other replica could supply the value.
    pub is_only_copy: bool,
}

/// One snapshot on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapshotSummary {
    /// Its name.
    pub name: String,
    /// When its checkpoint began, milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// The epoch of the topology, which did not change during the checkpoint.
    pub epoch: u64,
    /// It has everything that the node had logged up to this LSN.
    pub lsn: u64,
    /// Its runs.
    pub runs: u32,
    /// Its keys and tombstones.
    pub records: u64,
    /// Their size.
    pub bytes: u64,
    /// Why it can't be read; the numbers are 0 then.
    pub damage: Option<String>,
}

/// Why a [`StorageRequest`] failed.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{problem}")]
pub struct StorageFailure {
    /// The kind of problem.
    pub kind: StorageFailureKind,
    /// What is wrong.
    pub problem: String,
}

/// The kinds of [`StorageFailure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageFailureKind {
    /// A name is invalid, or a limit is reached.
    Invalid,
    /// There is no such snapshot.
    NotFound,
    /// A snapshot of this name exists.
    Exists,
    /// A file is corrupt or missing.
    Damaged,
    /// The topology changed during each attempt.
    TopologyChanging,
    /// The disk is full or failed, or the node is busy or ending.
    Unavailable,
    /// The user lacks a right.
    Denied,
}

impl StorageFailureKind {
    /// A failure of this kind.
    pub fn because(self, problem: impl Into<String>) -> StorageFailure {
        StorageFailure { kind: self, problem: problem.into() }
    }
}
