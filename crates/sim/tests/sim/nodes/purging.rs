//! Purging of keys with one replica.

use std::time::Duration;

use quorate_coordinator::KeyspacePolicy;
use quorate_types::{Level, ReadOutcome};
use quorate_wire::{ExpiryRequest, Failure};

use super::harness::{
    Cluster, Plan, SECOND, WALL_START_MS, expiring_put_body, id, is_written, keyspace, put_body, version_of,
};

fn unreplicated_keyspaces(shards: usize) -> Cluster {
    let policy = KeyspacePolicy { n: 1, ..KeyspacePolicy::default() };
    let tune = |config: &mut quorate_node::ShardConfig| config.repair.purge_delay = 20 * SECOND;
    Cluster::new(Plan { policy, tune, ..Plan::new(shards) })
}

fn put_until(cluster: &mut Cluster, key: &str, at_ms: u64) {
    assert!(is_written(
        &cluster.write(0, expiring_put_body(key, "v", Level::One, ExpiryRequest::AtMs(at_ms)))
    ));
}

#[all_tests::only("long")]
#[test]
fn what_was_deleted_or_has_expired_leaves_memory_after_the_purge_delay_and_nothing_else_does() {
    for shards in [1, 2] {
        let mut cluster = unreplicated_keyspaces(shards);
        for i in 0..300 {
            put_until(&mut cluster, &format!("short-{i}"), WALL_START_MS + 5_000);
            put_until(&mut cluster, &format!("long-{i}"), WALL_START_MS + 3_600_000);
            cluster.put(1, &format!("deleted-{i}"), "v", Level::One);
            cluster.delete(1, &format!("deleted-{i}"), Level::One);
        }
        cluster.run(15 * SECOND);
        assert_eq!(cluster.records(), 900, "it is too early");
        cluster.run(20 * SECOND);
        assert_eq!((cluster.records(), cluster.all_counters("purged")), (300, 600));
        for node in 0..4 {
            cluster.kill(node);
            cluster.start(node);
        }
        assert_eq!(cluster.records(), 300, "the log says what was purged");
        cluster.run(SECOND);
        assert!(matches!(cluster.get(3, "long-7", Level::One), ReadOutcome::Found { .. }));
        assert_eq!(cluster.get(3, "deleted-7", Level::One), ReadOutcome::NotFound { expired: None });
    }
}

#[all_tests::only("long")]
#[test]
fn many_dead_records_are_purged_within_seconds() {
    let mut cluster = unreplicated_keyspaces(1);
    let keys = (0..).map(|i| format!("key-{i}")).filter(|key| cluster.replicas(key)[0] == 0);
    for key in keys.take(5_000).collect::<Vec<_>>() {
        put_until(&mut cluster, &key, WALL_START_MS + 10_000);
    }
    assert_eq!(cluster.records(), 5_000);
    cluster.run(Duration::from_millis(WALL_START_MS + 14_000 - cluster.now(0).wall_ms));
    assert_eq!(cluster.records(), 0);
}

#[all_tests::only("long")]
#[test]
fn a_write_that_is_repeated_after_its_deletion_was_purged_is_refused_and_a_new_one_is_not() {
    let mut cluster = unreplicated_keyspaces(1);
    let written = version_of(&cluster.put(0, "k", "v", Level::One));
    let kept = version_of(&cluster.put(0, "kept", "v", Level::One));
    cluster.delete(0, "k", Level::One);
    cluster.run(40 * SECOND);
    assert_eq!(cluster.records(), 1);
    let repeat = |key: &str, version| put_body(key, "v", Level::One, Some(version));
    let refused = cluster.failure(1, repeat("k", written));
    assert_eq!(refused, Failure::Refused(quorate_types::Refusal::TooLate));
    assert!(is_written(&cluster.write(1, repeat("kept", kept))), "it is there still");
    cluster.run(10 * SECOND);
    assert_eq!(cluster.get(0, "k", Level::One), ReadOutcome::NotFound { expired: None }, "nor did its hint");
    assert!(is_written(&cluster.put(0, "k", "new", Level::One)));
    let replica = cluster.replicas("k")[0];
    assert_eq!(cluster.copy(replica, "k").unwrap().value, Some("new".into()));
}

#[all_tests::only("long")]
#[test]
fn a_hint_for_what_was_deleted_and_purged_since_is_dropped() {
    let mut cluster = unreplicated_keyspaces(1);
    let (replica, coordinator) = (cluster.replicas("k")[0], (cluster.replicas("k")[0] + 1) % 4);
    cluster.put(coordinator, "k", "old", Level::One);
    let old = cluster.copy(replica, "k").unwrap();
    cluster.delete(coordinator, "k", Level::One);
    cluster.run(40 * SECOND);
    assert_eq!(cluster.copy(replica, "k"), None);
    let hint = quorate_store::Hint {
        keyspace: keyspace(),
        key: "k".into(),
        record: old,
        created_wall_ms: WALL_START_MS + 30_000,
    };
    cluster.sim.add_hint(coordinator + 1, id(replica), &hint);
    cluster.kill(coordinator);
    cluster.start(coordinator);
    cluster.run_until(30 * SECOND, |cluster| cluster.hints_for(coordinator, replica) == 0);
    assert_eq!(cluster.copy(replica, "k"), None);
}
