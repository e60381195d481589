//! Random clusters, faults and requests: all invariants hold with every seed.
//!
//! `CHAOS_SEED=17 cargo test -p quorate-sim --test sim chaos` runs one seed, `CHAOS_SEEDS=500` that many, from
//! `CHAOS_FROM=1000` on. `CHAOS_FIRST=1` stops at the first failure, `CHAOS_MS=100000` sets the duration of each run.

use std::env;

use quorate_sim::plan::{Plan, Shape};
use quorate_sim::run::run;
use quorate_sim::sweep::Sweep;

/// Seeds of every test run.
const SEEDS: u64 = 70;

fn number(name: &str) -> Option<u64> {
    env::var(name).ok().map(|text| text.parse().expect("a number"))
}

#[test]
fn whatever_fails_nothing_acknowledged_is_lost_and_every_promise_of_the_levels_holds() {
    let one = number("CHAOS_SEED");
    let from = one.or(number("CHAOS_FROM")).unwrap_or(1);
    let count = if one.is_some() { 1 } else { number("CHAOS_SEEDS").unwrap_or(SEEDS) };
    let shape = Shape { run_ms: number("CHAOS_MS").unwrap_or(9_000), ..Shape::default() };
    let mut sweep = Sweep::default();
    for seed in from..from + count {
        let report = run(&Plan::draw(seed, shape));
        sweep.add(&report);
        if !report.is_well() {
            eprintln!("{}again: CHAOS_SEED={seed} cargo test -p quorate-sim --test sim chaos", report.text);
            if number("CHAOS_FIRST").is_some() {
                break;
            }
        }
    }
    if one.is_none() {
        eprintln!("{sweep:#?}");
    }
    assert!(sweep.bad.is_empty(), "{} of {count} seeds: {:?}", sweep.bad.len(), sweep.bad);
    assert!(sweep.undecided.is_empty(), "undecided: {:?}", sweep.undecided);
    if one.is_none() && count >= SEEDS {
        let missing: Vec<_> = sweep.never_fired().filter(|name| !RARE.contains(name)).collect();
        assert!(missing.is_empty(), "never happened: {missing:?}");
    }
}

/// Events that so few seeds may miss, or that no plan reaches. `kvctl sim run --seeds` reports each.
const RARE: &[&str] = &[
    "disk rotten under a running replica",
    "member declared lost",
    "hints_dropped",
    "hints_expired",
    "limit_peer_bytes",
    "stragglers_cut",
    "background_skipped",
    "reads_first",
    "peer_batches_too_old",
    "requests_rejected",
];
