//! Disk space comes back, and merges come to an end.

use std::sync::Arc;

use quorate_store::disk::{DiskSpace, MergeStep, Merger, SpaceLimits};
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, PartitionId, Record, TruncationMark};

use crate::node::*;

const VALUE_BYTES: usize = 2_000;

/// All keys, spread over `runs` runs that are not merged.
fn filled(runs: usize) -> (Node, Oracle) {
    let (mut node, mut oracle) = Node::new(2);
    for keys in KEYS.chunks(KEYS.len() / runs) {
        node.put(&mut oracle, keys, 10, VALUE_BYTES);
        node.checkpoint();
    }
    (node, oracle)
}

/// The bytes of the runs after a checkpoint and all merges.
fn settle(node: &mut Node, oracle: &mut Oracle) -> u64 {
    node.checkpoint();
    node.merge().unwrap();
    assert!((0..20).all(|_| node.merge().unwrap() == 0));
    node.check_files();
    node.restart(3);
    node.check(oracle);
    node.catalog().bytes()
}

#[test]
fn overwritten_values_give_their_space_back() {
    let (mut node, mut oracle) = filled(1);
    let live = node.catalog().bytes();
    let mut chance = quorate_wal::testkit::SplitMix::new(1);
    for ms in 11..200 {
        for _ in 0..10 {
            node.put(&mut oracle, &KEYS[chance.below(KEYS.len() as u64) as usize..][..1], ms, VALUE_BYTES);
        }
        node.checkpoint();
        node.merge().unwrap();
        assert!(node.catalog().bytes() < live * 5 / 2, "{} of {live}", node.catalog().bytes());
    }
    let written = node.checkpoints.lock().unwrap().bytes_written();
    assert!(written < 4 * 1_890 * VALUE_BYTES as u64, "{written}");
    assert!(settle(&mut node, &mut oracle) < 2 * live);
}

#[test]
fn purged_deletions_leave_only_the_marks() {
    let (mut node, mut oracle) = filled(4);
    for key in &*KEYS {
        node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), Record::tombstone(version(20))));
    }
    assert!(settle(&mut node, &mut oracle) < 5_000);
    for partition in PARTITIONS.map(PartitionId) {
        let mark = PartitionMark { keyspace: KEYSPACE, partition, through: version(20).timestamp };
        node.write(&mut oracle, &Write::Purge(mark));
    }
    settle(&mut node, &mut oracle);
    assert_eq!(node.catalog().runs.iter().map(|run| run.entries).sum::<u64>(), PARTITIONS.len() as u64);
}

#[test]
fn dropped_buckets_leave_no_entry() {
    let (mut node, mut oracle) = filled(4);
    for partition in PARTITIONS.map(PartitionId) {
        node.write(&mut oracle, &Write::Drop(BucketId { keyspace: KEYSPACE, partition }));
    }
    settle(&mut node, &mut oracle);
    let entries: Vec<u64> = node.catalog().runs.iter().map(|run| run.entries).collect();
    assert_eq!(entries, [0], "only the run with the floors is left");
}

#[test]
fn a_sixth_of_the_partitions_gives_its_space_back_from_runs_of_any_size() {
    for runs in [1, 4] {
        let (mut node, mut oracle) = filled(runs);
        let before = node.catalog().bytes();
        node.write(&mut oracle, &Write::Drop(bucket(&KEYS[0])));
        let after = settle(&mut node, &mut oracle);
        assert!(after < before / 100 * 85, "{after} of {before}");
    }
}

#[test]
fn a_truncation_leaves_no_run() {
    let (mut node, mut oracle) = filled(6);
    node.write(&mut oracle, &Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp)));
    assert_eq!(settle(&mut node, &mut oracle), 0);
}

#[test]
fn a_truncation_frees_runs_of_which_none_has_an_eighth_of_the_bytes() {
    let (mut node, mut oracle) = filled(12);
    node.write(&mut oracle, &Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp)));
    node.checkpoint();
    node.merger.find_waste(&node.checkpoints);
    node.merger.step(&node.checkpoints, u64::MAX).unwrap();
    assert_eq!(node.catalog().runs.len(), 11, "a dead run goes first, as that writes nothing");
}

#[test]
fn a_full_disk_is_freed_although_new_runs_come_faster_than_they_are_merged() {
    let (mut node, mut oracle) = filled(3);
    let (filled_bytes, limits) = (node.catalog().bytes(), SpaceLimits::new(4_096, 1_500));
    let space = Arc::new(DiskSpace::new(Arc::new(node.sim.clone()), dir(), limits));
    node.merger = Merger::eager().with_space(Arc::clone(&space));
    assert_eq!(node.merger.step(&node.checkpoints, 1).unwrap(), MergeStep::Continued);
    node.sim.tell_room();
    node.sim.set_capacity(Some(node.sim.used_bytes() + limits.reserve_bytes));
    space.measure(&node.wal, None);
    for ms in 20..80 {
        for key in &*KEYS {
            node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), Record::tombstone(version(ms))));
        }
        node.checkpoint();
        node.merger.find_waste(&node.checkpoints);
        node.merger.step(&node.checkpoints, 1).unwrap();
    }
    let largest = node.catalog().runs.iter().map(|run| run.bytes).max().unwrap();
    assert!(largest < filled_bytes / 10, "{largest} of {filled_bytes}");
    node.check(&mut oracle);
}

#[test]
fn a_checkpoint_without_changes_writes_no_run() {
    let (mut node, mut oracle) = filled(1);
    node.put(&mut oracle, &KEYS, 9, 100);
    assert!(node.stores.iter().all(|store| store.changes().is_empty()));
    node.checkpoint();
    assert_eq!(run_files(&node.sim).len(), 1);
}

#[test]
fn a_truncated_run_goes_although_an_older_run_that_stays_has_its_keys() {
    let (mut node, mut oracle) = Node::new(2);
    for key in &*KEYS {
        let kept = value_of(key, 10, VALUE_BYTES);
        node.write(&mut oracle, &Write::Record(quorate_types::KeyspaceId(KEYSPACE.0 + 1), key.clone(), kept));
    }
    node.put(&mut oracle, &KEYS, 10, 20);
    node.checkpoint();
    let older = node.catalog().bytes();
    node.put(&mut oracle, &KEYS, 11, VALUE_BYTES);
    node.write(&mut oracle, &Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp)));
    assert_eq!(settle(&mut node, &mut oracle), older);
}
