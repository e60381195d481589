//! A merge that is paused for that of a newer run brings nothing back, and only a few are paused.

use quorate_store::disk::{MergeStep, Merger};
use quorate_store::log::PartitionMark;
use quorate_types::Record;

use crate::node::*;

/// The first run has a key. The second and third each get the writes of `removal`, and are then rewritten at the same time.
fn remove_twice_and_merge(removal: impl Fn(&[u8], u64) -> Vec<Write>) {
    let ((mut node, mut oracle), key) = (Node::new(1), &KEYS[0]);
    let others: Vec<_> = KEYS.iter().filter(|other| partition(other) != partition(key)).cloned().collect();
    let (lasting, overwritten) = others.split_at(others.len() / 2);
    node.put(&mut oracle, &KEYS[..1], 10, 100);
    node.put(&mut oracle, lasting, 10, 1_000);
    node.checkpoint();
    for ms in [20, 30] {
        for write in removal(key, ms) {
            node.write(&mut oracle, &write);
        }
        node.put(&mut oracle, overwritten, ms, 1_000);
        node.checkpoint();
    }
    node.merger.find_waste(&node.checkpoints);
    assert_eq!(node.merger.step(&node.checkpoints, 1).unwrap(), MergeStep::Continued);

    node.put(&mut oracle, overwritten, 40, 1_000);
    node.checkpoint();
    assert_eq!(node.merge().unwrap(), 2);
    node.restart(1);
    assert_eq!(node.get(KEYSPACE, key), Ok(None));
    node.check(&mut oracle);
}

#[test]
fn a_key_that_was_purged_twice_stays_deleted() {
    remove_twice_and_merge(|key, ms| {
        let mark = PartitionMark {
            keyspace: KEYSPACE,
            partition: partition(key),
            through: version(ms + 1).timestamp,
        };
        vec![Write::Record(KEYSPACE, key.to_vec(), Record::tombstone(version(ms))), Write::Purge(mark)]
    });
}

#[test]
fn a_bucket_that_was_dropped_twice_stays_empty() {
    remove_twice_and_merge(|key, ms| {
        vec![Write::Record(KEYSPACE, key.to_vec(), value_of(key, ms, 100)), Write::Drop(bucket(key))]
    });
}

#[test]
fn paused_merges_do_not_pile_up_while_checkpoints_come_faster_than_merges_end() {
    let (mut node, mut oracle) = Node::new(1);
    node.merger = Merger::eager();
    let mut unfinished_max = 0;
    for ms in 1..=40 {
        node.put(&mut oracle, &KEYS, ms, 100);
        node.checkpoint();
        node.merger.step(&node.checkpoints, 1).unwrap();
        node.set_runs();
        unfinished_max = unfinished_max.max(run_files(&node.sim).len() - node.catalog().runs.len());
    }
    assert_eq!(unfinished_max, 5);
    node.merge().unwrap();
    node.check(&mut oracle);
}
