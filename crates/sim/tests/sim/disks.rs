//! Random plans with full disks, full memory and rotten hints.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Remedy};
use quorate_sim::plan::{Plan, Shape};
use quorate_sim::run::run;

/// For each of so many `seeds`, runs the first plan from a thousand times that seed on that is `wanted`. Returns how often `event` happened.
fn count(event: &str, seeds: u64, wanted: impl Fn(&Plan) -> bool) -> u64 {
    let plans = |seed: u64| (1_000 * seed + 1..).map(|seed| Plan::draw(seed, Shape::default()));
    let reports = all_tests::seeds!(0..seeds).map(|seed| run(&plans(seed).find(&wanted).unwrap()));
    let checked = reports.inspect(|report| assert!(report.passed(), "{}", report.text));
    checked.filter_map(|report| report.tally.get(event).copied()).sum()
}

#[all_tests::only("long")]
#[test]
fn writes_return_to_full_disks_after_each_remedy() {
    for remedy in [Remedy::Delete, Remedy::Truncate, Remedy::Drop] {
        assert!(
            count("writes returned to full disks", 1, |plan| plan.storage.full_disks == Some(remedy)) > 0
        );
    }
}

#[all_tests::only("long")]
#[test]
fn writes_return_to_full_memory_after_each_remedy() {
    for remedy in [Remedy::Delete, Remedy::Truncate, Remedy::Drop] {
        assert!(
            count("writes returned to full memory", 1, |plan| plan.storage.full_memory == Some(remedy)) > 0
        );
    }
}

#[all_tests::only("long")]
#[test]
fn rotten_hints_are_set_aside_and_break_no_promise() {
    assert!(count("hint log set aside", 3, |plan| plan.storage.rotten_hints.is_some()) > 0);
}

#[test]
fn the_checks_wait_for_a_long_stall_although_a_shorter_one_followed() {
    let (mut cluster, long) = (Cluster::start(1, ClusterSpec::default()), Duration::from_secs(20));
    cluster.stall_disk(1, long);
    cluster.stall_disk(1, long / 20);
    assert_eq!(cluster.stalled_until(), cluster.now().mono + long);
}
