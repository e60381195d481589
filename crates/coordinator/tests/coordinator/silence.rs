//! Replicas that have stopped answering, but are not yet declared down. No test has a hedging budget unless it says so.

use quorate_coordinator::KeyspacePolicy;
use quorate_types::Level;
use quorate_wire::PageResult;

use crate::harness::{Harness, Seat, put};

const NOTHING: [&str; 0] = [];

fn harness() -> Harness {
    Harness::new(KeyspacePolicy::default())
}

fn empty_page() -> PageResult {
    PageResult::Page { entries: Vec::new(), done: true }
}

/// A read has found replica 0 silent, and is answered by the others.
fn after_silence(mut harness: Harness) -> Harness {
    assert_eq!(harness.get(Level::Quorum), ["read r0 whole", "read r1 up to 4096"]);
    harness.holds(1, &put(5, "v"));
    assert_eq!(harness.wait_ms(39), NOTHING);
    assert_eq!(harness.wait_ms(4), ["read r2 whole"]);
    assert_eq!(harness.holds(2, &put(5, "v")), ["found v@5"]);
    harness
}

#[test]
fn a_silent_replica_is_replaced_and_then_asked_last_whether_it_was_measured_or_not() {
    for harness in [harness(), harness().measured()] {
        let mut harness = after_silence(harness);
        assert_eq!(harness.get(Level::Quorum), ["read r1 whole", "read r2 up to 4096"]);
        assert_eq!(harness.page(Level::Quorum, 5), ["page r1 limit 5", "page r2 limit 5"]);
        assert_eq!(harness.get(Level::All), ["read r1 whole", "read r2 up to 4096", "read r0 up to 4096"]);
    }
}

#[test]
fn a_silent_replica_is_asked_first_again_after_its_answer_its_return_or_five_seconds() {
    let ends: [fn(&mut Harness); 3] = [
        |harness| drop(harness.holds(0, &put(5, "v"))),
        |harness| {
            harness.dies(0);
            harness.live.down.clear();
        },
        |harness| drop(harness.wait_ms(5_000)),
    ];
    for end in ends {
        let mut harness = after_silence(harness().measured());
        end(&mut harness);
        assert_eq!(harness.get(Level::One), ["read r0 whole"]);
    }
}

#[test]
fn a_replica_that_answers_other_reads_is_slow_and_not_silent() {
    let mut harness = harness().measured();
    harness.get(Level::One);
    for _ in 0..5 {
        assert_eq!(harness.wait_ms(30), NOTHING);
        harness.get(Level::One);
        harness.holds(0, &put(5, "v"));
    }
    assert_eq!(harness.wait_ms(43), ["read r1 whole"]);
}

#[test]
fn a_replica_that_falls_silent_before_its_repair_or_before_its_value_is_fetched_is_replaced() {
    let mut harness = harness();
    harness.get(Level::Quorum);
    harness.holds(0, &put(3, "old"));
    assert_eq!(harness.holds(1, &put(9, "new")), ["repair r0 new@9"]);
    assert_eq!(harness.wait_ms(43), ["repair r2 new@9"]);
    assert_eq!(harness.ack(2), ["found new@9"]);

    let (mut harness, large) = (self::harness(), |time| put(time, &"x".repeat(5_000)));
    harness.get(Level::Quorum);
    harness.holds(0, &large(5));
    assert_eq!(harness.holds_digest(1, &large(6)), ["read r1 whole"]);
    assert_eq!(harness.wait_ms(43), ["read r2 up to 4096"]);
    assert_eq!(harness.holds_digest(2, &large(5)), ["found xxxxxxxx@5"]);
}

#[test]
fn a_page_replaces_a_silent_replica() {
    let mut harness = harness();
    harness.page(Level::Quorum, 5);
    harness.shows(1, empty_page());
    assert_eq!(harness.wait_ms(39), NOTHING);
    assert_eq!(harness.wait_ms(4), ["page r2 limit 5"]);
    assert_eq!(harness.shows(2, empty_page()), ["page [] next false"]);
    assert_eq!(harness.page(Level::Quorum, 5), ["page r1 limit 5", "page r2 limit 5"]);
    assert_eq!(harness.get(Level::One), ["read r1 whole"]);
}

#[test]
fn over_long_links_only_the_first_read_and_the_first_page_ask_more_replicas() {
    let (mut reads, mut pages) = (harness(), harness());
    for _ in 0..50 {
        reads.get(Level::Quorum);
        pages.page(Level::Quorum, 5);
        reads.wait_ms(250);
        pages.wait_ms(250);
        for replica in 0..3 {
            reads.holds(replica, &put(5, "v"));
            pages.shows(replica, empty_page());
        }
    }
    assert_eq!([reads, pages].map(|harness| harness.coordinator.counters().reads_hedged), [1, 1]);
}

#[test]
fn a_distant_replica_that_was_replaced_is_measured_by_its_late_answer() {
    let mut harness = after_silence(harness());
    harness.wait_ms(200);
    harness.holds(0, &put(5, "v"));
    assert_eq!(harness.get(Level::Quorum), ["read r1 whole", "read r2 up to 4096"]);
}

#[test]
fn with_hedging_off_a_silent_replica_is_not_replaced_but_asked_last() {
    let policy = KeyspacePolicy::default();
    let mut harness = Harness::with(policy, Seat::Outside, |config| config.hedge.extra_percent_max = 0);
    harness.get(Level::One);
    harness.page(Level::One, 5);
    assert_eq!(harness.wait_ms(1_000), NOTHING);
    assert_eq!(harness.get(Level::One), ["read r1 whole"]);
}
