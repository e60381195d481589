//! More work than a node starts at once, and clients that hold more memory than it has.

use std::io::Write;

use quorate_types::{Limit, Refusal, WriteOutcome};
use quorate_wire::ResponseBody;

use super::{Client, ONE};
use crate::tests::cluster::{Cluster, poll, put};

/// Each shard refuses more than 64 requests.
const FEW_REQUESTS: &str = "[server]\nshards = 1\n[limits]\nrequests_max = 64\nrequest_deadline = \"60s\"\n";
/// Redis clients may hold 16 MiB.
const LITTLE_MEMORY: &str = "[server]\nshards = 2\n[limits]\nmemory_bytes_max = \"64MiB\"\n";

#[all_tests::only("long")]
#[test]
fn pipelines_far_beyond_requests_max_wait_and_every_command_succeeds() {
    let cluster = Cluster::start(3, &format!("[[keyspace]]\nn = 3\n{FEW_REQUESTS}"));
    cluster.wait_for_links();
    let mut clients: Vec<Client> = (0..8).map(|_| Client::new(cluster.resp_addr("n1"))).collect();
    for (at, client) in clients.iter_mut().enumerate() {
        let pairs: Vec<String> = (0..100).map(|i| format!("m{at}:{i} v")).collect();
        client.send(format!("MSET {}\r\n", pairs.join(" ")).as_bytes());
        for i in 0..100 {
            client.send(format!("SET k{at}:{i} 5\r\nINCR k{at}:{i}\r\nGET k{at}:{i}\r\n").as_bytes());
        }
    }
    for client in &mut clients {
        client.expect(&format!("+OK\r\n{}", "+OK\r\n:6\r\n$1\r\n6\r\n".repeat(100)));
    }
    let mut observer = cluster.client("n1");
    assert!(observer.counter("requests_delayed") > 0);
    assert_eq!(observer.counter("limit_requests"), 0);
}

#[test]
fn a_native_client_waits_too_and_what_is_refused_beyond_the_bytes_that_may_wait_is_not_written() {
    let limits = format!("{FEW_REQUESTS}request_bytes_max = \"1MiB\"\n");
    let cluster = Cluster::start(1, &format!("{ONE}{limits}"));
    let (mut client, value) = (cluster.client("n1"), "v".repeat(10_000));
    (0..300).for_each(|i| _ = client.send(put(&format!("k{i}"), &value)));
    client.flush();
    let is_refused = |body: &&ResponseBody| {
        let Some(Refusal::Overloaded { limit, wait: Some(wait) }) = body.refusal() else { return false };
        *limit == Limit::StartedWork && !wait.is_zero()
    };
    let answers: Vec<ResponseBody> = (0..300).map(|_| client.recv().body).collect();
    let written =
        answers.iter().filter(|body| matches!(body, ResponseBody::Write(WriteOutcome::Written { .. })));
    let (written, refused) = (written.count() as u64, answers.iter().filter(is_refused).count() as u64);
    assert!(written > 100 && refused > 0 && written + refused == 300, "{written} written, {refused} refused");
    assert_eq!(client.status().keyspaces[0].keys, written);
    assert_eq!(client.counter("started_work_max_hit"), refused);
}

#[test]
fn subscribers_that_stop_reading_are_closed_long_before_each_has_reached_its_own_limit() {
    let cluster = Cluster::start(1, &format!("{ONE}{LITTLE_MEMORY}"));
    let connect = || Client::new(cluster.resp_addr("n1"));
    let subscribe = |channel: &str| {
        let mut client = connect();
        client.assert_reply(
            &format!("SUBSCRIBE {channel}"),
            &format!("*3\r\n$9\r\nsubscribe\r\n$1\r\n{channel}\r\n:1\r\n"),
        );
        client
    };
    let (_stuck, mut reader, mut publisher) = ([(); 6].map(|()| subscribe("a")), subscribe("a"), connect());
    let (message, mut observer) = ("x".repeat(250_000), cluster.client("n1"));
    let mut was_listed = false;
    // 25 MB for each, which is below `subscriber_bytes_max`.
    for _ in 0..100 {
        publisher.send(format!("*3\r\n$7\r\nPUBLISH\r\n$1\r\na\r\n$250000\r\n{message}\r\n").as_bytes());
        publisher.until("\r\n");
        reader.expect(&format!("*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$250000\r\n{message}\r\n"));
        publisher.send(b"CLIENT LIST\r\n");
        let list = publisher.until("\n\r\n");
        let sizes =
            list.split_whitespace().filter_map(|field| field.strip_prefix("tot-mem=")?.parse::<usize>().ok());
        let held: usize = sizes.sum();
        assert!(held <= 17 << 20, "{list}");
        was_listed |= held > 8 << 20;
    }
    assert!(was_listed);
    poll("most of them are closed", || (5..=6).contains(&observer.counter("resp_clients_bytes_max_hit")));
    assert_eq!(observer.counter("resp_subscriber_bytes_max_hit"), 0);
}

#[test]
fn of_the_clients_that_read_no_replies_some_are_closed_and_a_small_one_is_served() {
    let cluster = Cluster::start(1, &format!("{ONE}{LITTLE_MEMORY}"));
    let connect = || Client::new(cluster.resp_addr("n1"));
    let mut small = connect();
    small.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000\r\n{}\r\n", "v".repeat(500_000)).as_bytes());
    small.expect("+OK\r\n");
    let mut stuck = [(); 20].map(|()| connect());
    for client in &mut stuck {
        client.send("GET k\r\n".repeat(100).as_bytes());
    }
    let mut observer = cluster.client("n1");
    poll("some are closed", || observer.counter("resp_clients_bytes_max_hit") > 0);
    small.assert_reply("STRLEN k", ":500000\r\n");
}

#[test]
fn a_command_or_reply_that_can_never_fit_into_the_memory_of_clients_is_refused_as_such() {
    let cluster = Cluster::start(1, &format!("{ONE}{LITTLE_MEMORY}"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    let pair = format!("$1\r\nk\r\n$1000000\r\n{}\r\n", "v".repeat(1_000_000));
    client.send(format!("*3\r\n$3\r\nSET\r\n{pair}").as_bytes());
    client.expect("+OK\r\n");
    client.send(format!("MGET{}\r\n", " k".repeat(12)).as_bytes());
    let error = client.until("\r\n");
    assert!(error.starts_with('-') && error.contains("output_bytes_max"), "{error}");
    // The node may close the connection before it has read everything.
    let _ = client.0.write_all(format!("*19\r\n$4\r\nMSET\r\n{}", pair.repeat(9)).as_bytes());
    let error = "a command has at most 8388608 bytes (resp.command_bytes_max)\r\n";
    assert!(client.until("\r\n").ends_with(error));
}
