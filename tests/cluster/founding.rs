//! Four nodes form a cluster. If one restarts with an empty directory, others answer reads until it has pulled its copies.

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;

const KEYS: usize = 50;

/// One field of each node of `kvctl status`, in the order of their names.
pub fn status_field(cluster: &Cluster, field: &str) -> Vec<u64> {
    let status = cluster.kvctl(&["status", "-o", "json"]).json();
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
    nodes.iter().map(|node| node[field].as_u64().unwrap_or_default()).collect()
}

#[test]
fn a_node_that_lost_its_directory_gets_its_copies_back_and_is_read_again() {
    let mut cluster = Cluster::start(&Spec::default());
    cluster.await_that("the cluster is founded", || status_field(&cluster, "topology_epoch") == [2; 4]);
    cluster.await_eq(|| status_field(&cluster, "partitions_behind"), &vec![0; 4]);
    for i in 0..KEYS {
        cluster.put(1 + i % 4, &format!("key-{i}"), &format!("value-{i}"), Level::Quorum).expect("written");
    }
    assert_eq!(cluster.terminate(3), Some(0));
    std::fs::remove_dir_all(cluster.data_dir(3)).expect("the data directory goes");
    cluster.start_all();
    cluster.await_that("its new disk is admitted", || status_field(&cluster, "topology_epoch") == [3; 4]);
    for i in 0..KEYS {
        let (key, value) = (format!("key-{i}"), format!("value-{i}"));
        for k in 1..=4 {
            assert_eq!(cluster.get(k, &key, Level::Quorum).expect("two others answer"), Some(value.clone()));
        }
    }
    cluster
        .await_that("it has pulled all its copies", || status_field(&cluster, "partitions_behind") == [0; 4]);
    cluster.kill(1);
    for i in 0..KEYS {
        let found = cluster.get(3, &format!("key-{i}"), Level::Quorum).expect("its copies count again");
        assert_eq!(found, Some(format!("value-{i}")));
    }
}
