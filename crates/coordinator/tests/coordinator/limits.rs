//! Limits: which requests are refused at once, and which older work ends early.

use quorate_coordinator::{KeyspacePolicy, ReadRepairPolicy};
use quorate_types::{Level, Limit};

use crate::harness::{Harness, Seat, put};

#[test]
fn above_requests_max_every_kind_of_request_is_refused_at_once_and_nothing_is_sent() {
    let mut harness =
        Harness::with(KeyspacePolicy::default(), Seat::Outside, |config| config.requests_max = 2);
    harness.put(Level::Quorum);
    harness.get(Level::Quorum);
    let refused = ["refused: overloaded: requests_max is exhausted"];
    assert_eq!(harness.put(Level::One), refused);
    assert_eq!(harness.get(Level::One), refused);
    assert_eq!(harness.page(Level::One, 1), refused);
    assert_eq!(harness.explain(), refused);
    assert_eq!(harness.coordinator.counters().refused_at_once, 4);
    harness.wait_ms(2_010);
    assert!(harness.is_idle());
    assert_eq!(harness.put(Level::One).len(), 3);
}

#[test]
fn above_request_bytes_max_a_write_is_refused_until_bytes_are_given_back() {
    let mut harness =
        Harness::with(KeyspacePolicy::default(), Seat::Outside, |config| config.request_bytes_max = 12);
    harness.put(Level::All);
    harness.put(Level::All);
    assert_eq!(harness.put(Level::All), ["refused: overloaded: request_bytes_max is exhausted"]);
    for replica in 0..3 {
        harness.ack(replica);
    }
    assert_eq!(harness.coordinator.in_flight().load.bytes, 5);
    assert_eq!(harness.put(Level::All).len(), 3);
}

#[test]
fn answered_writes_give_way_to_new_ones_by_taking_their_hints_early() {
    let mut harness =
        Harness::with(KeyspacePolicy::default(), Seat::Outside, |config| config.request_bytes_max = 12);
    harness.put(Level::Two);
    harness.ack(0);
    assert_eq!(harness.ack(1), ["written 2 of 2 as 5"]);
    harness.put(Level::All);
    assert_eq!(harness.put(Level::All)[0], "hint for r2 v5@5");
    assert_eq!(harness.coordinator.in_flight().writes, 2);
    assert_eq!(harness.coordinator.counters().hits[Limit::Stragglers], 1);
}

#[test]
fn above_stragglers_max_the_oldest_stops_waiting() {
    let mut harness =
        Harness::with(KeyspacePolicy::default(), Seat::Outside, |config| config.stragglers_max = 1);
    for _ in 0..3 {
        harness.put(Level::One);
        harness.ack(0);
    }
    assert_eq!(harness.coordinator.in_flight().stragglers, 2);
    assert_eq!(harness.coordinator.counters().hints_taken, 2);
    assert_eq!(harness.wait_ms(2_010).len(), 4);
    assert!(harness.is_idle());
}

#[test]
fn values_that_reads_hold_are_counted_and_given_back() {
    let policy = KeyspacePolicy { read_repair: ReadRepairPolicy::Off, ..KeyspacePolicy::default() };
    let mut harness = Harness::new(policy);
    harness.get(Level::Two);
    harness.holds(0, &put(5, "hello"));
    assert_eq!(harness.coordinator.in_flight().load.bytes, 3 + 5);
    harness.holds(1, &put(6, "hi"));
    assert!(harness.is_idle());
}
