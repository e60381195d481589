//! The gossip table and its failure detector.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_types::{Generation, Mono, NodeId, Timestamp};
use quorate_wire::Heartbeat;

use crate::Heartbeats;

const OWN: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

fn at(second: u64) -> Mono {
    Mono(0) + Duration::from_secs(second)
}

fn heartbeat(node: NodeId, incarnation: u64, count: u64) -> Heartbeat {
    Heartbeat { node, incarnation, count, epoch: 2, handed_over_through: Timestamp(0), missing: Vec::new() }
}

fn run(table: &mut Heartbeats, seconds: RangeInclusive<u64>) {
    for second in seconds {
        table.begin_round(at(second), [OWN, PEER].into_iter());
    }
}

/// A table with a round each second, and a heartbeat of the peer each `interval` up to second 300.
fn table(interval: u64) -> Heartbeats {
    let mut table = Heartbeats::new(OWN, Generation(5), Duration::from_secs(1));
    for second in 0..=300 {
        run(&mut table, second..=second);
        table.on_heartbeat(at(second), heartbeat(PEER, 5, second / interval));
    }
    table
}

/// The seconds of silence after `since` until the peer is suspected.
fn suspected_after(table: &mut Heartbeats, since: u64) -> Option<u64> {
    (1..1_000).find(|silent| {
        run(table, since + silent..=since + silent);
        table.is_suspected(at(since + silent), PEER)
    })
}

#[test]
fn a_member_is_suspected_after_18_of_its_usual_intervals_until_its_next_heartbeat() {
    for (interval, silence) in [(1, 19), (3, 56)] {
        let mut table = table(interval);
        assert_eq!(suspected_after(&mut table, 300), Some(silence));
        assert!((8.0..8.5).contains(&table.phi(at(300 + silence), PEER)));
        table.on_heartbeat(at(300 + silence), heartbeat(PEER, 5, 301));
        assert!(!table.is_suspected(at(300 + silence), PEER));
    }
}

#[test]
fn a_stale_heartbeat_changes_nothing_and_that_of_a_restart_counts() {
    let mut table = table(1);
    run(&mut table, 301..=330);
    for (incarnation, count) in [(5, 300), (5, 299), (4, 9_000)] {
        table.on_heartbeat(at(330), heartbeat(PEER, incarnation, count));
        assert_eq!(table.newest(PEER), Some(&heartbeat(PEER, 5, 300)));
        assert_eq!(table.silence(at(330), PEER).as_secs(), 30);
    }
    table.on_heartbeat(at(330), heartbeat(PEER, 6, 1));
    assert_eq!(table.silence(at(330), PEER), Duration::ZERO);
}

#[test]
fn a_pause_of_this_process_counts_as_two_rounds_of_silence() {
    let mut table = table(1);
    assert_eq!(table.silence(at(4_000), PEER).as_secs(), 2);
    run(&mut table, 4_000..=4_000);
    assert_eq!(suspected_after(&mut table, 4_000), Some(17));
}

#[test]
fn a_burst_does_not_speed_up_the_detector_and_an_outage_slows_it_little() {
    let mut table = table(1);
    (301..400).for_each(|count| table.on_heartbeat(at(300), heartbeat(PEER, 5, count)));
    assert_eq!(suspected_after(&mut table, 300), Some(19));
    run(&mut table, 320..=4_000);
    table.on_heartbeat(at(4_000), heartbeat(PEER, 6, 1));
    assert_eq!(suspected_after(&mut table, 4_000), Some(29));
}

#[test]
fn a_node_continues_above_a_larger_heartbeat_of_its_earlier_process() {
    let mut table = table(1);
    for (heard, own) in [(5, 5), (9, 10), (u64::MAX, u64::MAX)] {
        table.on_heartbeat(at(300), heartbeat(OWN, heard, 301));
        assert_eq!(table.own().incarnation, own);
    }
}

#[test]
fn a_heartbeat_does_not_bring_back_a_removed_member() {
    let mut table = table(1);
    table.begin_round(at(301), [OWN].into_iter());
    table.on_heartbeat(at(301), heartbeat(PEER, 6, 1));
    assert_eq!(table.all().collect::<Vec<_>>(), [table.own()]);
}

#[test]
fn each_round_goes_to_two_members_and_all_are_chosen_in_time() {
    let (mut table, mut chosen) = (table(1), BTreeSet::new());
    for second in 301..350 {
        run(&mut table, second..=second);
        let targets = table.targets((2..10).map(NodeId));
        assert_eq!(targets.len(), 2);
        chosen.extend(targets);
    }
    assert_eq!(chosen.len(), 8);
}
