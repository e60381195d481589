//! Replies to clients while a node recovers its data.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use quorate_wal::Io;

use super::cluster::{Cluster, poll};
use super::disk_fault::Faulty;
use super::http::send;
use crate::{Replica, StartOptions};

/// The first line of the reply to `PING` at a Redis listener; empty if there is none.
fn ping(addr: SocketAddr) -> String {
    let mut said = String::new();
    if let Ok(mut stream) = TcpStream::connect(addr) {
        stream.write_all(b"PING\r\n").unwrap();
        BufReader::new(stream).read_line(&mut said).unwrap();
    }
    said
}

#[test]
fn clients_get_loading_while_a_node_recovers_and_are_served_afterwards() {
    let mut cluster = Cluster::start(0, "[[keyspace]]\nn = 1\n");
    cluster.nodes = 1;
    let disk = Faulty::new();
    disk.hold();
    let (config, io): (_, Arc<dyn Io>) = (cluster.config(), disk.clone());
    let start = move || Replica::start_on(&config, "n1", &StartOptions::default(), &io).unwrap();
    let starting = std::thread::spawn(start);
    let (redis, http, admin) = (cluster.resp_addr("n1"), cluster.http_addr("n1"), cluster.admin_addr("n1"));
    poll("the port answers", || !ping(redis).is_empty());
    assert!(ping(redis).starts_with("-LOADING the node recovers"), "{}", ping(redis));
    for addr in [http, admin] {
        assert_eq!(send(addr, "GET /health/live", "").0, 200);
        let (status, why) = send(addr, "GET /health/ready", "");
        assert!(status == 503 && why.contains("urn:quorate:problem:recovering"), "{status} {why}");
    }
    let (status, why) = send(http, "PUT /api/v1/store/k", "v");
    assert!(status == 503 && why.contains("nothing was done"), "{status} {why}");

    disk.release();
    let replica = starting.join().unwrap();
    assert!(ping(redis).starts_with("+PONG"), "{}", ping(redis));
    assert_eq!(send(http, "GET /api/v1/store/k", "").0, 404);
    assert_eq!(send(http, "PUT /api/v1/store/k", "v").0, 201);
    assert!(replica.shut_down().drained);
}

#[test]
fn a_start_waits_for_the_lock_of_a_process_that_was_killed_a_moment_ago() {
    let mut cluster = Cluster::start(0, "[[keyspace]]\nn = 1\n");
    cluster.nodes = 1;
    let disk = Faulty::new();
    disk.refuse_locks(3);
    let io: Arc<dyn Io> = disk.clone();
    let replica = Replica::start_on(&cluster.config(), "n1", &StartOptions::default(), &io).unwrap();
    assert_eq!(disk.lock_refusals(), 0);
    assert!(replica.shut_down().drained);
}
