//! Random clusters, faults and requests: all invariants hold with every seed.
//!
//! `CHAOS_SEED=17 cargo test --profile optimised --test sim chaos` runs one seed, `CHAOS_SEEDS=500` that many, from
//! `CHAOS_FROM=1000` on. `CHAOS_FIRST=1` stops at the first failure, `CHAOS_MS=100000` sets the duration of each run.
//! `CHAOS_DATACENTERS=1` runs only the seeds whose plans have data centres, and `CHAOS_WATCHES=1` those with watchers.
//! `CHAOS_CAPACITY=1` runs the seeds whose plans have a limited capacity and a burst, `CHAOS_SERIAL=1` those with a serial
//! keyspace alone, `CHAOS_MIXED=1` those that mix all features, `CHAOS_BACKLOGS=1` those whose workers fall behind,
//! `CHAOS_ABSENCES=1` those in which a member is set aside, `CHAOS_PARTITIONS=1` those with few partitions,
//! `CHAOS_CONVERSIONS=1` those in which a keyspace becomes serial, and `CHAOS_ORDERED=1` those with ranges.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use quorate_sim::plan::{Fault, Plan, SeedRange, Shape};
use quorate_sim::run::run;
use quorate_sim::sometimes::{self, OF_CACHES, OF_DATACENTERS, OF_REDIS, OF_WATCHERS};
use quorate_sim::sweep::Sweep;

use crate::number;

/// Seeds unless `CHAOS_SEEDS` is set, as it is by `.ci/run` and `.ci/nightly`.
const SEEDS: u64 = if all_tests::enabled!() { 6 } else { 1 };
/// With so many seeds, every event happens that is not [`RARE`].
const SEEDS_FOR_ALL_EVENTS: u64 = 70;
/// With so many seeds of all kinds, every pair of features is judged.
const SEEDS_FOR_ALL_PAIRS: u64 = 1_000;
/// The least share of the runs with an absence in which a majority purges. Other faults prevent that in some.
const PURGING_PERCENT_MIN: u64 = 60;
/// The same for the runs in which a keyspace becomes serial while there are clients and faults. The others convert afterwards.
const CONVERTING_PERCENT_MIN: u64 = 40;
/// The least share of the commits of serial keyspaces that skip their first phase. Those of an only copy have none to skip.
const PREPARED_PERCENT_MIN: u64 = 25;

/// Runs those of `seeds` that no other thread has taken.
fn sweep_from(next: &AtomicUsize, seeds: &[u64]) -> Sweep {
    let shape = Shape { run_ms: number("CHAOS_MS").unwrap_or(9_000), ..Shape::default() };
    let mut sweep = Sweep::default();
    while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
        let report = run(&Plan::draw(seed, shape));
        sweep.add(&report);
        if !report.passed() {
            let again = format!("CHAOS_SEED={seed} CHAOS_MS={}", shape.run_ms);
            eprintln!("{}again: {again} cargo test --profile optimised --test sim chaos", report.text);
            if number("CHAOS_FIRST").is_some() {
                next.store(seeds.len(), Ordering::Relaxed);
            }
        }
    }
    sweep
}

#[test]
fn whatever_fails_nothing_acknowledged_is_lost_and_every_promise_of_the_levels_holds() {
    let one = number("CHAOS_SEED");
    let ranges = [
        ("CHAOS_CAPACITY", SeedRange::Bursts),
        ("CHAOS_SERIAL", SeedRange::Serial),
        ("CHAOS_MIXED", SeedRange::Mixed),
        ("CHAOS_BACKLOGS", SeedRange::Backlogs),
        ("CHAOS_ABSENCES", SeedRange::Absences),
        ("CHAOS_PARTITIONS", SeedRange::FewPartitions),
        ("CHAOS_CONVERSIONS", SeedRange::Conversions),
        ("CHAOS_ORDERED", SeedRange::Ordered),
    ];
    let offset =
        ranges.iter().find(|(name, _)| number(name).is_some()).map_or(0, |(_, range)| range.first_seed());
    let from = one.unwrap_or(offset + number("CHAOS_FROM").unwrap_or(1));
    let count = if one.is_some() { 1 } else { number("CHAOS_SEEDS").unwrap_or(SEEDS) };
    let only_datacenters = number("CHAOS_DATACENTERS").is_some();
    let only_watchers = number("CHAOS_WATCHES").is_some();
    let is_wanted = |seed: &u64| {
        (!only_datacenters || Plan::draws_datacenters(*seed))
            && (!only_watchers || Plan::draws_watchers(*seed))
    };
    let seeds: Vec<u64> = (from..).filter(is_wanted).take(count as usize).collect();
    let (next, mut sweep) = (AtomicUsize::new(0), Sweep::default());
    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(|| sweep_from(&next, &seeds))).collect();
        for thread in threads {
            sweep.merge(thread.join().unwrap());
        }
    });
    if one.is_none() {
        eprintln!("{sweep:#?}");
    }
    assert!(sweep.bad.is_empty(), "{} of {count} seeds: {:?}", sweep.bad.len(), sweep.bad);
    assert!(sweep.undecided.is_empty(), "undecided: {:?}", sweep.undecided);
    let (range, is_filtered) = (SeedRange::of(from), only_datacenters || only_watchers);
    // The floors are those of whole ranges, and of runs of the usual length.
    for share in sweep.shares().iter().filter(|_| !is_filtered && number("CHAOS_MS").is_none()) {
        assert_eq!(share.missed_floor(range), None, "only {:.0} % are judged: {share:?}", share.percent());
    }
    if range == SeedRange::Absences && count >= SEEDS_FOR_ALL_EVENTS {
        let purging = sweep.count("run with a purge by a majority");
        assert!(100 * purging >= PURGING_PERCENT_MIN * count, "only {purging} runs purge without a member");
    }
    if range == SeedRange::Conversions && count >= SEEDS_FOR_ALL_EVENTS {
        let converted = sweep.count("keyspace converted under load");
        assert!(
            100 * converted >= CONVERTING_PERCENT_MIN * count,
            "only {converted} runs convert before the faults end"
        );
    }
    if matches!(range, SeedRange::Serial | SeedRange::Backlogs | SeedRange::Conversions)
        && count >= SEEDS_FOR_ALL_EVENTS
    {
        let (prepared, commits) = (sweep.count("change_rounds_prepared"), sweep.count("serial_commits"));
        assert!(
            100 * prepared >= PREPARED_PERCENT_MIN * commits,
            "only {prepared} of {commits} commits are prepared"
        );
    }
    let is_expected = |name: &str| match range {
        _ if sometimes::names().all(|event| event != name) => count >= SEEDS_FOR_ALL_PAIRS && !is_filtered,
        SeedRange::General => count >= SEEDS_FOR_ALL_EVENTS && is_in_general_sweep(name, &seeds),
        SeedRange::Mixed => count >= SEEDS_FOR_ALL_PAIRS,
        // Only one plan in sixteen ends with such a restore.
        _ if name == "backup without a member restored" => count >= 3 * SEEDS_FOR_ALL_EVENTS,
        _ => count >= SEEDS_FOR_ALL_EVENTS,
    };
    let missing: Vec<_> = sweep.missed_in(range).into_iter().filter(|name| is_expected(name)).collect();
    assert!(missing.is_empty(), "never happened: {missing:?}");
}

/// Whether the event `name` must happen in these `seeds` of the general range.
fn is_in_general_sweep(name: &str, seeds: &[u64]) -> bool {
    let with = |draws: fn(u64) -> bool| seeds.iter().filter(|seed| draws(**seed)).count() as u64;
    let needs_datacenters = OF_DATACENTERS.contains(&name)
        || ["data centre cut off", "read after a far message checked"].contains(&name);
    let is_unlikely = RARE.contains(&name)
        || (OF_REDIS.contains(&name) && with(Plan::draws_redis) < SEEDS_FOR_ALL_EVENTS)
        || (OF_CACHES.contains(&name) && with(Plan::draws_cache) < SEEDS_FOR_ALL_EVENTS)
        // A plan with a cache needs repair.
        || (name == "converged by hints alone" && with(Plan::draws_cache) == seeds.len() as u64);
    !is_unlikely
        && needs_datacenters == number("CHAOS_DATACENTERS").is_some()
        && OF_WATCHERS.contains(&name) == number("CHAOS_WATCHES").is_some()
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
