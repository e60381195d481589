//! An exhaustive search for a stale read: one key is written and read while its partition moves, in every order of events.
//!
//! Plans, steps, replica sets and the fence are this crate's code ([`chains`]). What nodes do with them is modelled
//! ([`search`]): they learn of epochs at any time, pull, drop copies, count answers, and may lose a disk. A node that is
//! declared lost keeps running. Not covered: votes, hints, stand-ins, purges.

mod chains;
mod search;

use quorate_types::Level::{self, All, One, Quorum};

use self::chains::Chains;
use self::search::search;
use crate::mutants::{Mutant, with};

/// A rule that the modelled nodes follow.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Rule {
    OldSetCounts,
    NewSetCounts,
    LevelBySetSize,
    ReplanningForgetsAcks,
    PullBeforeFinish,
    PullFromAll,
    PullWhenShrinking,
    PullWaitsForEpoch,
    BehindRefusesReads,
    BehindWhileGaining,
    CatchUpFromAll,
}

const REPLACE: &[&str] = &["replace n1 n4"];
const UNDO: &[&str] = &["replace n1 n4", "undo"];
const RETURN: &[&str] = &["replace n1 n4", "replace n2 n1"];
const GROW: &[&str] = &["add n4; alter default n=4", "alter default n=3"];
const SHRINK: &[&str] = &["alter default n=1", "undo"];
const LOST: &[&str] = &["replace n1 n4 lost", "undo"];
const LOST_IN_A_MOVE: &[&str] = &["replace n1 n4", "alter default n=2; remove n2 lost"];

/// Levels of the read and the write.
const QUORUMS: [Level; 2] = [Quorum, Quorum];
const LEVELS: [[Level; 2]; 3] = [QUORUMS, [One, All], [All, One]];

fn assert_no_stale_read(scenarios: &[&[&str]], levels: &[[Level; 2]], depth: usize, disks: u8) {
    for commands in scenarios {
        let chains = Chains::new(commands, depth, disks);
        for levels in levels {
            let states = search(&chains, *levels, None)
                .unwrap_or_else(|stale| panic!("{commands:?} {levels:?}: {stale}"));
            println!(
                "{commands:?} {levels:?}, {disks} lost disks: {} chains, {states} states",
                chains.all.len()
            );
        }
    }
}

#[all_tests::only("long")]
#[test]
fn no_read_is_stale_while_replicas_are_exchanged_or_n_changes() {
    assert_no_stale_read(&[UNDO, RETURN, GROW, SHRINK], &LEVELS, 3, 0);
    assert_no_stale_read(&[UNDO, RETURN], &[QUORUMS], 4, 0);
}

#[all_tests::only("long")]
#[test]
fn no_quorum_read_is_stale_when_a_replica_is_declared_lost() {
    assert_no_stale_read(&[LOST, LOST_IN_A_MOVE], &[QUORUMS], 3, 0);
}

#[all_tests::only("long")]
#[test]
fn no_read_is_stale_when_a_disk_with_one_of_several_copies_is_lost_during_a_move() {
    assert_no_stale_read(&[REPLACE], &LEVELS[..2], 3, 1);
}

#[test]
#[ignore = "takes minutes: run by .ci/nightly"]
fn no_read_is_stale_in_longer_chains() {
    assert_no_stale_read(&[UNDO, RETURN, GROW, SHRINK], &LEVELS, 5, 0);
    assert_no_stale_read(&[LOST, LOST_IN_A_MOVE], &[QUORUMS], 6, 0);
    assert_no_stale_read(&[UNDO, RETURN, GROW], &LEVELS[..2], 4, 1);
}

#[test]
fn a_read_is_stale_if_the_nodes_leave_out_any_rule() {
    let cases = [
        (Rule::OldSetCounts, REPLACE, QUORUMS, 2, 0),
        (Rule::NewSetCounts, REPLACE, QUORUMS, 2, 0),
        (Rule::LevelBySetSize, GROW, QUORUMS, 2, 0),
        (Rule::ReplanningForgetsAcks, &[], QUORUMS, 1, 1),
        (Rule::PullBeforeFinish, REPLACE, QUORUMS, 2, 0),
        (Rule::PullFromAll, REPLACE, [All, One], 2, 0),
        (Rule::PullWhenShrinking, SHRINK, QUORUMS, 2, 0),
        (Rule::PullWaitsForEpoch, REPLACE, QUORUMS, 2, 0),
        (Rule::BehindRefusesReads, &[], QUORUMS, 1, 1),
        (Rule::BehindWhileGaining, REPLACE, QUORUMS, 2, 1),
        (Rule::CatchUpFromAll, &[], QUORUMS, 1, 1),
    ];
    for (rule, commands, levels, depth, disks) in cases {
        assert!(search(&Chains::new(commands, depth, disks), levels, Some(rule)).is_err(), "{rule:?}");
    }
}

#[test]
fn a_read_is_stale_if_the_fence_leaves_out_any_rule() {
    for (mutant, commands, disks) in [(Mutant::OlderServed, REPLACE, 0), (Mutant::AdmittedUnnoticed, &[], 1)]
    {
        let chains = with(Some(mutant), || Chains::new(commands, 2, disks));
        assert!(search(&chains, QUORUMS, None).is_err(), "{mutant:?}");
    }
}
