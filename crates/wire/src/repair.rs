//! Anti-entropy messages, by which replicas locate the differences in a bucket.
//!
//! Digests first, then ranges, then keys; the records themselves are pulled by `Read` and `ReadPage`.

use bytes::Bytes;
use quorate_types::{
    AsOf, BucketId, KeyspaceId, ListedKey, PartitionId, RangeCount, Refusal, Timestamp, TruncationMark,
};
use serde::{Deserialize, Serialize};

/// Bucket digests for the receiver to compare with its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The request's id.
    pub id: u64,
    /// The hash of the ring by which the receiver was chosen.
    pub ring_hash: u64,
    /// The records that the digests cover.
    pub stage: Stage,
    /// The buckets, all of the receiver's shard.
    pub buckets: Vec<BucketSummary>,
    /// Time until the deadline, milliseconds.
    pub time_left_ms: u32,
}

/// One checksum in place of a [`Compare`] of [`Stage::Now`], so that equal replicas exchange few bytes.
///
/// The reply has no difference if the receiver computes the same checksum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareSum {
    /// The request's id.
    pub id: u64,
    /// The sender's topology tag.
    pub tag: u64,
    /// The partitions in ascending order, all of the receiver's shard.
    pub partitions: Vec<PartitionId>,
    /// The checksum of the ids and digests of their buckets that both nodes hold, and whose first live replica is the sender.
    pub sum: u128,
}

/// The records that the digests of a [`Compare`] cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Stage {
    /// All current records: each bucket's incremental digest.
    Now,
    /// The records last written up to then.
    Written(Timestamp),
    /// The same, by replicas that have sealed the buckets up to then first.
    Sealed(Timestamp),
    /// Nothing is compared: all replicas were equal through each bucket's `purged`.
    Proven,
}

/// One replica's copy of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketSummary {
    /// The bucket.
    pub bucket: BucketId,
    /// Its digest.
    pub digest: u128,
    /// All replicas were equal up to this time. Records dead by then are or will be purged, and are in the digest only for
    /// [`Stage::Now`].
    pub purged: Timestamp,
}

/// A bucket of a [`Compare`] that differs; buckets without one are equal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The bucket's index in the request.
    pub index: u32,
    /// The reason.
    pub kind: DifferenceKind,
}

/// Why a bucket does not count as equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DifferenceKind {
    /// The digests differ.
    Digest {
        /// The responder's [`BucketSummary::purged`].
        purged: Timestamp,
    },
    /// The replica's copy is still incomplete and can't be pulled from.
    CatchingUp,
    /// The replica does not compare this bucket: it holds no copy, or can't seal it.
    Refused,
}

/// The detail requested for a bucket that differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outline {
    /// The digest of each range.
    Ranges(RangeCount),
    /// The keys of one range with the digests of their records.
    Keys {
        /// How the bucket is cut.
        cut: RangeCount,
        /// The range.
        range: u8,
        /// Start after this key.
        after: Option<Bytes>,
    },
}

/// A request for an [`Outline`] of one bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlineRequest {
    /// The request's id.
    pub id: u64,
    /// The hash of the ring by which the receiver was chosen.
    pub ring_hash: u64,
    /// The bucket.
    pub bucket: BucketId,
    /// The records to include.
    pub as_of: AsOf,
    /// The detail requested.
    pub outline: Outline,
    /// Time until the deadline, milliseconds.
    pub time_left_ms: u32,
}

/// The answer to an [`OutlineRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outlined {
    /// The digest of each range.
    Ranges {
        /// In the order of the ranges.
        digests: Vec<u128>,
        /// Up to when the bucket is sealed there.
        sealed: Timestamp,
    },
    /// The keys in the order of (token, key).
    Keys {
        /// Those of the range.
        entries: Vec<ListedKey>,
        /// Whether the range ends here.
        done: bool,
        /// The responder's purge time: an older record that is not listed was deleted.
        purged: Timestamp,
    },
    /// The request was refused.
    Refused(Refusal),
    /// As `Ranges`, of a bucket that has or had votes. Their keys are listed under `KeyspaceId::for_votes`.
    RangesWithVotes {
        /// In the order of the ranges.
        digests: Vec<u128>,
        /// Up to when the bucket is sealed there.
        sealed: Timestamp,
    },
}

/// The keyspaces that a replica has data of. It answers a [`Compare`] or an [`OutlineRequest`] that names inventory buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The id of the request.
    pub id: u64,
    /// Each partition that was asked for, with the keyspaces that have records, votes or a seal in it.
    pub partitions: Vec<(PartitionId, Vec<KeyspaceId>)>,
    /// The last truncation of each keyspace that has one.
    pub truncations: Vec<(KeyspaceId, TruncationMark)>,
    /// The buckets that differ, if the request was a [`Compare`].
    pub differences: Option<Vec<Difference>>,
}
