//! The store against a `BTreeMap`: whatever is applied in whatever order, both hold the same.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_store::{Access, BucketDigest, Store, StoreConfig, Totals, key_digest, record_digest};
use quorate_types::{
    AsOf, BucketId, Expiry, KeyspaceId, ListedKey, Merge, NodeId, PARTITIONS, PageStart, PartitionId,
    RangeCount, Record, Timestamp, Token, Version,
};

const SEED: u64 = 42;

type Model = BTreeMap<(KeyspaceId, Token, Vec<u8>), Record>;

fn versions() -> impl Strategy<Value = Version> {
    (0u64..9, 1u32..3).prop_map(|(t, n)| Version::new(Timestamp(t), NodeId(n)))
}

fn records() -> impl Strategy<Value = Record> {
    let value = prop::option::of(prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from));
    (versions(), value, prop::option::of(versions()), prop::option::of(0u64..3)).prop_map(
        |(version, value, expiry, at_ms)| Record {
            version,
            value,
            expiry: Expiry { version: expiry.unwrap_or(version), at_ms },
        },
    )
}

/// Few keys, many of them in one partition, so that merges and full buckets both happen.
fn keys() -> impl Strategy<Value = Vec<u8>> {
    let one_partition: Vec<Vec<u8>> = (0u32..)
        .map(|i| i.to_be_bytes().to_vec())
        .filter(|key| Token::of(key, SEED).partition() == PartitionId(6))
        .take(40)
        .collect();
    prop_oneof![prop::sample::select(one_partition), prop::collection::vec(0u8..4, 1..3)]
}

/// What happens to a store over an hour and a bit, in steps of some seconds: more than a round of the timing wheel.
#[derive(Clone, Debug)]
enum Step {
    Write(KeyspaceId, Vec<u8>, Record),
    Purge(KeyspaceId, Timestamp),
}

fn moments() -> impl Strategy<Value = Timestamp> {
    (0u64..600).prop_map(|t| Timestamp::from_parts(t * 7_000, 0))
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let keyspace = || (1u32..3).prop_map(KeyspaceId);
    let value = prop::option::of(prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from));
    let expiry = (prop::option::of(moments()), prop::option::of(moments()));
    let record = (moments(), value, expiry).prop_map(|(written, value, (touched, end))| {
        let at = |timestamp| Version::new(timestamp, NodeId(1));
        let expiry = Expiry { version: at(touched.unwrap_or(written)), at_ms: end.map(Timestamp::wall_ms) };
        Record { version: at(written), value, expiry }
    });
    let write = (keyspace(), keys(), record).prop_map(|(k, key, record)| Step::Write(k, key, record));
    let purge = (keyspace(), moments()).prop_map(|(k, through)| Step::Purge(k, through));
    prop::collection::vec(prop_oneof![9 => write, 1 => purge], 0..300)
}

/// Whether nothing of `record` is shown, or was written, after `through`.
fn is_dead(record: &Record, through: Timestamp) -> bool {
    let gone = record.value.is_none() || record.is_expired(through.wall_ms());
    record.newest().timestamp <= through && gone
}

fn purge(stores: &mut [Store], keyspace: KeyspaceId, through: Timestamp) -> usize {
    let mut purged = 0;
    for store in stores {
        let mut from = PartitionId(0);
        while let Some(partition) = store.next_due(keyspace, from, through) {
            purged += store.purge(keyspace, partition, through);
            from = PartitionId(partition.0 + 1);
        }
        assert_eq!(store.next_due(keyspace, PartitionId(0), through), None, "all is purged");
    }
    purged
}

fn writes() -> impl Strategy<Value = Vec<(KeyspaceId, Vec<u8>, Record)>> {
    prop::collection::vec(((1u32..3).prop_map(KeyspaceId), keys(), records()), 0..200)
}

fn ready<T>(access: Access<T>) -> T {
    access.ready().expect("memory answers at once")
}

fn stores(shards: usize) -> Vec<Store> {
    (0..shards).map(|shard| Store::new(StoreConfig { hash_seed: SEED, shard, shards })).collect()
}

fn apply(stores: &mut [Store], keyspace: KeyspaceId, key: &[u8], record: &Record) -> Merge {
    let token = Token::of(key, SEED);
    let shard = token.partition().shard(stores.len());
    ready(stores[shard].apply(keyspace, token, key, record))
}

fn apply_to_model(model: &mut Model, keyspace: KeyspaceId, key: &[u8], record: &Record) -> Merge {
    let place = (keyspace, Token::of(key, SEED), key.to_vec());
    let Some(held) = model.get_mut(&place) else {
        model.insert(place, record.clone());
        return Merge::Changed;
    };
    held.merge(record)
}

fn digest_of(model: &Model, keyspace: KeyspaceId, partition: PartitionId) -> BucketDigest {
    let records = model.iter().filter(|((k, token, _), _)| *k == keyspace && token.partition() == partition);
    BucketDigest(
        records.fold(0u128, |sum, ((_, _, key), record)| sum.wrapping_add(record_digest(key, record.view()))),
    )
}

fn totals_of(model: &Model, keyspace: KeyspaceId) -> Totals {
    let mut totals = Totals::default();
    for ((_, _, key), record) in model.iter().filter(|((k, _, _), _)| *k == keyspace) {
        match &record.value {
            Some(_) => totals.keys += 1,
            None => totals.tombstones += 1,
        }
        totals.bytes += (key.len() + record.value.as_ref().map_or(0, Bytes::len)) as u64;
    }
    totals
}

fn totals(stores: &[Store], keyspace: KeyspaceId) -> Totals {
    let mut sum = Totals::default();
    for (_, totals) in stores.iter().flat_map(Store::stats).filter(|(k, _)| *k == keyspace) {
        sum.keys += totals.keys;
        sum.tombstones += totals.tombstones;
        sum.bytes += totals.bytes;
    }
    sum
}

fn expiring_of(model: &Model, keyspace: KeyspaceId) -> u64 {
    let of_it = model.iter().filter(|((k, _, _), _)| *k == keyspace);
    of_it.filter(|(_, record)| record.value.is_some() && record.expiry.at_ms.is_some()).count() as u64
}

fn expiring(stores: &[Store], keyspace: KeyspaceId) -> u64 {
    stores.iter().flat_map(Store::expiring).filter(|(k, _)| *k == keyspace).map(|(_, count)| count).sum()
}

/// All of `partition`, page by page.
fn paged(
    store: &Store,
    keyspace: KeyspaceId,
    partition: PartitionId,
    by: (usize, usize),
) -> Vec<(Bytes, Record)> {
    let mut entries: Vec<(Bytes, Record)> = Vec::new();
    loop {
        let after = entries.last().map(|(key, _)| key.clone());
        let page = ready(store.page(keyspace, partition, after.as_deref().into(), by.0, by.1));
        assert!(page.done || !page.entries.is_empty(), "a page that goes nowhere");
        assert!(page.entries.len() <= by.0, "more than asked for");
        entries.extend(page.entries);
        if page.done {
            return entries;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if all_tests::enabled!() { 256 } else { 16 }))]

    #[test]
    fn a_store_holds_what_the_model_holds(writes in writes(), shards in 1usize..4) {
        let (mut stores, mut model) = (stores(shards), Model::new());
        for (keyspace, key, record) in &writes {
            let said = apply(&mut stores, *keyspace, key, record);
            prop_assert_eq!(said, apply_to_model(&mut model, *keyspace, key, record));
        }
        for ((keyspace, token, key), record) in &model {
            let store = &stores[token.partition().shard(shards)];
            prop_assert_eq!(ready(store.read(*keyspace, *token, key)), Some(record.clone()));
            prop_assert_eq!(ready(store.view(*keyspace, *token, key)), Some(record.view()));
        }
        for keyspace in [KeyspaceId(1), KeyspaceId(2)] {
            prop_assert_eq!(totals(&stores, keyspace), totals_of(&model, keyspace));
            prop_assert_eq!(expiring(&stores, keyspace), expiring_of(&model, keyspace));
            for (_, token, _) in model.keys() {
                let (partition, store) = (token.partition(), &stores[token.partition().shard(shards)]);
                let digest = store.digest(keyspace, partition);
                prop_assert_eq!(digest, digest_of(&model, keyspace, partition));
                prop_assert_eq!(digest, store.recomputed_digest(keyspace, partition));
            }
        }
    }

    #[test]
    fn a_purge_drops_what_is_dead_and_nothing_else(steps in steps(), shards in 1usize..4) {
        let (mut stores, mut model) = (stores(shards), Model::new());
        for step in &steps {
            match step {
                Step::Write(keyspace, key, record) => {
                    let merge = apply(&mut stores, *keyspace, key, record);
                    prop_assert_eq!(merge, apply_to_model(&mut model, *keyspace, key, record));
                }
                Step::Purge(keyspace, through) => {
                    let before = model.len();
                    model.retain(|(k, _, _), record| k != keyspace || !is_dead(record, *through));
                    prop_assert_eq!(purge(&mut stores, *keyspace, *through), before - model.len());
                }
            }
        }
        for keyspace in [KeyspaceId(1), KeyspaceId(2)] {
            prop_assert_eq!(totals(&stores, keyspace), totals_of(&model, keyspace));
            prop_assert_eq!(expiring(&stores, keyspace), expiring_of(&model, keyspace));
            let written = steps.iter().filter_map(|step| match step {
                Step::Write(_, key, _) => Some(Token::of(key, SEED).partition()),
                Step::Purge(..) => None,
            });
            for partition in written {
                let store = &stores[partition.shard(shards)];
                prop_assert_eq!(store.digest(keyspace, partition), store.recomputed_digest(keyspace, partition));
            }
            let held = model.iter().filter(|((k, _, _), _)| *k == keyspace);
            for ((_, token, key), record) in held {
                let store = &stores[token.partition().shard(shards)];
                prop_assert_eq!(ready(store.read(keyspace, *token, key)), Some(record.clone()));
            }
        }
    }

    #[test]
    fn ranges_and_lists_are_over_what_was_written_in_time_and_not_purged(
        writes in writes(),
        (written, purged) in (0u64..9, 0u64..5).prop_map(|(w, p)| (Timestamp(w), Timestamp(p))),
        ranges in 1usize..300,
        limit in 1usize..9,
    ) {
        let (mut stores, mut model) = (stores(1), Model::new());
        for (keyspace, key, record) in &writes {
            apply(&mut stores, *keyspace, key, record);
            apply_to_model(&mut model, *keyspace, key, record);
        }
        model.retain(|_, record| {
            record.newest().timestamp <= written && record.view().dead_from().is_none_or(|from| from > purged)
        });
        let (keyspace, partition, cut) = (KeyspaceId(1), PartitionId(6), RangeCount::of_at_least(ranges));
        let (bucket, as_of) = (BucketId { keyspace, partition }, AsOf::stamped(written, purged));
        let outline = stores[0].outline(bucket, as_of, cut);
        prop_assert_eq!(outline.len(), cut.ranges());
        let sum = outline.iter().fold(0u128, |sum, digest| sum.wrapping_add(digest.0));
        prop_assert_eq!(BucketDigest(sum), digest_of(&model, keyspace, partition));

        let mut listed = Vec::new();
        for (range, digest) in (0..=u8::MAX).zip(outline) {
            let entries = listing(&stores[0], bucket, as_of, (cut, range), limit);
            let low = entries.iter().fold(0u64, |sum, listed| sum.wrapping_add(listed.digest));
            prop_assert_eq!(low, digest.0 as u64);
            listed.extend(entries);
        }
        let of_it = model.iter().filter(|((k, token, _), _)| *k == keyspace && token.partition() == partition);
        let expected: Vec<_> =
            of_it.map(|((_, _, key), record)| entry(key, record)).collect();
        prop_assert_eq!(listed, expected);
    }

    #[test]
    fn the_order_of_arrival_does_not_matter(writes in writes()) {
        let (mut one, mut other) = (stores(1), stores(1));
        for (keyspace, key, record) in &writes {
            apply(&mut one, *keyspace, key, record);
        }
        for (keyspace, key, record) in writes.iter().rev().chain(&writes) {
            apply(&mut other, *keyspace, key, record);
        }
        for (keyspace, key, _) in &writes {
            let partition = Token::of(key, SEED).partition();
            prop_assert_eq!(one[0].digest(*keyspace, partition), other[0].digest(*keyspace, partition));
        }
    }

    #[test]
    fn pages_of_any_size_give_the_partition_in_token_order(
        writes in writes(),
        limit in 1usize..30,
        bytes_max in 0usize..600,
    ) {
        let (mut stores, mut model) = (stores(2), Model::new());
        for (keyspace, key, record) in &writes {
            apply(&mut stores, *keyspace, key, record);
            apply_to_model(&mut model, *keyspace, key, record);
        }
        let expected: Vec<(Bytes, Record)> = model
            .iter()
            .filter(|((k, token, _), _)| *k == KeyspaceId(1) && token.partition() == PartitionId(6))
            .map(|((_, _, key), record)| (Bytes::from(key.clone()), record.clone()))
            .collect();
        prop_assert_eq!(paged(&stores[0], KeyspaceId(1), PartitionId(6), (limit, bytes_max)), expected);
    }
}

fn entry(key: &[u8], record: &Record) -> ListedKey {
    let (newest, digest) = (record.newest().timestamp, key_digest(key, record.view()));
    ListedKey { key: Bytes::copy_from_slice(key), newest, digest }
}

/// A range, page by page.
fn listing(
    store: &Store,
    bucket: BucketId,
    as_of: AsOf,
    range: (RangeCount, u8),
    limit: usize,
) -> Vec<ListedKey> {
    let mut entries: Vec<ListedKey> = Vec::new();
    loop {
        let after = entries.last().map(|listed| listed.key.clone());
        let page = store.listing(bucket, as_of, range, after.as_deref(), limit);
        assert!(page.entries.len() == limit || page.done, "a page ends early only at the end");
        entries.extend(page.entries);
        if page.done {
            return entries;
        }
    }
}

#[test]
fn an_absent_partition_is_empty_and_done() {
    let store = &stores(1)[0];
    let page = ready(store.page(KeyspaceId(1), PartitionId(0), PageStart::First, 10, 1000));
    assert_eq!((page.entries.len(), page.done), (0, true));
    assert_eq!(store.digest(KeyspaceId(1), PartitionId(0)), BucketDigest(0));
    assert_eq!(store.stats().count(), 0);
}

#[test]
fn each_partition_belongs_to_one_shard_of_three() {
    let mut stores = stores(3);
    for partition in PartitionId::all() {
        let owner = partition.shard(3);
        assert_eq!(stores[owner].digest(KeyspaceId(1), partition), BucketDigest(0));
    }
    let record = Record::tombstone(Version::new(Timestamp(1), NodeId(1)));
    let mut placed = [0; PARTITIONS];
    for key in (0u32..20_000).map(u32::to_be_bytes) {
        apply(&mut stores, KeyspaceId(1), &key, &record);
        placed[usize::from(Token::of(&key, SEED).partition().0)] += 1;
    }
    assert_eq!(totals(&stores, KeyspaceId(1)).tombstones, 20_000);
    let paged: usize =
        PartitionId::all().map(|p| paged(&stores[p.shard(3)], KeyspaceId(1), p, (7, usize::MAX)).len()).sum();
    assert_eq!(paged, 20_000);
}

#[test]
#[should_panic(expected = "partition 1 is not of shard 0 of 2")]
fn a_partition_of_another_shard_stops_the_process() {
    stores(2)[0].digest(KeyspaceId(1), PartitionId(1));
}

/// Keys of 16 bytes, all in partition 6.
fn in_one_partition(count: usize) -> Vec<Vec<u8>> {
    let keys = (0u128..).map(|i| i.to_be_bytes().to_vec());
    keys.filter(|key| Token::of(key, SEED).partition() == PartitionId(6)).take(count).collect()
}

#[test]
fn a_sealed_write_is_too_late_unless_the_key_still_has_it() {
    let at = |t| Version::new(Timestamp(t), NodeId(1));
    let mut stores = stores(1);
    let keys = in_one_partition(4);
    let records = [Record::tombstone(at(5)), Record::put(at(5), "v", None), Record::tombstone(at(9))];
    for (key, record) in keys.iter().zip(&records) {
        apply(&mut stores, KeyspaceId(1), key, record);
    }
    let store = &mut stores[0];
    let late = |store: &Store, key: usize, t| {
        store.is_sealed(KeyspaceId(1), Token::of(&keys[key], SEED), &keys[key], at(t))
    };
    assert!((0..4).all(|key| !late(store, key, 1)), "nothing is sealed yet");
    store.seal(KeyspaceId(1), PartitionId(6), Timestamp(7));
    let judged = |store: &Store, t| [0, 1, 2, 3].map(|key| late(store, key, t));
    assert_eq!(
        judged(store, 4),
        [true, false, false, true],
        "the first is about to be purged, the last never was there"
    );
    assert_eq!(judged(store, 6), [true, true, false, true], "the second holds an older value only");
    assert_eq!(judged(store, 8), [false; 4]);
    assert_eq!(store.purge(KeyspaceId(1), PartitionId(6), Timestamp(6)), 1);
    assert_eq!(store.sealed(KeyspaceId(1), PartitionId(6)), Timestamp(7), "a seal never goes back");
    assert_eq!(judged(store, 4), [true, false, false, true]);
}

#[test]
fn values_count_as_expired_until_they_are_purged() {
    let at = |t| Version::new(Timestamp::from_parts(t, 0), NodeId(1));
    let mut stores = stores(1);
    for (i, key) in (0..100u64).zip(in_one_partition(100)) {
        apply(&mut stores, KeyspaceId(1), &key, &Record::put(at(1_000), "v", (i < 60).then_some(1_500)));
    }
    let expired = |store: &Store, wall_ms| store.expired(wall_ms).collect::<Vec<_>>();
    assert_eq!(expired(&stores[0], 1_499), [(KeyspaceId(1), 0)]);
    assert_eq!(expired(&stores[0], 2_524), [(KeyspaceId(1), 60)]);
    assert_eq!(purge(&mut stores, KeyspaceId(1), Timestamp::from_parts(1_500, 0)), 60);
    assert_eq!(expired(&stores[0], 2_524), [(KeyspaceId(1), 0)]);
}

#[test]
fn the_next_page_has_the_keys_that_were_inserted_since_the_last_and_not_those_that_were_dropped() {
    let (mut stores, mut keys) = (stores(1), in_one_partition(4));
    let bucket = BucketId { keyspace: KeyspaceId(1), partition: PartitionId(6) };
    keys.sort_by_key(|key| Token::of(key, SEED));
    let record = Record::put(Version::new(Timestamp(1), NodeId(1)), "v", None);
    let mut insert_and_list = |inserted: &[usize], is_dropped_first: bool| -> Vec<Vec<u8>> {
        if is_dropped_first {
            stores[0].drop_bucket(bucket);
        }
        for &at in inserted {
            apply(&mut stores, bucket.keyspace, &keys[at], &record);
        }
        let found = paged(&stores[0], bucket.keyspace, bucket.partition, (1, usize::MAX));
        found.into_iter().map(|(key, _)| key.to_vec()).collect()
    };
    assert_eq!(insert_and_list(&[0], false), keys[..1]);
    assert_eq!(insert_and_list(&[1], false), keys[..2]);
    assert_eq!(insert_and_list(&[2, 3], true), keys[2..]);
}
