//! Rot, truncation and I/O errors in runs: found, named, never served, and removed.

use std::path::PathBuf;
use std::time::Duration;

use quorate_store::disk::{self, Manifest, RunDamage, Scrub};
use quorate_store::{Access, DiskError, MemoryLimits, Unreadable};
use quorate_types::{Expiry, Merge, Record};
use quorate_wal::testkit::SimIo;

use crate::node::*;

const INTERVAL: Duration = Duration::from_secs(2);
/// Later than the simulated disk's clock.
const LATER_MS: u64 = 1 << 50;

fn keys() -> &'static [Vec<u8>] {
    &KEYS[..18]
}

/// Old values in one run and newer ones in a second, which is returned. One of its sections has several blocks.
fn two_runs() -> (SimIo, Oracle, PathBuf) {
    let (mut node, mut oracle) = Node::new(2);
    node.put(&mut oracle, keys(), 10, 40);
    node.checkpoint();
    node.put(&mut oracle, &keys()[..14], 20, 40);
    node.write(&mut oracle, &Write::Record(KEYSPACE, keys()[2].clone(), Record::tombstone(version(21))));
    node.write(
        &mut oracle,
        &Write::Record(KEYSPACE, keys()[6].clone(), Record::put(version(21), vec![7; 5_000], None)),
    );
    node.checkpoint();
    node.sim.cut_power();
    let path = node.catalog().runs[1].path(dir());
    (node.sim, oracle, path)
}

fn loaded(sim: &SimIo) -> Result<Node, DiskError> {
    let mut node = Node::open(sim, 2)?;
    node.finish_fetches().map(|()| node)
}

fn offsets(sim: &SimIo, path: &PathBuf) -> impl Iterator<Item = u64> + use<> {
    (0..sim.contents(path).unwrap().len() as u64).step_by(usual_or_fine(11, 1))
}

pub fn scrub(node: &mut Node) -> Vec<RunDamage> {
    let mut scrub = Scrub::default();
    assert!((0..1_000).any(|_| scrub.step(&node.checkpoints, (LATER_MS, INTERVAL), 300).unwrap() == 0));
    node.checkpoints.lock().unwrap().runs().take_damage()
}

/// Asserts that each key has its value or none that can be read, and returns how many have none.
fn unreadable(node: &mut Node, oracle: &Oracle) -> usize {
    let is_unreadable = |key: &&Vec<u8>| {
        node.get(KEYSPACE, key).map(|found| assert_eq!(found, oracle.read(KEYSPACE, key))).is_err()
    };
    keys().iter().filter(is_unreadable).count()
}

fn rewrite(node: &mut Node) {
    for _ in PARTITIONS {
        node.stores.iter_mut().for_each(quorate_store::Store::check_damage);
        node.finish_fetches().unwrap();
    }
    node.checkpoint();
    node.merge().unwrap();
}

fn restore(node: &mut Node, oracle: &Oracle) {
    for store in &mut node.stores {
        for lost in store.lost_values().clone().keys() {
            assert!(!store.restore_value(lost, value_of(&lost.key, 10, 41).view()));
            assert!(store.restore_value(lost, oracle.read(KEYSPACE, &lost.key).unwrap().view()));
        }
    }
}

/// Takes a node with damage in `path` through scrub, rewrite, merge, a restart, and the return of the lost values.
fn recover(mut node: Node, oracle: &mut Oracle, path: &PathBuf) -> (Vec<RunDamage>, usize) {
    let found = scrub(&mut node);
    let names_file =
        |it: &RunDamage| matches!(&it.error, DiskError::Corrupt { path: named, .. } if named == path);
    assert!(!found.is_empty() && found.iter().all(names_file), "{found:?}");
    let lost = unreadable(&mut node, oracle);
    rewrite(&mut node);
    assert!(!run_files(&node.sim).contains(path));
    node.catalog().runs.iter().for_each(|run| disk::verify_run(&node.sim, dir(), run).unwrap());
    node.restart(3);
    assert_eq!(unreadable(&mut node, oracle), lost);
    restore(&mut node, oracle);
    node.checkpoint();
    node.restart(1);
    node.check(oracle);
    (found, lost)
}

#[test]
fn a_flipped_bit_anywhere_in_a_run_costs_one_block_at_most_and_is_removed() {
    let (base, mut oracle, path) = two_runs();
    let mut buckets = std::collections::BTreeSet::new();
    for (offset, is_open) in offsets(&base, &path).zip([true, false].into_iter().cycle()) {
        let sim = base.fork(offset);
        let node = is_open.then(|| loaded(&sim).unwrap());
        sim.flip_bit(&path, offset, (offset % 8) as u8);
        let (found, lost) = recover(node.unwrap_or_else(|| loaded(&sim).unwrap()), &mut oracle, &path);
        assert!(found.len() == 1 && lost <= 3, "{offset}: {lost} lost, {found:?}");
        assert!(found[0].bucket.is_some() || lost == 0);
        buckets.insert(found[0].bucket);
    }
    assert_eq!(buckets.len(), 1 + PARTITIONS.len());
}

#[test]
fn a_run_that_was_cut_short_is_refused_by_name_unless_a_directory_is_left() {
    let (base, mut oracle, path) = two_runs();
    let (bytes, mut opened) = (base.contents(&path).unwrap(), 0);
    for length in offsets(&base, &path) {
        let sim = base.fork(length);
        sim.set_contents(&path, bytes[..length as usize].to_vec());
        match loaded(&sim) {
            Ok(node) => opened += u64::from(recover(node, &mut oracle, &path).1 == 0),
            Err(error) => assert!(matches!(&error, DiskError::Corrupt { path: named, .. } if *named == path)),
        }
    }
    assert!(opened > 3, "{opened}");
    base.vanish(&path);
    assert!(matches!(loaded(&base), Err(DiskError::Lost { path: named, .. }) if named == path));
}

#[test]
fn a_run_whose_end_is_zeroed_while_it_is_open_is_replaced() {
    let (base, mut oracle, path) = two_runs();
    let bytes = base.contents(&path).unwrap();
    for from in offsets(&base, &path).step_by(5).filter(|from| *from + 40 < bytes.len() as u64) {
        let node = loaded(&base.fork(from)).unwrap();
        // With the smallest slices, each bucket is rewritten in two parts.
        node.stores.iter().filter(|_| from % 2 == 0).for_each(|store| store.set_slice_records(1));
        let file = quorate_wal::Io::open(&node.sim, &path, quorate_wal::io::OpenMode::ReadWrite).unwrap();
        file.write_all_at(&vec![0; bytes.len() - from as usize], from).unwrap();
        recover(node, &mut oracle, &path);
    }
}

#[test]
fn a_run_that_is_cut_short_while_it_is_open_serves_no_other_value() {
    let (base, oracle, path) = two_runs();
    let bytes = base.contents(&path).unwrap();
    for length in offsets(&base, &path).step_by(5) {
        let mut node = loaded(&base.fork(length)).unwrap();
        let file = quorate_wal::Io::open(&node.sim, &path, quorate_wal::io::OpenMode::Create).unwrap();
        file.write_all_at(&bytes[..length as usize], 0).unwrap();
        let lost = unreadable(&mut node, &oracle);
        assert!(length > 24 || lost == 13, "{length}: {lost}");
    }
}

#[test]
fn a_damaged_manifest_is_refused_by_name_and_no_run_is_removed() {
    let ((base, ..), path) = (two_runs(), Manifest::path(dir()));
    let bytes = base.contents(&path).unwrap();
    for offset in offsets(&base, &path) {
        let (flipped, cut) = (base.fork(1), base.fork(2));
        flipped.flip_bit(&path, offset, 7);
        cut.set_contents(&path, bytes[..offset as usize].to_vec());
        for sim in [flipped, cut] {
            assert!(matches!(loaded(&sim), Err(DiskError::Corrupt { path: named, .. }) if named == path));
            assert_eq!(run_files(&sim).len(), 2);
        }
    }
}

#[test]
fn a_start_that_reads_all_values_goes_on_with_the_index_of_a_damaged_section() {
    let (sim, mut oracle, path) = two_runs();
    sim.flip_bit(&path, 60, 0);
    let mut node = Node::open(&sim, 2).unwrap();
    node.stores.iter_mut().for_each(|store| store.set_limits(MemoryLimits::default()));
    node.finish_fetches().unwrap();
    assert_eq!(recover(node, &mut oracle, &path).0[0].bucket, Some(bucket(&KEYS[0])));
}

#[test]
fn damage_that_the_scrub_found_before_a_restart_is_found_again_at_once() {
    let (sim, _, path) = two_runs();
    sim.flip_bit(&path, 60, 0);
    let mut node = loaded(&sim).unwrap();
    assert_eq!(scrub(&mut node).len(), 1);
    node.restart(2);
    assert_eq!(scrub(&mut node).len(), 1);
}

#[test]
fn a_value_that_is_given_up_does_not_bring_back_an_older_one() {
    let (sim, _, path) = two_runs();
    sim.flip_bit(&path, 60, 0);
    let mut node = loaded(&sim).unwrap();
    let key = keys().iter().find(|key| node.get(KEYSPACE, key).is_err()).unwrap();
    let lost = node.stores[0].lost_values().keys().next().unwrap().clone();
    let before = node.stores[0].published_checkpoint();
    let knows_changes = |node: &Node| node.stores[0].history(bucket(key)).unwrap().is_complete_after(before);
    assert!(knows_changes(&node));
    assert!(node.stores[0].give_up_value(&lost));
    assert!(!knows_changes(&node));
    node.checkpoint();
    node.restart(1);
    assert_eq!(node.get(KEYSPACE, key), Ok(None));
    assert!(!knows_changes(&node));
}

#[test]
fn a_passing_read_error_destroys_nothing() {
    let (sim, mut oracle, path) = two_runs();
    let mut node = loaded(&sim).unwrap();
    sim.fail_reads(&path);
    assert_eq!(node.get(KEYSPACE, &KEYS[0]), Err(Unreadable::Io));
    let lost = node.stores[0].lost_values().keys().next().unwrap().clone();
    assert!(!node.stores[0].give_up_value(&lost));
    assert_eq!(scrub(&mut node).len(), 1 + PARTITIONS.len());
    rewrite(&mut node);
    assert!(run_files(&sim).contains(&path));
    sim.end_read_faults();
    rewrite(&mut node);
    node.check(&mut oracle);
    assert!(!node.checkpoints.lock().unwrap().runs().has_damage());
    node.restart(1);
    node.check(&mut oracle);
}

/// Applies a new expiry to a cold value whose run fails for `ticks` calls of `check_damage`.
fn expire_during_read_errors(ticks: usize) -> (Node, Oracle) {
    let (sim, mut oracle, path) = two_runs();
    let mut node = loaded(&sim).unwrap();
    let expiry = Expiry { version: version(30), at_ms: Some(99) };
    let write = Write::Record(KEYSPACE, KEYS[0].clone(), Record { expiry, ..value_of(&KEYS[0], 10, 40) });
    oracle.apply(&write);
    sim.fail_reads(&path);
    for tick in 0..100 {
        if tick == ticks {
            sim.end_read_faults();
        }
        let Access::Pending(ticket) = write.apply(&mut node.stores[0]) else {
            assert_eq!(write.apply(&mut node.stores[0]), Access::Ready(Merge::Unchanged as usize));
            sim.end_read_faults();
            return (node, oracle);
        };
        node.stores[0].check_damage();
        node.take_fetches();
        let at = node.fetches.len();
        assert!((0..at).any(|_| node.fetch(0) == (0, ticket)));
    }
    panic!("the write waits for ever")
}

#[test]
fn a_new_expiry_waits_for_a_value_during_a_passing_read_error() {
    let (mut node, mut oracle) = expire_during_read_errors(5);
    node.checkpoint();
    node.restart(1);
    node.check(&mut oracle);
}

#[test]
fn a_new_expiry_does_not_wait_for_ever_and_the_value_can_be_restored() {
    let (mut node, mut oracle) = expire_during_read_errors(usize::MAX);
    node.checkpoint();
    node.restart(1);
    assert_eq!(unreadable(&mut node, &oracle), 1);
    restore(&mut node, &oracle);
    node.check(&mut oracle);
}
