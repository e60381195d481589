//! Combined and direct changes while requests race for their keys. With the feature `mutants`, each planted bug of
//! `quorate_types::mutants::changes` must break one of these plans.

mod hints;
mod prepared;

use quorate_sim::plan::Plan;
use quorate_sim::run::run;

type Step = (u64, String);

fn plan(about: &str, (nodes, n): (u64, u64), mut steps: Vec<Step>) -> Plan {
    steps.sort_by_key(|(at_ms, _)| *at_ms);
    let run_ms = steps.last().unwrap().0 + 500;
    let steps: Vec<_> =
        steps.iter().map(|(at_ms, act)| format!("[[step]]\nat_ms = {at_ms}\ndo = {{ {act} }}\n")).collect();
    let tuning = "{ sync_us_least = 500, sync_us_most = 4000, repair_interval_ms = 1000 }";
    let cluster =
        format!("{{ nodes = {nodes}, shards = 1, keyspaces = [{{ n = {n} }}], tuning = {tuning} }}");
    Plan::parse(&format!(
        "about = '{about}'\nseed = 1\nrun_ms = {run_ms}\ncluster = {cluster}\n{}",
        steps.concat()
    ))
    .unwrap()
}

const PUT: &str = "what = { put = {} }";
const INCREMENT: &str = "what = 'increment'";

fn ask(id: u64, by: u64, key: &str, what: &str) -> String {
    format!("ask = {{ id = {id}, by = {by}, key = '{key}', level = 'QUORUM', {what} }}")
}

/// Eight requests for each of 50 keys through all `nodes`, some milliseconds apart.
fn races(nodes: u64) -> Vec<Step> {
    let kinds = [
        INCREMENT,
        PUT,
        INCREMENT,
        INCREMENT,
        "what = 'get'",
        PUT,
        INCREMENT,
        "what = 'create'",
        "what = 'delete_if_exists'",
    ];
    let step = |id: u64| {
        let (key, nth) = (id / 8, id % 8);
        let request =
            ask(id + 1, 1 + (key + nth * (key % 3)) % nodes, &format!("k{key}"), kinds[(id % 9) as usize]);
        (100 + 15 * key + nth * (key % 7), request)
    };
    (0..400).map(step).collect()
}

fn races_on_three_replicas() -> Plan {
    let mut steps = races(3);
    steps.push((0, "fault = { weather = { reordering = 200000, reorder_by_us = 20000 } }".to_owned()));
    plan("changes and puts race on three replicas", (3, 3), steps)
}

fn races_on_one_node() -> Plan {
    let mut steps = races(1);
    steps.push((500, "fault = { cut_power = { node = 1, back = { after_ms = 50 } } }".to_owned()));
    plan("changes build on records that wait for the log", (1, 1), steps)
}

fn races_while_n_rises() -> Plan {
    let mut steps = races(3);
    steps.push((0, "fault = { weather = { least_us = 3000 } }".to_owned()));
    steps.push((200, "change = { by = 1, what = { alter = { n = 3 } } }".to_owned()));
    steps.extend(
        (0..400).map(|id| (200 + 2 * id, ask(1_000 + id, 1 + id % 3, &format!("once{id}"), INCREMENT))),
    );
    plan("the only replica stops deciding alone when n rises", (3, 1), steps)
}

fn restart_with_a_recent_promise() -> Plan {
    let steps = vec![
        (0, ask(1, 1, "other", PUT)),
        (400, "fault = { weather = { least_us = 150000 } }".to_owned()),
        (500, ask(2, 1, "k", INCREMENT)),
        (520, "fault = { checkpoint = { node = 1 } }".to_owned()),
        (700, "fault = { cut_power = { node = 1, back = { after_ms = 50 } } }".to_owned()),
        (900, "fault = { weather = {} }".to_owned()),
    ];
    plan("a promise survives a checkpoint and a power cut", (3, 3), steps)
}

fn assert_passes(plan: &Plan, counter: &str, least: u64) {
    let report = run(plan);
    assert!(report.passed(), "{:?}", report.violations);
    assert!(report.tally.get(counter) >= Some(&least), "{counter}: {:?}", report.tally.get(counter));
}

#[all_tests::only("long")]
#[test]
fn combined_rounds_are_linearizable_among_puts_and_rounds_of_other_nodes() {
    assert_passes(&races_on_three_replicas(), "change_rounds_combined", 50);
}

#[all_tests::only("long")]
#[test]
fn direct_changes_are_linearizable_over_a_power_cut() {
    assert_passes(&races_on_one_node(), "changes_direct", 150);
}

#[all_tests::only("long")]
#[test]
fn direct_changes_survive_a_rising_n() {
    assert_passes(&races_while_n_rises(), "changes_direct", 10);
}

#[all_tests::only("long")]
#[test]
fn a_promise_that_is_not_in_the_store_survives_a_checkpoint_and_a_restart() {
    assert_passes(&restart_with_a_recent_promise(), "change_rounds_combined", 1);
}

#[all_tests::only("long")]
#[test]
fn only_a_change_that_is_sent_once_gets_more_time_if_its_outcome_is_open() {
    // The simulator sends a change as `SentOnce` if its id is a multiple of three.
    let late = |id, key, expect| {
        (500, ask(id, 1, key, &format!("{INCREMENT}, time_left_ms = 100, expect = '{expect}'")))
    };
    let steps = vec![
        (400, "fault = { weather = { least_us = 70000 } }".to_owned()),
        late(3, "once", "written"),
        late(4, "repeatable", "indeterminate"),
    ];
    assert_passes(
        &plan("the answers of the replicas come after the deadline", (3, 3), steps),
        "change_rounds_combined",
        2,
    );
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_in_the_shorter_changes_is_found() {
    use quorate_types::mutants::changes::{Mutant, with};

    let plans = [
        restart_with_a_recent_promise(),
        races_on_one_node(),
        races_on_three_replicas(),
        races_while_n_rises(),
    ];
    let is_missed = |bug: &&Mutant| {
        let found =
            with(Some(**bug), || plans.iter().find_map(|plan| run(plan).violations.into_iter().next()));
        println!("{bug:?}: {}", found.as_ref().map_or("missed", |violation| &violation.what));
        found.is_none()
    };
    assert_eq!(Mutant::ALL.iter().filter(is_missed).collect::<Vec<_>>(), [&Mutant::BaseIgnored; 0]);
}
