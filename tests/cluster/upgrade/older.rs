//! Nodes of releases before 0.8.0 are refused, and their clusters are upgraded while all nodes are stopped.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use quorate_test_support::cluster::{Cluster, Launch, Spec, node_id};
use quorate_test_support::connection::Connection;
use quorate_types::Generation;
use quorate_wire::{HandshakeRefusal, Hello, HelloReply, Role, handshake_frame};

use super::previous::{KINDS, await_output, redis, start};
use super::released;

const ADVICE: &str = "upgrade all nodes to 0.8.0 first, one by one; or stop all nodes";

/// All files below a folder, with their bytes.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.append(&mut self::files(&path));
        } else {
            let bytes = std::fs::read(&path).expect("a file");
            files.insert(path, bytes);
        }
    }
    files
}

#[test]
fn a_start_beside_an_older_member_writes_nothing_and_names_it() {
    let cluster = Cluster::prepare(&Spec { nodes: 3, ..Spec::default() });
    let older = TcpListener::bind(cluster.addr(2)).unwrap();
    let answering = std::thread::spawn(move || {
        let (mut stream, _) = older.accept().unwrap();
        let refusal =
            HandshakeRefusal::ProtocolMismatch { ours_min: 1, ours_max: 10, theirs_min: 11, theirs_max: 12 };
        stream.write_all(&handshake_frame(&HelloReply::Refused(refusal), None).unwrap()).unwrap();
        _ = stream.read_to_end(&mut Vec::new());
    });
    cluster.assert_refused(1, 2, &format!("n2 at {} runs 0.7.0", cluster.addr(2)));
    answering.join().unwrap();
    assert!(!cluster.data_dir(1).exists());
}

#[test]
fn a_running_node_refuses_an_older_member_by_name() {
    let mut cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    // The floor is stored when the cluster is founded.
    await_output(&cluster, "upgrade", "the upgrade is finished");
    cluster.kill(3);
    let (node, generation) = (node_id(3), Generation(9));
    let role =
        Role::Peer { node, generation, connection: 1, from_shard: 0, to_shard: 0, shards: 1, ring_hash: 0 };
    let cluster_name = String::new();
    let hello = Hello { protocol_min: 1, protocol_max: 10, cluster: None, cluster_name, dialled: None, role };
    cluster.await_that("the status names it", || {
        let refusal = Connection::to(&cluster.addr(1), None).send_hello(&hello, None).unwrap();
        assert!(refusal.contains("upgrade the older of the two"), "{refusal}");
        cluster.attempt("status").stdout.contains("n3 is refused: it runs 0.7.0, and the cluster needs 0.9.0")
    });
}

#[test]
fn an_older_protocol_max_counts_as_the_oldest_protocol_with_a_warning() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 3, ..Spec::default() });
    cluster.edit_config(|text| text.replace("[cluster]\n", "[cluster]\nprotocol_max = 8\n"));
    cluster.start_all();
    cluster.await_log(1, "protocol_max counts as 11");
    await_output(&cluster, "upgrade", "the upgrade is not finished, so nodes can go back to 0.8.0");
}

#[test]
#[ignore = "REPLICA_0_7 and REPLICA_0_8 must name the `replica` of these releases: .ci/nightly builds them"]
fn a_cluster_of_release_0_7_refuses_a_rolling_upgrade_and_keeps_its_data_in_one_with_all_nodes_stopped() {
    let (old, previous) = (released("REPLICA_0_7"), released("REPLICA_0_8"));
    // This `kvctl` can't ask a node of 0.7.0, so n1 runs 0.8.0.
    let mut cluster = start(&Spec { nodes: 3, shards: 2, ..Spec::default() }, |k| {
        if k == 1 { &previous } else { &old }.clone()
    });
    let addr = cluster.listener(3, 7379);
    for [name, flags, write, _] in KINDS {
        cluster.run(&format!("keyspace create {name} {flags} --coordinator n1"));
        cluster.await_that(name, || redis(&addr, name, write).is_ok_and(|reply| !reply.starts_with('-')));
    }
    assert_eq!(cluster.terminate(2), Some(0));
    let before = files(&cluster.data_dir(2));
    *cluster.launch(2) = Launch::default();
    cluster.assert_refused(2, 2, &format!("n3 at {} runs 0.7.0", cluster.addr(3)));
    cluster.assert_refused(2, 2, ADVICE);
    assert!(files(&cluster.data_dir(2)) == before, "the start has changed the directory");
    // Its seed is recent enough, but another member is not.
    let joiner = cluster.add_node("--join @.1:7381");
    cluster.assert_refused(joiner, 2, ADVICE);

    cluster.kill_all();
    *cluster.launch(1) = Launch::default();
    cluster.spawn_together(&[1, 2]);
    cluster.spawn(3);
    await_output(&cluster, "status", "n3 is refused: it runs 0.7.0");
    cluster.kill(3);
    *cluster.launch(3) = Launch::default();
    cluster.spawn(3);
    cluster.await_members(&[1, 2, 3]);
    for [name, _, _, read] in KINDS {
        assert_eq!(redis(&addr, name, read).unwrap(), ":1", "{read} in {name}");
    }
}
