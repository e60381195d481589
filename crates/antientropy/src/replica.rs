//! The shard's data, as anti-entropy reads it.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{AsOf, BucketId, NodeId, PartitionId, RangeCount, Timestamp, Version};

/// A summary of a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldRecord {
    /// When it was last written.
    pub newest: Timestamp,
    /// The digest of the record.
    pub digest: u64,
    /// Whether value and expiry come from one write: then the record as a whole is newer than any older write.
    pub is_of_one_write: bool,
}

/// The data of one shard, and its connections to other replicas. All calls answer at once, from memory.
pub trait Replica {
    /// Whether the latency of clients matters more than the speed of pulls.
    fn should_yield(&self) -> bool {
        false
    }

    /// The buckets of a partition that this shard has together with other replicas. Unused buckets are left out if an
    /// [inventory bucket](Replica::inventory_of) covers them; the inventory buckets come last.
    fn replicated(&self, partition: PartitionId) -> Vec<BucketId>;

    /// The inventory bucket that is compared instead of `bucket` while no replica uses that. Replicas answer its comparison
    /// with the buckets that they use: see [`AntiEntropy::on_listed`](crate::AntiEntropy::on_listed).
    fn inventory_of(&self, _bucket: BucketId) -> Option<BucketId> {
        None
    }

    /// The replicas of a bucket, in the same order on all nodes; during a move, the old ones.
    fn replicas(&self, bucket: BucketId) -> &[NodeId];

    /// The connection to `node` for `partition`; `None` if it is down.
    fn connection(&self, node: NodeId, partition: PartitionId) -> Option<u64>;

    /// Whether `node` is in another data centre.
    fn is_remote(&self, _node: NodeId) -> bool {
        false
    }

    /// The round trip to `node` without queueing. It is zero within a local network.
    fn distance(&self, _node: NodeId) -> Duration {
        Duration::ZERO
    }

    /// Whether this node's clock agrees with most others: a seal in the future would refuse new writes.
    fn may_seal(&self) -> bool;

    /// Whether only the replicas can hold records of a bucket up to a time: not a node that it moves to, nor a stand-in.
    fn may_prove(&self, _bucket: BucketId, _through: Timestamp) -> bool {
        true
    }

    /// Whether `node` is set aside, so that the other replicas of `bucket` compare and purge it among themselves.
    fn is_left_out(&self, _bucket: BucketId, _node: NodeId) -> bool {
        false
    }

    /// Whether the bucket is moving here and has only the writes since then: comparing keys would save nothing.
    fn is_new(&self, _bucket: BucketId) -> bool {
        false
    }

    /// Whether this node's replica is incomplete: nothing is pulled from it then.
    fn is_behind(&self, bucket: BucketId) -> bool;

    /// The number of records in a bucket, dead ones included.
    fn records(&self, bucket: BucketId) -> usize;

    /// The digest of all records, maintained incrementally.
    fn digest(&self, bucket: BucketId) -> u128;

    /// About how many records that digest reads. It reads any only between an eviction or a truncation and its sweep.
    fn digest_cost(&self, _bucket: BucketId) -> usize {
        0
    }

    /// The digest of each range. Up to the [finest cheap cut](Replica::finest_cheap_cut), its cost follows the recent changes.
    fn outline(&self, bucket: BucketId, as_of: AsOf, cut: RangeCount) -> Vec<u128>;

    /// About how many records the outline of a whole bucket reads.
    fn outline_cost(&self, bucket: BucketId, _as_of: AsOf) -> usize {
        self.records(bucket)
    }

    /// With more ranges than these, an outline would read all records of a large bucket.
    fn finest_cheap_cut(&self, _bucket: BucketId) -> RangeCount {
        RangeCount::FINEST
    }

    /// The keys of a range that can be deleted.
    fn keys(&self, bucket: BucketId, as_of: AsOf, range: (RangeCount, u8)) -> Vec<Bytes>;

    /// The version of the value or deletion of `key`, without regard to its expiry.
    fn value_version(&self, bucket: BucketId, key: &[u8]) -> Option<Version>;

    /// The stored record of `key`.
    fn held(&self, bucket: BucketId, key: &[u8]) -> Option<HeldRecord>;

    /// Whether the stored record of `key` has siblings.
    fn has_siblings(&self, _bucket: BucketId, _key: &[u8]) -> bool {
        false
    }

    /// Up to when it is sealed: older writes that are not stored are refused as too late.
    fn sealed(&self, bucket: BucketId) -> Timestamp;

    /// Up to when it was purged.
    fn purged(&self, bucket: BucketId) -> Timestamp;

    /// Whether it may contain records that were dead by `through`. O(1).
    fn is_due(&self, bucket: BucketId, through: Timestamp) -> bool;
}
