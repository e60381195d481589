//! Votes that are embedded in their records. The model compares them with separate ones under all kinds of events.

use quorate_store::disk::{DiskRoom, SpaceLevel, lock_checkpoints};
use quorate_store::log::PartitionMark;
use quorate_store::{ErasureStep, RunErasure};
use quorate_types::{EncodedChain, KeyVote, Record, TruncationMark};

use crate::node::*;
use crate::old_directories::with_runs;

pub fn change(key: &[u8], ms: u64) -> Write {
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
    KEYS.iter().for_each(|key| node.write(&mut oracle, &change(key, 10)));
    node.checkpoint();
    assert_eq!(separate_votes(&node), 0);
    (node, oracle)
}

fn separate_votes(node: &Node) -> u64 {
    node.stores[0].totals(KEYSPACE.for_votes()).keys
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
fn a_separate_vote_from_before_version_3_of_the_manifest_is_embedded_by_the_next_change() {
    let (sim, mut oracle) = with_runs(2);
    let mut node = Node::open(&sim, 1).unwrap();
    node.check(&mut oracle);
    let before = separate_votes(&node);
    node.write(&mut oracle, &change(&KEYS[19], 40));
    assert_eq!(separate_votes(&node), before - 1);
    node.restart(1);
    node.check(&mut oracle);
    assert_eq!(separate_votes(&node), before - 1);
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
