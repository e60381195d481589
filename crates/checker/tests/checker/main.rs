//! Tests of the checker: correct histories have no violations, and each planted violation is found.

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

mod agreement;
mod atomic;
mod datacenters;
mod format;
mod good;
mod kinds;
mod losses;
mod model;
mod order;
mod planted;
mod small;

use std::collections::BTreeMap;

use quorate_checker::history::{Event, Header, History, Limits};
use quorate_checker::{Invariant, Report, Ruling, Verdict, check};

/// The history of `events`, in a cluster without rounds.
fn history(header: &Header, events: &[Event]) -> History {
    let mut history = History::new(header.clone(), Limits::default());
    history.set_ballots(BTreeMap::new());
    for event in events {
        history.push(event.clone()).unwrap();
    }
    history
}

fn verdict(report: &Report, invariant: Invariant) -> &Verdict {
    report.verdicts.iter().find(|verdict| verdict.invariant == invariant).unwrap()
}

/// Fails with the report unless `invariant` is violated.
fn assert_violated(header: &Header, events: &[Event], invariant: Invariant, of: &str) {
    let history = history(header, events);
    let report = check(&history);
    let ruling = verdict(&report, invariant).ruling;
    assert_eq!(ruling, Ruling::Violated, "{of}: {invariant:?}\n{}", report.text(&history));
}
