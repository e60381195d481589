//! The cluster and its faults, as a Redis client sees them.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use quorate_testkit::Cluster;
use quorate_testkit::client::{Level, Options};

/// Long timeouts, so that a busy machine fails no request.
const PATIENT: &str = "[limits]\nrequest_deadline = \"60s\"";

fn send(url: &str, command: &str) -> TcpStream {
    let (_, addr) = url.split_once("://").expect("a URL");
    let mut stream = TcpStream::connect(addr).expect("the node listens");
    write!(stream, "{command}\r\n").expect("sent");
    stream
}

/// The first word of the reply to a command.
fn ask(url: &str, command: &str) -> String {
    let line = BufReader::new(send(url, command)).lines().next().expect("a reply").expect("text");
    line.split(' ').next().unwrap_or_default().to_owned()
}

/// Asserts that the replies to `requests`, of which the last closes the connection, have all `parts`.
fn assert_replies(url: &str, requests: &str, parts: &[&str]) {
    let (mut stream, mut replies) = (send(url, requests), String::new());
    stream.read_to_string(&mut replies).expect("text");
    for part in parts {
        assert!(replies.contains(part), "no {part:?} in {replies}");
    }
}

fn writes(cluster: &Cluster, node: &str) -> bool {
    cluster.settle().expect("it settles");
    ask(&cluster.redis_url(node), &format!("SET {node} v")) == "+OK"
}

#[test]
fn only_the_majority_of_a_partition_writes_also_after_restarts_until_it_is_healed() {
    let mut cluster = Cluster::start_with(5, &format!("{PATIENT}\n[[keyspace]]\nn = 5")).unwrap();
    cluster.partition(&["n1", "n2"], &["n3", "n4", "n5"]);
    assert_eq!(["n1", "n2", "n3"].map(|node| writes(&cluster, node)), [false, false, true]);
    cluster.restart("n1").unwrap();
    cluster.restart("n3").unwrap();
    assert_eq!(["n1", "n3"].map(|node| writes(&cluster, node)), [false, true]);
    cluster.heal();
    assert!(writes(&cluster, "n1"));
    assert_eq!(ask(&cluster.redis_url("n2"), "EXISTS n1 n2 n3"), ":2");
}

#[test]
fn a_paused_node_is_no_replica_until_it_is_resumed() {
    let mut cluster = Cluster::start_with(2, PATIENT).unwrap();
    cluster.pause("n2");
    assert!(!writes(&cluster, "n1"));
    cluster.resume("n2");
    assert!(writes(&cluster, "n1"));
}

#[tokio::test]
async fn data_survives_a_kill_and_is_deleted_with_the_cluster_also_in_a_runtime() {
    let mut cluster = Cluster::start_with(1, PATIENT).unwrap();
    assert!(writes(&cluster, "n1"));
    cluster.restart("n1").unwrap();
    assert_eq!(ask(&cluster.redis_url("n1"), "EXISTS n1"), ":1");
    assert_eq!(ask(&cluster.http_url("n1"), "GET /version HTTP/1.1\r\nhost: localhost\r\n"), "HTTP/1.1");
    cluster.pause("n1");
    let dir = cluster.config().nodes[0].data_dir.clone();
    assert!(dir.is_dir());
    drop(cluster);
    assert!(!dir.exists());
}

#[test]
fn an_error_in_the_configuration_has_the_line_of_the_callers_text() {
    let error = Cluster::start_with(1, "[server]\nstop_dealy = \"1s\"").unwrap_err().to_string();
    assert_eq!(error, "cluster.toml:2:1: unknown key `stop_dealy` in [server]; did you mean `stop_delay`?");
}

#[test]
#[should_panic(expected = "no node \"n2\" in {\"n1\": ")]
fn an_unknown_name_panics_with_the_known_ones() {
    Cluster::start(1).unwrap().kill("n2");
}

#[tokio::test]
async fn a_data_centre_that_is_cut_off_stays_ready_and_serves_local_levels_at_every_front_end() {
    let toml = format!("{PATIENT}\n[resp]\ncluster = true");
    let mut cluster = Cluster::start_datacenters(&[("eu", 1), ("us", 2)], &toml).unwrap();
    let (redis, http) = (cluster.redis_url("us1"), cluster.http_url("us1"));
    let request = |line: &str| format!("{line} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n");
    let (client, local) =
        (cluster.client_in("us").await.unwrap(), Options::default().deadline(Duration::from_mins(1)));
    let each = local.clone().level(Level::EachQuorum).with_receipt();
    cluster.set_round_trip(Duration::from_millis(40));
    let receipt = client.put("k", "v", &each).await.unwrap().receipt.unwrap();
    assert!(receipt.answered[2].elapsed_us >= 40_000, "the delay is a lower bound: {receipt:?}");
    assert_replies(
        &redis,
        "SET w v\r\nWAIT 2 0\r\nCLUSTER INFO\r\nQUIT",
        &["+OK\r\n:2\r\n", "cluster_known_nodes:2"],
    );

    cluster.cut_off("us");
    cluster.restart("us2").unwrap();
    cluster.settle().unwrap();
    let cause = "too few replicas answer in data centre eu";
    assert_eq!(client.put("r", "v", &local).await.unwrap().value.acked, 2);
    assert!(client.put("r", "v", &each).await.unwrap_err().to_string().contains(cause));
    assert_replies(
        &redis,
        "DEL k\r\nINCR n\r\nINFO\r\nQUIT",
        &[":1\r\n-NOREPLICAS", cause, "kv_datacenter:us"],
    );
    // The only replica in the home decides alone, so no other one has the increment.
    assert_replies(&cluster.redis_url("eu1"), "INCR m\r\nWAIT 1 20\r\nQUIT", &[":1\r\n:0\r\n"]);
    for (line, parts) in [
        ("GET /health/ready", &["200 OK"][..]),
        ("GET /api/v1/store/r", &["200 OK", "x-kv-datacenters: eu=0/1, us=2/2"]),
        ("GET /api/v1/store/r?level=each_quorum", &["503 ", cause]),
        ("GET /api/v1/nodes", &[r#""datacenter":"eu""#]),
        ("GET /api/v1/keyspaces", &["LOCAL_QUORUM"]),
        ("GET /metrics", &[r#"level="LOCAL_QUORUM""#, r#"{reason="datacenter-unreachable"} 1"#]),
        ("GET /metrics", &[r#"quorate_replication_lag_seconds{datacenter="eu"} "#]),
    ] {
        assert_replies(&http, &request(line), parts);
    }

    cluster.heal();
    cluster.settle().unwrap();
    assert_eq!(ask(&redis, "INCR n"), ":1");
}
