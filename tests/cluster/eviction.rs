//! The edges of a serial keyspace that evicts, on real processes.

use std::time::Duration;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;

use crate::forgetting::{number, with_redis};
use crate::hot_keys::{REDIS, start};

const COUNT: &str = "EVAL \"return #redis.call('KEYS', '*')\" 0";

fn fill(redis: &mut impl FnMut(&str) -> String, name: &str, keys: usize, expiry: &str) {
    for first in (0..keys).step_by(100) {
        let script = format!(
            "for i = {first}, {} do redis.call('SET', '{name}' .. i, 1{expiry}) end",
            keys.min(first + 100) - 1
        );
        assert!(!redis(&format!("EVAL \"{script}\" 0")).starts_with('-'));
    }
}

fn used(cluster: &Cluster) -> Option<u64> {
    cluster.attempt("status -o json").json()["keyspaces"][0]["quotas"][0]["used"].as_u64()
}

/// redis#3852. Without hints and comparisons, its copy stays too large.
#[all_tests::only("long")]
#[test]
fn a_node_that_has_missed_a_lower_quota_causes_no_evictions_when_it_returns() {
    let keyspace = "serial = true\nkeys_max = 9000\nevict = \"all\"";
    let more = "[limits]\nrequest_deadline = \"30s\"\n[repair]\nrepair_interval = \"1h\"\n";
    let mut cluster =
        start(&Spec { nodes: 3, shards: 1, hinted_handoff: false, keyspace, more, ..Spec::default() });
    cluster.await_members(&[1, 2, 3]);
    let mut connection = Connection::to(&cluster.at(REDIS), None);
    let mut redis = |command: &str| connection.redis(command).expect("a reply");
    fill(&mut redis, "page", 3_000, "");
    cluster.await_eq(|| used(&cluster), &Some(3_000));
    cluster.kill(3);
    cluster.run("keyspace alter default --keys-max 1000 --timeout 1m");
    cluster.await_that("it has evicted", || used(&cluster).is_some_and(|keys| keys <= 900));
    let left = number(&redis(COUNT));
    assert!(left >= 890, "{left}");
    cluster.spawn(3);
    cluster.await_members(&[1, 2, 3]);
    // Its report reaches the runner within two seconds.
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(number(&redis(COUNT)), left);
    cluster.await_eq(|| used(&cluster), &Some(left.unsigned_abs()));
}

/// redis#4356
#[test]
fn locks_stay_beside_a_backlog_that_fills_most_of_the_quota_and_the_status_warns() {
    let (cluster, mut redis) = with_redis(1, "serial = true\nkeys_max = 1000\nevict = \"expiring\"");
    fill(&mut redis, "job", 930, "");
    fill(&mut redis, "lock", 10, ", 'EX', 1000");
    let warning = "is near its quota, with 940 of 1,000 keys (94 %), mostly of keys without an expiry";
    cluster.await_that("the status warns", || cluster.attempt("status").stdout.contains(warning));
    assert_eq!(number(&redis(COUNT)), 940);
    fill(&mut redis, "late", 60, "");
    cluster.await_eq(|| number(&redis(COUNT)), &990);
}

/// redis#7653
#[test]
fn a_pipeline_that_outruns_the_evictions_keeps_its_order_and_the_size() {
    let (cluster, mut redis) = with_redis(1, "serial = true\nkeys_max = 2000\nevict = \"all\"");
    let mut writer = Connection::to(&cluster.at(REDIS), None);
    let round = |round: usize| {
        let pairs = (0..400).map(|key| format!("{round}-{key} v")).collect::<Vec<_>>().join(" ");
        format!("MSET {pairs}\r\nEXISTS {round}-399\r\n")
    };
    writer.send((0..30).map(round).collect::<String>().as_bytes()).unwrap();
    for _ in 0..30 {
        assert_eq!([writer.line().unwrap(), writer.line().unwrap()], ["+OK", ":1"]);
    }
    cluster.await_that("it is below its quota", || (1_780..=1_800).contains(&number(&redis(COUNT))));
    assert_eq!(redis("EXISTS 0-0 20-0"), ":0");
}
