//! Commits of a serial keyspace whose ballot the commit before them has prepared.

use std::time::Duration;

use quorate_commands::instruction;
use quorate_serial::journal_key;
use quorate_sim::cluster::Cluster;
use quorate_sim::plan::Plan;
use quorate_sim::run::run;
use quorate_sim::scenarios::Scenario;
use quorate_wire::{Program, Reply, RequestBody, ResponseBody};

const SYNC: Duration = Duration::from_millis(20);
const SECOND: Duration = Duration::from_secs(1);

/// A queue on three nodes whose syncs take [`SYNC`].
struct Queue {
    cluster: Cluster,
    /// The first is the runner.
    nodes: [usize; 3],
    length: i64,
}

impl Queue {
    fn new() -> Queue {
        let mut spec = Scenario::named("serial-stale-runner").unwrap().plan().unwrap().cluster;
        let sync_us = SYNC.as_micros() as u64;
        (spec.shards, spec.tuning.sync_us_least, spec.tuning.sync_us_most) = (1, sync_us, sync_us);
        let mut cluster = Cluster::start(1, spec);
        cluster.run_for(2 * SECOND);
        let nodes = cluster.replicas_of(&journal_key(cluster.keyspace())).try_into().unwrap();
        Queue { cluster, nodes, length: 0 }
    }

    fn call(&mut self, place: usize, line: &str) -> Reply {
        let (keyspace, instructions) = (self.cluster.keyspace(), vec![instruction(line.split(' '))]);
        let program = Box::new(Program { instructions, may_write: true, ..Program::default() });
        let request = RequestBody::Program { keyspace, key: Some(journal_key(keyspace)), program };
        match self.cluster.call(self.nodes[place], request) {
            ResponseBody::Executed(executed) => executed.replies()[0].clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Pushes a job. Returns how many syncs that has waited for.
    fn push(&mut self) -> u128 {
        let began = self.cluster.now().mono;
        self.length += 1;
        assert_eq!(self.call(0, "RPUSH jobs a"), Reply::Integer(self.length));
        self.cluster.now().mono.since(began).as_micros() / SYNC.as_micros()
    }

    /// Pushes ten jobs in a row. Returns how many of their commits were prepared.
    fn prepared_of_ten(&mut self) -> u64 {
        let before = self.count("change_rounds_prepared");
        for _ in 0..10 {
            self.push();
        }
        assert_eq!(self.cluster.violations(), [""; 0]);
        self.count("change_rounds_prepared") - before
    }

    fn count(&self, name: &str) -> u64 {
        let running = self.nodes.iter().filter(|k| self.cluster.is_up(**k));
        running.map(|k| self.cluster.counters(*k).get(name).copied().unwrap_or(0)).sum()
    }
}

#[test]
fn a_push_in_a_row_waits_for_one_sync_also_while_a_node_is_down() {
    let mut queue = Queue::new();
    for down in [None, Some(queue.nodes[2])] {
        if let Some(k) = down {
            queue.cluster.kill(k);
        }
        queue.cluster.run_for(2 * SECOND);
        assert_eq!(queue.prepared_of_ten(), 8);
        let mut syncs: Vec<_> = (0..21).map(|_| queue.push()).collect();
        syncs.sort_unstable();
        assert_eq!(syncs[10], 1, "{syncs:?}");
    }
}

#[test]
fn a_runner_closes_its_last_promise_before_the_replicas_would_also_if_nothing_was_written() {
    let mut queue = Queue::new();
    // Only a request from another node is committed if it writes nothing.
    for _ in 0..4 {
        assert_eq!(queue.call(1, "DEL absent"), Reply::Integer(0));
    }
    assert_eq!(queue.count("change_rounds_prepared"), 2);
    queue.cluster.run_for(4 * SECOND);
    assert_eq!([queue.count("change_rounds_prepared"), queue.count("promises_recovered")], [3, 0]);
}

#[test]
fn the_replicas_close_the_promise_of_a_runner_that_has_died() {
    let mut queue = Queue::new();
    assert_eq!(queue.prepared_of_ten(), 8);
    queue.cluster.kill(queue.nodes[0]);
    queue.cluster.run_for(4 * SECOND);
    assert!(!queue.cluster.has_open_promise(0, &journal_key(queue.cluster.keyspace())));
    queue.nodes.rotate_left(1);
    assert_eq!(queue.prepared_of_ten(), 8);
}

/// The plan allows three requests of peers.
#[all_tests::only("long")]
#[test]
fn an_accept_and_its_promise_count_as_one_request_of_a_peer() {
    let report = run(&Plan::parse(include_str!("../plans/three-requests-of-peers.toml")).unwrap());
    assert!(report.passed() && report.tally["change_rounds_prepared"] > 0, "{}", report.text);
}

#[all_tests::only("long")]
#[test]
fn most_commits_are_prepared_among_parts_flushes_and_takeovers() {
    let plan = Scenario::named("serial-prepared").unwrap().plan().unwrap();
    let report = run(&plan);
    assert!(report.passed(), "{}", report.text);
    assert!(
        2 * report.tally["change_rounds_prepared"] > report.tally["serial_commits"],
        "{:?}",
        report.tally
    );
    for case in ["of a part", "with delayed puts", "after a flush", "after a takeover"] {
        assert!(report.tally.contains_key(format!("prepared commit {case}").as_str()), "none {case}");
    }
}
