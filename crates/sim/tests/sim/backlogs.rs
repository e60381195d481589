//! The rules for backlogs report what they are meant to.

use quorate_sim::plan::Plan;
use quorate_sim::run::run;

/// The first violation of `rule` in a run of `plan`.
fn violation(plan: &Plan, rule: &str) -> String {
    run(plan).violations.into_iter().map(|it| it.what).find(|what| what.contains(rule)).unwrap()
}

fn plan(step: &str) -> Plan {
    let cluster = "nodes = 3\nkeyspaces = [{ name = 'serial-64', kind.serial.page_bytes = 64 }]\n\
        tuning.wal_segment_bytes = 65536";
    Plan::parse(&format!("seed = 1\nrun_ms = 500\n[cluster]\n{cluster}\n[[step]]\nat_ms = 0\n{step}"))
        .unwrap()
}

#[all_tests::only("long")]
#[test]
fn a_backlog_of_due_jobs_drains() {
    let plan = plan("do.jobs = { count = 60, workers = 1, workers_after_ms = 400 }");
    let report = run(&plan);
    assert!(report.passed() && report.tally["job delivered"] == 60, "{}", report.text);
}

#[test]
fn a_push_that_succeeds_is_a_violation_if_its_client_expects_a_refusal() {
    let plan = plan("do.serial = { every_ms = 50, for_ms = 300, what = ['pushes'], expect = 'no_room' }");
    let what = violation(&plan, "(J8)");
    assert!(what.contains("must be refused for lack of room"), "{what}");
}

/// The deadline is 400 ms, and a sync takes up to 20 ms. A replica refuses a commit while an eviction is in its log.
#[all_tests::only("long")]
#[test]
fn a_commit_that_is_refused_without_a_rival_fails_no_request() {
    let report = run(&Plan::parse(include_str!("plans/commit-refused-without-a-rival.toml")).unwrap());
    assert!(report.passed(), "{}", report.text);
}
