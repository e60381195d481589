//! The status of comparisons and pulls of a shard.

use quorate_types::BucketId;

/// Pulls of this shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// Waiting and active pulls.
    pub pulls: u64,
    /// Records that were pulled.
    pub records: u64,
    /// Bytes that were pulled, digests and keys included.
    pub bytes: u64,
}

/// A bucket whose first live replica is this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketReport {
    /// The bucket.
    pub bucket: BucketId,
    /// As of when all replicas were last identical, wall milliseconds; `None`: never.
    pub identical_ms: Option<u64>,
    /// Since when they may differ, wall milliseconds; `None`: they are identical.
    pub unequal_since_ms: Option<u64>,
    /// Replicas that may differ from this node: a bit for each position among the bucket's replicas.
    pub differing: u16,
}
