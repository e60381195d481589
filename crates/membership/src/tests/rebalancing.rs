//! How many copies move, and that moves end.

use std::collections::BTreeSet;

use quorate_types::{PartitionId, Timestamp};
use quorate_wire::MemberState;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{change, cluster};
use crate::Topology;

fn rebalanced(old: &Topology, commands: &str) -> Topology {
    rebalanced_within(1.1, old, commands)
}

/// Settles `commands`. Asserts that at most `factor` times as many copies moved as fair shares or zones require, and that no
/// member ends with more than 1.05 times its share.
fn rebalanced_within(factor: f64, old: &Topology, commands: &str) -> Topology {
    let new = old.then(commands).then("settle");
    let (before, after) = (old.ring().ownership(3), new.ring().ownership(3));
    let had = |node| before.iter().find(|one| one.node == node).map_or(0.0, |one| one.replica as f64);
    let least: f64 = after.iter().map(|one| (one.fair_share - had(one.node)).max(0.0)).sum();
    let least = least.max(missing_for_zones(old, &new) as f64);
    let moved = new.view().copies_moved - old.view().copies_moved;
    let load = after.iter().map(quorate_ring::Ownership::load).fold(0.0, f64::max);
    println!("{commands}: {moved} copies, {:.3} of the least, load {load:.3}", moved as f64 / least);
    assert!(new.is_balanced() && moved as f64 <= factor * least && load <= 1.05, "{commands}");
    new
}

/// The copies of `old` that share a zone of `new` with another one.
fn missing_for_zones(old: &Topology, new: &Topology) -> usize {
    let missing = |partition| {
        let replicas = old.ring().replicas(partition, 3).iter();
        let zones: Vec<&String> = replicas.filter_map(|node| new.member(*node)?.zone.as_ref()).collect();
        zones.len() - BTreeSet::from_iter(&zones).len()
    };
    PartitionId::all().map(missing).sum()
}

#[all_tests::only("long")]
#[test]
fn growing_from_four_to_eight_and_shrinking_to_three_moves_few_copies() {
    let commands = ["add n5", "add n6 n7 n8", "remove n2 n4 n7", "remove n1 n8"];
    let three = commands.iter().fold(cluster(4), |topology, command| rebalanced(&topology, command));
    assert_eq!(three.members().len(), 3);
}

#[all_tests::only("long")]
#[test]
fn replacements_and_other_capacities_move_few_copies() {
    for topology in [cluster(4), cluster(5), cluster(8)] {
        for command in [
            "replace n1 n9",
            "replace n1 n9,capacity=2 lost",
            "set n1,capacity=2",
            "set n1,capacity=0.5",
            "set n1,capacity=2 n2,capacity=2",
            "set n1,capacity=1.5 n2,capacity=0.5",
        ] {
            rebalanced(&topology, command);
        }
    }
}

#[all_tests::only("long")]
#[test]
fn changes_that_are_made_at_once_move_few_copies() {
    let five = cluster(5);
    for commands in [
        "add n6; add n7; add n8",
        "add n6; start; step; step; add n7",
        "add n6; remove n1",
        "remove n1; add n6",
        "remove n1; remove n2 lost",
        "add n6 n7; remove n1 n2",
        "add n6; set n1,capacity=2",
    ] {
        rebalanced(&five, commands);
    }
    // Only the last change is planned again, and copies that have moved for it may move again.
    rebalanced_within(1.25, &five, "add n6; add n7; remove n1; remove n2");
    rebalanced_within(1.55, &five, "add n6; start; step; step; remove n1");
}

#[all_tests::only("long")]
#[test]
fn changes_within_zones_move_few_copies() {
    let zoned = rebalanced(&cluster(6), "set n1,zone=a n2,zone=a n3,zone=b n4,zone=b n5,zone=c n6,zone=c");
    for command in [
        "add n7,zone=a",
        "add n7,zone=a n8,zone=b n9,zone=c",
        "add n7,zone=d",
        "remove n1",
        "replace n1 n7",
        "set n1,capacity=2",
    ] {
        rebalanced(&zoned, command);
    }
    rebalanced_within(1.2, &zoned, "set n1,zone=b");
}

#[test]
fn undo_or_the_opposite_change_moves_back_only_what_has_moved() {
    let halfway = cluster(4).then("add n5; start; step; step");
    assert_eq!(halfway.view().copies_moved, 1_000);
    for commands in ["undo; settle", "remove n5; settle"] {
        assert_eq!(halfway.then(commands).view().copies_moved, 2_000, "{commands}");
    }
}

#[test]
fn another_n_makes_the_copies_that_the_dry_run_reports() {
    let five = cluster(5).then("create a");
    let growing = five.then("alter a n=5");
    let moves = growing.moves(|_| Some(1_000.0), 100_000);
    assert_eq!(
        (moves.copies(), moves.partitions, moves.bytes, moves.seconds),
        (8_192, 4_096, Some(8_192_000), Some(17))
    );
    let back = growing.then("settle; alter a n=3; settle");
    assert_eq!((back.view().copies_moved, back.view().layouts.len(), back.is_balanced()), (8_192, 1, true));
}

#[test]
fn moves_reach_the_goal_after_any_sequence_of_changes() {
    let commands = [
        "add nX",
        "add nX",
        "remove nX",
        "remove nX lost",
        "replace nX nY",
        "absent nX",
        "set nX,capacity=Y",
        "undo",
        "alter default n=X",
        "create a n=X",
        "drop a",
    ];
    for seed in 0..6 {
        let (mut topology, mut given) = (cluster(4), Vec::new());
        for id in 0..16 {
            let random = |part: u8, below: usize| xxh3_64_with_seed(&[id, part], seed) as usize % below;
            let [x, y] = [1, 2].map(|part| (1 + random(part, 7)).to_string());
            let command = commands[random(0, commands.len())].replace('X', &x).replace('Y', &y);
            if let Ok((_, next)) = topology.plan(id.into(), &change(&command), Timestamp(1)) {
                topology = next.then(["", "start; step", "start; step; step"][random(3, 3)]);
                given.push(command);
            }
        }
        let settled = topology.then("settle");
        let stays = |state| matches!(state, MemberState::Active | MemberState::Absent);
        assert!(settled.is_balanced() && settled.members().iter().all(|one| stays(one.state)), "{given:?}");
    }
}
