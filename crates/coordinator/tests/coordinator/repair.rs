//! Read repair, in each of its strategies.

use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy, ReadRepairPolicy};
use quorate_types::{Level, Limit, ReadRepair, Record, Refusal};

use crate::harness::{Harness, Seat, at, put};

fn harness(read_repair: ReadRepairPolicy) -> Harness {
    Harness::new(KeyspacePolicy { read_repair, ..KeyspacePolicy::default() })
}

fn blocking() -> Harness {
    harness(ReadRepairPolicy::Blocking)
}

fn background() -> Harness {
    harness(ReadRepairPolicy::Background)
}

#[test]
fn blocking_repair_writes_the_winner_to_the_stale_replica_before_it_answers() {
    let mut harness = blocking();
    harness.get(Level::Quorum);
    harness.holds(0, &put(3, "old"));
    assert_eq!(harness.holds(1, &put(9, "new")), ["repair r0 new@9"]);
    assert_eq!(harness.wait_ms(10), [""; 0]);
    assert_eq!(harness.ack(0), ["found new@9"]);
    assert!(harness.is_idle());
    assert_eq!(harness.receipt.unwrap().repair, ReadRepair::Blocking(vec![harness.replicas[0]]));
}

#[test]
fn an_absent_copy_is_stale_and_a_tombstone_is_repaired_like_a_value() {
    let mut harness = blocking();
    harness.get(Level::Quorum);
    harness.holds_nothing(0);
    assert_eq!(harness.holds(1, &Record::tombstone(at(9))), ["repair r0 -@9"]);
    assert_eq!(harness.ack(0), ["deleted 9"]);
}

#[test]
fn a_merge_that_no_replica_holds_is_written_to_all_that_were_asked() {
    let touched =
        Record { expiry: quorate_types::Expiry { version: at(8), at_ms: Some(7) }, ..put(3, "old") };
    let mut harness = blocking();
    harness.get(Level::Quorum);
    harness.holds(0, &put(5, "new"));
    assert_eq!(harness.holds(1, &touched), ["repair r0 new@5 until 7", "repair r1 new@5 until 7"]);
    assert_eq!(harness.ack(1), [""; 0]);
    assert_eq!(harness.ack(0), ["not found, expired Some(5)"]);
}

/// As a node of release 0.1.0 does, where the larger bytes win and not the larger hash.
#[test]
fn a_replica_that_keeps_another_value_under_the_same_version_is_repaired_once_a_read() {
    let (winner, loser) = (put(5, "a"), put(5, "b"));
    assert_eq!(winner.clone().merged(&loser), winner);
    let mut harness = blocking();
    harness.get(Level::Quorum);
    harness.holds(0, &winner);
    assert_eq!(harness.holds_digest(1, &loser), ["repair r1 a@5"]);
    assert_eq!(harness.ack(1), ["found a@5"]);
    assert!(harness.is_idle());
}

#[test]
fn replicas_that_agree_are_answered_from_at_once() {
    let mut harness = blocking();
    harness.get(Level::Quorum);
    harness.holds(0, &put(5, "v"));
    assert_eq!(harness.holds(1, &put(5, "v")), ["found v@5"]);
    assert!(harness.is_idle());
}

#[test]
fn a_blocking_repair_that_is_not_acknowledged_times_out_and_makes_no_hint() {
    let mut harness =
        Harness::with(KeyspacePolicy::default(), Seat::Outside, |config: &mut CoordinatorConfig| {
            config.hedge.extra_percent_max = 0;
        });
    harness.get(Level::Quorum);
    harness.holds(0, &put(3, "old"));
    harness.holds(1, &put(9, "new"));
    assert_eq!(harness.wait_ms(2_010), ["timed out: 1 of 2"]);
    assert!(harness.is_idle());
    assert_eq!(harness.coordinator.counters().hints_taken, 0);
}

#[test]
fn a_stale_replica_that_can_not_be_repaired_is_replaced_by_one_that_was_not_asked() {
    let mut harness = blocking();
    harness.get(Level::Quorum);
    harness.holds(0, &put(3, "old"));
    harness.holds(1, &put(9, "new"));
    assert_eq!(harness.lose(0), ["repair r2 new@9"]);
    assert_eq!(harness.ack(2), ["found new@9"]);
    assert!(harness.is_idle());
}

#[test]
fn a_read_whose_repair_is_refused_by_the_last_replica_names_the_refusal_at_once() {
    for (refusal, text) in [
        (Refusal::DiskFull, "has a full disk"),
        (Refusal::MemoryFull, "has no memory for new keys"),
        (Refusal::Incomplete, "has an incomplete copy"),
    ] {
        let mut harness = blocking().down(2);
        harness.get(Level::Quorum);
        harness.holds(0, &put(3, "old"));
        harness.holds(1, &put(9, "new"));
        let answer = harness.refuse_as(0, refusal).concat();
        assert!(
            answer.starts_with(&format!("rejected: a replica that the request needs {text};")),
            "{answer}"
        );
        assert!(harness.is_idle());
    }
}

#[test]
fn a_slow_blocking_repair_is_hedged_to_a_replica_that_was_not_asked() {
    let mut harness = blocking().measured();
    for _ in 0..20 {
        harness.get(Level::One);
        harness.holds(0, &put(1, "v"));
    }
    harness.get(Level::Quorum);
    harness.holds(0, &put(3, "old"));
    assert_eq!(harness.holds(1, &put(9, "new")), ["repair r0 new@9"]);
    assert_eq!(harness.wait_ms(4), ["repair r2 new@9"]);
    assert_eq!(harness.ack(2), ["found new@9"]);
    assert_eq!(harness.ack(0), [""; 0]);
    assert!(harness.is_idle());
}

#[test]
fn if_nobody_is_left_to_hold_the_winner_the_read_fails_at_once() {
    let mut harness = blocking().down(2);
    harness.get(Level::Quorum);
    harness.holds(0, &put(3, "old"));
    harness.holds(1, &put(9, "new"));
    assert_eq!(harness.lose(0), ["timed out: 1 of 2"]);
}

#[test]
fn a_stale_answer_beyond_the_level_is_repaired_without_waiting() {
    let mut harness = blocking().measured();
    for _ in 0..20 {
        harness.get(Level::One);
        harness.holds(0, &put(1, "v"));
    }
    harness.get(Level::Two);
    harness.holds(0, &put(9, "new"));
    assert_eq!(harness.wait_ms(60), ["read r2 up to 4096"]);
    assert_eq!(harness.holds(2, &put(3, "old")), ["repair r2 new@9"]);
    assert_eq!(harness.ack(2), ["found new@9"]);
}

#[test]
fn background_repair_answers_first_then_compares_all_replicas_at_any_level() {
    let mut harness = background();
    assert_eq!(harness.get(Level::One), ["read r0 whole"]);
    assert_eq!(
        harness.holds(0, &put(3, "old")),
        ["found old@3", "read r1 up to 4096, though behind", "read r2 up to 4096, though behind"]
    );
    assert_eq!(harness.holds(1, &put(9, "new")), [""; 0]);
    assert_eq!(harness.holds_nothing(2), ["repair r0 new@9", "repair r2 new@9"]);
    assert_eq!((harness.ack(0), harness.ack(2)), (vec![], vec![]));
    assert!(harness.is_idle());
    let counters = harness.coordinator.counters();
    assert_eq!((counters.repair_writes, counters.repair_acks, counters.repairs_background), (2, 2, 1));
}

#[test]
fn background_repair_compares_large_values_by_digest_and_fetches_only_a_winner() {
    let large = |t| put(t, &"x".repeat(5_000));
    let mut harness = background();
    harness.get(Level::One);
    harness.holds(0, &large(3));
    harness.holds_digest(1, &large(9));
    assert_eq!(harness.holds_digest(2, &large(9)), ["read r1 whole, though behind"]);
    assert_eq!(harness.holds(1, &large(9)), ["repair r0 xxxxxxxx@9"]);
    assert_eq!(harness.refuse(0), [""; 0]);
    assert!(harness.is_idle());
}

#[test]
fn background_repair_goes_on_without_silent_replicas_when_its_time_is_over() {
    let mut harness = background();
    harness.get(Level::One);
    harness.holds(0, &put(9, "new"));
    harness.holds(1, &put(3, "old"));
    assert_eq!(harness.wait_ms(2_010), ["repair r1 new@9"]);
    assert_eq!(harness.wait_ms(2_010), [""; 0]);
    assert!(harness.is_idle());
    assert_eq!(harness.coordinator.counters().hints_taken, 0);
}

#[test]
fn background_repair_leaves_replicas_believed_dead_alone() {
    let mut harness = background().down(2);
    harness.get(Level::One);
    assert_eq!(harness.holds(0, &put(9, "new")), ["found new@9", "read r1 up to 4096, though behind"]);
    assert_eq!(harness.dies(1), [""; 0]);
    assert!(harness.is_idle());
}

#[test]
fn with_too_many_reads_in_the_background_the_next_is_answered_but_not_compared() {
    let policy = KeyspacePolicy { read_repair: ReadRepairPolicy::Background, ..KeyspacePolicy::default() };
    let mut harness = Harness::with(policy, Seat::Outside, |config| config.background_max = 1).measured();
    harness.get(Level::One);
    assert_eq!(harness.holds(0, &put(5, "v")).len(), 3);
    harness.get(Level::One);
    assert_eq!(harness.holds(0, &put(5, "v")), ["found v@5"]);
    assert_eq!(harness.coordinator.counters().hits[Limit::Background], 1);
}

#[test]
fn with_repair_off_the_newest_is_answered_and_the_stale_stay_behind() {
    let mut harness = harness(ReadRepairPolicy::Off);
    harness.get(Level::Quorum);
    harness.holds(0, &put(3, "old"));
    assert_eq!(harness.holds(1, &put(9, "new")), ["found new@9"]);
    assert!(harness.is_idle());
}

#[test]
fn repair_and_handoff_are_chosen_apart() {
    let policies = [
        (ReadRepairPolicy::Blocking, true),
        (ReadRepairPolicy::Blocking, false),
        (ReadRepairPolicy::Background, true),
        (ReadRepairPolicy::Background, false),
        (ReadRepairPolicy::Off, true),
        (ReadRepairPolicy::Off, false),
    ];
    for (read_repair, hinted_handoff) in policies {
        let policy = KeyspacePolicy { read_repair, hinted_handoff, ..KeyspacePolicy::default() };
        let mut harness = Harness::new(policy).down(2);
        harness.put(Level::Two);
        harness.ack(0);
        assert_eq!(harness.ack(1).contains(&"hint for r2 v5@5".to_owned()), hinted_handoff);
        harness.live.down.clear();
        harness.get(Level::All);
        harness.holds(0, &put(5, "v5"));
        harness.holds(1, &put(5, "v5"));
        let lines = harness.holds_nothing(2);
        match read_repair {
            ReadRepairPolicy::Blocking => assert_eq!(lines, ["repair r2 v5@5"]),
            ReadRepairPolicy::Background => assert_eq!(lines, ["found v5@5", "repair r2 v5@5"]),
            ReadRepairPolicy::Off => assert_eq!(lines, ["found v5@5"]),
        }
    }
}
