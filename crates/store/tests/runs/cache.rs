//! What stays in memory.

use quorate_store::{Access, MemoryLimits, MemoryUse, Store, StoreConfig};
use quorate_types::{KeyspaceId, Merge, Record};

use crate::node::*;

const VALUE_BYTES: usize = 1_000;
const CACHED: u32 = 300;

fn key(number: u32) -> [u8; 4] {
    number.to_be_bytes()
}

/// Without the log, which no test here needs.
fn put(store: &mut Store, number: u32, bytes: usize) {
    let key = key(number);
    store.apply(KEYSPACE, token(&key), &key, &value_of(&key, 10, bytes));
}

fn used(store: &Store) -> usize {
    let MemoryUse { index_bytes, cache_bytes, changes_bytes, .. } = store.memory();
    index_bytes + cache_bytes + changes_bytes
}

/// Reads the keys and evicts after each; returns the misses.
fn read(node: &mut Node, numbers: std::ops::Range<u32>) -> u64 {
    let before = node.stores[0].memory().misses;
    for key in numbers.map(key) {
        assert_eq!(node.get(KEYSPACE, &key), Ok(Some(value_of(&key, 10, VALUE_BYTES))));
        while node.stores[0].evict(1_000) {}
    }
    node.stores[0].memory().misses - before
}

/// Cold records, and room for [`CACHED`] of their values.
fn cold_node() -> Node {
    let (mut node, _) = Node::new(1);
    (0..12 * CACHED).for_each(|number| put(&mut node.stores[0], number, VALUE_BYTES));
    node.checkpoint();
    let bytes_max = used(&node.stores[0]) + CACHED as usize * VALUE_BYTES;
    node.stores[0].set_limits(MemoryLimits { bytes_max, ..NO_CACHE });
    node
}

#[test]
fn a_hot_set_survives_reads_of_ten_times_the_cache() {
    let (mut node, hot) = (cold_node(), 0..CACHED * 2 / 3);
    assert_eq!([(); 3].map(|()| read(&mut node, hot.clone())), [200, 0, 0]);
    read(&mut node, CACHED..11 * CACHED);
    assert_eq!(read(&mut node, hot), 0);
}

#[test]
fn a_hot_set_survives_writes_of_ten_times_the_cache() {
    let (mut node, hot) = (cold_node(), 0..CACHED / 3);
    assert_eq!([(); 2].map(|()| read(&mut node, hot.clone())), [100, 0]);
    for batch in 0..150 {
        (0..20).for_each(|number| put(&mut node.stores[0], 10_000 + batch * 20 + number, VALUE_BYTES));
        while node.stores[0].evict(1_000) {}
        node.checkpoint();
    }
    assert_eq!(read(&mut node, hot), 0);
}

#[test]
fn a_new_hot_set_replaces_the_old_one() {
    let mut node = cold_node();
    for hot in [0..CACHED * 2 / 3, CACHED..CACHED * 5 / 3, 2 * CACHED..CACHED * 8 / 3] {
        let misses = [(); 8].map(|()| read(&mut node, hot.clone()));
        assert!(misses[7] <= 10, "{misses:?}");
    }
}

#[test]
fn eviction_ends_within_the_limit() {
    let (mut node, _) = Node::new(1);
    (0..1_000).for_each(|number| put(&mut node.stores[0], number, 60));
    node.stores[0].set_limits(MemoryLimits { bytes_max: 70_000, ..NO_CACHE });
    node.checkpoint();
    assert!((69_900..=70_000).contains(&used(&node.stores[0])), "{}", used(&node.stores[0]));
}

#[test]
fn eviction_goes_on_if_a_checkpoint_ends_in_the_middle_of_a_round() {
    let (mut node, _) = Node::new(1);
    (0..100).for_each(|number| put(&mut node.stores[0], number, VALUE_BYTES));
    assert!(node.stores[0].evict(100));
    node.checkpoint();
    assert_eq!(node.stores[0].memory().cache_bytes, 0);
}

#[test]
fn a_store_without_runs_evicts_nothing() {
    let mut store = Store::new(StoreConfig { hash_seed: SEED, shard: 0, shards: 1 });
    store.set_limits(NO_CACHE);
    put(&mut store, 1, VALUE_BYTES);
    assert_eq!((store.evict(1_000), store.memory().evictions), (false, 0));
}

/// Overwrites a key, and returns the new record.
fn overwrite(store: &mut Store, number: u32, ms: u64) -> Record {
    let (key, record) = (key(number), value_of(&key(number), ms, VALUE_BYTES));
    assert_eq!(store.apply(KEYSPACE, token(&key), &key, &record), Access::Ready(Merge::Changed));
    record
}

#[test]
fn a_write_to_a_cold_key_is_not_cached_and_is_read_without_a_fetch_until_its_run_is_published() {
    let mut node = cold_node();
    let written = overwrite(&mut node.stores[0], 1, 11);
    assert_eq!(node.stores[0].memory().cache_bytes, 0);
    let get = |node: &mut Node| node.stores[0].get(KEYSPACE, token(&key(1)), &key(1));
    let ready = Access::Ready(Ok(Some(written.clone())));
    assert_eq!(get(&mut node), ready);
    node.add_changes();
    assert_eq!(get(&mut node), ready, "while the checkpoint has the changes");
    node.write_checkpoint().unwrap();
    node.add_changes();
    assert_eq!(get(&mut node), ready, "until the store has the new runs");
    node.set_runs();
    assert!(matches!(get(&mut node), Access::Pending(_)));
    assert_eq!(node.get(KEYSPACE, &key(1)), Ok(Some(written)));
}

#[test]
fn a_second_write_before_the_checkpoint_is_cached() {
    let mut node = cold_node();
    let [_, second] = [11, 12].map(|ms| overwrite(&mut node.stores[0], 1, ms));
    assert_eq!(node.stores[0].read(KEYSPACE, token(&key(1)), &key(1)), Access::Ready(Some(second)));
}

#[test]
fn a_write_to_a_cold_key_does_not_show_in_another_keyspace() {
    let (mut node, key, keyspaces) = (cold_node(), key(1), [KEYSPACE, KeyspaceId(8)]);
    for ms in [20, 30] {
        let records = [ms, ms + 1].map(|ms| value_of(&key, ms, VALUE_BYTES));
        node.stores[0].set_limits(NO_CACHE);
        node.checkpoint();
        for (keyspace, record) in keyspaces.iter().zip(&records) {
            node.stores[0].apply(*keyspace, token(&key), &key, record);
        }
        assert_eq!(keyspaces.map(|keyspace| node.get(keyspace, &key)), records.map(|it| Ok(Some(it))));
    }
}

/// A value that repeats nothing of itself, and shares three quarters with all others.
fn document(number: u32) -> Record {
    Record::put(version(10), [noise(u64::MAX, 750), noise(number.into(), 250)].concat(), None)
}

/// Switches compression, and returns the memory once all values are converted.
fn compress(store: &mut Store, keyspaces: &[KeyspaceId]) -> MemoryUse {
    store.set_compressed(keyspaces);
    while store.convert_values() {}
    store.memory()
}

#[test]
fn compression_keeps_similar_values_in_half_of_the_memory_until_it_is_switched_off() {
    let (mut node, _) = Node::new(1);
    for number in 0..CACHED {
        node.stores[0].apply(KEYSPACE, token(&key(number)), &key(number), &document(number));
    }
    let plain = node.stores[0].memory().cache_bytes;
    assert_eq!(compress(&mut node.stores[0], &[KeyspaceId(1)]).cache_bytes, plain);
    let MemoryUse { cache_bytes, saved_bytes, .. } = compress(&mut node.stores[0], &[KEYSPACE]);
    assert!(cache_bytes < plain / 2, "{cache_bytes} of {plain}");
    assert!(
        (cache_bytes + saved_bytes).abs_diff(plain) < 8 * CACHED as usize,
        "slots are rounded to 8 bytes"
    );

    node.checkpoint();
    assert_eq!(node.stores[0].memory().saved_bytes, 0, "all values were evicted");
    let bytes_max = used(&node.stores[0]) + plain / 2;
    node.stores[0].set_limits(MemoryLimits { bytes_max, ..NO_CACHE });
    for number in (0..CACHED).chain(0..CACHED) {
        assert_eq!(node.get(KEYSPACE, &key(number)), Ok(Some(document(number))));
        while node.stores[0].evict(1_000) {}
    }
    assert_eq!(node.stores[0].memory().misses, u64::from(CACHED), "each value is fetched once");

    let after = compress(&mut node.stores[0], &[]);
    assert_eq!((after.cache_bytes, after.saved_bytes), (plain, 0));
    while node.stores[0].evict(1_000) {}
    assert!(used(&node.stores[0]) <= bytes_max);
}

#[test]
fn a_value_that_does_not_shrink_is_read_without_decompression() {
    let store = &mut Node::new(1).0.stores[0];
    store.set_compressed(&[KEYSPACE]);
    for number in 0..40 {
        put(store, number, VALUE_BYTES);
        let (key, expected) = (key(number), value_of(&key(number), 10, VALUE_BYTES));
        assert_eq!(store.view(KEYSPACE, token(&key), &key), Access::Ready(Some(expected.view())));
    }
}

/// Writes values that expire at `at_ms`.
fn put_expiring(store: &mut Store, numbers: std::ops::Range<u32>, at_ms: u64) {
    for key in numbers.map(key) {
        let record = Record::put(version(10), noise(token(&key).0, VALUE_BYTES), Some(at_ms));
        store.apply(KEYSPACE, token(&key), &key, &record);
    }
}

/// How many of these keys have their value in memory.
fn cached(store: &Store, numbers: std::ops::Range<u32>) -> usize {
    numbers.map(key).filter(|key| store.read(KEYSPACE, token(key), key).ready().is_some()).count()
}

#[test]
fn expired_values_leave_memory_before_live_ones_even_if_they_were_read() {
    let (mut node, _) = Node::new(1);
    node.stores[0].set_limits(MemoryLimits::default());
    put_expiring(&mut node.stores[0], 0..CACHED, 86_400_000);
    put_expiring(&mut node.stores[0], CACHED..2 * CACHED, 1_000);
    node.checkpoint();
    (CACHED..2 * CACHED).for_each(|number| drop(node.get(KEYSPACE, &key(number))));
    let store = &mut node.stores[0];
    store.set_time(5_000);
    let bytes_max = used(store) - 250 * VALUE_BYTES;
    store.set_limits(MemoryLimits { bytes_max, ..NO_CACHE });
    while store.evict(100) {}
    assert!(used(store) <= bytes_max);
    assert_eq!(cached(store, 0..CACHED), CACHED as usize);
    let usage = store.cache_usage(KEYSPACE);
    assert_eq!([usage.bytes, usage.expired_bytes], [u64::from(CACHED) * (4 + VALUE_BYTES as u64); 2]);
}

#[test]
fn live_values_are_evicted_while_no_run_has_the_expired_ones() {
    let (mut node, _) = Node::new(1);
    node.stores[0].set_limits(MemoryLimits::default());
    put_expiring(&mut node.stores[0], 0..CACHED, 86_400_000);
    node.checkpoint();
    let store = &mut node.stores[0];
    put_expiring(store, CACHED..2 * CACHED, 1_000);
    store.set_time(5_000);
    store.set_limits(NO_CACHE);
    assert!((0..100).any(|_| !store.evict(100)));
    assert_eq!([0..CACHED, CACHED..2 * CACHED].map(|keys| cached(store, keys)), [0, CACHED as usize]);
}
