//! Correct histories have no violations.

use quorate_checker::{Invariant, Ruling, check};

use crate::model::{Shape, run};
use crate::{history, verdict};

const SEEDS: u64 = if all_tests::enabled!() { 600 } else { 60 };

fn assert_fine(seeds: std::ops::Range<u64>, shape: Shape) {
    for seed in seeds {
        let run = run(seed, shape);
        let history = history(&run.header, &run.events);
        let report = check(&history);
        assert_eq!(report.ruling(), Ruling::Holds, "seed {seed} of {shape:?}\n{}", report.text(&history));
    }
}

#[test]
fn a_correct_cluster_has_no_violation() {
    assert_fine(0..SEEDS, Shape::default());
    assert_fine(0..SEEDS / 4, Shape { clients: 12, ops: 250, keys: 2, ..Shape::default() });
}

#[test]
fn data_on_lost_disks_is_no_violation() {
    assert_fine(0..SEEDS, Shape { wipes: true, ..Shape::default() });
}

#[test]
fn the_models_histories_show_every_invariant_about_keys() {
    let mut judged = std::collections::BTreeMap::new();
    let mut stale = 0;
    for seed in 0..40 {
        let run = run(seed, Shape::default());
        let report = check(&history(&run.header, &run.events));
        for verdict in &report.verdicts {
            *judged.entry(verdict.invariant).or_insert(0) += verdict.judged;
        }
        stale += report.figures.reads.get("ONE").map_or(0, |reads| reads.stale);
    }
    for invariant in [
        Invariant::Phantoms,
        Invariant::Stamps,
        Invariant::ReplicaVersions,
        Invariant::Durability,
        Invariant::Freshness,
        Invariant::MonotonicReads,
        Invariant::Order,
        Invariant::Linearizability,
        Invariant::Resurrection,
        Invariant::Convergence,
        Invariant::Replies,
    ] {
        assert!(judged[&invariant] > 100, "{invariant:?}: {}", judged[&invariant]);
    }
    assert!(stale > 0, "reads at ONE are never stale");
}

#[test]
fn an_invariant_without_evidence_is_reported_as_not_checked() {
    let run = run(1, Shape::default());
    let report = check(&history(&run.header, &[]));
    assert_eq!(report.ruling(), Ruling::NotJudged);
    assert_eq!(verdict(&report, Invariant::Freshness).ruling, Ruling::NotJudged);
}
