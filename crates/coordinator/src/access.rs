//! What a [transaction](crate::transaction) asks of one key, and what it learns.
//!
//! The key may belong to another shard of the node. So an access leaves the coordinator as an effect, and the node starts it in the
//! coordinator of the right shard, as a read, a round or a commit.

use bytes::Bytes;
use quorate_types::intent::{NewState, TransactionId};
use quorate_types::{KeyspaceId, Level, Mono, Record, Version};
use quorate_wire::{Failure, Holder};

/// Identifies an access, and says where its result goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessTicket {
    /// The shard of the transaction. The node fills it in.
    pub shard: u8,
    /// Whether the access is a read that returns an intent at once, instead of waiting for its end.
    pub is_check: bool,
    pub(crate) task: u64,
    /// The results of an earlier batch of the task are ignored.
    pub(crate) batch: u32,
    pub(crate) index: u32,
}

/// One step of a transaction on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// Where its result goes.
    pub ticket: AccessTicket,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: Bytes,
    /// How many replicas must answer. A round needs a majority in any case.
    pub level: Level,
    /// When to stop waiting.
    pub deadline: Mono,
    /// The age of its transaction, if it must give way to an older holder of the key.
    pub age: Option<Holder>,
    /// What it does.
    pub kind: AccessKind,
}

/// What an [`Access`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessKind {
    /// It reads the record as it is stored. Without `needs_value`, only an intent comes with its value for certain.
    Read {
        /// Whether the replicas must read their disks if need be.
        needs_value: bool,
    },
    /// It runs a round.
    Round(Box<RoundStep>),
    /// It writes this value of a commit, with this ballot.
    Commit(Version, Bytes),
    /// It puts all values of a transaction as one atomic batch of the log, if the shard of the key has the only copy of each.
    /// Otherwise its result is a conflict.
    Puts(Vec<(Bytes, NewState)>),
}

/// What a round does with the record of its key. Each step may be repeated, so no chain needs to list it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoundStep {
    /// It reads the record with its chain, once that has no intent.
    Inspect,
    /// It replaces the record by an intent.
    Lay {
        /// The transaction.
        id: TransactionId,
        /// What the record must be.
        expected: Expected,
        /// What the transaction writes.
        new: NewState,
        /// The size of the largest intent that fits into the log. The node fills it in.
        bytes_max: usize,
    },
    /// It replaces the intent of a transaction by its new state, or by the old one.
    Resolve {
        /// The transaction.
        id: TransactionId,
        /// Which of the two.
        verdict: Verdict,
        /// Whether it begins with a read, which is enough if the intent is gone and needs no room on the replicas.
        reads_first: bool,
    },
    /// It returns the commit of a transaction, or makes sure that there will be none.
    Decide(TransactionId),
    /// It deletes the commit of a transaction.
    Forget(TransactionId),
    /// It returns a record that a replica has listed as unfinished, and clears the reserved expiry of a plain value.
    Examine,
}

/// What the intents of a transaction become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Their new states.
    Commit,
    /// Their old states.
    Abort,
}

/// What a key must hold for an intent to be laid on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// Anything older than the transaction, which has not read the key.
    Older,
    /// What the transaction has read.
    Same {
        /// The version of the record, if there was one.
        version: Option<Version>,
        /// Its expiry, which can change without a new version.
        expires_at_ms: Option<u64>,
        /// Whether it had a value that had not expired. Otherwise a purge may drop it.
        exists: bool,
    },
}

/// The end of an [`Access`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccessResult {
    /// A majority has this record, which may be a tombstone, an intent or expired.
    Found(Found),
    /// The step is done. It has the version if this access has written the record.
    Done(Option<Version>),
    /// The step was not taken, because another request came first. The next id must be above this version.
    Conflict(Option<Version>),
    /// It has failed. A round may still take effect, but a commit never does.
    Failed(Failure),
    /// A commit or a batch of puts may or may not take effect.
    Unknown,
}

/// What an access has read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    pub(crate) record: Option<Record>,
    /// The size of its value, even if that was left out.
    pub(crate) value_bytes: usize,
    /// The first version with which the record had its value, if its chain was read.
    pub(crate) first_version: Option<Version>,
}

impl Found {
    pub(crate) fn of(record: Option<Record>) -> Found {
        let value_bytes = record.as_ref().and_then(|record| record.value.as_ref()).map_or(0, Bytes::len);
        Found { record, value_bytes, first_version: None }
    }

    pub(crate) fn value(&self) -> &[u8] {
        self.record.as_ref().and_then(|record| record.value.as_deref()).unwrap_or_default()
    }
}

impl RoundStep {
    /// Whether a read may be enough for it.
    pub(crate) fn may_only_read(&self) -> bool {
        matches!(self, RoundStep::Inspect | RoundStep::Resolve { reads_first: true, .. })
    }

    /// The version that the ballot of its round must exceed.
    pub(crate) fn above(&self) -> Option<Version> {
        match self {
            RoundStep::Lay { id, .. } | RoundStep::Decide(id) | RoundStep::Forget(id) => Some(id.version),
            RoundStep::Inspect | RoundStep::Resolve { .. } | RoundStep::Examine => None,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        if let RoundStep::Lay { new, .. } = self { new.value.as_ref().map_or(0, Bytes::len) } else { 0 }
    }
}
