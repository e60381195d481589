//! Pages of a partition.

use bytes::Bytes;
use quorate_coordinator::KeyspacePolicy;
use quorate_types::{Level, Record, Refusal};
use quorate_wire::PageResult;

use crate::harness::{Harness, at, put};

fn harness() -> Harness {
    Harness::new(KeyspacePolicy::default())
}

/// Keys in the order of the ring, each with a record.
fn shown(harness: &Harness, entries: &[(&'static str, Record)], end: End) -> PageResult {
    let mut entries: Vec<_> =
        entries.iter().map(|(key, r)| (Bytes::from_static(key.as_bytes()), r.clone())).collect();
    entries.sort_by_key(|(key, _)| (harness.ring.token(key), key.clone()));
    PageResult::Page { entries, done: end == End::Done }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Done,
    More,
}

#[test]
fn a_page_is_the_newest_of_what_as_many_replicas_as_the_level_needs_show() {
    let mut harness = harness();
    assert_eq!(harness.page(Level::Quorum, 10), ["page r0 limit 10", "page r1 limit 10"]);
    let first = shown(&harness, &[("a", put(1, "old")), ("b", put(5, "b"))], End::Done);
    let second = shown(
        &harness,
        &[("a", put(2, "new")), ("c", Record::tombstone(at(9))), ("b", put(5, "b"))],
        End::Done,
    );
    assert_eq!(harness.shows(0, first), [""; 0]);
    let lines = harness.shows(1, second);
    let order = harness.ring.token(b"a") < harness.ring.token(b"b");
    let wanted = if order { "page [new@2, b@5] next false" } else { "page [b@5, new@2] next false" };
    assert_eq!(lines, [wanted]);
    assert!(harness.is_idle());
}

#[test]
fn a_page_ends_where_the_first_replica_that_has_more_ended() {
    let mut harness = harness();
    harness.page(Level::Two, 2);
    let keys = ["a", "b", "c", "d"];
    let mut ordered = keys.to_vec();
    ordered.sort_by_key(|key| harness.ring.token(key.as_bytes()));
    let short = shown(&harness, &[(ordered[0], put(1, "1"))], End::More);
    let long = shown(&harness, &[(ordered[0], put(1, "1")), (ordered[1], put(2, "2"))], End::Done);
    harness.shows(0, short);
    assert_eq!(harness.shows(1, long), ["page [1@1] next true"]);
}

#[test]
fn a_replica_that_refuses_dies_or_shows_nothing_to_go_on_from_is_replaced() {
    let mut harness = harness();
    harness.page(Level::One, 5);
    assert_eq!(harness.shows(0, PageResult::Refused(Refusal::NotReplica)), ["page r1 limit 5"]);
    assert_eq!(harness.shows(1, PageResult::Page { entries: vec![], done: false }), ["page r2 limit 5"]);
    assert_eq!(harness.dies(2), ["timed out: 0 of 1"]);
    assert!(harness.is_idle());
}

#[test]
fn pages_are_unavailable_rejected_and_timed_out_as_reads_are() {
    assert_eq!(harness().down(0).page(Level::All, 5), ["unavailable: 2 of 3 alive"]);
    let mut harness = self::harness();
    harness.page(Level::All, 5);
    harness.shows(0, PageResult::Page { entries: vec![], done: true });
    assert_eq!(harness.shows(0, PageResult::Page { entries: vec![], done: true }), [""; 0]);
    assert_eq!(harness.wait_ms(2_010), ["timed out: 1 of 3"]);
    let mut harness = self::harness();
    harness.page(Level::One, 5);
    harness.shows(0, PageResult::Refused(Refusal::UnknownKeyspace));
    harness.shows(1, PageResult::Refused(Refusal::UnknownKeyspace));
    let rejected = format!("rejected: {}", Refusal::UnknownKeyspace);
    assert_eq!(harness.shows(2, PageResult::Refused(Refusal::UnknownKeyspace)), [rejected]);
    assert!(harness.is_idle());
}
