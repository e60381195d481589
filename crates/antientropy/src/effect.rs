//! The output of anti-entropy, and the answers to it.

use bytes::Bytes;
use quorate_types::{AsOf, BucketId, CausalContext, NodeId, PageStart, Record, Refusal, Siblings, Timestamp};
use quorate_wire::{BucketSummary, Difference, FullIf, Outline, Outlined, PageResult, ReadResult, Stage};

/// An action for the shard.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send a request to a replica. Answered by [`AntiEntropy::on_answer`](crate::AntiEntropy::on_answer), or by
    /// [`AntiEntropy::on_unanswered`](crate::AntiEntropy::on_unanswered) if there is no answer in time.
    Ask {
        /// The replica.
        to: NodeId,
        /// Identifies the request.
        ticket: u64,
        /// The request.
        request: Request,
        /// Whether an incomplete replica may answer.
        source: Source,
    },
    /// Answer a comparison ([`AntiEntropy::on_compare`](crate::AntiEntropy::on_compare)).
    Reply {
        /// The shard's id of the request.
        to: u64,
        /// The buckets that differ.
        result: Result<Vec<Difference>, Refusal>,
    },
    /// Merge a record into the local replica, through the log. Answered by
    /// [`AntiEntropy::on_applied`](crate::AntiEntropy::on_applied).
    Apply {
        /// The pull that it belongs to.
        pull: u64,
        /// Its bucket.
        bucket: BucketId,
        /// Its key.
        key: Bytes,
        /// The record.
        record: Record,
        /// The newest chain of its key.
        chain: Option<quorate_types::EncodedChain>,
    },
    /// Delete some siblings of a key in the local replica, through the log. Answered like `Apply`.
    DeleteSiblings {
        /// The pull that it belongs to.
        pull: u64,
        /// Which ones.
        purged: PurgedSiblings,
    },
    /// Seal a bucket, through the log. Answered by [`AntiEntropy::on_sealed`](crate::AntiEntropy::on_sealed).
    Seal {
        /// Identifies the seal.
        ticket: u64,
        /// The bucket.
        bucket: BucketId,
        /// The time up to which the bucket is sealed.
        through: Timestamp,
    },
    /// Purge a bucket, through the log.
    Purge {
        /// The bucket.
        bucket: BucketId,
        /// Records that were dead by this time are dropped.
        through: Timestamp,
    },
    /// A pull has ended.
    Pulled(Pulled),
}

/// The siblings of a key that a complete replica has deleted and purged. An older disk may still have them, perhaps not in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PurgedSiblings {
    /// The bucket of the key.
    pub bucket: BucketId,
    /// The key.
    pub key: Bytes,
    /// Up to when that replica has purged the bucket.
    pub through: Timestamp,
    /// What it has seen of the key since.
    pub seen: CausalContext,
}

impl PurgedSiblings {
    /// The record that deletes them from `own`, if that has any.
    pub fn deletion(&self, mut own: Siblings) -> Option<Record> {
        let (before, version) = (own.values.len(), own.context.version()?);
        // That replica had every sibling up to its purge. One that it no longer knows was deleted.
        own.values.retain(|one| one.version.timestamp > self.through || self.seen.contains(one.dot));
        (own.values.len() < before).then(|| own.into_record(version))
    }
}

/// The result of applying a pulled record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// It changed the store.
    Changed,
    /// The store held the same or something newer.
    Unchanged,
    /// Not applied: the log has failed or is full.
    Never,
}

/// A pull that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pulled {
    /// The bucket.
    pub bucket: BucketId,
    /// The replica that it was pulled from.
    pub from: NodeId,
    /// What was requested.
    pub scope: PullScope,
    /// The number of records that changed something here.
    pub records: u64,
    /// Up to when that replica has sealed the bucket.
    pub sealed: Timestamp,
    /// Up to when it has purged the bucket; not for a pull of settled records.
    pub purged: Timestamp,
    /// The same for its votes.
    pub votes_purged: Timestamp,
    /// Whether everything requested is in the store.
    pub is_complete: bool,
    /// Whether the replica refused because it is incomplete.
    pub is_source_behind: bool,
}

/// Which replicas may be pulled from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// Only complete ones.
    #[default]
    Complete,
    /// Any, because all that are left are incomplete.
    Any,
}

/// What to pull of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PullScope {
    /// Records written some seconds ago or earlier: newer ones are still being replicated.
    Settled,
    /// No records, only [`Pulled::purged`].
    PurgeMark,
    /// Everything: this replica may lack recently acknowledged writes.
    Everything(Source),
}

/// A request to a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Which of these buckets are equal there? All use one connection
    /// ([`Replica::connection`](crate::Replica::connection)).
    Compare {
        /// What the digests are over.
        stage: Stage,
        /// At least one bucket.
        buckets: Vec<BucketSummary>,
    },
    /// Are all of these buckets equal there? It is sent before a `Compare` of [`Stage::Now`], and has the same kind of answer.
    CompareSum {
        /// At least one bucket, ordered by partition.
        buckets: Vec<BucketId>,
        /// The checksum of their ids and digests.
        sum: u128,
    },
    /// The digests or keys of a bucket.
    Outline {
        /// The bucket.
        bucket: BucketId,
        /// Which records are included.
        as_of: AsOf,
        /// Digests of ranges, or the keys of one.
        outline: Outline,
    },
    /// The record of a key.
    Read {
        /// The bucket.
        bucket: BucketId,
        /// The key.
        key: Bytes,
        /// When to return the value instead of a digest.
        full: FullIf,
    },
    /// A page of records.
    Page {
        /// The bucket.
        bucket: BucketId,
        /// Where the page begins.
        start: PageStart,
    },
}

impl Request {
    /// The bucket of the request; the first one of several.
    pub fn bucket(&self) -> BucketId {
        match self {
            Request::Compare { buckets, .. } => buckets[0].bucket,
            Request::CompareSum { buckets, .. } => buckets[0],
            Request::Outline { bucket, .. } | Request::Read { bucket, .. } | Request::Page { bucket, .. } => {
                *bucket
            }
        }
    }
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The answer to `Compare`: the buckets that differ.
    Compared(Result<Vec<Difference>, Refusal>),
    /// The answer to `Outline`: the range digests or the keys of one bucket.
    Outlined(Outlined),
    /// The answer to `Read`: the record of one key, or its digest.
    Read(ReadResult),
    /// The answer to `Page`: the next records of a bucket.
    Page(PageResult),
}
