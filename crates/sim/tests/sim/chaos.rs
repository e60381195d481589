//! Random clusters, faults and requests: all invariants hold with every seed.
//!
//! `CHAOS_SEED=17 cargo test --profile optimised --test sim chaos` runs one seed, `CHAOS_SEEDS=500` that many, from `CHAOS_FROM` on.
//! `CHAOS_WITH=serial,no-faults` forces features. `CHAOS_FIRST=1` stops at the first failure, and `CHAOS_MS=100000` sets the duration of
//! each run. `CHAOS_ALL_RULES=1` adds runs until each rule with conditions is judged.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use quorate_sim::plan::{Fault, Forced, Plan, Shape};
use quorate_sim::run::{Report, run};
use quorate_sim::sweep::Sweep;

use crate::number;

/// Seeds unless `CHAOS_SEEDS` is set, as it is by `.ci/run` and `.ci/nightly`.
const SEEDS: u64 = if all_tests::enabled!() { 6 } else { 1 };
/// The features in a plain `cargo test`. Without optimisation, it takes seconds to compare or move all partitions.
const PLAIN_FEATURES: &str = "crashes,no-repair,no-changes,no-lost-disks,no-returns,no-restore";
/// With so many seeds, every pair of features is judged, and every event happens that is not [`RARE`].
const SEEDS_FOR_ALL_EVENTS: u64 = 1_000;
/// Counters, each with its least share of another counter in percent.
const SHARES: [(&str, u64, &str); 3] = [
    // Other faults prevent these two in many runs.
    ("run with a purge by a majority", 40, "member set aside"),
    ("keyspace converted under load", 25, "conversion cancelled"),
    // The commits of an only copy have no first phase to skip.
    ("change_rounds_prepared", 25, "serial_commits"),
];

/// Features, and the rules that plans with them are likely to judge.
const FEATURES_FOR_RULES: &[(&str, &[&str])] = &[
    ("lasting,ordinary,serial", &["A1", "J8"]),
    ("calm,burst", &["B1", "B2", "B3", "B4", "B5"]),
    ("calm,datacenters,no-few-partitions", &["G2", "G3", "G4", "G5"]),
    ("calm,notifications,no-ordinary,no-undelete", &["J5", "J10", "J11"]),
    ("calm,serial,undelete,no-ordinary,no-older", &["J6", "Y3", "Y4"]),
    ("calm,backlog,no-ordinary", &["J9"]),
    ("calm,watchers,no-few-partitions", &["W1", "W2", "W3", "W4"]),
    ("calm,cache,ordered,erasure", &["E5", "K1", "Y1"]),
    ("calm,redis", &["H1", "H2", "H3", "R1", "R2"]),
    ("calm,atomic,sessions,truncations,undelete,no-older", &["C2", "L1", "S3", "Y2"]),
    ("calm,transactions,no-older,no-truncations", &["M1", "M2"]),
    ("reuse,no-faults", &["N2"]),
];
/// The most seeds that are tried with each of these.
const SEEDS_FOR_A_RULE: u64 = 30;

/// Runs a random plan, and prints how to repeat it if it fails.
fn run_seed(seed: u64, forced: Option<Forced>) -> Report {
    let shape = Shape { run_ms: number("CHAOS_MS").unwrap_or(9_000), ..Shape::default() };
    let report = run(&Plan::draw_with(seed, shape, forced.unwrap_or_default()));
    if !report.passed() {
        let with = forced.map_or(String::new(), |forced| format!(" CHAOS_WITH={forced}"));
        let again = format!("CHAOS_SEED={seed} CHAOS_MS={}{with}", shape.run_ms);
        eprintln!("{}again: {again} cargo test --profile optimised --test sim chaos", report.text);
    }
    report
}

/// Runs the seeds from `next` up to `end` that no other thread has taken.
fn sweep_from(next: &AtomicU64, end: u64) -> Sweep {
    let is_plain = !all_tests::enabled!() && number("CHAOS_SEED").or(number("CHAOS_SEEDS")).is_none();
    let forced = std::env::var("CHAOS_WITH").ok().map(|text| text.parse::<Forced>().unwrap());
    let forced = forced.or(is_plain.then(|| PLAIN_FEATURES.parse::<Forced>().unwrap().without_costly()));
    let mut sweep = Sweep::default();
    while let Some(seed) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| *seed < end) {
        let report = run_seed(seed, forced);
        sweep.add(&report);
        if !report.passed() && number("CHAOS_FIRST").is_some() {
            next.store(end, Ordering::Relaxed);
        }
    }
    sweep
}

#[test]
fn whatever_fails_nothing_acknowledged_is_lost_and_every_promise_of_the_levels_holds() {
    let one = number("CHAOS_SEED");
    let from = one.or(number("CHAOS_FROM")).unwrap_or(1);
    let count = if one.is_some() { 1 } else { number("CHAOS_SEEDS").unwrap_or(SEEDS) };
    let (next, mut sweep) = (AtomicU64::new(from), Sweep::default());
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(|| sweep_from(&next, from + count))).collect();
        for thread in threads {
            sweep.merge(thread.join().unwrap());
        }
    });
    if one.is_none() {
        eprintln!("{sweep:#?}");
    }
    assert!(sweep.bad.is_empty(), "{} of {count} seeds: {:?}", sweep.bad.len(), sweep.bad);
    assert!(sweep.undecided.is_empty(), "undecided: {:?}", sweep.undecided);
    // The floors were recorded for plans of the usual length without forced features.
    if ["CHAOS_MS", "CHAOS_WITH"].iter().all(|name| std::env::var(name).is_err()) {
        assert_eq!(sweep.missed_floors(), [] as [String; 0]);
        if count >= SEEDS_FOR_ALL_EVENTS {
            assert_everything_happens(&sweep);
        }
    }
    if number("CHAOS_ALL_RULES").is_some() {
        judge_remaining_rules(sweep, from + count);
    }
}

/// Runs seeds with the features for the rules that `sweep` has not judged. No seed is fixed, because any commit may change its plan.
fn judge_remaining_rules(mut sweep: Sweep, from: u64) {
    for (features, rules) in FEATURES_FOR_RULES {
        let forced = features.parse::<Forced>().unwrap().without_costly();
        for seed in from..from + SEEDS_FOR_A_RULE {
            let Some(rule) = sweep.unjudged_rules().into_iter().find(|rule| rules.contains(rule)) else {
                break;
            };
            eprintln!("for {rule}: seed {seed} with {features}");
            let report = run_seed(seed, Some(forced));
            assert!(report.passed(), "seed {seed} with {forced}");
            sweep.add(&report);
        }
    }
    assert_eq!(sweep.unjudged_rules(), [""; 0], "no plan of FEATURES_FOR_RULES has judged these rules");
}

fn assert_everything_happens(sweep: &Sweep) {
    for (part, percent, whole) in SHARES {
        let (some, all) = (sweep.count(part), sweep.count(whole));
        assert!(100 * some >= percent * all, "only {some} times {part:?} for {all} times {whole:?}");
    }
    let missing: Vec<_> = sweep.missed().into_iter().filter(|name| !RARE.contains(name)).collect();
    assert!(missing.is_empty(), "never happened: {missing:?}");
}

/// `LOST_PLANS=20` asks for that many plans in which a value is given up.
#[all_tests::only("long")]
#[test]
fn keys_work_again_once_the_operator_has_given_up_their_lost_values() {
    let may_lose_an_only_copy = |plan: &Plan| {
        plan.cluster.keyspaces[0].n == 1
            && plan.storage.memory_bytes_max == Some(0)
            && plan.faults().any(|(_, fault)| matches!(fault, Fault::RotRuns { .. }))
    };
    let wanted = number("LOST_PLANS").unwrap_or(1);
    let plans = (1..1_000 * wanted).map(|seed| Plan::draw(seed, Shape { run_ms: 3_000, ..Shape::default() }));
    let gives_up = |plan: &Plan| {
        let report = run(plan);
        assert!(report.passed(), "{}", report.text);
        report.tally.contains_key("lost values given up by the operator")
    };
    assert_eq!(
        plans.filter(may_lose_an_only_copy).filter(gives_up).take(wanted as usize).count() as u64,
        wanted
    );
}

/// Events that so few seeds may miss, or that no plan reaches. `kvctl sim run --seeds` reports each.
const RARE: &[&str] = &[
    "disk rotten under a running replica",
    "member declared lost",
    "upgrade finished",
    "hints_dropped",
    "hints_expired",
    "limit_peer_bytes",
    "stragglers_cut",
    "background_skipped",
    "reads_first",
    "peer_batches_too_old",
    "requests_rejected",
    "values_unreadable",
    "values_given_up",
];
