//! Pipelines that are sent as a whole before a reply is read, as bulk loaders do, and commands with many keys.

use std::fmt::Write as _;

use super::{Client, ONE};
use crate::tests::cluster::{Cluster, poll};

/// A command as clients write it.
fn array(words: &[&str]) -> String {
    let mut text = format!("*{}\r\n", words.len());
    for word in words {
        write!(text, "${}\r\n{word}\r\n", word.len()).unwrap();
    }
    text
}

#[all_tests::only("long")]
#[test]
fn a_pipeline_that_is_sent_whole_before_a_reply_is_read_is_answered() {
    let cluster = Cluster::start(1, &format!("{ONE}[server]\nshards = 2\n"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    let value = "v".repeat(100_000);
    client.0.set_write_timeout(Some(super::DEADLINE)).unwrap();
    // More than the sockets hold, in both directions.
    for k in 0..200 {
        client.send(array(&["SET", &format!("k{k}"), &value]).as_bytes());
        client.send(array(&["GET", &format!("k{k}")]).as_bytes());
    }
    client.expect(&format!("+OK\r\n$100000\r\n{value}\r\n").repeat(200));
    client.send("PING\r\n".repeat(1_000_000).as_bytes());
    client.expect(&"+PONG\r\n".repeat(1_000_000));
    assert_eq!(cluster.client("n1").counter("resp_pipeline_bytes_max_hit"), 0);
}

#[test]
fn a_pipeline_beyond_its_limit_ends_with_an_error_that_names_it() {
    let extra = "[resp]\npipeline_bytes_max = \"1MiB\"\nwrite_timeout = \"2s\"\n";
    let cluster = Cluster::start(1, &format!("{ONE}{extra}"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.0.set_write_timeout(Some(super::DEADLINE)).unwrap();
    let value = "v".repeat(100_000);
    client.send(array(&["SET", "k", &value]).as_bytes());
    for _ in 0..300 {
        client.send(array(&["GET", "k"]).as_bytes());
        client.send(array(&["SET", "other", &value]).as_bytes());
    }
    let replies = client.rest();
    let last = replies.lines().last().unwrap();
    assert!(last.starts_with("-ERR the client reads no replies and its pipeline is too long"), "{last}");
    assert!(last.contains("resp.pipeline_bytes_max=1048576"), "{last}");
    assert!(cluster.client("n1").counter("resp_pipeline_bytes_max_hit") >= 1);
}

#[test]
fn a_client_that_is_still_sending_after_a_protocol_error_gets_the_error() {
    let cluster = Cluster::start(1, ONE);
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.send(format!("*1\r\n$2000000000\r\n{}", "v".repeat(1 << 20)).as_bytes());
    let replies = client.rest();
    assert!(
        replies.starts_with("-ERR Protocol error: invalid bulk length: a command has at most"),
        "{replies}"
    );
    drop(client);
    let mut other = Client::new(cluster.resp_addr("n1"));
    poll("it is gone", || {
        other.send(b"CLIENT LIST\r\nQUIT\r\n");
        let alone = other.rest().matches("id=").count() == 1;
        other = Client::new(cluster.resp_addr("n1"));
        alone
    });
}

#[all_tests::only("long")]
#[test]
fn commands_of_many_keys_are_taken_as_bulk_loaders_send_them() {
    let limits = "[limits]\nrequest_deadline = \"60s\"\nscript_time_max = \"5s\"\n";
    let cluster = Cluster::start(3, &format!("[server]\nshards = 2\n{limits}"));
    cluster.wait_for_links();
    let mut client = Client::new(cluster.resp_addr("n1"));
    let keys: Vec<String> = (0..20_000).map(|k| format!("key:{k}")).collect();
    let pairs: Vec<&str> = keys.iter().flat_map(|key| [&**key, "v"]).collect();
    let on_all = |name| array(&[&[name], &*keys.iter().map(|key| &**key).collect::<Vec<_>>()].concat());
    // The largest `MSET` would make the test depend on the speed of the machine.
    for pairs in pairs.chunks(2 * 2_000) {
        client.send(array(&[&["MSET"], pairs].concat()).as_bytes());
        client.expect("+OK\r\n");
    }
    client.send(on_all("MGET").as_bytes());
    client.expect(&format!("*20000\r\n{}", "$1\r\nv\r\n".repeat(20_000)));
    // Each key of a DEL takes a round, so it gets fewer: still many times as many as run at once.
    client.assert_reply(&format!("DEL {}", keys[..2_000].join(" ")), ":2000\r\n");
    client.send(on_all("UNLINK").as_bytes());
    client.expect(":18000\r\n");
}

#[test]
fn wait_waits_for_a_replica_that_comes_back() {
    let mut cluster = Cluster::start(3, "[server]\nshards = 2\n");
    cluster.wait_for_links();
    let mut client = Client::new(cluster.resp_addr("n1"));
    cluster.kill("n3");
    client.assert_reply("SET k v", "+OK\r\n");
    client.assert_reply("WAIT 2 100", ":1\r\n");
    client.send(b"WAIT 2 15000\r\n");
    cluster.restart("n3");
    client.expect(":2\r\n");
}

#[test]
fn wait_after_a_flush_counts_only_the_replicas_that_have_it() {
    let mut cluster = Cluster::start(4, "[server]\nshards = 2\n");
    cluster.wait_for_links();
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.assert_reply("FLUSHDB\r\nSET k v\r\nWAIT 2 0", "+OK\r\n+OK\r\n:2\r\n");
    cluster.kill("n4");
    client.assert_reply("FLUSHALL\r\nWAIT 2 100\r\nWAITAOF 1 2 100", "+OK\r\n:1\r\n*2\r\n:1\r\n:1\r\n");
    client.send(b"WAIT 2 15000\r\n");
    cluster.restart("n4");
    client.expect(":2\r\n");
}

#[test]
fn dbsize_adds_up_the_live_keys_of_more_nodes_than_copies() {
    let cluster = Cluster::start(4, "[server]\nshards = 2\n[limits]\nrequest_deadline = \"20s\"\n");
    cluster.wait_for_links();
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.assert_reply("KV.CONSISTENCY WRITE ALL", "+OK\r\n");
    // DBSIZE would scan fewer keys.
    let pairs: Vec<_> = (0..10_010).map(|k| format!("{k} v")).collect();
    for pairs in pairs.chunks(1_000) {
        client.assert_reply(&format!("MSET {}", pairs.join(" ")), "+OK\r\n");
    }
    client.assert_reply("DEL 0 1\r\nSET 2 v PXAT 1\r\nSET 3 v EX 9999", ":2\r\n+OK\r\n+OK\r\n");
    for node in ["n1", "n2", "n3", "n4"] {
        let info = "# Keyspace\r\ndb0:keys=10007,expires=1,avg_ttl=0\r\n";
        let replies = format!(":10007\r\n${}\r\n{info}\r\n", info.len());
        Client::new(cluster.resp_addr(node)).assert_reply("DBSIZE\r\nINFO keyspace", &replies);
    }
}

#[test]
fn info_has_the_number_of_keys_and_of_those_that_expire() {
    let cluster = Cluster::start(1, &format!("{ONE}[server]\nshards = 2\n"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.assert_reply("MSET a 1 b 2 c 3 d 4", "+OK\r\n");
    client.assert_reply("EXPIRE a 100", ":1\r\n");
    client.assert_reply("EXPIRE b 100", ":1\r\n");
    client.assert_reply("PERSIST b", ":1\r\n");
    client.assert_reply("SET c 4 EX 100", "+OK\r\n");
    client.assert_reply("DEL c", ":1\r\n");
    client.assert_reply("INFO keyspace", "$44\r\n# Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=0\r\n\r\n");
}

/// All keys that `SCAN` returns at one node.
fn scanned(cluster: &Cluster, node: &str) -> Vec<String> {
    let mut client = Client::new(cluster.resp_addr(node));
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    loop {
        // The pipeline's last reply marks the end of the others.
        client.send(format!("SCAN {cursor} COUNT 100\r\nECHO end-of-page\r\n").as_bytes());
        let reply = client.until("end-of-page\r\n");
        let mut words = reply.lines().filter(|line| !line.starts_with(['*', '$']));
        words.next().unwrap().clone_into(&mut cursor);
        found.extend(words.filter(|word| *word != "end-of-page").map(str::to_owned));
        if cursor == "0" {
            return found;
        }
    }
}

#[test]
fn a_cluster_client_that_asks_every_node_for_all_keys_gets_each_once_also_while_one_is_down() {
    let mut cluster = Cluster::start(3, "[resp]\ncluster = true\n[server]\nshards = 2\n");
    cluster.wait_for_links();
    let mut keys: Vec<String> = (0..2_000).map(|k| format!("key:{k}")).collect();
    let pairs: Vec<&str> = keys.iter().flat_map(|key| [&**key, "v"]).collect();
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.send(array(&[&["MSET"], &*pairs].concat()).as_bytes());
    client.expect("+OK\r\n");
    keys.sort_unstable();
    let union = |cluster: &Cluster, nodes: &[&str]| {
        let mut found: Vec<String> = nodes.iter().flat_map(|node| scanned(cluster, node)).collect();
        found.sort_unstable();
        found
    };
    assert_eq!(union(&cluster, &["n1", "n2", "n3"]), keys);
    cluster.kill("n3");
    poll("the others answer for it", || union(&cluster, &["n1", "n2"]) == keys);
}
