//! Client requests.
//!
//! Invariants:
//! - requests are numbered by the client within its session, and a number is used for one request and its retries only;
//! - a retry of a write carries the version that the first attempt was answered with, which makes it idempotent;
//! - keys and values are within the format's limits when a request has been decoded; `value_bytes_max` of the
//!   configuration may be lower and is the node's to check.

pub(crate) mod description;
pub(crate) mod settle;

use bytes::Bytes;
use quorate_types::{AsOf, BucketId, CausalContext, KeyspaceId, Level, PageStart, PartitionId, Version};
use serde::{Deserialize, Serialize};

use crate::legacy::numbers::EncodedExpiry;
use crate::range::RangeRequest;
use crate::{Admin, ChangeId, Command, Outline, Program, ScanScope, WatchRequest};

/// The requested expiry of a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "EncodedExpiry", into = "EncodedExpiry")]
pub enum ExpiryRequest {
    /// Never, even in a keyspace with a default time to live.
    #[default]
    Never,
    /// This long after the coordinator takes the request, milliseconds. Never sent in a retry with a version:
    /// the answer to the first attempt says the absolute time.
    TtlMs(u64),
    /// At this wall time, milliseconds since the Unix epoch.
    AtMs(u64),
    /// Keep the current expiry: the coordinator reads it first, at the keyspace's level, and the write
    /// carries the stamp of that expiry, so that a racing change of it is not lost.
    Keep,
    /// The default time to live of the keyspace, or never if it has none.
    KeyspaceDefault,
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request<B = Bytes> {
    /// Its number in the session.
    pub number: u64,
    /// Time until the deadline, milliseconds.
    pub time_left_ms: u32,
    /// Whether the response includes a receipt.
    pub want_receipt: bool,
    /// The operation.
    pub body: RequestBody<B>,
}

/// The operation of a request. `level: None` is the keyspace's default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestBody<B = Bytes> {
    /// The value of a key.
    Get {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// How many replicas must answer.
        level: Option<Level>,
    },
    /// Set the value of a key, and its expiry.
    Put {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// The value.
        value: B,
        /// How many replicas must have it on disk.
        level: Option<Level>,
        /// When it expires.
        expiry: ExpiryRequest,
        /// The version of the first attempt, if this is a retry.
        version: Option<Version>,
    },
    /// Delete a key.
    Delete {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// How many replicas must have it on disk.
        level: Option<Level>,
        /// The version of the first attempt, if this is a retry.
        version: Option<Version>,
    },
    /// The live records of a partition, in the order of (token, key).
    Page {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The partition.
        partition: PartitionId,
        /// Where it begins.
        start: PageStart<B>,
        /// The maximum number of entries.
        limit: u32,
        /// How many replicas must answer.
        level: Option<Level>,
    },
    /// A key's replicas and their copies.
    Explain {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
    },
    /// The node's status.
    Status,
    /// The ring of the node's data centre.
    Ring,
    /// Change when a key expires and nothing else: the coordinator reads the key first, and writes its value back
    /// under the value's own version, so that a racing write of the value is not lost. Answered by the outcome of the
    /// write, or, if there is no live value or it could not be read, by that of the read: then nothing has changed.
    Expire {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// The new expiry. Not [`ExpiryRequest::Keep`].
        expiry: ExpiryRequest,
        /// How many replicas must answer the read.
        read: Option<Level>,
        /// How many replicas must have it on disk.
        write: Option<Level>,
        /// The version of the first attempt, if this is a retry.
        version: Option<Version>,
    },
    /// Delete everything of a keyspace, by one mark; answered as a write.
    Truncate {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// How many replicas of each key must have it on disk.
        level: Option<Level>,
        /// The version of the first attempt, if this is a retry.
        version: Option<Version>,
        /// Whether a keyspace that is protected against it is truncated, too.
        force: bool,
    },
    /// The node's anti-entropy status.
    Repair {
        /// Whether the node begins to compare its copies with other replicas now, instead of when the next round is due.
        start: bool,
    },
    /// The range digests or keys of the node's own copy of a bucket; no other replica is asked.
    Outline {
        /// The bucket.
        bucket: BucketId,
        /// The records to include.
        as_of: AsOf,
        /// The detail requested.
        outline: Outline,
    },
    /// Shows or changes members and keyspaces. For shard 0.
    Admin(Box<Admin>),
    /// Runs commands on one key, atomically and linearizably.
    Change {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// The commands, in order.
        commands: Vec<Command>,
        /// Whether it is a retry.
        id: ChangeId,
    },
    /// A get that returns nothing older than `context`, and all siblings.
    CausalGet {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// How many replicas must answer.
        level: Option<Level>,
        /// What the client has seen of the key.
        context: Box<CausalContext>,
    },
    /// A put or delete that replaces what `context` has seen.
    CausalWrite {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// The value; `None` deletes. Boxed, so that all requests stay small.
        value: Option<Box<B>>,
        /// How many replicas must have it on disk.
        level: Option<Level>,
        /// When the value expires.
        expiry: ExpiryRequest,
        /// The version of the first attempt, if this is a retry.
        version: Option<Version>,
        /// What the client has seen of the key.
        context: Box<CausalContext>,
    },
    /// A `Page` with a prefix and further partitions.
    Scan {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The first partition.
        partition: PartitionId,
        /// Where that partition begins.
        start: PageStart<B>,
        /// The most entries that one replica returns, of all partitions together.
        limit: u32,
        /// How many replicas must answer.
        level: Option<Level>,
        /// The prefix and the further partitions.
        scope: Box<ScanScope>,
    },
    /// The members of all data centres.
    Datacenters,
    /// The next events of a watch.
    Watch(Box<WatchRequest>),
    /// Makes the node forget a watch. The answer is an empty [`Watched`](crate::Watched).
    Unwatch {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The id of the watch.
        id: u64,
    },
    /// A page of a range of keys in an ordered keyspace.
    Range(Box<RangeRequest>),
    /// The users of a node that has `auth.shared`.
    Users,
    /// A `Get` for a client that asks only whether the key exists, and until when. The answer may have an empty value in place of the
    /// real one, so that no replica need read its disk.
    Exists {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: B,
        /// How many replicas must answer.
        level: Option<Level>,
    },
    /// Runs a program atomically, at most once. This and `Settle` have a message type of their own. They must stay the last
    /// variants, so that they take no number.
    #[serde(skip)]
    Program {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key. A program without one runs at once, without replicas.
        key: Option<B>,
        /// The program.
        program: Box<Program>,
    },
    /// Waits until all earlier writes of a serial keyspace are in their records, and holds later ones back, for a backup. The answer
    /// is an [`Executed`](crate::Executed) with one integer, which changes only with the data.
    #[serde(skip)]
    Settle {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key of its journal, which leads to the shard that has it. It is not sent; without it, shard 0 passes the request on.
        journal: Option<B>,
        /// The longest time for which writes are held back, in milliseconds; 0 ends a pause.
        pause_ms: u32,
    },
}

// A request is moved five times on its way. Above this size each move is a call of `memcpy`.
const _: () = assert!(size_of::<Request>() <= 128);

impl<B> RequestBody<B> {
    /// The value of a put, with or without a context.
    #[inline]
    pub fn value(&self) -> Option<&B> {
        match self {
            RequestBody::Put { value, .. } => Some(value),
            RequestBody::CausalWrite { value, .. } => value.as_deref(),
            _ => None,
        }
    }
}
