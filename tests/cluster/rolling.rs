//! A new keyspace by rolling restart: the nodes are restarted one by one while clients write.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_client::{Client, ClientConfig, ClientError, Options};
use quorate_test_support::cluster::{Cluster, PATIENCE, Spec, node_id};
use quorate_types::Level;

/// A starting node lets clients wait for this long before it replies `LOADING`.
const SILENT_FOR: Duration = Duration::from_millis(800);
const KEYSPACE: &str = "\n[[keyspace]]\nname = \"orders\"\nn = 3\n";

/// Writes through all nodes until `done`; the refusals, and how many writes were acknowledged.
async fn write_until(addrs: Vec<String>, done: &AtomicBool) -> (Vec<String>, usize) {
    let client = Client::connect(ClientConfig::new(addrs)).await.expect("some replica answers");
    let (mut refused, mut written) = (Vec::new(), 0);
    while !done.load(Ordering::Relaxed) {
        let key = format!("key-{}", written % 500);
        match client.put(key, "value", &Options::default().level(Level::Quorum)).await {
            Ok(_) => written += 1,
            Err(error @ (ClientError::Unavailable { .. } | ClientError::Rejected { .. })) => {
                refused.push(error.to_string());
            }
            // An answer that was lost with its node: no refusal.
            Err(_) => {}
        }
    }
    (refused, written)
}

fn put_order(cluster: &Cluster, by: usize) -> Result<(), ClientError> {
    let client = cluster.client_of(&[by]).expect("it answers");
    let options = Options::default().keyspace("orders").coordinator(node_id(by)).without_retries();
    cluster.block_on(client.put("order", "value", &options)).map(drop)
}

#[all_tests::only("long")]
#[test]
fn a_rolling_restart_with_one_more_keyspace_and_another_capacity_refuses_no_write() {
    let mut cluster = Cluster::with_keys(&Spec::default());
    cluster.edit_config(|text| text + "capacity = 2\n" + KEYSPACE);
    let (addrs, done) = ((1..=4).map(|k| cluster.addr(k)).collect::<Vec<_>>(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(write_until(addrs, &done))
        });
        for k in 1..=4 {
            assert_eq!(cluster.terminate(k), Some(0));
            (1..=4).filter(|&other| other != k).for_each(|other| cluster.await_peers_up(other, 2));
            cluster.spawn(k);
            cluster.await_whole();
            if k == 1 {
                cluster.await_that("all nodes have the keyspace", || {
                    (1..=4).all(|by| put_order(&cluster, by).is_ok())
                });
            }
        }
        done.store(true, Ordering::Relaxed);
        let (refused, written) = writer.join().expect("the writer ends");
        assert_eq!(refused, Vec::<String>::new());
        assert!(written > 0);
    });
    (1..=4).for_each(|by| put_order(&cluster, by).expect("all nodes have the keyspace"));
}

/// The reply to a Redis client that connects as early as it can. If the start is slow, it waits for the end of `LOADING`.
fn first_reply(addr: &str) -> String {
    let began = Instant::now();
    loop {
        assert!(began.elapsed() < PATIENCE, "{addr} does not serve");
        let Ok(mut stream) = TcpStream::connect(addr) else {
            std::thread::park_timeout(Duration::from_millis(1));
            continue;
        };
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        stream.write_all(b"SET k v\r\n").expect("sent");
        let mut line = String::new();
        let read = BufReader::new(stream).read_line(&mut line);
        // A connection that is accepted just before the recovery ends is closed without that reply.
        let is_loading = read.is_err() || line.is_empty() || line.starts_with("-LOADING ");
        if !is_loading || began.elapsed() < SILENT_FOR {
            return line;
        }
    }
}

#[test]
fn a_node_that_was_restarted_takes_its_first_write() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, shards: 2, ..Spec::default() });
    let addr = cluster.at(8379);
    let config = std::fs::read_to_string(cluster.config()).expect("written by the harness");
    let with_redis = config.replace("id = \"n1\"\n", &format!("id = \"n1\"\nresp_addr = \"{addr}\"\n"));
    std::fs::write(cluster.config(), with_redis).expect("written");
    cluster.start_all();
    for _ in 0..5 {
        assert_eq!(cluster.terminate(1), Some(0));
        std::thread::scope(|scope| {
            let client = scope.spawn(|| first_reply(&addr));
            cluster.spawn(1);
            assert_eq!(client.join().expect("it ends"), "+OK\r\n");
        });
        cluster.await_whole();
    }
}
