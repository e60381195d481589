//! Copies that differ: `kvctl diff` names the keys, `kvctl repair --now` has them pulled.

use quorate_test_support::cluster::{Cluster, NO_COMPARISONS, Spec, copy_at};
use quorate_types::Level;

#[all_tests::only("long")]
#[test]
fn a_key_that_a_node_missed_is_named_by_kvctl_diff_and_pulled_by_kvctl_repair() {
    for shards in [1, 2] {
        let more = NO_COMPARISONS;
        let spec =
            Spec { nodes: 3, shards, read_repair: "off", hinted_handoff: false, more, ..Spec::default() };
        let mut cluster = Cluster::start(&spec);
        // If n3 is connected before it compares its copies for the first time, it may pull the key.
        let is_missed = (0..20).any(|round| {
            cluster.kill(3);
            cluster.await_peers_up(1, 1);
            cluster.put(1, "missed", &format!("value {round}"), Level::Two).expect("two are alive");
            cluster.start_all();
            let differ = cluster.kvctl(&["diff", "n1", "n3"]);
            differ.code == 1 && differ.stdout.contains("  \"missed\"\n  n1  present  ")
        });
        assert!(is_missed, "{:?}", cluster.kvctl(&["diff", "n1", "n3"]));
        let same = cluster.kvctl(&["diff", "n1", "n2"]);
        assert_eq!((same.code, &*same.stdout), (0, "n1 and n2 hold the same in 4,096 partitions\n"));

        let partition = cluster.explain(1, "missed").partition.to_string();
        let differs = cluster.kvctl(&["repair", &partition]);
        assert!(differs.code == 1 && differs.stdout.contains("not identical: `kvctl diff"), "{differs:?}");
        if shards == 2 {
            let one = cluster.kvctl(&["repair", "--now", &partition, "--timeout", "1m"]);
            assert!(one.code == 0 && one.stdout.contains(" is identical on n"), "{one:?}");
        }
        let repaired = cluster.kvctl(&["repair", "--now", "default", "--timeout", "1m"]);
        assert_eq!(repaired.code, 0, "{repaired:?}");
        assert!(repaired.stdout.contains("\nidentical after "), "{repaired:?}");
        let explanation = cluster.explain(1, "missed");
        assert!(explanation.winner.is_some() && copy_at(&explanation, 3) == explanation.winner);
        assert_eq!(cluster.kvctl(&["diff", "n1", "n3"]).code, 0);
        let identical = cluster.kvctl(&["repair"]);
        assert_eq!(identical.code, 0, "{identical:?}");
        assert!(identical.stdout.starts_with("default: all 4,096 partitions identical on all 3 replicas"));
    }
}

#[test]
fn kvctl_repair_names_a_node_that_is_down_and_exits_with_1() {
    let mut cluster = Cluster::start(&Spec { nodes: 3, ..Spec::default() });
    cluster.kill(3);
    cluster.await_peers_up(1, 1);
    cluster.await_peers_up(2, 1);
    let waiting = cluster.kvctl(&["repair", "--now", "--timeout", "1500ms"]);
    assert_eq!(waiting.code, 1, "{waiting:?}");
    assert!(waiting.stdout.contains("\n  n3 is down, "), "{waiting:?}");
    assert!(waiting.stdout.contains(": 4,096 partitions can't be compared"), "{waiting:?}");
    assert!(waiting.stdout.contains("\nn3 did not answer\n"), "{waiting:?}");
    let one = cluster.kvctl(&["repair", "7"]);
    assert!(one.code == 1 && one.stdout.contains("n3 can't be compared"), "{one:?}");
    assert!(cluster.kvctl(&["repair", "4096"]).stderr.contains("the partitions are 0 to 4095"));
}
