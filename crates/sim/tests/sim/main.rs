//! Tests on simulated clusters.

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

mod alone;
mod backlogs;
mod changes;
mod chaos;
#[cfg(feature = "mutants")]
mod convicted;
mod determinism;
mod direct_reads;
mod disks;
mod growth;
mod interleavings;
mod inventories;
mod keyspaces;
mod large;
mod linearizable;
mod memory;
mod nodes;
mod one_source;
mod outages;
mod partitions;
mod pauses;
mod points;
mod programs;
mod quotas;
mod ranges;
mod recordings;
mod reports;
mod scans;
mod scenarios;
mod sequences;
mod serial_starts;
mod shipped;
mod slow;
mod slow_return;
mod testkit;
mod topology;
mod transactions;
#[cfg(target_os = "linux")]
mod tripwire;

#[cfg(not(target_os = "linux"))]
#[test]
#[ignore = "needs Linux: it replaces functions of the C library"]
fn tripwire() {
    panic!("it needs Linux");
}

/// A number from the environment.
fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// The size of a test: `full` in the release build, which `.ci/nightly` uses, and `short` otherwise.
fn size(short: u64, full: u64) -> u64 {
    if cfg!(debug_assertions) { short } else { full }
}
