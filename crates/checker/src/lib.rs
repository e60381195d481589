//! Checks recorded histories of a Quorate cluster for violations of its consistency guarantees.
//!
//! A [`history`] is what clients asked, what was answered, and what the replicas held, recorded from a simulated or a
//! real cluster as JSON Lines. [`check()`] looks for violations of each [`Invariant`] in it.
//!
//! ```
//! use quorate_checker::history::{Limits, read};
//! use quorate_checker::{Ruling, check};
//!
//! let lines = r#"{"history":{"version":1,"made_by":"an example","keyspaces":[{"name":"default","n":3}]}}
//! {"invoke":{"at_ns":10,"id":1,"client":1,"level":"QUORUM","ask":{"put":{"key":"a","value":"x"}}}}
//! {"complete":{"at_ns":20,"id":1,"outcome":{"written":{"version":"7.0@00000001","acked":2,"required":2}}}}
//! {"invoke":{"at_ns":30,"id":2,"client":2,"level":"QUORUM","ask":{"get":{"key":"a"}}}}
//! {"complete":{"at_ns":40,"id":2,"outcome":{"not_found":{}}}}
//! "#;
//! let history = read(lines.as_bytes(), Limits::default())?;
//! let report = check(&history);
//! assert_eq!(report.ruling(), Ruling::Violated);
//! assert!(report.text(&history).contains("freshness"));
//! # Ok::<(), quorate_checker::history::HistoryError>(())
//! ```
//!
//! Each invariant has a module with its definition and source. Most are checked key by key, the others on the whole
//! history.
//!
//! This crate is internal to Quorate: its API may change in any release. The format of histories is stable.
//!
//! # Guaranteed
//! - No false positives: a violation follows from the history and the promise alone. A write that was not refused may
//!   take effect at any later time or never; a lost disk takes its copies with it.
//! - What is not checked is reported, with the reason.
//! - The same history gives the same report.
//! - O(n log n) in the events of a key; memory O(events), within [`history::Limits`]. The one search that could take
//!   longer has a budget, [`SearchBudget`], and reports *undecided* when it is used up.
//!
//! # Not guaranteed
//! - That a bug is found: [`Report::weakness`] says what the history does not show.

#![forbid(unsafe_code)]

mod accounting;
pub mod atomic;
mod convergence;
mod durability;
mod freshness;
mod hints;
pub mod history;
mod linearizability;
mod losses;
mod order;
mod overlap;
mod phantoms;
mod queues;
mod quorums;
mod register;
mod replicas;
mod replies;
mod report;
mod restart;
mod resurrection;
mod scope;
mod search;
mod sessions;
mod sources;
mod stamps;
mod statistics;
mod table;
mod verdict;
mod zones;

pub use linearizability::SearchBudget;
pub use report::Report;
pub use search::{Decision, search};
pub use statistics::{Reads, Statistics, Writes};
pub use verdict::{Invariant, Ruling, Verdict, Violation};
pub use zones::{Action, RegisterOp, zones};

use history::History;
use losses::DiskLosses;
use quorums::Quorums;
use register::registers;
use stamps::Stamps;
use verdict::Findings;

/// Checks `history` for violations of every invariant.
///
/// O(n log n); memory: at most the size of the history, for one key at a time.
pub fn check(history: &History) -> Report {
    check_within(history, SearchBudget::default())
}

/// [`check()`] with another budget for the general search.
pub fn check_within(history: &History, mut budget: SearchBudget) -> Report {
    let losses = DiskLosses::of(history);
    let mut statistics = Statistics::of(history);
    let mut all_stamps = Stamps::default();
    let mut phantoms = Findings::new(Invariant::Phantoms);
    let mut stamps = Findings::new(Invariant::Stamps);
    let mut replicas = Findings::new(Invariant::ReplicaVersions);
    let mut durability = Findings::new(Invariant::Durability);
    let mut freshness = Findings::new(Invariant::Freshness);
    let mut monotonic = Findings::new(Invariant::MonotonicReads);
    let mut order = Findings::new(Invariant::Order);
    let mut linear = Findings::new(Invariant::Linearizability);
    let mut sessions = Findings::new(Invariant::Sessions);
    let mut resurrection = Findings::new(Invariant::Resurrection);
    let mut equal = Findings::new(Invariant::Convergence);
    convergence::check_buckets(&mut equal, history);
    for scopes in registers(history, &losses, &Quorums::of(history)) {
        let register = &scopes[0];
        statistics.add(register);
        phantoms::check(&mut phantoms, register);
        all_stamps.check(&mut stamps, register);
        replicas::check(&mut replicas, register);
        linearizability::check(&mut linear, register, &mut budget);
        sessions::check(&mut sessions, register);
        resurrection::check(&mut resurrection, register);
        convergence::check(&mut equal, register);
        for register in &scopes {
            durability::check(&mut durability, register);
            freshness::check(&mut freshness, register);
            freshness::check_monotonic_reads(&mut monotonic, register);
            order::check(&mut order, register);
        }
    }
    all_stamps.check_restarts(&mut stamps, history);
    let mut sometimes = Findings::new(Invariant::Sometimes);
    if !history.observed().sometimes.is_empty() {
        sometimes.note("checked over a sweep of runs, not over one");
    }
    let of_requests = [phantoms, stamps, replicas, durability, freshness, monotonic, order, linear, sessions];
    let by_key = of_requests.into_iter().chain([resurrection, equal]);
    let mut verdicts: Vec<Verdict> = by_key.map(Findings::verdict).collect();
    verdicts.extend([
        hints::check(history, &losses),
        replies::check(history),
        queues::check(history),
        restart::check(history, &losses),
        accounting::check(history),
        sometimes.verdict(),
    ]);
    Report { verdicts, figures: statistics }
}

/// The history of the key `name` as a table; `None` if there is no such key.
pub fn key_table(history: &History, name: &str) -> Option<String> {
    let key = (0..).zip(history.keys()).find(|(_, key)| key.key.to_string() == name)?.0;
    Some(table::table(history, key, &[]))
}
