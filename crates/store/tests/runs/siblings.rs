//! Records with siblings on disk, compared with those of a store in memory.

use quorate_store::{Access, RewriteStep, Unreadable};
use quorate_types::{
    Actor, AsOf, CausalContext, Dot, NodeId, RangeCount, Record, Sibling, Siblings, Timestamp, TruncationMark,
};

use crate::node::*;
use crate::old_directories::{SIBLING_KEYS, with_runs};

/// A write at `ms` that has seen no other.
pub fn sibling(key: &[u8], ms: u64) -> Record {
    let version = version(ms);
    let dot = Dot { actor: Actor { node: NodeId(1), incarnation: ms }, at: version.timestamp };
    let mut context = CausalContext::default();
    context.extend([dot.into()]);
    let value = value_of(key, ms, 1_000).value.unwrap();
    let expires_at_ms = (ms == 20).then_some(25);
    Siblings { values: vec![Sibling { version, dot, value, expires_at_ms }], context }.into_record(version)
}

fn write(node: &mut Node, oracle: &mut Oracle, keys: &[Vec<u8>], ms: u64) {
    for key in keys {
        node.write(oracle, &Write::Record(KEYSPACE, key.clone(), sibling(key, ms)));
    }
}

/// Sweeps and rewrites as a node does, and takes a checkpoint.
fn rewrite(node: &mut Node) {
    node.finish_fetches().unwrap();
    while node.stores[0].sweep(usize::MAX) {}
    while node.stores[0].rewrite_siblings(KEYSPACE) != RewriteStep::Idle {
        node.finish_fetches().unwrap();
    }
    node.checkpoint();
}

/// A node on which each key has siblings of the times 10, 20 and 30 on disk.
fn with_cold_siblings(keys: &[Vec<u8>]) -> (Node, Oracle) {
    let (mut node, mut oracle) = Node::new(1);
    for ms in [10, 20, 30] {
        write(&mut node, &mut oracle, keys, ms);
        node.checkpoint();
        assert_eq!(cold(&node), keys.len());
    }
    (node, oracle)
}

fn cold(node: &Node) -> usize {
    cold_among(node, &KEYS)
}

fn cold_among(node: &Node, keys: &[Vec<u8>]) -> usize {
    keys.iter().filter(|key| node.stores[0].read(KEYSPACE, token(key), key).ready().is_none()).count()
}

#[test]
fn siblings_from_before_version_4_of_the_manifest_are_evicted_once_they_are_rewritten() {
    for manifest_version in [2, 3] {
        let (sim, mut oracle) = with_runs(manifest_version);
        let mut node = Node::open(&sim, 1).unwrap();
        let cold = |node: &Node| cold_among(node, &KEYS[..SIBLING_KEYS]);
        node.finish_fetches().unwrap();
        node.checkpoint();
        assert_eq!(cold(&node), 1, "the key that the log has written");
        let pinned_bytes = node.stores[0].index_bytes_needed();
        rewrite(&mut node);
        assert_eq!(cold(&node), SIBLING_KEYS);
        assert!(node.stores[0].index_bytes_needed() + 900 * (SIBLING_KEYS as u64 - 1) < pinned_bytes);
        node.restart(1);
        node.finish_fetches().unwrap();
        assert_eq!(cold(&node), SIBLING_KEYS);
        node.check(&mut oracle);
    }
}

#[test]
fn the_outline_of_siblings_on_disk_is_that_of_siblings_in_memory_at_every_time() {
    let (mut node, mut oracle) = with_cold_siblings(&KEYS);
    // The stubs come from the eviction at first, and from the indexes of the runs after the restart.
    for _ in 0..2 {
        for (written_ms, purged_ms) in [(5, 0), (10, 0), (20, 0), (29, 27), (30, 27)] {
            let as_of = AsOf::stamped(version(written_ms).timestamp, Timestamp::from_parts(purged_ms, 0));
            let outlines = [&node.stores[0], &oracle.store]
                .map(|it| it.outline(bucket(&KEYS[0]), as_of, RangeCount::WHOLE));
            assert_eq!(outlines[0], outlines[1], "{as_of:?}");
        }
        node.restart(1);
        node.finish_fetches().unwrap();
    }
    assert_eq!(cold(&node), KEYS.len());
    node.check(&mut oracle);
}

#[test]
fn a_truncation_removes_the_older_siblings_of_records_in_memory_and_on_disk() {
    for restarts in [false, true] {
        let (mut node, mut oracle) = with_cold_siblings(&KEYS);
        write(&mut node, &mut oracle, &KEYS[..3], 40);
        node.write(&mut oracle, &Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp)));
        if restarts {
            node.restart(1);
        }
        let read = node.get(KEYSPACE, &KEYS[5]).unwrap().unwrap();
        assert_eq!(Siblings::of(read.view()).values, Siblings::of(sibling(&KEYS[5], 30).view()).values);
        rewrite(&mut node);
        while oracle.store.sweep(usize::MAX) {}
        assert_eq!(cold(&node), KEYS.len());
        for partition in KEYS.iter().map(|key| partition(key)) {
            assert_eq!(node.stores[0].digest(KEYSPACE, partition), oracle.store.digest(KEYSPACE, partition));
        }
        node.check(&mut oracle);
    }
}

/// Damages the only value of the newest run.
fn damage(node: &Node) {
    node.sim.flip_bit(node.catalog().runs.last().unwrap().path(dir()), 500, 0);
}

#[test]
fn siblings_that_cannot_be_read_take_no_write_until_they_are_restored() {
    let (key, (mut node, oracle)) = (&KEYS[0], with_cold_siblings(&KEYS[..1]));
    damage(&node);
    let later = sibling(key, 40);
    let applied = node.call(partition(key), |store| store.try_apply(KEYSPACE, token(key), key, later.view()));
    assert_eq!((applied, node.get(KEYSPACE, key)), (Err(Unreadable::Corrupt), Err(Unreadable::Corrupt)));
    let lost = node.stores[0].lost_values().keys().next().unwrap().clone();
    let whole = oracle.read(KEYSPACE, key).unwrap();
    assert!(node.stores[0].restore_value(&lost, whole.view()));
    assert!(matches!(
        node.stores[0].try_apply(KEYSPACE, token(key), key, later.view()),
        Access::Ready(Ok(_))
    ));
    assert_eq!(node.get(KEYSPACE, key), Ok(Some(whole.merged(&later))));
}

#[test]
fn siblings_that_a_replay_cannot_merge_with_are_not_restored_from_a_replica_that_lacks_that_write() {
    let (key, (mut node, mut oracle)) = (&KEYS[0], with_cold_siblings(&KEYS[..1]));
    let stale = oracle.read(KEYSPACE, key).unwrap();
    write(&mut node, &mut oracle, &KEYS[..1], 40);
    damage(&node);
    for _ in 0..2 {
        node.restart(1);
        assert_eq!(node.get(KEYSPACE, key), Err(Unreadable::Corrupt));
        node.checkpoint();
    }
    let lost = node.stores[0].lost_values().keys().next().unwrap().clone();
    assert!(!node.stores[0].restore_value(&lost, stale.view()));
    let whole = oracle.read(KEYSPACE, key).unwrap();
    assert!(node.stores[0].replace_lost_siblings(&lost, whole.view()));
    assert_eq!(node.get(KEYSPACE, key), Ok(Some(whole)));
}
