//! The memory of many keyspaces, and what is left of dropped ones.

use quorate_store::{MemoryLimits, Store};
use quorate_types::{BucketId, KeyspaceId, PartitionId, TruncationMark};

use crate::node::*;

/// Writes `keys` small keys into each of `keyspaces`, with evictions in between as in a server.
fn fill(store: &mut Store, keyspaces: std::ops::Range<u32>, keys: u32) {
    for keyspace in keyspaces.map(KeyspaceId) {
        for key in (0..keys).map(u32::to_be_bytes) {
            store.apply(keyspace, token(&key), &key, &value_of(&key, 10, 8));
        }
        store.evict(1);
    }
}

fn drop_buckets(node: &mut Node, oracle: &mut Oracle) {
    for partition in PARTITIONS.map(PartitionId) {
        node.write(oracle, &Write::Drop(BucketId { keyspace: KEYSPACE, partition }));
    }
}

fn ids(store: &Store) -> Vec<KeyspaceId> {
    store.stats().map(|(id, _)| id).collect()
}

#[test]
fn small_keyspaces_take_little_memory_which_counts_for_the_index_until_they_are_forgotten() {
    let store = &mut Node::new(1).0.stores.remove(0);
    store.set_limits(MemoryLimits { index_bytes_max: 8 << 20, ..NO_CACHE });
    fill(store, 1..301, 100);
    let bytes = store.memory().index_bytes;
    assert!(store.is_full() && bytes < 300 * (48 << 10), "{bytes}");
    for keyspace in (1..301).map(KeyspaceId) {
        for key in (0..100).map(u32::to_be_bytes) {
            store.drop_bucket(BucketId { keyspace, partition: partition(&key) });
        }
        store.forget_keyspace(keyspace);
    }
    assert_eq!((store.memory().index_bytes, store.index_bytes_needed(), ids(store)), (0, 0, vec![]));
}

#[test]
fn the_sums_and_the_keyspaces_of_a_partition_are_current_before_and_after_an_eviction() {
    let (store, key) = (&mut Node::new(1).0.stores.remove(0), 0u32.to_be_bytes());
    fill(store, 2..5, 1);
    let of_one = store.index_bytes_needed() / 3;
    store.drop_bucket(BucketId { keyspace: KeyspaceId(3), partition: partition(&key) });
    for (keyspace, ms) in [(1, 10), (4, 11), (5, 10)] {
        store.apply(KeyspaceId(keyspace), token(&key), &key, &value_of(&key, ms, 8));
    }
    for _ in 0..2 {
        assert_eq!(store.keyspaces_in(partition(&key)).collect::<Vec<_>>(), [1, 2, 4, 5].map(KeyspaceId));
        assert_eq!(store.index_bytes_needed(), 4 * of_one);
        store.evict(1);
    }
}

#[test]
fn a_keyspace_is_forgotten_only_without_records_and_stays_so_after_a_restart() {
    let (mut node, mut oracle) = Node::new(1);
    node.put(&mut oracle, &KEYS, 10, 100);
    node.checkpoint();
    node.stores[0].forget_keyspace(KEYSPACE);
    assert_eq!(ids(&node.stores[0]), [KEYSPACE]);
    drop_buckets(&mut node, &mut oracle);
    node.stores[0].forget_keyspace(KEYSPACE);
    node.checkpoint();
    node.restart(1);
    node.finish_fetches().unwrap();
    assert_eq!((ids(&node.stores[0]), node.catalog().keyspaces), (vec![], vec![]));
}

#[test]
fn what_a_truncation_has_hidden_stays_hidden_after_its_keyspace_is_forgotten() {
    let (mut node, mut oracle) = Node::new(1);
    node.put(&mut oracle, &KEYS, 10, 100);
    node.checkpoint();
    node.write(&mut oracle, &Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp)));
    while node.stores[0].sweep(1_000) {}
    node.stores[0].forget_keyspace(KEYSPACE);
    node.checkpoint();
    node.restart(1);
    assert!(node.get(KEYSPACE, &KEYS[0]).unwrap().is_some_and(|record| record.value.is_none()));
}
