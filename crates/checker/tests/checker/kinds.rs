//! Keyspaces that are not ordinary ones throughout.

use std::collections::BTreeSet;

use quorate_checker::history::{Event, KeyName, Outcome, Request};
use quorate_checker::{Invariant, Report, Ruling, check};
use quorate_types::{Level, TruncationMark};

use crate::history;
use crate::losses::{answered, asked, get, key, put, version};
use crate::model::header;

/// A get from `at` to `at + 1` that finds no value.
fn miss(at: u64, id: u64, level: Level, outcome: Outcome) -> [Event; 2] {
    [asked(at, id, level, Request::Get { key: key() }), answered(at + 1, id, outcome)]
}

/// The answer of a cache that has evicted all puts up to this number.
fn evicted(number: u64) -> Outcome {
    Outcome::NotFound { expired: Some(TruncationMark(version(number).timestamp).version()) }
}

fn violated_in(report: &Report) -> Vec<Invariant> {
    let verdicts = report.verdicts.iter().filter(|verdict| verdict.ruling == Ruling::Violated);
    verdicts.map(|verdict| verdict.invariant).collect()
}

fn violated(events: &[&[Event]]) -> Vec<Invariant> {
    violated_in(&check(&history(&header(), &events.concat())))
}

#[test]
fn an_eviction_is_no_violation_unless_the_keyspace_is_known_not_to_be_a_cache() {
    let two = Level::Two;
    let events = [&put(1, 1, two)[..], &miss(3, 2, two, evicted(1)), &put(5, 3, two), &get(7, 4, two, 3)];
    assert_eq!(violated(&events), []);
    let mut ordinary = history(&header(), &events.concat());
    ordinary.set_caches(BTreeSet::new());
    assert!(violated_in(&check(&ordinary)).contains(&Invariant::Phantoms));
}

#[test]
fn a_cache_misses_only_what_a_mark_covers_and_never_brings_it_back() {
    let two = Level::Two;
    let (written, gone) = (put(1, 2, two), miss(3, 3, two, evicted(2)));
    assert!(violated(&[&written, &miss(3, 3, two, evicted(1))]).contains(&Invariant::Freshness));
    assert_eq!(violated(&[&written, &gone, &get(5, 4, two, 2)]), [Invariant::MonotonicReads]);
    let deleted = Outcome::Deleted { version: TruncationMark(version(2).timestamp).version() };
    assert_eq!(violated(&[&written, &gone, &miss(5, 4, two, deleted)]), [Invariant::Phantoms]);
}

/// Seed 11390000441 with 256 partitions.
#[test]
fn only_in_a_cache_may_a_round_leave_a_deletion_of_a_key_that_was_never_written() {
    let deleted = miss(3, 2, Level::Two, Outcome::Deleted { version: version(2) });
    let violated_with_round = |events: &[&[Event]]| {
        let mut history = history(&header(), &events.concat());
        history.set_ballots([(KeyName { keyspace: 0, key: key() }, [version(2).timestamp].into())].into());
        violated_in(&check(&history))
    };
    assert_eq!(violated_with_round(&[&miss(1, 1, Level::Two, evicted(1)), &deleted]), []);
    assert_eq!(violated_with_round(&[&deleted]), [Invariant::Phantoms]);
}

#[test]
fn a_write_at_one_must_be_read_once_its_keyspace_is_serial() {
    let (written, nothing) = (put(1, 1, Level::One), Outcome::NotFound { expired: None });
    let serial = [Event::Serial { at_ns: 3, keyspace: "default".to_owned() }];
    let missed = miss(4, 2, Level::One, nothing.clone());
    assert_eq!(violated(&[&written, &missed]), []);
    assert!(violated(&[&written, &serial, &missed]).contains(&Invariant::Freshness));

    let delete = [asked(4, 2, Level::One, Request::Delete { key: key() }), answered(5, 2, nothing)];
    assert_eq!(violated(&[&serial, &delete]), []);
    assert!(violated(&[&written, &serial, &delete]).contains(&Invariant::Freshness));
}
