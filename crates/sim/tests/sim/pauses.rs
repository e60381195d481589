//! How long the clients of a serial keyspace wait for a backup.

use std::time::Duration;

use quorate_commands::instruction;
use quorate_serial::journal_key;
use quorate_sim::cluster::Cluster;
use quorate_sim::scenarios::Scenario;
use quorate_wire::{Program, Reply, Request, RequestBody, ResponseBody};

const MOMENT: Duration = Duration::from_millis(100);

/// A cluster with one job in its queue, and its nodes. The first is the runner.
fn start() -> (Cluster, [usize; 3]) {
    let spec = Scenario::named("serial-backups").unwrap().plan().unwrap().cluster;
    let mut cluster = Cluster::start(1, spec);
    cluster.run_for(Duration::from_secs(1));
    let nodes = cluster.replicas_of(&journal_key(cluster.keyspace())).try_into().unwrap();
    assert_eq!(call(&mut cluster, 1, "RPUSH jobs a"), 1);
    (cluster, nodes)
}

/// Returns the number of the request, whose deadline is shorter than the pauses.
fn send(cluster: &mut Cluster, k: usize, line: &str) -> u64 {
    let keyspace = cluster.keyspace();
    let journal = Some(journal_key(keyspace));
    let body = if let Some(pause_ms) = line.strip_prefix("KV.SETTLE ") {
        RequestBody::Settle { keyspace, journal, pause_ms: pause_ms.parse().unwrap() }
    } else {
        let instructions = vec![instruction(line.split(' '))];
        let program = Program { instructions, may_write: line.starts_with("RPUSH"), ..Program::default() };
        RequestBody::Program { keyspace, key: journal, program: Box::new(program) }
    };
    let request = Request { time_left_ms: 500, ..cluster.request(body) };
    let number = request.number;
    cluster.send(k, request);
    number
}

#[track_caller]
fn reply(cluster: &mut Cluster, number: u64, within: Duration) -> i64 {
    let (began, body) = (cluster.now().mono, cluster.answer(number).body);
    let waited = cluster.now().mono.since(began);
    assert!(waited <= within, "{waited:?}: {body:?}");
    match &body {
        ResponseBody::Executed(executed) if let [Reply::Integer(reply)] = executed.replies() => *reply,
        _ => panic!("{body:?}"),
    }
}

#[track_caller]
fn call(cluster: &mut Cluster, k: usize, line: &str) -> i64 {
    let number = send(cluster, k, line);
    reply(cluster, number, MOMENT)
}

/// Asserts that each of the `pushes` runs once, and soon.
#[track_caller]
fn assert_pushed(cluster: &mut Cluster, pushes: &[u64], within: Duration) {
    let mut lengths: Vec<i64> = pushes.iter().map(|push| reply(cluster, *push, within)).collect();
    lengths.sort_unstable();
    assert_eq!(lengths, [2, 3, 4][..pushes.len()]);
    assert_eq!(cluster.violations(), [""; 0]);
}

#[all_tests::only("long")]
#[test]
fn one_node_begins_and_ends_the_pause_of_all_and_each_settles_while_its_write_is_held() {
    for by in 1..=3 {
        let (mut cluster, nodes) = start();
        let written = call(&mut cluster, by, "KV.SETTLE 5000");
        assert_eq!(call(&mut cluster, by, "LLEN jobs"), 1);
        let pushes = nodes.map(|k| send(&mut cluster, k, "RPUSH jobs b"));
        cluster.run_for(Duration::from_secs(4));
        assert_eq!(nodes.map(|k| call(&mut cluster, k, "KV.SETTLE 5000")), [written; 3]);
        assert_eq!(call(&mut cluster, by, "KV.SETTLE 0"), written);
        assert_pushed(&mut cluster, &pushes, MOMENT);
    }
}

/// <https://github.com/arangodb/arangodb/pull/10021>
#[test]
fn the_pause_of_a_backup_that_has_died_ends_by_itself() {
    let (mut cluster, nodes) = start();
    call(&mut cluster, 1, "KV.SETTLE 2000");
    let pushes = nodes.map(|k| send(&mut cluster, k, "RPUSH jobs b"));
    cluster.run_for(Duration::from_secs(2));
    assert_pushed(&mut cluster, &pushes, MOMENT);
}

#[test]
fn a_pause_ends_with_a_runner_that_is_killed_or_frozen_and_the_backup_learns_of_the_writes() {
    for fault in [Cluster::kill, Cluster::pause] {
        let (mut cluster, [runner, others @ ..]) = start();
        let written = call(&mut cluster, others[0], "KV.SETTLE 5000");
        let pushes = others.map(|k| send(&mut cluster, k, "RPUSH jobs b"));
        cluster.run_for(MOMENT);
        fault(&mut cluster, runner);
        assert_pushed(&mut cluster, &pushes, Duration::from_secs(1));
        cluster.run_for(Duration::from_secs(5));
        assert!(call(&mut cluster, others[0], "KV.SETTLE 0") > written);
    }
}

#[test]
fn a_held_write_follows_the_end_of_its_pause_to_another_runner() {
    let (mut cluster, [runner, by, _]) = start();
    let written = call(&mut cluster, by, "KV.SETTLE 5000");
    let push = send(&mut cluster, by, "RPUSH jobs b");
    cluster.run_for(MOMENT);
    cluster.pause(runner);
    let end = send(&mut cluster, by, "KV.SETTLE 0");
    assert_eq!(reply(&mut cluster, end, 4 * MOMENT), written);
    assert_pushed(&mut cluster, &[push], MOMENT);
}
