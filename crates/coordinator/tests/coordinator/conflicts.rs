//! Writes that replicas refuse because they have something newer.

use quorate_coordinator::KeyspacePolicy;
use quorate_types::{Level, Refusal};
use quorate_wire::{ChainedRecord, Promise};

use crate::harness::{Harness, at, put};

const NOTHING: [&str; 0] = [];
/// A round begins by asking for its ballot.
const BALLOT: [&str; 1] = ["stamp above Some(5)"];
const SENT_AGAIN: [&str; 3] = ["write r0 v5@901", "write r1 v5@901", "write r2 v5@901"];

fn sent(level: Level) -> Harness {
    let mut harness = Harness::new(KeyspacePolicy::default());
    harness.put(level);
    harness
}

fn needs_round(harness: &Harness) -> bool {
    harness.coordinator.counters().writes_as_changes == 1
}

#[test]
fn a_write_that_reaches_its_level_needs_no_second_phase_and_leaves_no_hint_for_a_newer_replica() {
    let mut harness = sent(Level::Quorum);
    harness.has_newer(0, 900);
    assert_eq!(harness.ack(1), NOTHING);
    assert_eq!(harness.ack(2), ["written 2 of 2 as 5"]);
    assert!(harness.is_idle());
}

#[test]
fn a_majority_of_superseding_replicas_gives_a_write_one_new_version_above_all_that_they_report() {
    let mut harness = sent(Level::Quorum);
    harness.ack(0);
    assert_eq!(harness.has_newer(1, 900), NOTHING);
    assert_eq!(harness.has_newer(2, 800), ["stamp above Some(900)"]);
    assert_eq!(harness.stamp(Ok(901)), SENT_AGAIN);
    assert_eq!(harness.has_newer(2, 950), NOTHING, "that one is concurrent");
    assert_eq!(harness.ack(1), ["written 2 of 2 as 901"]);
    assert_eq!(harness.ack(0), NOTHING);
    assert!(harness.is_idle());
    assert_eq!(harness.coordinator.counters().writes_restamped, 1);
}

#[test]
fn a_write_that_all_refused_gets_a_new_version_without_superseding_replicas() {
    let mut harness = sent(Level::Quorum);
    harness.refuse_as(0, Refusal::Promised { version: at(900) });
    assert_eq!(harness.refuse_as(1, Refusal::BelowSeal { sealed_ms: 700 }), NOTHING);
    assert_eq!(harness.refuse(2), ["stamp above Some(900)"]);
}

#[test]
fn a_write_that_one_took_and_one_refused_waits_briefly_for_the_third_and_then_needs_a_round() {
    let mut harness = sent(Level::Quorum);
    harness.ack(0);
    harness.refuse_as(1, Refusal::Promised { version: at(900) });
    assert_eq!(harness.wait_ms(20), NOTHING);
    assert!(!needs_round(&harness));
    assert_eq!(harness.wait_ms(10), BALLOT);
    assert!(needs_round(&harness));
}

#[test]
fn a_round_that_finds_the_write_as_the_record_acknowledges_it_though_votes_were_purged_ahead_of_it() {
    let mut harness = sent(Level::Quorum);
    harness.ack(0);
    harness.refuse_as(1, Refusal::Promised { version: at(900) });
    harness.refuse_as(2, Refusal::Promised { version: at(900) });
    harness.stamp(Ok(901));
    let promise = |record| Promise { held: ChainedRecord { record, chain: None }, purged: at(800).timestamp };
    harness.votes(0, promise(Some(put(5, "v5"))));
    (1..3).for_each(|replica| _ = harness.votes(replica, promise(None)));
    // The round confirms a base that only a minority has, and then proposes it.
    (1..3).for_each(|replica| _ = harness.holds_nothing(replica));
    harness.votes(0, Promise::default());
    assert_eq!(harness.votes(1, Promise::default()), ["written 2 of 2 as 5"]);
}

#[test]
fn with_too_few_superseding_replicas_a_write_is_sent_once_more_before_it_needs_a_round() {
    for is_concurrent in [true, false] {
        let mut harness = Harness::new(KeyspacePolicy::default()).down(2);
        harness.put(Level::Quorum);
        harness.ack(0);
        assert_eq!(harness.has_newer(1, 900), NOTHING);
        assert_eq!(harness.wait_ms(5), ["write r0 v5@5", "write r1 v5@5"]);
        harness.has_newer(1, 900);
        if is_concurrent {
            assert_eq!(harness.has_newer(0, 900), ["stamp above Some(900)"]);
        } else {
            assert_eq!(harness.ack(0), BALLOT);
        }
        assert_eq!(needs_round(&harness), !is_concurrent);
    }
}

#[test]
fn with_a_replica_of_a_release_without_rounds_the_write_gets_a_new_version_instead() {
    let mut harness = Harness::new(KeyspacePolicy::default()).down(2);
    harness.live.lacks_rounds = true;
    harness.put(Level::Quorum);
    harness.is_ahead(0, 900);
    assert_eq!(harness.is_ahead(1, 900), ["stamp above Some(900)"]);
    assert_eq!(harness.stamp(Ok(901)), SENT_AGAIN[..2]);
    harness.ack(0);
    assert_eq!(harness.ack(1), ["hint for r2 v5@901", "written 2 of 2 as 901"]);
}

#[test]
fn a_write_at_one_gets_a_new_version_if_only_one_replica_answers() {
    let mut harness = sent(Level::One);
    assert_eq!(harness.has_newer(0, 900), NOTHING);
    assert_eq!(harness.wait_ms(30), ["stamp above Some(900)"]);
}

#[test]
fn a_write_that_is_stamped_again_goes_to_no_replica_that_went_down_since() {
    let mut harness = sent(Level::Quorum);
    harness.has_newer(0, 900);
    harness.has_newer(1, 900);
    harness.live.down.insert(harness.replicas[2]);
    assert_eq!(harness.stamp(Ok(901)), SENT_AGAIN[..2]);
}

#[test]
fn a_write_that_gets_no_new_version_in_time_is_never_acknowledged() {
    for is_late in [false, true] {
        let mut harness = sent(Level::Quorum);
        harness.ack(0);
        harness.has_newer(1, 900);
        harness.has_newer(2, 900);
        let lines = if is_late { harness.wait_ms(2_010) } else { harness.stamp(Err(Refusal::LogFailed)) };
        assert_eq!(lines, ["indeterminate 1 of 2 as Some(5)"]);
        assert_eq!(harness.stamp(Ok(901)), NOTHING);
        assert!(harness.is_idle());
    }
}

#[test]
fn a_retry_keeps_its_version_and_is_marked_as_superseded_even_without_a_requested_receipt() {
    let mut harness = Harness::new(KeyspacePolicy::default());
    harness.want_receipt = false;
    harness.retry(5, Level::Quorum);
    harness.has_newer(0, 900);
    assert_eq!(harness.has_newer(1, 900), NOTHING);
    assert_eq!(harness.ack(2), ["written 3 of 2 as 5"]);
    assert!(harness.receipt.as_ref().unwrap().is_superseded());
    assert!(harness.is_idle());
}

#[test]
fn at_linearizable_a_newer_version_is_that_of_a_concurrent_write() {
    let mut harness = sent(Level::Linearizable);
    harness.has_newer(0, 900);
    assert_eq!(harness.ack(1), ["written 2 of 2 as 5"]);
    assert!(!harness.receipt.unwrap().is_superseded());
}
