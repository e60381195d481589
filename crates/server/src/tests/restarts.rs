//! Restarts of a node, for clients that reconnect by themselves, as most libraries do.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use super::cluster::Cluster;

const CLIENTS: usize = 4;

/// Sets a key of its own to 1, 2, … until `over`, and again after a connection that was closed or refused; the last number
/// that was acknowledged, and every reply that was none of these.
fn write_on(addr: SocketAddr, key: &str, over: &AtomicBool) -> (u64, Vec<String>) {
    let (mut number, mut wrong) = (1, Vec::new());
    while !over.load(Ordering::Relaxed) {
        let Ok(mut stream) = TcpStream::connect(addr) else { continue };
        let mut replies = BufReader::new(stream.try_clone().unwrap());
        let mut reply = String::new();
        while !over.load(Ordering::Relaxed) && write!(stream, "SET {key} {number}\r\n").is_ok() {
            reply.clear();
            match replies.read_line(&mut reply) {
                Ok(0) | Err(_) => break,
                Ok(_) if reply == "+OK\r\n" => number += 1,
                // From a start that takes long; libraries retry it.
                Ok(_) if reply.starts_with("-LOADING ") => break,
                Ok(_) => wrong.push(reply.clone()),
            }
        }
    }
    (number - 1, wrong)
}

#[all_tests::only("long")]
#[test]
fn clients_that_connect_again_get_no_error_from_a_node_that_restarts_and_read_what_they_wrote() {
    for nodes in [1, 3] {
        restart_under_load(nodes);
    }
}

/// Each key is on all `nodes`.
fn restart_under_load(nodes: usize) {
    let settings = format!("[[keyspace]]\nn = {nodes}\n[server]\nshards = 2\n");
    let mut cluster = Cluster::start(nodes, &settings);
    let (addr, over) = (cluster.resp_addr("n1"), Arc::new(AtomicBool::new(false)));
    let writers: Vec<_> = (0..CLIENTS)
        .map(|nth| {
            let over = Arc::clone(&over);
            thread::spawn(move || write_on(addr, &format!("k{nth}"), &over))
        })
        .collect();
    for _ in 0..3 {
        let before = cluster.client("n1").counter("applied");
        super::cluster::poll("all write", || cluster.client("n1").counter("applied") > before + 100);
        let ended = cluster.shut_down("n1");
        assert!(ended.drained && ended.checkpointed, "{ended:?}");
        cluster.restart("n1");
    }
    over.store(true, Ordering::Relaxed);
    for (nth, writer) in writers.into_iter().enumerate() {
        let (last, wrong) = writer.join().unwrap();
        assert_eq!(wrong, Vec::<String>::new());
        let mut client = super::resp::Client::new(addr);
        let (last, next) = (last.to_string(), (last + 1).to_string());
        let found = client.ask(&format!("GET k{nth}"));
        // The one that was on its way at a close may have been done.
        assert!(found == last || found == next, "k{nth} is {found} after {last}");
    }
}

#[test]
fn a_client_of_a_node_that_starts_is_answered_when_its_peers_were_dialled_or_half_a_second_later() {
    let mut cluster = Cluster::start(2, "[[keyspace]]\nn = 2\n");
    cluster.shut_down("n2");
    // Accepts connections and never sends anything.
    let _silent = TcpListener::bind(cluster.addr("n2")).unwrap();
    cluster.shut_down("n1");
    cluster.restart("n1");
    let begun = Instant::now();
    cluster.client("n1").status();
    assert!(begun.elapsed() >= Duration::from_millis(500), "answered after {:?}", begun.elapsed());
}
