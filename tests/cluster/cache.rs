//! Keyspaces that evict, on real processes.

use quorate_client::Level;
use quorate_test_support::cluster::{Cluster, Spec};

use crate::transcript::replay_on;

#[test]
fn the_commands_for_a_cache_answer_as_the_manual_shows() {
    let cluster = Cluster::start(&Spec { nodes: 1, n: 1, ..Spec::default() });
    cluster.await_members(&[1]);
    replay_on(cluster, "../../docs/cache.md");
}

#[all_tests::only("long")]
#[test]
fn a_cache_makes_room_while_a_node_is_down_and_that_node_brings_no_old_value_back() {
    let keyspace = "cache_bytes_max = \"1MiB\"\n";
    let mut cluster =
        Cluster::start(&Spec { nodes: 3, shards: 2, hinted_handoff: false, keyspace, ..Spec::default() });
    cluster.await_members(&[1, 2, 3]);
    cluster.put(1, "page", "old", Level::All).unwrap();
    cluster.kill(3);
    cluster.put(1, "page", "new", Level::Quorum).unwrap();
    let value = "v".repeat(10_000);
    for i in 0..500 {
        cluster.put(1, &format!("key-{i}"), &value, Level::Quorum).unwrap();
    }
    let figure = |cluster: &Cluster, name: &str| {
        cluster.kvctl(&["status", "-o", "json"]).json()["keyspaces"][0]["cache"][name].as_u64()
    };
    cluster.await_that("the cache is within its size", || {
        figure(&cluster, "bytes").is_some_and(|bytes| bytes <= 1 << 20)
    });
    assert!(figure(&cluster, "evicted_keys") > Some(390));

    cluster.kill(2);
    cluster.spawn(3);
    cluster.await_that("n3 reads with n1", || cluster.get(3, "key-0", Level::Quorum).is_ok());
    assert_eq!(cluster.get(3, "page", Level::Quorum).unwrap(), None);
    assert_eq!(cluster.get(3, "key-499", Level::Quorum).unwrap(), Some(value));
    assert_eq!([figure(&cluster, "hits"), figure(&cluster, "misses")], [Some(1), Some(2)]);
    let missing = cluster.kvctl(&["get", "page", "-o", "json"]).json();
    assert!(missing["result"] == "not_found" && missing["expired"] == false, "{missing}");
}
