//! Truncations of a store against their definition: a tombstone of every key, merged into whatever is held.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_store::{BucketDigest, Store, StoreConfig, Totals, record_digest};
use quorate_types::{
    Expiry, KeyspaceId, Merge, NodeId, PageStart, PartitionId, Record, Timestamp, Token, TruncationMark,
    Version,
};

const SEED: u64 = 42;
const KEYSPACE: KeyspaceId = KeyspaceId(1);
const OTHER: KeyspaceId = KeyspaceId(2);

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<u8>, Record),
    Truncate(u64),
    Evict(u64),
    Sweep(usize),
}

fn version(t: u64) -> Version {
    Version::new(Timestamp(t), NodeId(1))
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let key = prop::collection::vec(0u8..6, 1..3);
    let record = (1u64..40, 1u64..40, prop::option::of("[a-z]{0,9}"), prop::option::of(0u64..3)).prop_map(
        |(written, expires, value, at_ms)| Record {
            version: version(written),
            value: value.map(Into::into),
            expiry: Expiry { version: version(expires), at_ms },
        },
    );
    let step = prop_oneof![
        20 => (key, record).prop_map(|(key, record)| Step::Write(key, record)),
        2 => (1u64..40).prop_map(Step::Truncate),
        3 => (1u64..40).prop_map(Step::Evict),
        1 => (1usize..5_000).prop_map(Step::Sweep),
    ];
    prop::collection::vec(step, 0..150)
}

fn store() -> Store {
    Store::new(StoreConfig { hash_seed: SEED, shard: 0, shards: 1 })
}

fn take(store: &mut Store, step: &Step) {
    match step {
        Step::Write(key, record) => {
            let _ = store.apply(KEYSPACE, Token::of(key, SEED), key, record);
        }
        Step::Truncate(t) => {
            let _ = store.truncate(KEYSPACE, TruncationMark(Timestamp(*t)));
        }
        Step::Evict(t) => {
            let _ = store.evict_through(KEYSPACE, TruncationMark(Timestamp(*t)));
        }
        Step::Sweep(records) => {
            store.sweep(*records);
        }
    }
}

/// What must be shown of each key that was ever written: all its records merged, and the largest mark's tombstone.
fn wanted(steps: &[Step]) -> (BTreeMap<Vec<u8>, Record>, Option<TruncationMark>) {
    let mark = steps.iter().filter_map(|step| match step {
        Step::Truncate(t) | Step::Evict(t) => Some(TruncationMark(Timestamp(*t))),
        _ => None,
    });
    let mark = mark.max();
    let mut wanted = BTreeMap::<Vec<u8>, Record>::new();
    for step in steps {
        let Step::Write(key, record) = step else { continue };
        let held = wanted.entry(key.clone()).or_insert_with(|| record.clone());
        let _ = held.merge(record);
    }
    for record in wanted.values_mut() {
        if let Some(mark) = mark {
            let _ = record.merge(&mark.tombstone());
        }
    }
    (wanted, mark)
}

fn paged(store: &Store, partition: PartitionId, limit: usize) -> Vec<(Bytes, Record)> {
    let mut entries: Vec<(Bytes, Record)> = Vec::new();
    loop {
        let after = entries.last().map(|(key, _)| key.clone());
        let page = store.page(KEYSPACE, partition, after.as_deref().into(), limit, usize::MAX);
        let page = page.ready().expect("memory answers at once");
        entries.extend(page.entries);
        if page.done {
            return entries;
        }
    }
}

fn totals(store: &Store) -> Totals {
    store.stats().find(|(keyspace, _)| *keyspace == KEYSPACE).map(|(_, totals)| totals).unwrap_or_default()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if all_tests::enabled!() { 256 } else { 16 }))]

    #[test]
    fn a_truncation_is_a_tombstone_of_every_key_however_much_of_it_was_swept(steps in steps(), limit in 1usize..4) {
        let mut store = store();
        for step in &steps {
            take(&mut store, step);
        }
        let (wanted, mark) = wanted(&steps);
        let tombstone = mark.map(TruncationMark::tombstone);
        for (key, record) in &wanted {
            let read = store.read(KEYSPACE, Token::of(key, SEED), key).ready().unwrap();
            prop_assert_eq!(read.as_ref(), Some(record));
        }
        let never = store.read(KEYSPACE, Token::of(b"never", SEED), b"never").ready().unwrap();
        prop_assert_eq!(never, tombstone.clone());

        let left: Vec<_> = wanted.iter().filter(|(_, record)| Some(*record) != tombstone.as_ref()).collect();
        for partition in PartitionId::all() {
            let mut here: Vec<_> =
                left.iter().filter(|(key, _)| Token::of(key, SEED).partition() == partition).collect();
            here.sort_by_key(|(key, _)| (Token::of(key, SEED), key.as_slice()));
            let entries: Vec<_> =
                here.iter().map(|(key, record)| (Bytes::copy_from_slice(key), (*record).clone())).collect();
            if !entries.is_empty() || mark.is_some() {
                prop_assert_eq!(paged(&store, partition, limit), entries);
            }
            let digests = here.iter().map(|(key, record)| record_digest(key, record.view()));
            let digest = BucketDigest(digests.fold(0, u128::wrapping_add));
            prop_assert_eq!(store.digest(KEYSPACE, partition), digest);
            prop_assert_eq!(store.recomputed_digest(KEYSPACE, partition), digest);
        }

        while store.sweep(100) {}
        let count = |is_value| left.iter().filter(|(_, record)| record.value.is_some() == is_value).count() as u64;
        let bytes = left.iter().map(|(key, record)| key.len() + record.value.as_ref().map_or(0, Bytes::len));
        let counted = Totals { keys: count(true), tombstones: count(false), bytes: bytes.sum::<usize>() as u64 };
        prop_assert_eq!(totals(&store), counted);
    }
}

#[test]
fn a_truncated_keyspace_counts_nothing_at_once_and_another_keeps_all() {
    let mut store = store();
    for key in (0u32..20_000).map(u32::to_be_bytes) {
        for keyspace in [KEYSPACE, OTHER] {
            let _ = store.apply(keyspace, Token::of(&key, SEED), &key, &Record::put(version(5), "v", None));
        }
    }
    assert_eq!(store.truncate(KEYSPACE, TruncationMark(Timestamp(9))), Merge::Changed);
    assert_eq!(store.truncate(KEYSPACE, TruncationMark(Timestamp(8))), Merge::Unchanged);
    assert_eq!(totals(&store), Totals::default());
    assert_eq!(store.newest_of(KEYSPACE), Timestamp(9));
    let mut slices = 1;
    while store.sweep(1_000) {
        slices += 1;
    }
    assert!((20..60).contains(&slices), "20,000 records and 4,096 partitions in {slices} slices of 1,000");
    let other: Vec<_> = store.stats().map(|(keyspace, totals)| (keyspace, totals.keys)).collect();
    assert_eq!(other, [(KEYSPACE, 0), (OTHER, 20_000)]);
    for key in (0u32..20_000).map(u32::to_be_bytes) {
        let read = store.view(OTHER, Token::of(&key, SEED), &key).ready().unwrap();
        assert_eq!(read.and_then(|record| record.value), Some(&b"v"[..]), "what was moved is found");
    }
}

#[test]
fn an_eviction_keeps_the_counts_until_its_sweep_has_freed_the_records() {
    let mut store = store();
    for (key, time) in (0u32..100).map(u32::to_be_bytes).zip(1..) {
        let _ = store.apply(KEYSPACE, Token::of(&key, SEED), &key, &Record::put(version(time), "v", None));
    }
    assert_eq!(store.evict_through(KEYSPACE, TruncationMark(Timestamp(10))), Merge::Changed);
    assert_eq!(totals(&store).keys, 100);
    while store.sweep(1_000) {}
    let usage = store.cache_usage(KEYSPACE);
    assert_eq!((usage.bytes, usage.evicted_keys, usage.evicted_bytes), (450, 10, 50));
}

#[test]
fn an_old_write_that_comes_after_the_truncation_brings_nothing_back() {
    let mut store = store();
    let _ = store.truncate(KEYSPACE, TruncationMark(Timestamp(9)));
    let token = Token::of(b"k", SEED);
    let late = store.apply(KEYSPACE, token, b"k", &Record::put(version(9), "old", None));
    assert_eq!(late.ready(), Some(Merge::Unchanged));
    let newer = Record::put(version(10), "new", None);
    assert_eq!(store.apply(KEYSPACE, token, b"k", &newer).ready(), Some(Merge::Changed));
    assert_eq!(store.read(KEYSPACE, token, b"k").ready(), Some(Some(newer)));
    let page = store.page(KEYSPACE, token.partition(), PageStart::First, 10, 1_000).ready().unwrap();
    assert_eq!(page.entries.len(), 1);
}
