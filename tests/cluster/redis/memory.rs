//! A node with a small budget keeps its cache, slows its clients down, and says what its keys need.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use quorate_test_support::cluster::{Cluster, PATIENCE};

use super::{Client, start};

const SMALL: &str = "[limits]\nmemory_bytes_max = \"128MiB\"\nrequest_deadline = \"30s\"\n";
const KEYS: usize = 1_200;

/// From 8 to 240 KiB, so that all keys together have 145 MiB.
fn value(key: usize) -> String {
    format!("{key:08}").repeat((1 + key % 30) << 10)
}

fn figure(cluster: &Cluster, name: &str) -> u64 {
    cluster.run("info n1 -o json").json()[name].as_u64().expect("a number")
}

/// Reads the keys in one pipeline on each of eight connections.
fn read(cluster: &Cluster, keys: std::ops::Range<usize>) {
    let keys: Vec<usize> = keys.collect();
    let ask = |part: &[usize]| {
        let mut client = Client::at(cluster, 1);
        client.send(&part.iter().map(|key| format!("GET {key}")).collect::<Vec<_>>().join("; "));
        client
    };
    let parts = keys.chunks(keys.len().div_ceil(8));
    for (mut client, part) in parts.clone().map(ask).collect::<Vec<_>>().into_iter().zip(parts) {
        for &key in part {
            assert!(client.reply() == value(key), "the value of {key}");
        }
    }
}

/// Sends all commands without waiting, as `redis-cli --pipe` does.
fn load(cluster: &Cluster) {
    let socket = TcpStream::connect(cluster.listener(1, 7379)).expect("it listens");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    for key in 0..KEYS {
        let name = key.to_string();
        let value = value(key);
        let command =
            format!("*3\r\n$3\r\nSET\r\n${}\r\n{name}\r\n${}\r\n{value}\r\n", name.len(), value.len());
        (&socket).write_all(command.as_bytes()).expect("the client is not cut off");
    }
    let replies = BufReader::new(socket).lines().take(KEYS);
    assert_eq!(replies.filter(|reply| reply.as_ref().is_ok_and(|reply| reply == "+OK")).count(), KEYS);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /proc")]
fn hot_keys_are_cached_after_more_than_the_budget_was_read_from_disk() {
    let cluster = start(1, SMALL);
    load(&cluster);
    cluster.await_that("a checkpoint has all values", || cluster.is_checkpointed(1));
    read(&cluster, 0..KEYS);
    assert!(figure(&cluster, "misses") > KEYS as u64 / 3, "the values fit into memory");
    cluster.await_that("the node is within its budget", || figure(&cluster, "process_bytes") < 134 << 20);
    cluster.await_that("a tenth of the budget is read without the disk", || {
        let before = figure(&cluster, "misses");
        read(&cluster, 0..105);
        figure(&cluster, "misses") == before
    });
    let per_key = figure(&cluster, "keys_memory_bytes") / KEYS as u64;
    assert!((40..100).contains(&per_key), "a key needs {per_key} bytes, whether its value is cached or not");
    assert!(figure(&cluster, "keys_that_fit") * per_key > 60 << 20);
}

#[test]
fn a_node_logs_when_it_begins_and_ceases_to_refuse_keys() {
    let cluster = start(1, "[limits]\nmemory_bytes_max = \"32MiB\"\n");
    let mut client = Client::at(&cluster, 1);
    let is_refused = |key: usize| {
        client.send(&format!("SET {key}{} v", "k".repeat(30_000)));
        client.reply().starts_with("-OOM")
    };
    assert!((0..1_000).any(is_refused), "30 MB of keys fit");
    cluster.await_log(1, "memory is full, and new keys are refused");
    cluster.change("truncate default --yes");
    cluster.await_log(1, "there is memory for new keys again");
}
