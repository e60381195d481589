//! What a run reports: its events, the text of a violation, and the ending of a sweep.
//!
//! These are no unit tests, because a single one that runs a cluster makes the whole simulator compile a second time.

use quorate_sim::events::EventWriter;
use quorate_sim::plan::{Action, Plan, Shape};
use quorate_sim::run::{Ending, Report, Violation, run, run_observed};
use quorate_sim::sweep::Sweep;
use serde_json::Value;

/// The lines of a run with these faults, that say something of faults: their one field beside the time.
fn fault_lines(faults: &str) -> Vec<String> {
    let plan = Plan::parse(&format!("seed = 1\nrun_ms = 1000\n{faults}")).unwrap();
    let mut bytes = Vec::new();
    let mut writer = EventWriter::new(&mut bytes, &plan);
    let report = run_observed(&plan, &mut writer);
    assert!(report.passed(), "{}", report.text);
    writer.finish(&report).unwrap();
    let text = String::from_utf8(bytes).unwrap();
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let of_faults = lines.filter_map(|line| {
        let ms = line.get("at_ns")?.as_u64()? / 1_000_000;
        let fields = line.as_object()?;
        let (name, value) =
            fields.iter().find(|(name, _)| ["over", "ways", "peace"].contains(&name.as_str()))?;
        Some(format!("{ms} {name} {value}"))
    });
    of_faults.collect()
}

#[all_tests::only("long")]
#[test]
fn the_end_of_each_lasting_fault_and_the_start_of_quiescence_are_written() {
    let faults = [
        "{ cut = { ways = { one_way = { from = 1, to = 2 } }, ms = 100 } }",
        "{ clog = { from = 2, to = 3, ms = 200 } }",
        "{ full = { node = 1, room_bytes = 10000000, ms = 300 } }",
        "{ stall = { node = 2, ms = 400 } }",
        "{ short_writes = { node = 3, one_in = 9, ms = 500 } }",
        "{ pause = { node = 4, ms = 600 } }",
        "{ clog = { from = 1, to = 4, ms = 60000 } }",
    ];
    let steps = faults.map(|fault| format!("[[step]]\nat_ms = 10\ndo = {{ fault = {fault} }}\n")).concat();
    assert_eq!(
        fault_lines(&steps),
        [
            r#"10 ways {"cut":true,"ways":[[1,2]]}"#,
            r#"110 ways {"cut":false,"ways":[[1,2]]}"#,
            r#"110 over {"name":"cut one way","nodes":[1,2]}"#,
            r#"210 over {"name":"clogged","nodes":[2,3]}"#,
            r#"310 over {"name":"disk full","nodes":[1]}"#,
            r#"410 over {"name":"disk stalled","nodes":[2]}"#,
            r#"510 over {"name":"short writes","nodes":[3]}"#,
            r#"610 over {"name":"paused","nodes":[4]}"#,
            "1000 peace true",
        ]
    );
}

#[all_tests::only("long")]
#[test]
fn a_cut_that_flaps_says_each_time_which_ways_are_cut_and_which_healed() {
    let flap = "{ cut = { ways = { one_way = { from = 1, to = 2 } }, ms = 250, flap_ms = 100 } }";
    let (cut, healed) = (r#"ways {"cut":true,"ways":[[1,2]]}"#, r#"ways {"cut":false,"ways":[[1,2]]}"#);
    let lines = fault_lines(&format!("[[step]]\nat_ms = 0\ndo = {{ fault = {flap} }}\n"));
    let over = r#"over {"name":"flapping cut","nodes":[1,2]}"#;
    let all = [(0, cut), (100, healed), (200, cut), (300, healed), (300, over), (1000, "peace true")];
    assert_eq!(lines, all.map(|(ms, what)| format!("{ms} {what}")));
}

const WRONG: &str = r#"
about = "a missing key is found"
seed = 1
run_ms = 400
[[step]]
at_ms = 10
do = { fault = { kill = { node = 3, back = { after_ms = 50 } } } }
[[step]]
at_ms = 100
do = { ask = { id = 1, by = 1, key = "k", level = "QUORUM", what = "get", expect = "written" } }
"#;

/// The times of the last events that a text shows, milliseconds.
fn times(text: &str) -> Vec<f64> {
    let lines = text.lines().skip_while(|line| !line.starts_with("the last events")).skip(1);
    lines.filter_map(|line| line.split_once(" ms  n")?.0.trim().parse().ok()).collect()
}

#[all_tests::only("long")]
#[test]
fn a_violation_shows_the_plan_as_a_file_and_the_events_around_it_at_the_plans_times() {
    let plan = Plan::parse(WRONG).unwrap();
    let text = run(&plan).text;
    assert!(!text.contains("ClusterSpec"), "{text}");
    let file = text.split_once("the plan:\n").unwrap().1;
    let file = file.split_once("\nthe history of").map_or(file, |(file, _)| file);
    assert_eq!(Plan::parse(file).unwrap(), plan);
    let times = times(&text);
    assert_eq!(times.len(), 20, "{text}");
    assert!((100.0..102.0).contains(times.last().unwrap()), "{times:?}");
}

#[all_tests::only("long")]
#[test]
fn of_a_long_plan_the_cluster_and_the_faults_are_shown_and_how_to_make_it_small() {
    let mut plan = Plan::draw(3, Shape { run_ms: 3_000, ..Shape::default() });
    plan.steps.extend(Plan::parse(WRONG).unwrap().steps);
    plan.steps.sort_by_key(|step| step.at_ms);
    plan.steps.retain_mut(|step| match &mut step.act {
        Action::Ask(request) if request.expect.is_none() => request.id != 1,
        _ => true,
    });
    let text = run(&plan).text;
    assert!(text.contains("        10 ms  { kill = { back = {"), "{text}");
    assert!(text.contains("`kvctl sim shrink` reduces it to the steps that matter"), "{text}");
}

#[all_tests::only("long")]
#[test]
fn a_run_that_left_something_undecided_has_not_ended_well_and_its_seed_is_kept() {
    let plan = Plan::draw(1, Shape { run_ms: 50, nodes: None });
    let well = run(&plan);
    assert_eq!(well.ending(), Ending::Well, "{}", well.text);
    let open = Report { seed: 8, undecided: vec!["linearizability: no steps left".into()], ..well.clone() };
    let broken = Violation { about: "durability", key: None, what: "a write is gone".into() };
    let bad = Report { seed: 5, violations: vec![broken], ..open.clone() };
    let mut sweep = Sweep::default();
    sweep.add(&well);
    assert_eq!(sweep.ending(), Ending::Well);
    sweep.add(&open);
    assert!(!open.passed());
    assert_eq!((sweep.ending(), &sweep.undecided[..]), (Ending::Undecided, &[8][..]));
    sweep.add(&bad);
    let (ending, seeds) = (sweep.ending(), (sweep.bad, sweep.undecided));
    assert_eq!((ending, seeds), (Ending::Violated, (vec![5], vec![8])));
}
