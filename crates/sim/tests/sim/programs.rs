//! Programs on lists during a move, the loss of a disk, and purges. Few random plans have all three.

use quorate_sim::plan::Plan;
use quorate_sim::run::run;

const SETTINGS: &str = r#"
seed = 1
run_ms = 9000
cluster = { nodes = 4, shards = 1, tuning = { repair_interval_ms = 1000, purge_delay_ms = 5000, clock_skew_max_ms = 500 } }
membership = { spares = 1 }
about = "lists survive a move, a lost disk and purges"
"#;

#[all_tests::only("long")]
#[test]
fn each_element_is_taken_or_left_once_through_a_move_a_lost_disk_and_purges() {
    let mut steps = vec![
        (500, "change = { by = 1, what = { add = { node = 4 } } }".to_owned()),
        (
            4_000,
            "until = { wanted = { counter = { name = 'purged', least = 3 } }, within_ms = 60000 }".to_owned(),
        ),
        (5_000, "fault = { wipe = { node = 2, back = { after_ms = 1000 } } }".to_owned()),
    ];
    for id in 0..420 {
        // Each list has six bursts, of which the third empties it before the purge.
        let (burst, by) = (id / 7, 1 + id % 3);
        let kind = ["push", "drain", "script", "pop", "aborted_script", "script", "pop"][id % 7];
        let kind = if burst / 10 == 2 { "pop" } else { kind };
        let request =
            format!("id = {}, by = {by}, key = 'list-{}', level = 'LINEARIZABLE'", id + 1, burst % 10);
        steps.push((
            burst * 120 + burst / 30 * 1_000,
            format!("ask = {{ {request}, what = {{ program = '{kind}' }} }}"),
        ));
    }
    steps.sort_by_key(|(at_ms, _)| *at_ms);
    let steps: Vec<_> =
        steps.iter().map(|(at_ms, act)| format!("[[step]]\nat_ms = {at_ms}\ndo = {{ {act} }}\n")).collect();
    let report = run(&Plan::parse(&(SETTINGS.to_owned() + &steps.concat())).unwrap());
    assert!(report.passed(), "{:?}", report.violations);
    for (name, least) in [
        ("elements of lists checked", 100),
        ("watched list changed", 1),
        ("copies moved", 1),
        ("disk wiped", 1),
        ("purged", 1),
    ] {
        assert!(report.tally.get(name) >= Some(&least), "{name}: {:?}", report.tally.get(name));
    }
}
