//! When a node is ready.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate_types::{Level, NodeId, Refusal, Timestamp, Version, WriteOutcome};
use quorate_wal::Io;
use quorate_wire::{ExpiryRequest, RequestBody, ResponseBody};

use super::cluster::{Cluster, keyspace, poll, put};
use super::disk_fault::Faulty;
use super::http::send;
use crate::start::process::hung;
use crate::{Replica, StartOptions};

const HOUR_MS: u64 = 3_600_000;

#[test]
fn a_node_is_ready_while_it_sees_enough_replicas_of_every_partition_and_says_what_is_missing_when_not() {
    let mut cluster = Cluster::start(3, "[server]\nshards = 2\n");
    let n1 = cluster.http_addr("n1");
    // With two of three it is ready, too; but then it would not be without n2.
    poll("all are seen", || send(n1, "GET /api/v1/cluster", "").1.contains("\"alive\":3"));
    poll("it is ready", || send(n1, "GET /health/ready", "").0 == 200);

    cluster.kill("n2");
    poll("the dead node is noticed", || send(n1, "GET /api/v1/cluster", "").1.contains("\"alive\":2"));
    let (status, said) = send(n1, "GET /health/ready", "");
    assert_eq!(status, 200, "QUORUM of three does without one: {said}");

    cluster.kill("n3");
    let mut said = String::new();
    poll("two are missed", || {
        let (status, body) = send(n1, "GET /health/ready", "");
        said = body;
        status == 503
    });
    let document: serde_json::Value = serde_json::from_str(&said).unwrap();
    assert_eq!(document["outcome"], "failed");
    let reasons: Vec<&str> =
        document["reasons"].as_array().unwrap().iter().map(|reason| reason.as_str().unwrap()).collect();
    assert_eq!(reasons, ["keyspace default: 4,096 of 4,096 partitions have too few replicas for its levels"]);
    assert_eq!(send(n1, "GET /health/live", "").0, 200);

    cluster.restart("n2");
    poll("one is back", || send(n1, "GET /health/ready", "").0 == 200);
}

#[test]
fn a_node_serves_while_it_reaches_half_of_the_members_but_after_a_restart_only_once_all_keys_are_available() {
    let mut cluster = Cluster::start(4, "[server]\nshards = 1\n");
    let [n1, n2] = ["n1", "n2"].map(|node| cluster.http_addr(node));
    let serves = |node| send(node, "GET /health/serving", "").0 == 200;
    let sees =
        |node, count: usize| send(node, "GET /api/v1/cluster", "").1.contains(&format!("\"alive\":{count}"));
    let lacks_replicas = |node, check: &str| {
        let (status, said) = send(node, &format!("GET /health/{check}"), "");
        status == 503 && said.contains("too few replicas")
    };
    poll("the cluster is founded", || {
        ["n1", "n2", "n3"].iter().all(|node| cluster.replica(node).is_founded())
    });
    poll("it serves", || sees(n1, 4) && serves(n1));

    cluster.kill("n3");
    cluster.kill("n4");
    poll("it serves with two down", || lacks_replicas(n1, "ready") && serves(n1));

    cluster.kill("n2");
    poll("alone it does not", || lacks_replicas(n1, "serving"));

    cluster.restart("n2");
    poll("they reach each other", || serves(n1) && sees(n2, 2));
    assert!(lacks_replicas(n2, "serving"), "a rolling restart must stop here");

    cluster.restart("n3");
    poll("the restarted node serves", || serves(n2));
}

#[all_tests::only("long")]
#[test]
fn a_node_whose_disk_hangs_answers_every_request_and_is_not_ready_and_then_not_alive_until_the_disk_goes_on()
{
    let mut cluster = Cluster::start_with_wal(0, "inline_sync_below = \"1s\"\n", "[[keyspace]]\nn = 1\n");
    cluster.nodes = 1;
    let disk = Faulty::new();
    let io: Arc<dyn Io> = disk.clone();
    let replica = Replica::start_on(&cluster.config(), "n1", &StartOptions::default(), &io).unwrap();
    let (n1, mut client) = (cluster.http_addr("n1"), cluster.client("n1"));
    let ResponseBody::Write(WriteOutcome::Written { version, .. }) = client.call(put("old", "v")) else {
        panic!("the disk works")
    };

    disk.hold();
    // A retry needs no clock ceiling, so it reaches the log.
    let (key, value, expiry, version) = ("new".into(), "v".into(), ExpiryRequest::Never, Some(version));
    let answer =
        client.call(RequestBody::Put { keyspace: keyspace(), key, value, level: None, expiry, version });
    assert!(matches!(answer, ResponseBody::Write(WriteOutcome::Indeterminate { .. })), "{answer:?}");
    for (check, why) in
        [("ready", "the disk of n1 has not answered for "), ("live", "the disk has not answered for ")]
    {
        poll(check, || {
            let (status, said) = send(n1, &format!("GET /health/{check}"), "");
            status == 503 && said.contains(why)
        });
    }
    assert_eq!(client.call(put("k", "v")), ResponseBody::refused(Refusal::DiskStalled));
    assert_eq!(send(n1, "GET /api/v1/store/old", "").0, 200);
    assert_eq!(send(n1, "GET /health/serving", "").0, 200, "no other node could answer that read");
    let metrics = send(n1, "GET /metrics", "").1;
    let wait = metrics.lines().find_map(|line| line.strip_prefix("quorate_wal_wait_seconds "));
    assert!(wait.unwrap().parse::<f64>().unwrap() >= 10.0, "{wait:?}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let why = runtime.block_on(hung(&replica.state));
    assert!(why.starts_with("the disk has not answered"), "a process that ends does not wait for it: {why}");

    disk.release();
    poll("it is ready again", || send(n1, "GET /health/ready", "").0 == 200);
    poll("it takes writes again", || send(n1, "PUT /api/v1/store/k", "v").0 < 300);
    assert!(replica.shut_down().drained);
}

#[test]
fn a_node_whose_keyspace_is_written_at_one_is_ready_alone() {
    let cluster = Cluster::start(1, "[[keyspace]]\nn = 1\n");
    assert_eq!(send(cluster.http_addr("n1"), "GET /health/ready", "").0, 200);
}

#[test]
fn a_node_with_a_version_far_ahead_of_all_clocks_is_ready_and_takes_writes() {
    let mut cluster = Cluster::start(0, "[clock]\nclock_skew_max = \"1h\"\n");
    cluster.nodes = 3;
    leave_a_stamp_ahead(&mut cluster, HOUR_MS / 2);

    cluster.extra = "[server]\nshards = 1\n".to_owned();
    let nodes = ["n1", "n2", "n3"];
    for node in nodes {
        cluster.restart(node);
    }
    let http = nodes.map(|node| cluster.http_addr(node));
    for node in http {
        poll("it is ready", || send(node, "GET /health/ready", "").0 == 200);
        let found = (200, r#"{"message":"found","value":"v"}"#.to_owned());
        poll("it has the hint", || send(node, "GET /api/v1/store/ahead?level=one", "") == found);
    }
    for (at, key) in [0, 1, 2, 1].into_iter().flat_map(|at| [(at, "ahead"), (at, "new")]) {
        let value = format!("written by {at}");
        let (status, said) = send(http[at], &format!("PUT /api/v1/store/{key}"), &value);
        assert!(status < 300, "{said}");
        let found = format!(r#"{{"message":"found","value":"{value}"}}"#);
        assert_eq!(send(http[(at + 1) % 3], &format!("GET /api/v1/store/{key}"), ""), (200, found));
    }
}

/// Makes `n1` accept a timestamp that is so far ahead, and stops it: its next start issues timestamps above that.
fn leave_a_stamp_ahead(cluster: &mut Cluster, ahead_ms: u64) {
    cluster.restart("n1");
    let wall_ms = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap();
    let put = RequestBody::Put {
        keyspace: keyspace(),
        key: Bytes::from("ahead"),
        value: Bytes::from("v"),
        level: Some(Level::One),
        expiry: ExpiryRequest::Never,
        version: Some(Version::new(Timestamp::from_parts(wall_ms + ahead_ms, 0), NodeId(1))),
    };
    let answer = cluster.client("n1").call(put);
    assert!(matches!(answer, ResponseBody::Write(WriteOutcome::Written { .. })), "{answer:?}");
    cluster.shut_down("n1");
}
