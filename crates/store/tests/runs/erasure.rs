//! An erasure rewrites the runs that have a dead record, and no others.

use quorate_store::disk::{Merger, lock_checkpoints};
use quorate_store::{ErasureStep, RunErasure};
use quorate_types::{Expiry, Record, TruncationMark};

use crate::node::*;

fn is_on_disk(node: &Node, record: &Record) -> bool {
    let part = &record.value.as_ref().expect("a value")[40..60];
    let mut files = run_files(&node.sim).into_iter().filter_map(|path| node.sim.contents(path));
    files.any(|bytes| bytes.windows(part.len()).any(|window| window == part))
}

/// Calls `meanwhile` with the number of each step.
fn erase(node: &mut Node, mut meanwhile: impl FnMut(&mut Node, u64)) {
    let mut erasure = RunErasure::new(&lock_checkpoints(&node.checkpoints));
    for step in 0..2_000 {
        if erasure.step(&mut node.merger, &node.checkpoints, 1).expect("the disk works") == ErasureStep::Done
        {
            return;
        }
        node.merger.step(&node.checkpoints, 1).expect("the disk works");
        node.set_runs();
        meanwhile(node, step);
    }
    panic!("the erasure does not end");
}

#[test]
fn one_dead_value_leaves_its_run_and_a_second_erasure_rewrites_nothing() {
    let key = &KEYS[0];
    let write = |record| Write::Record(KEYSPACE, key.clone(), record);
    for removal in
        [write(Record::tombstone(version(20))), write(value_of(key, 20, 100)), Write::Drop(bucket(key))]
    {
        let (mut node, mut oracle) = Node::new(1);
        // The key's bucket has less than a tenth of the run, so merges leave it alone.
        let (own, others): (Vec<_>, Vec<_>) = KEYS.iter().cloned().partition(|it| bucket(it) == bucket(key));
        node.put(&mut oracle, &own, 10, 100);
        node.put(&mut oracle, &others, 10, 500);
        node.checkpoint();
        node.write(&mut oracle, &removal);
        node.checkpoint();
        node.merge().unwrap();
        assert!(is_on_disk(&node, &value_of(key, 10, 100)));
        erase(&mut node, |_, _| {});
        assert!(!is_on_disk(&node, &value_of(key, 10, 100)));
        let files = run_files(&node.sim);
        erase(&mut node, |_, _| {});
        assert_eq!(run_files(&node.sim), files);
        node.restart(1);
        node.check(&mut oracle);
    }
}

#[test]
fn an_erasure_ends_under_writes_and_covers_a_merge_that_began_before_the_deletion() {
    let ((mut node, mut oracle), key) = (Node::new(1), &KEYS[0]);
    node.merger = Merger::eager();
    for ms in 1..=3 {
        node.put(&mut oracle, &KEYS, ms, 100);
        node.checkpoint();
    }
    node.merger.step(&node.checkpoints, 1).unwrap();
    node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), Record::tombstone(version(4))));
    node.checkpoint();
    erase(&mut node, |node, step| {
        if step % 4 == 0 {
            node.put(&mut oracle, &KEYS[1 + step as usize % (KEYS.len() - 1)..][..1], 5 + step, 100);
            node.checkpoint();
        }
    });
    assert!((1..=3).all(|ms| !is_on_disk(&node, &value_of(key, ms, 100))));
    node.check_records(&mut oracle);
}

/// A cache evicts by the version of a value, although `EXPIRE` may have come later.
#[test]
fn a_truncated_value_is_erased_although_its_expiry_is_newer_than_the_mark() {
    let ((mut node, mut oracle), key) = (Node::new(1), &KEYS[0]);
    let record =
        Record { expiry: Expiry { version: version(30), at_ms: Some(u64::MAX) }, ..value_of(key, 10, 100) };
    node.put(&mut oracle, &KEYS[1..], 40, 100);
    node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), record.clone()));
    node.checkpoint();
    node.write(&mut oracle, &Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp)));
    node.checkpoint();
    assert!(is_on_disk(&node, &record));
    erase(&mut node, |_, _| {});
    assert!(!is_on_disk(&node, &record));
    node.restart(1);
    node.check(&mut oracle);
}
