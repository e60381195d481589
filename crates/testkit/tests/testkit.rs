//! The cluster and its faults, as a Redis client sees them.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use quorate_testkit::Cluster;

/// Long timeouts, so that a busy machine fails no request.
const PATIENT: &str = "[limits]\nrequest_deadline = \"60s\"";

/// The first word of the reply to a command.
fn ask(url: &str, command: &str) -> String {
    let (_, addr) = url.split_once("://").expect("a URL");
    let mut stream = TcpStream::connect(addr).expect("the node listens");
    write!(stream, "{command}\r\n").expect("sent");
    let line = BufReader::new(stream).lines().next().expect("a reply").expect("text");
    line.split(' ').next().unwrap_or_default().to_owned()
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
