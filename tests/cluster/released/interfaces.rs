//! The verbs, flags, Redis commands and metrics that scripts, clients and dashboards of earlier releases use.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use quorate_test_support::binary;
use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;
use quorate_types::Level;

/// The nodes of 0.2.0, without its data.
fn start() -> Cluster {
    Cluster::start_config(include_str!("../../released/0.2.0/cluster.toml"), 3)
}

fn help_of(verb: &str) -> String {
    let output =
        Command::new(binary("kvctl")).args(verb.split_whitespace()).arg("--help").output().expect("it runs");
    assert!(output.status.success(), "kvctl {verb}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn kvctl_has_the_verbs_and_flags_of_release_0_2_0() {
    let mut helps = BTreeMap::new();
    for line in include_str!("../../released/0.2.0/kvctl-flags.txt").lines() {
        let (verb, flag) = line.rsplit_once(' ').unwrap_or(("", line));
        let help = helps.entry(verb).or_insert_with(|| help_of(verb));
        assert!(help.split_whitespace().any(|word| word == flag), "kvctl {line} is gone");
    }
}

#[test]
fn a_node_has_the_redis_commands_of_release_0_2_0() {
    let cluster = start();
    for command in include_str!("../../released/0.2.0/redis-commands.txt").lines() {
        // Without arguments it may be refused, but for another reason.
        let reply = Connection::to(&cluster.at(7319), None).redis(command).expect("a reply");
        assert!(
            !reply.contains("unknown command") && !reply.contains("is not offered"),
            "{command}: {reply}"
        );
    }
}

/// The names of the families and samples that n1 shows.
fn metrics(cluster: &Cluster) -> BTreeSet<String> {
    let (_, page) = Connection::to(&cluster.at(7310), None).http("GET /metrics", "", "").expect("an answer");
    let names = page.lines().filter_map(|line| line.trim_start_matches("# TYPE ").split(['{', ' ']).next());
    names.map(str::to_owned).collect()
}

#[test]
fn a_node_has_the_metrics_of_both_releases() {
    let mut cluster = start();
    cluster.write_keys();
    // Some have no sample until copies were compared, or until there is a hint.
    cluster
        .await_that("copies are compared", || metrics(&cluster).contains("quorate_repair_proof_age_seconds"));
    cluster.kill(3);
    cluster.put(1, "missed", "by n3", Level::Quorum).expect("written");
    cluster.await_that("the hint is shown", || metrics(&cluster).contains("quorate_hints_durable"));
    let shown = metrics(&cluster);
    let released = [
        include_str!("../../released/0.1.0/metric-names.txt"),
        include_str!("../../released/0.2.0/metric-names.txt"),
    ];
    let gone: Vec<&str> =
        released.into_iter().flat_map(str::lines).filter(|name| !shown.contains(*name)).collect();
    assert!(gone.is_empty(), "{gone:?}");
}
