//! The verbs, flags, Redis commands and metrics that scripts, clients and dashboards of the last release use.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use quorate_test_support::binary;
use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;
use quorate_types::Level;

/// The metric that only a cluster with several data centres has. The test of the data of 0.3.0 checks it.
pub(super) const LAG_METRIC: &str = "quorate_replication_lag_seconds";

/// The nodes of 0.3.0, without its data.
fn start() -> Cluster {
    Cluster::start_config(include_str!("../../released/0.3.0/cluster.toml"), 3)
}

fn help_of(verb: &str) -> String {
    let output =
        Command::new(binary("kvctl")).args(verb.split_whitespace()).arg("--help").output().expect("it runs");
    assert!(output.status.success(), "kvctl {verb}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn kvctl_has_the_verbs_and_flags_of_the_last_release() {
    let mut helps = BTreeMap::new();
    for line in include_str!("../../released/0.8.0/kvctl-flags.txt").lines() {
        let (verb, flag) = line.rsplit_once(' ').unwrap_or(("", line));
        let help = helps.entry(verb).or_insert_with(|| help_of(verb));
        assert!(help.split_whitespace().any(|word| word == flag), "kvctl {line} is gone");
    }
}

#[test]
fn a_node_has_the_redis_commands_of_the_last_release() {
    let cluster = start();
    for command in include_str!("../../released/0.8.0/redis-commands.txt").lines() {
        // Without arguments it may be refused, but for another reason.
        let reply = Connection::to(&cluster.at(7319), None).redis(command).expect("a reply");
        assert!(
            !reply.contains("unknown command") && !reply.contains("is not offered"),
            "{command}: {reply}"
        );
    }
}

/// The names of the families and samples that n1 shows.
pub(super) fn metrics(cluster: &Cluster) -> BTreeSet<String> {
    let (_, page) = Connection::to(&cluster.at(7310), None).http("GET /metrics", "", "").expect("an answer");
    let names = page.lines().filter_map(|line| line.trim_start_matches("# TYPE ").split(['{', ' ']).next());
    names.map(str::to_owned).collect()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
fn a_node_has_the_metrics_of_the_last_release() {
    let mut cluster = start();
    cluster.write_keys();
    // Some have no sample until there is a cache, a serial keyspace, a quota, a backup, a comparison of copies or a hint.
    cluster.await_members(&[1, 2, 3]);
    cluster.change("keyspace create pages --cache-bytes-max 1MiB");
    cluster.run("put page text -k pages -w all");
    cluster.change("keyspace create jobs --serial --keys-max 1000 --evict expiring");
    cluster.run("put job text -k jobs --coordinator n1");
    cluster.run("backup --to @backup");
    cluster.await_that("the cache is shown", || {
        metrics(&cluster).contains("quorate_cache_oldest_key_age_seconds")
    });
    cluster
        .await_that("copies are compared", || metrics(&cluster).contains("quorate_repair_proof_age_seconds"));
    cluster.kill(3);
    cluster.put(1, "missed", "by n3", Level::Quorum).expect("written");
    let released = include_str!("../../released/0.8.0/metric-names.txt").lines();
    let absent = || {
        let shown = metrics(&cluster);
        released.clone().filter(|name| !shown.contains(*name)).collect()
    };
    cluster.await_eq(absent, &vec![LAG_METRIC]);
}
