//! What a pull from a real store costs, by the size of the bucket and the number of differences.

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use quorate_antientropy::{Answer, AntiEntropy, Applied, Effect, HeldRecord, RepairConfig, Replica, Request};
use quorate_store::{Store, StoreConfig, key_digest};
use quorate_types::{
    AsOf, BucketId, KeyspaceId, Mono, NodeId, Now, PARTITIONS, PartitionId, RangeCount, Record, Timestamp,
    Token, Version,
};
use quorate_wire::{BucketSummary, Compare, Outline, Outlined, ReadResult, Stage};

const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];
const BUCKET: BucketId = BucketId { keyspace: KeyspaceId(1), partition: PartitionId(0) };

fn record() -> Record {
    Record::put(Version::new(Timestamp(1), NODES[1]), "v", None)
}

struct Stored(Store);

impl Stored {
    fn of(keys: &[[u8; 16]]) -> Stored {
        let mut store = Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: PARTITIONS });
        for key in keys {
            store.apply(BUCKET.keyspace, Token::of(key, 0), key, &record()).ready().unwrap();
        }
        Stored(store)
    }

    fn answer(&self, request: &Request) -> Answer {
        let Request::Outline { as_of, outline, .. } = request else {
            return Answer::Read(ReadResult::Record(Some(record())));
        };
        Answer::Outlined(match outline {
            Outline::Ranges(cut) => {
                Outlined::Ranges { digests: self.outline(BUCKET, *as_of, *cut), sealed: Timestamp(0) }
            }
            Outline::Keys { cut, range, .. } => {
                let entries = self.0.listing(BUCKET, *as_of, (*cut, *range), None, usize::MAX).entries;
                Outlined::Keys { entries, done: true, purged: Timestamp(0) }
            }
        })
    }
}

impl Replica for Stored {
    fn replicated(&self, _: PartitionId) -> Vec<BucketId> {
        Vec::new()
    }

    fn replicas(&self, _: BucketId) -> &[NodeId] {
        &NODES
    }

    fn connection(&self, _: NodeId, _: PartitionId) -> Option<u64> {
        Some(1)
    }

    fn may_seal(&self) -> bool {
        false
    }

    fn is_behind(&self, _: BucketId) -> bool {
        false
    }

    fn records(&self, bucket: BucketId) -> usize {
        self.0.records_in(bucket)
    }

    fn digest(&self, bucket: BucketId) -> u128 {
        self.0.digest(bucket.keyspace, bucket.partition).0
    }

    fn outline(&self, bucket: BucketId, as_of: AsOf, cut: RangeCount) -> Vec<u128> {
        self.0.outline(bucket, as_of, cut).into_iter().map(|digest| digest.0).collect()
    }

    fn finest_cheap_cut(&self, bucket: BucketId) -> RangeCount {
        self.0.finest_cheap_cut(bucket)
    }

    fn keys(&self, _: BucketId, _: AsOf, _: (RangeCount, u8)) -> Vec<Bytes> {
        Vec::new()
    }

    fn value_version(&self, _: BucketId, _: &[u8]) -> Option<Version> {
        None
    }

    fn held(&self, bucket: BucketId, key: &[u8]) -> Option<HeldRecord> {
        let newest = self.0.held(bucket.keyspace, Token::of(key, 0), key)?.newest().timestamp;
        Some(HeldRecord { newest, digest: key_digest(key, record().view()), is_of_one_write: true })
    }

    fn sealed(&self, _: BucketId) -> Timestamp {
        Timestamp(0)
    }

    fn purged(&self, _: BucketId) -> Timestamp {
        Timestamp(0)
    }

    fn is_due(&self, _: BucketId, _: Timestamp) -> bool {
        false
    }
}

fn machine() -> AntiEntropy {
    AntiEntropy::new(NODES[0], RepairConfig { bytes_per_second: u64::MAX, ..RepairConfig::default() })
}

/// What a repair has pulled.
struct Cost {
    records: u64,
    bytes: u64,
    /// The number of ranges in each comparison.
    cuts: Vec<usize>,
}

fn repair(machine: &mut AntiEntropy, ours: &[[u8; 16]], theirs: &[[u8; 16]]) -> Cost {
    let [ours, theirs] = [ours, theirs].map(Stored::of);
    let now = Now { mono: Mono(0), wall_ms: 1_000_000 };
    let before = machine.status().bytes;
    let mut effects = Vec::new();
    let mut cuts = Vec::new();
    let buckets = vec![BucketSummary { bucket: BUCKET, digest: theirs.digest(BUCKET), purged: Timestamp(0) }];
    let compare =
        Compare { id: 1, ring_hash: 0, stage: Stage::Written(Timestamp(1)), buckets, time_left_ms: 1 };
    machine.on_compare(now, NODES[1], 1, &compare, &ours, &mut Vec::new());
    loop {
        machine.poll(now, &ours, &mut effects);
        match effects.pop().unwrap() {
            Effect::Ask { ticket, request, .. } => {
                if let Request::Outline { outline: Outline::Ranges(cut), .. } = request {
                    cuts.push(cut.ranges());
                }
                machine.on_answer(now, ticket, theirs.answer(&request), &ours, &mut effects);
            }
            Effect::Apply { pull, .. } => machine.on_applied(pull, Applied::Changed),
            Effect::Pulled(pulled) => {
                assert!(pulled.is_complete);
                return Cost { records: pulled.records, bytes: machine.status().bytes - before, cuts };
            }
            other => panic!("{other:?}"),
        }
    }
}

fn keys(count: usize) -> Vec<[u8; 16]> {
    let all = (0..u128::MAX).map(u128::to_le_bytes);
    all.filter(|key| Token::of(key, 0).partition() == BUCKET.partition).take(count).collect()
}

#[test]
fn with_one_percent_missed_the_bytes_for_each_difference_do_not_grow_with_the_bucket() {
    let keys = keys(3_000);
    for missed in [1, 3, 10, 30] {
        let all = &keys[..100 * missed];
        let Cost { records, bytes, .. } = repair(&mut machine(), &all[missed..], all);
        assert_eq!(records, missed as u64);
        assert!(bytes <= 700 * records, "{bytes} bytes for {missed} differences");
    }
}

#[test]
fn only_a_bucket_with_many_differences_is_read_for_finer_digests() {
    let keys = keys(1_000);
    let cuts = [1, 10].map(|missed| repair(&mut machine(), &keys[missed..], &keys).cuts);
    assert_eq!(cuts, [vec![4], vec![4, 128]]);
}

#[test]
fn a_replica_that_lacks_nothing_asks_for_one_digest_until_other_records_differ() {
    let keys = keys(1_000);
    let mut machine = machine();
    assert!(repair(&mut machine, &keys[..900], &keys[10..900]).bytes > 1_000);
    for both_have in [900, 950] {
        assert_eq!(repair(&mut machine, &keys[..both_have], &keys[10..both_have]).bytes, 16);
    }
    for _ in 0..2 {
        assert_eq!(repair(&mut machine, &keys[..950], &keys[10..951]).records, 1);
    }
}
