//! Random plans with full disks, full memory and rotten hints. With `QUORATE_TESTS=all`, `DISK_SEEDS` sets how many of each kind run.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Remedy};
use quorate_sim::plan::{Plan, Shape};
use quorate_sim::run::run;

/// Runs the first `plans` that are `wanted`, and returns how often `event` happened.
fn count(event: &str, plans: u64, wanted: impl Fn(&Plan) -> bool) -> u64 {
    let drawn = (1..).map(|seed| Plan::draw(seed, Shape { run_ms: 9_000, ..Shape::default() }));
    let reports = drawn
        .filter(wanted)
        .take(crate::number("DISK_SEEDS").unwrap_or(plans) as usize)
        .map(|plan| run(&plan));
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
