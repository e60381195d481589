//! Votes that are embedded in their records. The model compares them with separate ones under all kinds of events.

use std::sync::Arc;

use quorate_store::disk::{self, DiskRoom, Manifest, SpaceLevel, lock_checkpoints};
use quorate_store::log::PartitionMark;
use quorate_store::{ErasureStep, RunErasure};
use quorate_types::{EncodedChain, KeyVote, Record, TruncationMark};

use crate::node::*;

fn change(key: &[u8], ms: u64) -> Write {
    let chain = EncodedChain { ballot: version(ms), bytes: "chain".into() };
    Write::Vote(
        KEYSPACE,
        key.to_vec(),
        KeyVote::closed(version(ms), Some(chain)),
        Some(value_of(key, ms, 100)),
    )
}

/// A node on which each key has an embedded vote of time 10, in a run.
fn with_embedded_votes() -> (Node, Oracle) {
    let (mut node, mut oracle) = Node::new(1);
    node.stores[0].raise_format();
    node.checkpoint();
    KEYS.iter().for_each(|key| node.write(&mut oracle, &change(key, 10)));
    node.checkpoint();
    assert_eq!(separate_votes(&node), 0);
    (node, oracle)
}

fn separate_votes(node: &Node) -> u64 {
    node.stores[0].totals(KEYSPACE.for_votes()).keys
}

fn manifest_version(node: &Node) -> u8 {
    node.sim.contents(Manifest::path(dir())).unwrap()[8]
}

fn records_in_runs(node: &Node) -> usize {
    let files =
        run_files(&node.sim).into_iter().filter_map(|path| node.sim.contents(path)).collect::<Vec<_>>();
    let has = |key: &&Vec<u8>| {
        let value = value_of(key, 10, 100).value.unwrap();
        files.iter().any(|bytes| bytes.windows(20).any(|window| *window == value[40..60]))
    };
    KEYS.iter().filter(has).count()
}

fn truncate(node: &mut Node, oracle: &mut Oracle) {
    node.write(oracle, &Write::Truncation(KEYSPACE, TruncationMark(version(20).timestamp)));
}

fn purge_votes(node: &mut Node, oracle: &mut Oracle) {
    for key in &KEYS[..PARTITIONS.len()] {
        let mark = PartitionMark {
            keyspace: KEYSPACE.for_votes(),
            partition: partition(key),
            through: version(10).timestamp,
        };
        node.write(oracle, &Write::Purge(mark));
    }
}

#[test]
fn no_vote_is_embedded_before_the_manifest_has_version_3_and_it_keeps_that_version() {
    let ((mut node, mut oracle), key) = (Node::new(1), &KEYS[0]);
    node.put(&mut oracle, &KEYS, 1, 100);
    node.checkpoint();
    node.write(&mut oracle, &change(key, 2));
    assert_eq!((manifest_version(&node), node.stores[0].awaits_format()), (2, true));
    node.sim.fail_sync_after(1);
    node.write_checkpoint().unwrap_err();
    node.sim.end_faults();
    node.set_runs();
    node.write(&mut oracle, &change(key, 3));
    assert_eq!((manifest_version(&node), separate_votes(&node)), (2, 1));
    node.checkpoint();
    node.write(&mut oracle, &change(key, 4));
    assert_eq!((manifest_version(&node), separate_votes(&node)), (3, 0));
    node.restart(1);
    node.check(&mut oracle);
    node.checkpoint();
    node.merge().unwrap();
    assert_eq!((manifest_version(&node), separate_votes(&node)), (3, 0));
}

#[test]
fn a_put_or_a_promise_makes_a_vote_separate_unless_it_is_purged() {
    let (mut node, mut oracle) = with_embedded_votes();
    node.put(&mut oracle, &KEYS[..1], 11, 100);
    node.write(&mut oracle, &Write::Vote(KEYSPACE, KEYS[1].clone(), KeyVote::open(version(11)), None));
    assert_eq!(separate_votes(&node), 2);
    purge_votes(&mut node, &mut oracle);
    node.put(&mut oracle, &KEYS[2..], 12, 100);
    node.write(&mut oracle, &Write::Record(KEYSPACE, KEYS[2].clone(), Record::tombstone(version(13))));
    assert_eq!(separate_votes(&node), 1, "the open promise");
    node.check(&mut oracle);
}

#[test]
fn truncated_records_stay_in_the_runs_until_their_votes_are_in_a_checkpoint() {
    let (mut node, mut oracle) = with_embedded_votes();
    truncate(&mut node, &mut oracle);
    node.checkpoint();
    let mut erasure = RunErasure::new(&lock_checkpoints(&node.checkpoints));
    assert_eq!(
        erasure.step(&mut node.merger, &node.checkpoints, u64::MAX).unwrap(),
        ErasureStep::NeedsCheckpoint
    );
    node.merge().unwrap();
    node.restart(1);
    node.merge().unwrap();
    assert_eq!(records_in_runs(&node), KEYS.len());
    node.check(&mut oracle);
    node.checkpoint();
    node.merge().unwrap();
    assert_eq!((records_in_runs(&node), node.stores[0].changes().is_empty()), (0, true));
    node.restart(1);
    node.check(&mut oracle);
    assert_eq!(separate_votes(&node), KEYS.len() as u64);
}

#[test]
fn on_a_full_disk_a_truncation_frees_its_space_once_the_votes_are_purged_and_writes_none() {
    let (mut node, mut oracle) = with_embedded_votes();
    let mut room = DiskRoom::default();
    room.level = SpaceLevel::Full;
    node.stores[0].set_disk_room(room);
    truncate(&mut node, &mut oracle);
    assert!(node.stores[0].sweep(usize::MAX), "it is paused");
    purge_votes(&mut node, &mut oracle);
    node.checkpoint();
    node.merge().unwrap();
    assert_eq!(
        (records_in_runs(&node), node.stores[0].sweep(usize::MAX), separate_votes(&node)),
        (0, false, 0)
    );
    node.check(&mut oracle);
}

#[test]
fn a_store_that_is_opened_for_full_images_has_only_separate_votes() {
    let (node, _) = with_embedded_votes();
    node.sim.cut_power();
    node.sim.end_faults();
    let opened = disk::open(Arc::new(node.sim.clone()), dir(), options(1), 1_000).unwrap();
    assert_eq!(opened.stores[0].totals(KEYSPACE.for_votes()).keys, KEYS.len() as u64);
}
