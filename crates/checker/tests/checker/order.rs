//! Written histories of one key with three replicas, in which versions say nothing about the order of writes.

use quorate_checker::history::{
    Absent, Complete, Event, Invoke, KeyName, NodeEvent, NodeEventKind, Outcome, PlacementEvent, Request,
    StoredRecord, Value,
};
use quorate_checker::{Invariant, Ruling, check};
use quorate_types::Level::{self, All, One, Quorum};
use quorate_types::{Key, Timestamp, Version};

use crate::model::{N, header, node};
use crate::{history, verdict};

fn key() -> Key {
    Key::new(&b"k"[..]).unwrap()
}

fn version(number: u64) -> Version {
    Version::new(Timestamp::from_parts(number, 0), node(0))
}

/// An operation whose id is the time of its beginning.
fn operation((begun, ended): (u64, u64), level: Level, ask: Request, outcome: Outcome) -> Vec<Event> {
    let (id, client, session, keyspace, coordinator, retry_of) = (begun, 1, None, None, None, None);
    let invoke = Invoke { at_ns: begun, id, client, session, keyspace, level, coordinator, retry_of, ask };
    vec![Event::Invoke(invoke), Event::Complete(Complete { at_ns: ended, id, coordinator, outcome })]
}

fn written(level: Level, number: u64) -> Outcome {
    let required = level.required(N).unwrap() as u8;
    Outcome::Written { version: version(number), expires_at_ms: None, acked: required, required }
}

fn put_of(value: &str) -> Request {
    Request::Put { key: key(), value: Value::of(value.as_bytes()), expires: false }
}

fn put(times: (u64, u64), level: Level, value: &str, number: u64) -> Vec<Event> {
    operation(times, level, put_of(value), written(level, number))
}

fn delete(times: (u64, u64), number: u64) -> Vec<Event> {
    operation(times, Quorum, Request::Delete { key: key() }, written(Quorum, number))
}

fn indeterminate(times: (u64, u64), ask: Request) -> Vec<Event> {
    operation(times, Quorum, ask, Outcome::Indeterminate { acked: 1, required: 2, version: None })
}

fn get(times: (u64, u64), level: Level, value: &str, number: u64) -> Vec<Event> {
    let (version, value) = (version(number), Some(Value::of(value.as_bytes())));
    let record = StoredRecord { version, value, expiry_version: None, expires_at_ms: None };
    operation(times, level, Request::Get { key: key() }, Outcome::Found(record))
}

fn get_tombstone(times: (u64, u64), number: u64) -> Vec<Event> {
    operation(times, Quorum, Request::Get { key: key() }, Outcome::Deleted { version: version(number) })
}

fn events(operations: &[Vec<Event>]) -> Vec<Event> {
    let mut events = operations.concat();
    events.sort_by_key(Event::at_ns);
    events
}

fn is_violated(operations: &[Vec<Event>]) -> bool {
    verdict(&check(&history(&header(), &events(operations))), Invariant::Order).ruling == Ruling::Violated
}

#[test]
fn an_earlier_put_with_a_larger_version_must_lose_if_all_levels_overlap() {
    for (first, second, read, expected) in [
        (Quorum, Quorum, Quorum, true),
        (One, All, One, true),
        (All, One, All, true),
        (One, Quorum, All, false),
        (Quorum, Quorum, One, false),
    ] {
        let all = [put((1, 2), first, "a", 9), put((3, 4), second, "b", 8), get((5, 6), read, "a", 9)];
        assert_eq!(is_violated(&all), expected, "{first}, {second}, {read}");
    }
}

#[test]
fn a_put_or_read_that_touches_another_is_concurrent_with_it() {
    let (a, b) = (|ended| put((1, ended), Quorum, "a", 9), |ended| put((3, ended), Quorum, "b", 8));
    assert!(!is_violated(&[a(3), b(4), get((5, 6), Quorum, "a", 9)]));
    assert!(!is_violated(&[a(2), b(5), get((5, 6), Quorum, "a", 9)]));
}

#[test]
fn a_later_deletion_wins_over_a_put_and_a_later_put_over_a_deletion() {
    assert!(is_violated(&[put((1, 2), Quorum, "a", 9), delete((3, 4), 8), get((5, 6), Quorum, "a", 9)]));
    assert!(is_violated(&[delete((1, 2), 9), put((3, 4), Quorum, "a", 8), get_tombstone((5, 6), 9)]));
    assert!(!is_violated(&[put((1, 2), Quorum, "a", 8), delete((3, 4), 9), get_tombstone((5, 6), 9)]));
}

#[test]
fn a_tombstone_of_an_unknown_version_needs_a_deletion_that_is_not_replaced() {
    let after = |deletion| [deletion, put((3, 4), Quorum, "a", 8), get_tombstone((5, 6), 20)];
    assert!(is_violated(&after(delete((1, 2), 7))));
    assert!(!is_violated(&after(delete((1, 3), 7))));
    assert!(!is_violated(&after(indeterminate((1, 2), Request::Delete { key: key() }))));
}

#[test]
fn a_range_may_leave_a_key_out_only_if_a_deletion_explains_it_or_the_levels_do_not_overlap() {
    let range = |level| {
        let page = Outcome::Scanned { entries: Vec::new(), absent: vec![Absent(key())] };
        operation((5, 8), level, Request::Scan {}, page)
    };
    let written = put((3, 4), Quorum, "a", 8);
    assert!(is_violated(&[written.clone(), range(Quorum)]));
    assert!(!is_violated(&[written.clone(), range(One)]));
    assert!(is_violated(&[delete((1, 2), 7), written.clone(), range(Quorum)]));
    assert!(!is_violated(&[written.clone(), range(Quorum), delete((7, 9), 9)]));
    assert!(is_violated(&[written, range(Quorum), delete((9, 10), 9)]));
}

#[test]
fn a_put_after_a_truncation_wins() {
    let truncation = operation((1, 2), Quorum, Request::Truncate {}, written(Quorum, 9));
    assert!(is_violated(&[truncation, put((3, 4), Quorum, "a", 8), get_tombstone((5, 6), 9)]));
}

#[test]
fn a_round_may_erase_only_a_put_below_a_majority() {
    let with = |level| [put((1, 2), All, "a", 7), put((3, 4), level, "b", 8), get((5, 6), All, "a", 9)];
    assert!(!is_violated(&with(One)));
    assert!(is_violated(&with(Quorum)));
}

#[test]
fn stand_ins_and_a_lost_disk_give_no_order() {
    let with = |event| {
        [vec![event], put((2, 3), Quorum, "a", 9), put((5, 6), Quorum, "b", 8), get((7, 8), Quorum, "a", 9)]
    };
    let wipe = |at_ns| Event::Node(NodeEvent { at_ns, node: node(0), what: NodeEventKind::Wipe });
    assert_eq!([1, 4, 9].map(|at_ns| is_violated(&with(wipe(at_ns)))), [true, false, true]);
    assert!(!is_violated(&with(Event::Placement(PlacementEvent {
        at_ns: 1,
        keyspace: None,
        n: 3,
        sloppy: true
    }))));
}

#[test]
fn a_value_may_be_read_twice_around_another_only_before_it_has_its_last_version() {
    let around = |first_put, first_read| {
        let other = [put((4, 5), Quorum, "b", 8), get((6, 7), Quorum, "b", 8), get((11, 12), Quorum, "a", 9)];
        is_violated(&[&[first_put, get((2, 3), Quorum, "a", first_read)][..], &other].concat())
    };
    assert!(!around(put((1, 10), Quorum, "a", 9), 7), "it had a second phase");
    assert!(!around(indeterminate((1, 10), put_of("a")), 9), "it is never acknowledged");
    assert!(around(put((1, 10), Quorum, "a", 9), 9));
}

#[test]
fn two_concurrent_puts_have_one_order_for_all_later_reads() {
    let puts = [put((1, 4), Quorum, "a", 7), put((2, 3), Quorum, "b", 8)];
    let reads = [get((5, 6), Quorum, "a", 7), get((7, 8), Quorum, "b", 8)];
    assert!(is_violated(&[&puts[..], &reads].concat()));
    assert!(!is_violated(&[&puts[..], &reads[..1]].concat()));
}

#[test]
fn only_a_round_gives_a_value_a_later_version_and_it_invents_no_value() {
    let ruling = |value, ballot: u64| {
        let all = [put((1, 2), Level::Two, "a", 7), get((3, 4), Level::Two, value, 9)];
        let mut history = history(&header(), &events(&all));
        history
            .set_ballots([(KeyName { keyspace: 0, key: key() }, [version(ballot).timestamp].into())].into());
        check(&history).ruling()
    };
    assert_eq!(
        [ruling("a", 9), ruling("a", 8), ruling("b", 9)],
        [Ruling::Holds, Ruling::Violated, Ruling::Violated]
    );
}
