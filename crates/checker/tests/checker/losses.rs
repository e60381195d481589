//! A lost disk only excuses later reads of keys that it held, and a changed keyspace only what it no longer promises.

use quorate_checker::history::{
    Complete, CopyEvent, CopyTime, Event, Invoke, KeyName, NodeEvent, NodeEventKind, Outcome, PlacementEvent,
    Request, StoredRecord, Value,
};
use quorate_checker::{Invariant, Ruling, check};
use quorate_types::{Key, Level, NodeId, Timestamp, Version};

use crate::model::{N, header, node};
use crate::{history, verdict};

pub fn key() -> Key {
    Key::new(&b"k"[..]).unwrap()
}

pub fn version(number: u64) -> Version {
    Version::new(Timestamp::from_parts(number, 0), node(0))
}

/// The value that put number `number` writes.
fn held(number: u64) -> StoredRecord {
    StoredRecord {
        version: version(number),
        value: Some(Value::of(format!("v{number}").as_bytes())),
        expires_at_ms: None,
        expiry_version: None,
    }
}

pub fn asked(at_ns: u64, id: u64, level: Level, ask: Request) -> Event {
    let (client, session, keyspace, coordinator, retry_of) = (1, None, None, None, None);
    Event::Invoke(Invoke { at_ns, id, client, session, keyspace, level, coordinator, retry_of, ask })
}

pub fn answered(at_ns: u64, id: u64, outcome: Outcome) -> Event {
    Event::Complete(Complete { at_ns, id, coordinator: None, outcome })
}

/// A put from `at` to `at + 1`, acknowledged.
pub fn put(at: u64, id: u64, level: Level) -> [Event; 2] {
    let value = held(id).value.unwrap();
    let required = level.required(N).unwrap() as u8;
    let written = Outcome::Written { version: version(id), expires_at_ms: None, acked: required, required };
    let ask = Request::Put { key: key(), value, expires: false };
    [asked(at, id, level, ask), answered(at + 1, id, written)]
}

/// A get from `at` to `at + 1` that finds what put number `shows` wrote.
pub fn get(at: u64, id: u64, level: Level, shows: u64) -> [Event; 2] {
    [asked(at, id, level, Request::Get { key: key() }), answered(at + 1, id, Outcome::Found(held(shows)))]
}

/// Seed 11600100187 with 256 partitions.
#[test]
fn a_round_may_remove_an_unacknowledged_put_only_if_no_acknowledged_value_is_left() {
    const LATER_NS: u64 = 10_000_000_000;
    let copy = |at_ns, record| {
        Event::Copy(CopyEvent {
            at_ns,
            node: node(0),
            keyspace: None,
            key: key(),
            record,
            moment: CopyTime::Underway,
        })
    };
    let [unanswered, _] = put(3, 2, Level::Quorum);
    let copies = [copy(5, Some(held(2))), copy(LATER_NS, None)];
    let judge = |first: &[Event], round: u64| {
        let mut history = history(&header(), &[first, std::slice::from_ref(&unanswered), &copies].concat());
        history
            .set_ballots([(KeyName { keyspace: 0, key: key() }, [version(round).timestamp].into())].into());
        verdict(&check(&history), Invariant::ReplicaVersions).ruling
    };
    let value = put(1, 1, Level::Quorum);
    let deletion = [asked(1, 1, Level::Quorum, Request::Delete { key: key() }), value[1].clone()];
    assert_eq!(judge(&deletion, 3), Ruling::Holds);
    assert_eq!(judge(&deletion, 1), Ruling::Violated, "no round follows the put");
    assert_eq!(judge(&value, 3), Ruling::Violated, "the round would have found that value");
}

fn wiped(at_ns: u64, k: usize) -> [Event; 1] {
    [Event::Node(NodeEvent { at_ns, node: node(k), what: NodeEventKind::Wipe })]
}

/// The final copies of the key, on nodes 0 up to `N` only.
fn finals(at_ns: u64, number: u64) -> Vec<Event> {
    let copy = |node: NodeId| {
        let (keyspace, record, time) = (None, Some(held(number)), CopyTime::Final);
        Event::Copy(CopyEvent { at_ns, node, keyspace, key: key(), record, moment: time })
    };
    (0..N).map(|k| copy(node(k))).collect()
}

fn ruling(invariant: Invariant, events: &[&[Event]]) -> Ruling {
    verdict(&check(&history(&header(), &events.concat())), invariant).ruling
}

#[test]
fn a_lost_disk_of_a_node_that_is_known_not_to_be_a_replica_excuses_nothing() {
    let two = Level::Two;
    let (first, second, stale) = (put(1, 1, two), put(3, 2, two), get(7, 3, two, 1));
    let phases = |k| -> [Vec<Event>; 5] {
        [first.to_vec(), second.to_vec(), wiped(5, k).to_vec(), stale.to_vec(), finals(9, 2)]
    };
    let judged = |k, parts: usize| {
        let phases = phases(k);
        let events: Vec<&[Event]> = phases[..parts].iter().map(Vec::as_slice).collect();
        (ruling(Invariant::Linearizability, &events), ruling(Invariant::Freshness, &events))
    };
    assert_eq!(judged(N, 5), (Ruling::Violated, Ruling::Violated), "it was no replica");
    assert_eq!(judged(0, 5), (Ruling::Holds, Ruling::Holds), "it was one");
    assert_eq!(judged(N, 4), (Ruling::Holds, Ruling::Holds), "nobody looked whose replicas are whose");
}

#[test]
fn a_key_is_judged_as_a_register_up_to_the_first_loss() {
    let two = Level::Two;
    let (first, second) = (put(1, 1, two), put(3, 2, two));
    let before = [&first[..], &second, &get(5, 3, two, 1), &wiped(7, 0)];
    assert_eq!(ruling(Invariant::Linearizability, &before), Ruling::Violated);
    let behind = [&first[..], &second, &wiped(5, 0), &get(7, 3, two, 1)];
    assert_eq!(ruling(Invariant::Linearizability, &behind), Ruling::Holds);
    let across = [&first[..], &second, &asked_and_lost(), &get(9, 4, two, 2)];
    assert_eq!(ruling(Invariant::Linearizability, &across), Ruling::Holds, "it ended behind the loss");
}

/// A get that was under way when a disk was lost.
fn asked_and_lost() -> Vec<Event> {
    let [asked, _] = get(5, 3, Level::Two, 1);
    [&[asked][..], &wiped(6, 0), &[answered(7, 3, Outcome::Found(held(1)))]].concat()
}

#[test]
fn disks_that_were_lost_after_a_read_do_not_excuse_what_it_missed() {
    let (first, second) = (put(1, 1, Level::Quorum), put(3, 2, Level::Quorum));
    let before = [&first[..], &second, &get(5, 3, Level::Quorum, 1), &wiped(7, 0), &wiped(8, 1)];
    assert_eq!(ruling(Invariant::Durability, &before), Ruling::Violated);
    let behind = [&first[..], &second, &wiped(5, 0), &wiped(6, 1), &get(7, 3, Level::Quorum, 1)];
    assert_ne!(ruling(Invariant::Durability, &behind), Ruling::Violated);
}

#[test]
fn a_deleted_value_may_be_back_in_the_end_only_if_all_disks_with_the_deletion_may_be_lost() {
    let [_, written] = put(5, 2, Level::Quorum);
    let delete = [asked(5, 2, Level::Quorum, Request::Delete { key: key() }), written];
    let (first, end) = (put(1, 1, Level::Quorum), finals(9, 1));
    let one_after = [&first[..], &wiped(3, 0), &delete, &wiped(7, 1), &end];
    assert_eq!(ruling(Invariant::Resurrection, &one_after), Ruling::Violated);
    let two_after = [&first[..], &delete, &wiped(7, 0), &wiped(8, 1), &end];
    assert_eq!(ruling(Invariant::Resurrection, &two_after), Ruling::Holds);
}

fn placed(at_ns: u64, n: u8) -> PlacementEvent {
    PlacementEvent { at_ns, keyspace: None, n, sloppy: false }
}

#[test]
fn while_n_changes_majorities_still_overlap_and_in_a_sloppy_keyspace_only_strict_levels() {
    let judged = |change: PlacementEvent, level| {
        let change = [Event::Placement(change)];
        ruling(Invariant::Freshness, &[&put(1, 1, level), &put(3, 2, level), &change, &get(7, 3, level, 1)])
    };
    assert_eq!(judged(placed(5, 3), Level::Two), Ruling::Violated);
    assert_ne!(judged(placed(5, 5), Level::Two), Ruling::Violated);
    assert_eq!(judged(placed(5, 5), Level::Quorum), Ruling::Violated);
    assert_ne!(judged(PlacementEvent { sloppy: true, ..placed(5, 3) }, Level::Quorum), Ruling::Violated);
    assert_eq!(judged(PlacementEvent { sloppy: true, ..placed(5, 3) }, Level::All), Ruling::Violated);
}

#[test]
fn a_write_to_stand_ins_must_reach_a_replica_in_the_end() {
    let sloppy = [Event::Placement(PlacementEvent { sloppy: true, ..placed(0, 3) })];
    let (first, second) = (put(1, 1, Level::Quorum), put(3, 2, Level::Quorum));
    assert_eq!(ruling(Invariant::Durability, &[&sloppy, &first, &second, &finals(9, 1)]), Ruling::Violated);
    assert_eq!(ruling(Invariant::Durability, &[&sloppy, &first, &second, &finals(9, 2)]), Ruling::Holds);
}
