//! Anti-entropy: replicas that differ, and purging of keys with several replicas.

use std::time::Duration;

use quorate_coordinator::KeyspacePolicy;
use quorate_types::{Level, ReadOutcome};

use super::harness::{Cluster, Plan, SECOND, is_written};

/// Without hints, a replica gets missed writes only by anti-entropy.
fn cluster(shards: usize) -> Cluster {
    let tune = |config: &mut quorate_node::ShardConfig| {
        config.handoff.window = Duration::ZERO;
        config.repair.purge_delay = 20 * SECOND;
    };
    Cluster::new(Plan { tune, policy: KeyspacePolicy::default(), ..Plan::new(shards) })
}

#[all_tests::only("long")]
#[test]
fn a_replica_that_missed_writes_and_got_no_hints_has_them_within_fifteen_seconds() {
    for shards in [1, 2] {
        let mut cluster = cluster(shards);
        for i in 0..300 {
            assert!(is_written(&cluster.put(0, &format!("old-{i}"), "v", Level::All)));
        }
        cluster.kill(2);
        cluster.run(3 * SECOND);
        for i in 0..300 {
            assert!(is_written(&cluster.put(0, &format!("new-{i}"), "v", Level::Quorum)));
            assert!(is_written(&cluster.delete(0, &format!("old-{i}"), Level::Quorum)));
        }
        cluster.start(2);
        cluster.run(SECOND);
        let missed = cluster.differing().len();
        assert!(missed > 100, "{missed}");
        cluster.run(14 * SECOND);
        assert_eq!(cluster.differing().len(), 0);
        let pulled = cluster.all_counters("pulled");
        assert!(pulled < 700, "{pulled}: what was there already was pulled again");
    }
}

#[all_tests::only("long")]
#[test]
fn what_was_deleted_leaves_memory_when_all_replicas_are_equal_and_stays_deleted() {
    for shards in [1, 2] {
        let mut cluster = cluster(shards);
        for i in 0..300 {
            cluster.put(0, &format!("deleted-{i}"), "v", Level::All);
            cluster.put(0, &format!("kept-{i}"), "v", Level::All);
            cluster.delete(0, &format!("deleted-{i}"), Level::All);
        }
        cluster.run(15 * SECOND);
        assert_eq!(cluster.records(), 1_800, "it is too early");
        cluster.run(45 * SECOND);
        assert_eq!(cluster.records(), 900);
        for node in 0..4 {
            cluster.kill(node);
            cluster.start(node);
        }
        cluster.run(15 * SECOND);
        assert_eq!((cluster.records(), cluster.differing().len()), (900, 0));
        assert_eq!(cluster.get(3, "deleted-7", Level::Quorum), ReadOutcome::NotFound { expired: None });
    }
}

#[all_tests::only("long")]
#[test]
fn a_replica_that_is_down_holds_back_the_purge_of_its_partitions_alone_and_brings_nothing_back() {
    let mut cluster = cluster(1);
    for i in 0..300 {
        cluster.put(0, &format!("k-{i}"), "v", Level::All);
    }
    cluster.kill(2);
    cluster.run(3 * SECOND);
    for i in 0..300 {
        assert!(is_written(&cluster.delete(0, &format!("k-{i}"), Level::Quorum)));
    }
    cluster.run(100 * SECOND);
    let keys: Vec<String> = (0..300).map(|i| format!("k-{i}")).collect();
    let (waiting, purged): (Vec<_>, Vec<_>) = keys.iter().partition(|key| cluster.replicas(key).contains(&2));
    let holders = |cluster: &Cluster, key: &str| {
        let replicas = cluster.replicas(key).into_iter().filter(|replica| *replica != 2);
        replicas.filter(|replica| cluster.copy(*replica, key).is_some()).count()
    };
    assert!(waiting.iter().all(|key| holders(&cluster, key) == 2), "the replica that is down must learn it");
    assert!(purged.len() > 30 && purged.iter().all(|key| holders(&cluster, key) == 0));
    cluster.start(2);
    cluster.run(100 * SECOND);
    assert_eq!((cluster.records(), cluster.differing().len()), (0, 0));
}

#[test]
fn of_two_hundred_keys_in_one_partition_only_the_one_that_differs_travels() {
    let mut cluster = cluster(1);
    let partition = cluster.ring.token(b"k").partition();
    let names = (0..).map(|i| format!("k-{i}"));
    let of_it: Vec<String> =
        names.filter(|name| cluster.ring.token(name.as_bytes()).partition() == partition).take(200).collect();
    let value = "v".repeat(1_000);
    for name in &of_it {
        assert!(is_written(&cluster.put(0, name, &value, Level::All)));
    }
    let missing = cluster.replicas(&of_it[0])[1];
    let coordinator = cluster.replicas(&of_it[0])[0];
    cluster.kill(missing);
    cluster.run(3 * SECOND);
    assert!(is_written(&cluster.put(coordinator, &of_it[7], "new", Level::Quorum)));
    cluster.start(missing);
    cluster.run(25 * SECOND);
    assert_eq!((cluster.differing().len(), cluster.all_counters("pulled")), (0, 1));
    let pulled = (0..4)
        .flat_map(|node| cluster.shards(node))
        .map(|shard| shard.repair_view(cluster.now(0)).pulled_bytes);
    let pulled: u64 = pulled.sum();
    assert!(pulled < 10_000, "{pulled} bytes, where the partition has 200,000");
}
