//! Nodes that lose their data directory report it, and pull their data from other replicas.

use quorate_test_support::cluster::{Cluster, Ran, Spec, copy_at, is_replica};
use quorate_types::Level;

const KEYS: usize = 200;

/// Waits until all copies are identical.
fn repair(cluster: &Cluster) -> Ran {
    cluster.kvctl(&["repair", "--now", "--timeout", "1m"])
}

#[all_tests::only("long")]
#[test]
fn after_two_nodes_were_emptied_kvctl_repair_brings_every_acknowledged_key_back() {
    for read_repair in ["blocking", "off"] {
        let mut cluster = Cluster::start(&Spec { read_repair, ..Spec::default() });
        for i in 0..KEYS {
            cluster
                .put(1 + i % 4, &format!("key-{i}"), &format!("value-{i}"), Level::Quorum)
                .expect("written");
        }
        // Restarted with their keys, they don't count as empty any more.
        for k in [1, 2] {
            assert_eq!(cluster.terminate(k), Some(0));
            cluster.start_all();
        }
        for k in [3, 4] {
            assert_eq!(cluster.terminate(k), Some(0));
            std::fs::remove_dir_all(cluster.data_dir(k)).expect("the data directory goes");
            cluster.start_all();
        }
        let status = cluster.kvctl(&["status"]);
        let note = status.stdout.lines().find(|line| line.contains("started without data: n3 "));
        assert!(note.is_some_and(|note| note.contains(", n4 ") && !note.contains("n1 ")), "{status:?}");
        cluster.await_log(4, "started without data");
        cluster.await_log(1, "peer back");
        let repaired = repair(&cluster);
        assert_eq!(repaired.code, 0, "{repaired:?}");
        for i in 0..KEYS {
            let key = format!("key-{i}");
            let found = cluster.get(1 + i % 4, &key, Level::Quorum).expect("answered");
            assert_eq!(found, Some(format!("value-{i}")), "read_repair = {read_repair}");
            let explanation = cluster.explain(1, &key);
            for k in (1..=4).filter(|k| is_replica(&explanation, *k)) {
                assert_eq!(copy_at(&explanation, k), explanation.winner, "{key} at n{k}: {explanation:?}");
            }
        }
    }
}

#[all_tests::only("long")]
#[test]
fn a_key_that_an_emptied_node_had_deleted_stays_deleted_after_kvctl_repair() {
    for read_repair in ["blocking", "off"] {
        let spec = Spec { nodes: 3, read_repair, hinted_handoff: false, ..Spec::default() };
        let mut cluster = Cluster::start(&spec);
        cluster.put(1, "gone", "old", Level::All).expect("written");
        // n3 misses the deletion, n1 loses it: only n2 has it.
        cluster.kill(3);
        assert_eq!(cluster.kvctl(&["del", "gone"]).code, 0);
        cluster.start_all();
        assert_eq!(cluster.terminate(1), Some(0));
        std::fs::remove_dir_all(cluster.data_dir(1)).expect("the data directory goes");
        cluster.start_all();
        let repaired = repair(&cluster);
        assert_eq!(repaired.code, 0, "{repaired:?}");
        cluster.kill(2);
        cluster.await_peers_up(1, 1);
        let found = cluster.get(1, "gone", Level::Quorum).expect("two of three answer");
        assert_eq!(found, None, "read_repair = {read_repair}");
        // From now on every answer includes it.
        let explanation = cluster.explain(1, "gone");
        for k in [1, 3] {
            assert!(explanation.winner.is_some() && copy_at(&explanation, k) == explanation.winner, "n{k}");
        }
    }
}

#[all_tests::only("long")]
#[test]
fn a_corrupt_log_a_lost_machine_and_a_lost_majority_each_have_a_way_out() {
    crate::transcript::replay("transcripts/losses.md");
}
