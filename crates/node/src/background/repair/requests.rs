//! The messages that carry the requests of anti-entropy.

use std::time::Duration;

use quorate_antientropy::Request;
use quorate_types::{BucketId, PageStart};
use quorate_wire::{Compare, CompareSum, OutlineRequest, PeerMessage};

use crate::replica::outline::PAGE_BYTES_MAX;

/// How long to wait for an answer from a near replica.
pub(super) const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Most entries of one answer: keys with digests, or records.
pub(super) const ENTRIES_MAX: u32 = 4_096;

pub(super) fn message(id: u64, ring_hash: u64, request: Request) -> PeerMessage {
    let time_left_ms = ANSWER_WAIT.as_millis() as u32;
    match request {
        Request::Compare { stage, buckets } => {
            PeerMessage::Compare(Box::new(Compare { id, ring_hash, stage, buckets, time_left_ms }))
        }
        Request::CompareSum { buckets, sum } => {
            let mut partitions: Vec<_> = buckets.iter().map(|bucket| bucket.partition).collect();
            partitions.dedup();
            PeerMessage::CompareSum(Box::new(CompareSum { id, tag: ring_hash, partitions, sum }))
        }
        Request::Outline { bucket, as_of, outline } => {
            let request = OutlineRequest { id, ring_hash, bucket, as_of, outline, time_left_ms };
            PeerMessage::Outline(Box::new(request))
        }
        Request::Read { bucket, key, full } => {
            PeerMessage::Read { id, ring_hash, keyspace: bucket.keyspace, key, full, time_left_ms }
        }
        Request::Page { bucket, start } => page(id, ring_hash, bucket, start),
    }
}

fn page(id: u64, ring_hash: u64, bucket: BucketId, start: PageStart) -> PeerMessage {
    PeerMessage::ReadPage {
        id,
        ring_hash,
        keyspace: bucket.keyspace,
        partition: bucket.partition,
        start,
        limit: ENTRIES_MAX,
        bytes_max: PAGE_BYTES_MAX,
        scope: None,
        time_left_ms: ANSWER_WAIT.as_millis() as u32,
    }
}
