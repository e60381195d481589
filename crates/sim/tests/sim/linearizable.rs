//! At level LINEARIZABLE each key is a linearizable register, in random plans with faults and with clocks that are up to 10 s wrong.

use std::ops::Range;

use quorate_sim::plan::{Forced, Plan, Shape};
use quorate_sim::run::run;
use quorate_sim::sweep::Sweep;

/// A sweep in which one of these never happens tests less than it seems to.
const MUST_HAPPEN: &[&str] = &[
    "killed",
    "power cut",
    "power went in the middle of something",
    "power cut of all",
    "paused",
    "cut one way",
    "partitioned",
    "network changed",
    "clock jumped",
    "clock drifts",
    "clock strobes",
    "clogged",
    "disk stalled",
    "disk full",
    "sync failed",
    "write failed",
    "log failed",
    "crashed at a point",
    "request sent twice",
    "sent again with its version",
    "indeterminate",
    "unavailable",
    "queries_failed",
    "repairs_blocking",
    "clock_parked",
    "hints_replayed",
];

/// Without the features that compare, move or fill all partitions, a run takes a fraction of the time. `chaos` adds those.
const FEATURES: &str = "linearizable,faults,no-repair,no-changes,no-lost-disks,no-corruption,no-returns,no-restore,no-full-disks,no-full-memory";
const SEEDS: Range<u64> = 1..9;
/// Any commit may change the plans, so these seeds follow the others for as long as an event is missing.
const FURTHER_SEEDS: Range<u64> = 1_000..1_050;

/// The first plan from a hundred times `seed` on whose clocks are wrong from the start. Only these allow a skew of more than 10 s.
fn plan(seed: u64) -> Plan {
    let forced = FEATURES.parse::<Forced>().unwrap().without_costly();
    let mut plans = (100 * seed..).map(|seed| Plan::draw_with(seed, Shape::default(), forced));
    plans.find(|plan| plan.cluster.tuning.clock_skew_max_ms == 60_000).unwrap()
}

fn add_run(sweep: &mut Sweep, seed: u64) {
    let report = run(&plan(seed));
    assert!(report.passed(), "with TEST_SEEDS={seed}: {}", report.text);
    sweep.add(&report);
}

fn missing(sweep: &Sweep) -> Vec<&'static str> {
    MUST_HAPPEN.iter().copied().filter(|name| sweep.count(name) == 0).collect()
}

#[all_tests::only("long")]
#[test]
fn under_clocks_ten_seconds_wrong_and_all_faults_every_key_is_a_register() {
    let mut sweep = Sweep::default();
    all_tests::seeds!(SEEDS).for_each(|seed| add_run(&mut sweep, seed));
    // One seed repeats a failure, and can't meet every event.
    if sweep.runs == 1 {
        return;
    }
    for seed in FURTHER_SEEDS {
        if !missing(&sweep).is_empty() {
            add_run(&mut sweep, seed);
        }
    }
    println!("{} runs: {:?}, judged: {:?}", sweep.runs, sweep.operations, sweep.judged);
    assert_eq!(missing(&sweep), [""; 0], "these never happened");
    assert!(sweep.judged["linearizability"] >= sweep.runs, "few registers were judged");
    // A store that refuses everything is linearizable, too. The sums include requests at ALL, and those with deadlines of 5 ms.
    let good: u64 = ["written", "found", "deleted", "not_found"].map(|name| sweep.count(name)).iter().sum();
    assert!(3 * good >= sweep.operations.values().sum(), "fewer than a third of the operations succeeded");
}

#[cfg(feature = "mutants")]
#[test]
fn a_write_without_its_first_phase_and_a_read_without_its_repair_are_found() {
    use quorate_types::mutants::{Mutant, with};

    for bug in [Mutant::StampWithoutAsking, Mutant::LinearizableReadAsIs] {
        let finds = |seed: &u64| !with(Some(bug), || run(&plan(*seed))).violations.is_empty();
        let seed = SEEDS.chain(FURTHER_SEEDS).find(finds).unwrap_or_else(|| panic!("{bug:?} is not found"));
        assert!(run(&plan(seed)).passed(), "seed {seed} fails without any bug");
        println!("{bug:?}: seed {seed}");
    }
}
