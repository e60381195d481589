//! Members change under load, and one node is killed in the middle of each change.
//!
//! It prints the p99 of each change beside those of the quiet times before and after it, each a third of `FAULTS_SECONDS`. To
//! measure, take a third of the rate that `kvctl bench --preset mixed` reaches:
//!
//! ```text
//! TEST_BINARIES=$PWD/target/release FAULTS_RATE=10000 FAULTS_SECONDS=10 FAULTS_ROUNDS=2 cargo test --test faults topology::
//! ```

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use libtest_mimic::Failed;
use quorate_checker::history::{self, Answer, History, NodeEventKind, Op};
use quorate_test_support::cluster::{Cluster, Spec, node_id};
use quorate_types::{Level, PARTITIONS};

use crate::cases::{Outcome, passed};
use crate::nemesis::{Nemesis, rounds};
use crate::settings::Settings;

/// Long enough that a busy machine causes no error.
const CONFIG: &str = "[limits]\nrequest_deadline = \"10s\"\n[liveness]\nsilent_after = \"10s\"\n";
/// How much later than it happened an event may be in the history.
const EVENT_DELAY_NS: u64 = 500_000_000;

/// The command, the node that is killed meanwhile, and the members afterwards; one that is named twice has capacity 2.
const CHANGES: [(&str, usize, &[usize]); 7] = [
    ("", 2, &[1, 2, 3, 4, 5]),
    ("add n6 n7 n8", 7, &[1, 2, 3, 4, 5, 6, 7, 8]),
    ("replace n2 --with n9 --lost --yes", 9, &[1, 3, 4, 5, 6, 7, 8, 9]),
    ("set n4 --capacity 2", 4, &[1, 3, 4, 4, 5, 6, 7, 8, 9]),
    ("undo", 5, &[1, 3, 4, 5, 6, 7, 8, 9]),
    ("remove n3 n6 n7", 6, &[1, 4, 5, 8, 9]),
    ("remove n4 n8", 9, &[1, 5, 9]),
];
/// How many of them are made unless `FAULTS_ROUNDS` asks for several rounds, as `.ci/nightly` does.
const CHANGES_OF_SHORT_RUN: usize = 3;

/// 4, 5, 8, 5 and 3 nodes.
pub fn members_change_without_client_errors_and_few_copies_move(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    let mut figures = Vec::new();
    let settings = &Settings { timeout: "10s", ..*settings };
    let changes = if settings.rounds > 1 { &CHANGES } else { &CHANGES[..CHANGES_OF_SHORT_RUN] };
    let judged = rounds(settings, |seed| {
        let cluster = Cluster::with_keys(&Spec { more: CONFIG, ..Spec::default() });
        let mut nemesis = Nemesis::begin("topology", seed, settings, cluster)?;
        let mut periods = Vec::new();
        let mut before: &[usize] = &[1, 2, 3, 4];
        let pause = || {
            let began = Instant::now();
            Nemesis::pause_for(settings.nemesis / 3);
            began..=Instant::now()
        };
        let mut quiet = pause();
        for &(command, victim, after) in changes {
            let (began, least) = (Instant::now(), least_moved(before, after));
            let moved = change(&mut nemesis, command, victim, after);
            let line =
                format!("{after:?}: {moved} copies moved, at least {least:.0}, in {:.1?}", began.elapsed());
            if moved as f64 > 1.1 * least {
                return Err(line.into());
            }
            let times = [quiet, began..=Instant::now(), pause()];
            quiet = times[2].clone();
            periods.push((line, times));
            before = after;
        }
        let (end, history) = (Instant::now(), nemesis.load_history()?);
        nemesis.cluster.assert_keys(9);
        check_errors(&history)?;
        for (line, times) in periods {
            let [before, changing, after] = times.map(|time| p99(&history, end, &time));
            figures.push(format!(
                "{line}; p99 {changing:.2?}, {:.2} times that before, {:.2} times that after",
                changing.div_duration_f64(before),
                changing.div_duration_f64(after)
            ));
        }
        nemesis.end()
    })?;
    passed(format!("{judged}\n{}", figures.join("\n")))
}

/// Makes one change, and returns the number of copies that moved.
fn change(nemesis: &mut Nemesis, command: &str, victim: usize, after: &[usize]) -> u64 {
    let moved = |cluster: &Cluster| cluster.report(1).unwrap().topology.copies_moved;
    let (moved_before, mut members) = (moved(&nemesis.cluster), after.to_vec());
    members.dedup();
    let gone: Vec<usize> = nemesis.cluster.running().into_iter().filter(|k| !after.contains(k)).collect();
    if command.contains("--lost") {
        nemesis.kill(gone[0]);
        nemesis.happened(gone[0], NodeEventKind::Wipe);
        nemesis.cluster.await_peers_up(1, members.len() - 2);
    }
    let cluster = &mut nemesis.cluster;
    if !command.is_empty() {
        cluster.change(&format!("topology {command} --coordinator n1"));
    }
    let new: Vec<usize> = after.iter().copied().filter(|k| *k > cluster.nodes()).collect();
    for &k in &new {
        cluster.add_node(&format!("--addr @.{k}:7381 --join @.1:7381"));
        cluster.launch(k).has_no_file = false;
    }
    cluster.spawn_together(&new);
    let left = |cluster: &Cluster| cluster.counter(1, "partitions_to_move");
    let at_first = left(cluster);
    cluster.await_that("copies move", || left(cluster) < at_first || at_first == Some(0));
    nemesis.kill(victim);
    if left(&nemesis.cluster) > Some(0) {
        nemesis.count("crash while copies move");
    }
    nemesis.cluster.spawn(victim);
    for &k in &members {
        let is_down = |peer: &quorate_wire::PeerStatus| peer.node == node_id(victim) && !peer.alive;
        nemesis.cluster.await_that("it is back", || {
            nemesis.cluster.status(k).is_some_and(|status| !status.peers.iter().any(is_down))
        });
    }
    nemesis.happened(victim, NodeEventKind::Start);
    nemesis.cluster.await_members(&members);
    for k in gone {
        if nemesis.cluster.pid(k).is_some() {
            assert_eq!(nemesis.cluster.terminate(k), Some(0));
        }
        nemesis.happened(k, NodeEventKind::Stop);
    }
    moved(&nemesis.cluster) - moved_before
}

/// The copies that members must gain to have exactly their shares.
fn least_moved(before: &[usize], after: &[usize]) -> f64 {
    let share = |members: &[usize], k| {
        members.iter().filter(|member| **member == k).count() as f64 / members.len() as f64
    };
    (1..=9).map(|k| (share(after, k) - share(before, k)).max(0.0)).sum::<f64>() * (3 * PARTITIONS) as f64
}

/// When nodes were down: from each crash until the node was back or had no copies any more.
fn outages(history: &History) -> Vec<RangeInclusive<u64>> {
    let (mut since, mut outages) = (BTreeMap::new(), Vec::new());
    for event in &history.observed().nodes {
        match event.what {
            NodeEventKind::Crash => {
                since.insert(event.node, event.at_ns.saturating_sub(EVENT_DELAY_NS));
            }
            NodeEventKind::Start | NodeEventKind::Stop => {
                outages.extend(since.remove(&event.node).map(|from| from..=event.at_ns));
            }
            _ => {}
        }
    }
    outages
}

fn is_success(answer: &Answer) -> bool {
    use history::Outcome::{Deleted, Found, NotFound, Written};
    matches!(answer.outcome, Written { .. } | Found(_) | Deleted { .. } | NotFound { .. })
}

/// A fixed cluster fails requests only while a node is down: those at ALL, and those whose connection broke.
fn check_errors(history: &History) -> Result<(), Failed> {
    let outages = outages(history);
    let is_expected = |op: &Op| {
        use history::Outcome::{Indeterminate, TimedOut};
        let Some(answer) = op.answers.last() else { return false };
        let is_disconnected =
            matches!(answer.outcome, Indeterminate { required: 0, .. } | TimedOut { required: 0, .. });
        (op.level == Level::All || is_disconnected)
            && outages.iter().any(|time| op.begun.0 <= *time.end() && *time.start() <= answer.at.0)
    };
    let failed = history.ops().iter().filter(|op| !op.answers.iter().any(is_success));
    match &failed.filter(|op| !is_expected(op)).collect::<Vec<_>>()[..] {
        [] => Ok(()),
        errors => Err(format!(
            "{} errors that no crash explains: {:?}",
            errors.len(),
            &errors[..errors.len().min(5)]
        )
        .into()),
    }
}

/// Of the requests that began in `time`; the last one of the history began at `end`.
fn p99(history: &History, end: Instant, time: &RangeInclusive<Instant>) -> Duration {
    let last = history.ops().last().unwrap().begun;
    let ops = history
        .ops()
        .iter()
        .filter(|op| end.checked_sub(last.since(op.begun)).is_some_and(|at| time.contains(&at)));
    let mut latencies: Vec<_> = ops.filter_map(|op| Some(op.answers.last()?.at.since(op.begun))).collect();
    latencies.sort_unstable();
    latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default()
}
