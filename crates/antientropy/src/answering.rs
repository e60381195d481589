//! Answers comparisons: which of a peer's buckets differ here.

use std::collections::BTreeMap;

use quorate_types::{AsOf, BucketId, NodeId, PartitionId, RangeCount, Timestamp};
use quorate_wire::{BucketSummary, Difference, DifferenceKind, Stage};
use xxhash_rust::xxh3::xxh3_128;

use crate::replica::Replica;

/// A comparison that waits for seals of its buckets.
#[derive(Debug)]
pub(crate) struct SealedAnswer {
    pub(crate) from: NodeId,
    /// The shard's id of the request.
    pub(crate) to: u64,
    pub(crate) through: Timestamp,
    pub(crate) differences: Vec<Difference>,
    /// Seals that are not durable yet.
    pub(crate) open: usize,
}

/// Answers that wait for seals, by their first ticket.
pub(crate) type SealedAnswers = BTreeMap<u64, SealedAnswer>;

/// The checksum of the ids and digests of `buckets`, whatever their order.
pub(crate) fn checksum(replica: &dyn Replica, buckets: &[BucketId]) -> u128 {
    let hashes = buckets.iter().map(|&bucket| {
        let mut bytes = [0; 22];
        bytes[..4].copy_from_slice(&bucket.keyspace.0.to_le_bytes());
        bytes[4..6].copy_from_slice(&bucket.partition.0.to_le_bytes());
        bytes[6..].copy_from_slice(&replica.digest(bucket).to_le_bytes());
        xxh3_128(&bytes)
    });
    hashes.fold(0, u128::wrapping_add)
}

/// The complete buckets of `node` in `partitions` whose first live replica is `leader`.
pub(crate) fn led_by(
    replica: &dyn Replica,
    node: NodeId,
    leader: NodeId,
    partitions: &[PartitionId],
) -> Vec<BucketId> {
    let is_led = |bucket: BucketId| {
        let is_up = |&other: &NodeId| {
            other == leader || other == node || replica.connection(other, bucket.partition).is_some()
        };
        replica.replicas(bucket).iter().copied().find(is_up) == Some(leader)
    };
    let buckets = partitions.iter().flat_map(|partition| replica.replicated(*partition));
    buckets.filter(|bucket| is_led(*bucket) && !replica.is_behind(*bucket)).collect()
}

/// How the bucket differs here; `None`: it is equal. `purged` returns up to when all its replicas were equal.
pub(crate) fn compare(
    replica: &dyn Replica,
    node: NodeId,
    from: NodeId,
    stage: Stage,
    summary: BucketSummary,
    purged: impl Fn(BucketId) -> Timestamp,
) -> Option<DifferenceKind> {
    let bucket = summary.bucket;
    let replicas = replica.replicas(bucket);
    if !replicas.contains(&node) || !replicas.contains(&from) {
        return Some(DifferenceKind::Refused);
    }
    if replica.is_behind(bucket) {
        return Some(DifferenceKind::CatchingUp);
    }
    let known = purged(bucket).max(summary.purged);
    let digest = |as_of: AsOf| replica.outline(bucket, as_of, RangeCount::WHOLE)[0];
    let digest = match stage {
        Stage::Proven => return None,
        Stage::Now => replica.digest(bucket),
        Stage::Written(written) => digest(AsOf::settled(written, known)),
        Stage::Sealed(written) => digest(AsOf::stamped(written, known)),
    };
    (digest != summary.digest).then(|| DifferenceKind::Digest { purged: purged(bucket) })
}
