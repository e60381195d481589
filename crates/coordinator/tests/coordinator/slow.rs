//! Slow requests: reported once, before their answer, with their target and the replicas that they waited for.

use std::time::Duration;

use quorate_coordinator::{CoordinatorConfig, Head, KeyspacePolicy, Origin, Owner, Tag};
use quorate_types::{Level, Mono};
use quorate_wire::PageResult;

use crate::harness::{Harness, Seat, put};

fn slow_after_100_ms(config: &mut CoordinatorConfig) {
    config.slow_after = Some(Duration::from_millis(100));
    config.hedge.extra_percent_max = 0;
}

fn harness() -> Harness {
    let mut harness = Harness::with(KeyspacePolicy::default(), Seat::Outside, slow_after_100_ms).measured();
    harness.want_receipt = false;
    harness
}

#[test]
fn a_write_that_took_long_is_reported_with_a_receipt_that_it_did_not_ask_for() {
    let mut harness = harness();
    harness.put(Level::Quorum);
    harness.wait_ms(1);
    harness.ack(2);
    harness.wait_ms(99);
    let done = harness.ack(0);
    let slow = "slow key, asked after 0 ms; answered r2 1000us; answered r0 100000us; silent r1";
    assert_eq!(done, [slow, "written 2 of 2 as 5"]);
    assert_eq!(harness.receipt, None);
}

#[test]
fn a_read_that_took_long_is_reported_too_and_a_quick_one_is_not() {
    for (waited_ms, lines) in [(0, None), (150, Some("slow key, asked after 0 ms; answered r0 150000us"))] {
        let mut harness = harness();
        harness.get(Level::One);
        harness.wait_ms(waited_ms);
        let done = harness.holds(0, &put(5, "v"));
        assert_eq!(done[..done.len() - 1], Vec::from_iter(lines), "{waited_ms} ms");
        assert_eq!(harness.receipt, None);
    }
}

/// It came to another shard, and waited there and in this one's queue.
#[test]
fn what_a_request_waited_before_it_was_begun_counts_and_is_told_apart() {
    let mut harness = harness();
    harness.wait_ms(1_000);
    let came = Mono(harness.now.mono.0 - 95_000_000);
    let read = harness.head(Level::One);
    let origin = Origin { tag: Tag::new(came, 0xff), ..read.origin() };
    harness.start_read(Head { owner: Owner::Client(origin), ..read });
    harness.wait_ms(5);
    let done = harness.holds(0, &put(5, "v"));
    assert_eq!(done[0], "slow key, asked after 95 ms; answered r0 5000us");
}

#[test]
fn a_page_that_took_long_is_reported_with_its_partition_and_where_it_begins() {
    let mut harness = harness();
    harness.page(Level::Two, 10);
    harness.wait_ms(40);
    harness.shows(1, PageResult::Page { entries: Vec::new(), done: true });
    harness.wait_ms(60);
    let done = harness.shows(0, PageResult::Page { entries: Vec::new(), done: true });
    assert_eq!(done[0], "slow page First, asked after 0 ms; answered r1 40000us; answered r0 100000us");
    assert_eq!(done.len(), 2, "{done:?}");
}

#[test]
fn an_explain_that_waited_for_a_silent_replica_is_reported_with_its_key_and_who_was_not_silent() {
    let mut harness = harness();
    harness.explain();
    harness.wait_ms(1);
    harness.holds_nothing(2);
    harness.holds_nothing(1);
    let done = harness.wait_ms(500);
    assert_eq!(done[0], "slow key, asked after 0 ms; answered r2 1000us; answered r1 1000us; silent r0");
    assert_eq!(done.len(), 2, "{done:?}");
}

#[test]
fn a_linearizable_write_is_reported_with_both_of_its_phases_though_neither_was_slow_by_itself() {
    let mut harness = harness();
    harness.put_unstamped("v");
    harness.holds_nothing(0);
    harness.wait_ms(60);
    harness.holds_nothing(2);
    harness.stamp(Ok(7));
    harness.wait_ms(40);
    harness.ack(1);
    let done = harness.ack(0);
    let queried = "queried r0 0us; queried r2 60000us";
    let answered = "answered r0 40000us; answered r1 40000us";
    assert_eq!(done[0], format!("slow key, asked after 60 ms; {queried}; {answered}; silent r2"));
    assert_eq!(harness.receipt, None);
    assert_eq!(done.len(), 2, "{done:?}");
}

#[test]
fn a_linearizable_write_that_found_no_majority_is_reported_with_who_was_queried() {
    let mut harness = harness();
    harness.put_unstamped("v");
    harness.wait_ms(3);
    harness.holds_nothing(1);
    let done = harness.wait_ms(2_000);
    assert_eq!(done[0], "slow key, asked after 0 ms; queried r1 3000us; silent r0; silent r2");
    assert_eq!(done.len(), 2, "{done:?}");
}

#[test]
fn one_that_timed_out_names_those_that_were_asked_and_silent_and_not_those_that_were_not_asked() {
    let mut harness = harness();
    harness.get(Level::One);
    let done = harness.wait_ms(2_010);
    let slow = done.iter().find(|lines| lines.starts_with("slow")).expect("it is slow");
    assert_eq!(slow, "slow key, asked after 0 ms; silent r0");
    harness.put(Level::Quorum);
    harness.ack(1);
    let done = harness.wait_ms(2_010);
    let slow = done.iter().find(|lines| lines.starts_with("slow")).expect("it is slow");
    assert_eq!(
        slow,
        "slow key, asked after 0 ms; answered r1 0us; hinted r0; hinted r2; silent r0; silent r2"
    );
}

#[test]
fn nothing_is_reported_unless_it_is_asked_for() {
    let mut harness = Harness::new(KeyspacePolicy::default());
    harness.put(Level::One);
    harness.wait_ms(1_900);
    assert_eq!(harness.ack(0), ["written 1 of 1 as 5"]);
}
