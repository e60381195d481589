//! Power cuts and a full disk at each step of a checkpoint and of a merge.

use std::time::Duration;

use quorate_store::disk::{MergeStep, Merger, RunOptions};
use quorate_store::log::PartitionMark;
use quorate_store::{Changes, DiskError};
use quorate_types::{Record, Timestamp, TruncationMark};
use quorate_wal::testkit::SimIo;

use crate::node::*;

/// Eight runs, whose merge is due, with a floor and removals; and a log with more.
fn busy_directory() -> (SimIo, Oracle) {
    let (mut node, mut oracle) = Node::new(2);
    for round in 0..9 {
        node.put(&mut oracle, &KEYS[round * 3..][..12], 10 + round as u64, 300);
        let (key, at) = (&KEYS[round], version(10 + round as u64));
        node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), Record::tombstone(version(10 + 9))));
        let mark = PartitionMark { keyspace: KEYSPACE, partition: partition(key), through: at.timestamp };
        node.write(
            &mut oracle,
            &if round % 4 == 0 { Write::Drop(bucket(&KEYS[5])) } else { Write::Purge(mark) },
        );
        if round < 8 {
            node.checkpoint();
        }
    }
    node.sim.cut_power();
    (node.sim, oracle)
}

fn loaded(sim: &SimIo) -> Node {
    let mut node = Node::open(sim, 2).unwrap();
    node.finish_fetches().unwrap();
    node
}

fn merge_once(node: &mut Node) -> Result<(), DiskError> {
    node.merger.step(&node.checkpoints, u64::MAX).map(|step| assert_eq!(step, MergeStep::Published))
}

fn cut_power_everywhere(work: fn(&mut Node) -> Result<(), DiskError>) {
    let (base, mut oracle) = busy_directory();
    for operation in 1.. {
        let mut node = loaded(&base.fork(operation));
        node.sim.cut_power_after(operation);
        let result = work(&mut node);
        for sim in node.sim.crash_states(usual_or_fine(3, 6)) {
            let mut node = Node::open(&sim, 3).unwrap();
            node.check(&mut oracle);
            node.check_files();
        }
        if !node.sim.is_powered_off() {
            return assert!(result.is_ok() && operation > 7, "{operation}: {result:?}");
        }
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_checkpoint_loses_nothing() {
    cut_power_everywhere(Node::write_checkpoint);
}

#[test]
fn a_power_cut_at_any_step_of_a_merge_loses_nothing() {
    cut_power_everywhere(merge_once);
}

fn fill_disk_everywhere(work: fn(&mut Node) -> Result<(), DiskError>) {
    let (base, mut oracle) = busy_directory();
    for room in (0..).step_by(usual_or_fine(200, 10)) {
        let mut node = loaded(&base.fork(room));
        node.sim.set_capacity(Some(node.sim.used_bytes() + room));
        let Err(error) = work(&mut node) else { return assert!(room > 2_000) };
        assert!(error.is_disk_full(), "{error}");
        node.check_files();
        node.check(&mut oracle);
        node.sim.set_capacity(None);
        work(&mut node).unwrap();
        node.set_runs();
        node.check_files();
        node.restart(1);
        node.check(&mut oracle);
    }
}

#[test]
fn a_checkpoint_on_a_full_disk_leaves_no_file_and_succeeds_with_room() {
    fill_disk_everywhere(Node::write_checkpoint);
}

#[test]
fn a_merge_on_a_full_disk_leaves_no_file_and_succeeds_with_room() {
    fill_disk_everywhere(merge_once);
}

#[test]
fn a_merge_does_not_begin_without_room_for_it_and_the_log() {
    let mut node = loaded(&busy_directory().0);
    let options = RunOptions { free_bytes_min: 1 << 20, ..RunOptions::default() };
    node.checkpoints.lock().unwrap().set_options(options);
    node.sim.tell_room();
    node.sim.set_capacity(Some(node.sim.used_bytes() + (1 << 20)));
    let before = node.sim.operations();
    assert!(merge_once(&mut node).unwrap_err().is_disk_full());
    assert_eq!(node.sim.operations(), before);
}

#[test]
fn a_merge_keeps_the_values_of_a_shard_that_has_not_applied_a_truncation_yet() {
    let (mut node, mut oracle) = Node::new(2);
    node.put(&mut oracle, &KEYS[..12], 10, 300);
    node.checkpoint();
    let truncation = Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp));
    truncation.log(&node.wal);
    truncation.apply(&mut node.stores[0]);
    node.checkpoint();
    node.merge().unwrap();
    assert_eq!(node.get(KEYSPACE, &KEYS[1]), Ok(Some(value_of(&KEYS[1], 10, 300))));
    node.write(&mut oracle, &truncation);
    node.checkpoint();
    node.merge().unwrap();
    assert_eq!(node.catalog().runs, []);
}

#[test]
fn a_late_write_that_is_replayed_does_not_undo_a_purged_deletion() {
    let (mut node, mut oracle) = Node::new(2);
    let key = &KEYS[1];
    node.write(&mut oracle, &Write::Record(KEYSPACE, key.clone(), Record::tombstone(version(20))));
    node.checkpoint();
    // The other shard holds the replay point back.
    node.add_changes();
    node.put(&mut oracle, &KEYS[1..2], 10, 100);
    let mark =
        PartitionMark { keyspace: KEYSPACE, partition: partition(key), through: version(30).timestamp };
    node.write(&mut oracle, &Write::Purge(mark));
    node.checkpoint();
    node.restart(3);
    assert_eq!(node.get(KEYSPACE, key), Ok(None));
}

#[test]
fn a_write_is_replayed_if_it_has_the_lsn_of_one_that_only_the_runs_kept() {
    let (mut node, mut oracle) = Node::new(2);
    node.add_changes();
    // Applied, but never durable in the log.
    let write = Write::Record(KEYSPACE, KEYS[1].clone(), value_of(&KEYS[1], 10, 100));
    assert_eq!(write.apply(&mut node.stores[1]).ready(), Some(oracle.apply(&write)));
    let (changes, applied) = (node.stores[1].take_changes(Changes::default()), node.wal.durable_lsn().next());
    node.checkpoints.lock().unwrap().add(changes, applied, Timestamp(0));
    node.checkpoint();
    node.restart(2);
    node.put(&mut oracle, &KEYS[1..2], 11, 100);
    assert_eq!(node.wal.durable_lsn(), applied);
    node.restart(2);
    node.check(&mut oracle);
}

#[test]
fn a_busy_node_merges_24_runs_at_once_and_a_quiet_one_all_that_are_left() {
    let (mut node, mut oracle) = Node::new(1);
    node.merger = Merger::default();
    node.merger.set_quiet_for(Duration::ZERO);
    for checkpoint in 1..=36 {
        node.put(&mut oracle, &[b"key".to_vec()], checkpoint, 100);
        node.checkpoint();
        let step = node.merger.step(&node.checkpoints, u64::MAX).unwrap();
        assert_eq!(step == MergeStep::Published, checkpoint == 24);
    }
    node.merger.set_quiet_for(Duration::from_secs(1));
    merge_once(&mut node).unwrap();
    node.merger.set_quiet_for(Duration::ZERO);
    for checkpoint in 37..=44 {
        node.put(&mut oracle, &[b"key".to_vec()], checkpoint, 100);
        node.checkpoint();
    }
    // Checkpoints without changes don't keep it busy.
    node.checkpoint();
    node.checkpoint();
    merge_once(&mut node).unwrap();
    let merged: Vec<_> = node.catalog().runs.iter().map(|run| run.first..=run.last).collect();
    assert_eq!(merged, [1..=24, 25..=36, 37..=44]);
    node.set_runs();
    node.check_records(&mut oracle);
}
