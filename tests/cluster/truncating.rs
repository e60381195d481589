//! A keyspace is truncated while a node is down: no key comes back, whichever node restarts.

use quorate_test_support::cluster::{Cluster, Spec, answers};
use quorate_types::Level;

const KEYS: usize = 150;

/// The keys that a node shows at ONE, which is what it holds itself if it is a replica.
fn shown(cluster: &Cluster, k: usize) -> Vec<String> {
    let read = |key: &String| cluster.get(k, key, Level::One).expect("answered").is_some();
    (0..KEYS).map(|i| format!("key-{i}")).filter(read).collect()
}

fn restart_all(cluster: &mut Cluster) {
    cluster.kill_all();
    cluster.start_all();
}

#[all_tests::only("long")]
#[test]
fn what_was_truncated_while_a_node_was_down_stays_deleted_when_it_comes_back_and_after_restarts() {
    for shards in [1, 2] {
        // Every node is a replica of every key; read repair is off.
        let spec = Spec { nodes: 3, shards, read_repair: "off", ..Spec::default() };
        let mut cluster = Cluster::start(&spec);
        for i in 0..KEYS {
            cluster.put(1 + i % 3, &format!("key-{i}"), "old", Level::All).expect("written");
        }
        cluster.kill(3);
        cluster.await_peers_up(1, 1);
        // Hints for n3, of before the truncation.
        for i in 0..KEYS / 2 {
            cluster.put(1, &format!("key-{i}"), "older than the truncation", Level::Two).expect("written");
        }
        let asked = cluster.kvctl(&["truncate", "default"]);
        assert_eq!(asked.code, 2, "nobody confirmed it: {asked:?}");
        assert!(asked.stderr.contains("add --yes"), "{asked:?}");
        let truncated = cluster.kvctl(&["-o", "json", "truncate", "default", "--yes"]);
        assert_eq!((truncated.code, &truncated.json()["result"]), (0, &"truncated".into()), "{truncated:?}");
        cluster.put(1, "new", "after it", Level::Two).expect("written");

        cluster.spawn(3);
        cluster.await_that("n3 has learnt it", || shown(&cluster, 3).is_empty());
        cluster.await_that("no hint is left", || cluster.hints_at(1) == Some(0));
        for _ in 0..2 {
            for k in 1..=3 {
                assert_eq!(shown(&cluster, k), Vec::<String>::new(), "n{k} with {shards} shards");
                assert_eq!(cluster.get(k, "new", Level::Quorum).expect("read"), Some("after it".into()));
            }
            restart_all(&mut cluster);
            cluster.await_that("n3 is answered for", || answers(&cluster.explain(1, "new"), 3));
        }
        let listed = cluster.kvctl(&["scan", "--keys-only"]);
        assert!(listed.stdout.contains("new") && !listed.stdout.contains("key-"), "{listed:?}");
    }
}

#[test]
fn a_protected_keyspace_refuses_kvctl_until_it_is_forced() {
    let spec = Spec { nodes: 3, ..Spec::default() };
    let cluster = Cluster::prepare(&spec);
    let config = std::fs::read_to_string(cluster.config()).expect("text");
    let protected = config.replacen("[[keyspace]]\n", "[[keyspace]]\nprotect = true\n", 1);
    std::fs::write(cluster.config(), protected).expect("written");
    let mut cluster = cluster;
    cluster.start_all();
    cluster.put(1, "k", "v", Level::All).expect("written");
    let refused = cluster.kvctl(&["truncate", "default", "--yes"]);
    assert!(refused.code != 0 && refused.stderr.contains("--force"), "{refused:?}");
    assert_eq!(cluster.get(2, "k", Level::Quorum).expect("read"), Some("v".into()));
    assert_eq!(cluster.kvctl(&["truncate", "default", "--yes", "--force"]).code, 0);
    assert_eq!(cluster.get(2, "k", Level::Quorum).expect("read"), None);
}
