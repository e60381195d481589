//! What is said of copies that may differ, between replicas and to clients.

use quorate_types::{AsOf, BucketId, ListedKey, PartitionId, RangeCount, Refusal, Timestamp};
use quorate_wire::{
    BucketSummary, Compare, CompareSum, Difference, DifferenceKind, DifferingPartition, DifferingReplica,
    KeyspaceRepair, Outline, OutlineRequest, Outlined, PeerMessage, RepairView, Request, RequestBody,
    Response, ResponseBody, Stage,
};

use super::{KS, N2};

pub fn repairs() -> Vec<PeerMessage> {
    let bucket = BucketId { keyspace: KS, partition: PartitionId(700) };
    let purged = Timestamp::from_parts(900, 0);
    let compare = |stage| {
        let buckets = vec![BucketSummary { bucket, digest: 77, purged }];
        PeerMessage::Compare(Box::new(Compare { id: 7, ring_hash: 0x77, stage, buckets, time_left_ms: 900 }))
    };
    let at = Timestamp::from_parts(1000, 0);
    let outline = |outline| {
        let as_of = AsOf::settled(at, purged);
        let question = OutlineRequest { id: 8, ring_hash: 0x77, bucket, as_of, outline, time_left_ms: 900 };
        PeerMessage::Outline(Box::new(question))
    };
    let kinds = [DifferenceKind::Digest { purged }, DifferenceKind::CatchingUp, DifferenceKind::Refused];
    let differences = kinds.into_iter().zip(4..).map(|(kind, index)| Difference { index, kind }).collect();
    let cut = RangeCount::of_at_least(16);
    let outlined = |result| PeerMessage::Outlined { id: 8, result };
    vec![
        compare(Stage::Now),
        compare(Stage::Written(at)),
        compare(Stage::Sealed(at)),
        compare(Stage::Proven),
        PeerMessage::Compared { id: 7, result: Ok(differences) },
        PeerMessage::Compared { id: 7, result: Err(Refusal::NotReplica) },
        outline(Outline::Ranges(cut)),
        outline(Outline::Keys { cut, range: 3, after: Some("k".into()) }),
        outlined(Outlined::Ranges { digests: vec![1, u128::MAX], sealed: Timestamp(7) }),
        outlined(Outlined::Keys {
            entries: vec![ListedKey { key: "k".into(), newest: at, digest: 5 }],
            done: true,
            purged,
        }),
        outlined(Outlined::Refused(Refusal::NotReplica)),
        PeerMessage::CompareSum(Box::new(CompareSum {
            id: 7,
            tag: 0x77,
            partitions: vec![PartitionId(700)],
            sum: 77,
        })),
        PeerMessage::Identical { as_of_ms: 900 },
    ]
}

pub fn repair_requests() -> Vec<Request> {
    let (bucket, as_of) = (BucketId { keyspace: KS, partition: PartitionId(9) }, AsOf::default());
    let outline = Outline::Keys { cut: RangeCount::WHOLE, range: 0, after: Some("k1".into()) };
    let bodies = [RequestBody::Repair { start: true }, RequestBody::Outline { bucket, as_of, outline }];
    let of = |body| Request { number: 33, time_left_ms: 1500, want_receipt: false, body };
    bodies.map(of).into()
}

pub fn repair_responses() -> Vec<Response> {
    let keyspace = KeyspaceRepair {
        keyspace: KS,
        compared: 1024,
        identical: 1023,
        identical_ms: Some(9_000),
        differing: vec![DifferingReplica { node: N2, partitions: 1, since_ms: 5_000 }],
        partitions: vec![DifferingPartition { since_ms: 5_000, partition: PartitionId(9) }],
        dead: 7,
        dead_since_ms: Some(4_000),
    };
    let (pulls, pulled_records, pulled_bytes) = (1, 2, 300);
    let view = RepairView { wall_ms: 10_000, keyspaces: vec![keyspace], pulls, pulled_records, pulled_bytes };
    let outlined = Outlined::Ranges { digests: vec![1 << 100], sealed: Timestamp(0) };
    let bodies =
        [ResponseBody::Repair(Box::new(view)), ResponseBody::Outlined { purged: Timestamp(1000), outlined }];
    bodies.map(|body| Response { number: 33, body, receipt: None }).into()
}
