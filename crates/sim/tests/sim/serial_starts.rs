//! What the clients of a serial keyspace see while its nodes load their partitions.

use std::time::Duration;

use quorate_commands::instruction;
use quorate_serial::journal_key;
use quorate_sim::cluster::{Cluster, ClusterSpec, KeyspaceKind, KeyspaceSpec, Storage};
use quorate_wire::{Program, Reply, RequestBody, ResponseBody};

const NODES: [usize; 3] = [1, 2, 3];
/// Enough partitions that their loading outlasts the requests.
const KEYS: usize = 600;

fn call(cluster: &mut Cluster, node: usize, line: &str) -> Reply {
    let keyspace = cluster.keyspace();
    let instructions = vec![instruction(line.split(' '))];
    let program = Box::new(Program { instructions, may_write: line.contains("SET"), ..Program::default() });
    let request =
        cluster.request(RequestBody::Program { keyspace, key: Some(journal_key(keyspace)), program });
    cluster.send(node, request);
    loop {
        cluster.step();
        match cluster.take_responses().pop().map(|answer| answer.response.unwrap().body) {
            Some(ResponseBody::Executed(executed)) => return executed.replies()[0].clone(),
            Some(other) => panic!("{line} at node {node}: {other:?}"),
            None => {}
        }
    }
}

/// A cluster whose `restarted` nodes are loading from slow disks. The key `k7` has the value 7, and so on.
fn loading_cluster(shards: usize, restarted: &[usize]) -> Cluster {
    let kind = KeyspaceKind::Serial { page_bytes: None };
    let keyspaces = vec![KeyspaceSpec { name: "serial".to_owned(), kind, ..KeyspaceSpec::default() }];
    let mut cluster =
        Cluster::start(1, ClusterSpec { nodes: 3, shards, keyspaces, ..ClusterSpec::default() });
    let pairs: Vec<String> = (0..KEYS).map(|key| format!("k{key} {key}")).collect();
    assert_eq!(call(&mut cluster, 1, &format!("MSET {}", pairs.join(" "))), Reply::OK);
    cluster.run_for(Duration::from_secs(1));
    let mut storage = Storage::default();
    storage.read_us_most = 150_000;
    for node in restarted {
        cluster.checkpoint(*node);
    }
    for node in restarted {
        cluster.kill(*node);
    }
    cluster.set_storage(storage);
    for node in restarted {
        cluster.restart(*node);
    }
    cluster.run_for(Duration::from_millis(500));
    cluster
}

#[test]
fn requests_wait_only_for_their_own_partitions_if_all_runners_are_loading() {
    for shards in [1, 2] {
        let mut cluster = loading_cluster(shards, &NODES);
        for node in NODES {
            assert_eq!(
                call(&mut cluster, node, &format!("GETSET k{node} new")),
                Reply::Bulk(node.to_string().into())
            );
        }
        assert_eq!(call(&mut cluster, 1, "GET k3"), Reply::Bulk("new".into()));
        assert!(NODES.iter().all(|node| cluster.is_loading(*node)));
        assert!(cluster.violations().is_empty(), "{:?}", cluster.violations());
    }
}

#[test]
fn the_only_runner_that_is_loaded_gets_the_requests() {
    for (ready, restarted) in [(1, [2, 3]), (2, [1, 3])] {
        let mut cluster = loading_cluster(1, &restarted);
        assert_eq!(call(&mut cluster, 3, "GETSET k7 new"), Reply::Bulk("7".into()));
        for node in restarted {
            assert!(cluster.is_loading(node));
            assert_eq!(cluster.counters(node)["serial_commits"], 0, "node {ready} is ready");
        }
    }
}

/// Seed 11600100623 with 256 partitions. docs/operations/failures.md: "The loss of later writes is noticed only by a peer that was running
/// when the node stopped."
#[test]
fn commits_go_on_if_an_old_disk_loses_the_last_one_while_no_peer_runs() {
    let kind = KeyspaceKind::Serial { page_bytes: None };
    let keyspaces = vec![KeyspaceSpec { name: "serial".to_owned(), kind, ..KeyspaceSpec::default() }];
    let mut cluster = Cluster::start(1, ClusterSpec { nodes: 3, keyspaces, ..ClusterSpec::default() });
    assert_eq!(call(&mut cluster, 1, "SET kept 1"), Reply::OK);
    cluster.kill(3);
    cluster.run_for(Duration::from_secs(1));
    let image = cluster.disk_image(1);
    assert_eq!(call(&mut cluster, 1, "SET lost 1"), Reply::OK);
    cluster.cut_power(2);
    cluster.cut_power(1);
    cluster.restore_disk(1, &image);
    cluster.restart(1);
    cluster.restart(3);
    cluster.run_for(Duration::from_secs(2));
    assert_eq!(call(&mut cluster, 1, "GETSET kept 2"), Reply::Bulk("1".into()));
    assert_eq!(call(&mut cluster, 3, "GET lost"), Reply::Null);
    assert_eq!(cluster.violations(), [""; 0]);
}
