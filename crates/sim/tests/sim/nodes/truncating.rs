//! Truncations: nothing written before comes back, whichever nodes missed them.

use std::time::Duration;

use quorate_coordinator::{KeyspacePolicy, ReadRepairPolicy};
use quorate_types::{Level, ReadOutcome, Refusal, WriteOutcome};
use quorate_wire::{Failure, RequestBody, ResponseBody};

use super::harness::{Cluster, MS, Plan, is_written, keyspace, truncate_body, version_of};

fn keys() -> Vec<String> {
    (0..60).map(|i| format!("k{i}")).collect()
}

/// A cluster whose every replica holds `keys`.
fn filled(plan: Plan) -> Cluster {
    let mut cluster = Cluster::new(plan);
    for (i, key) in keys().iter().enumerate() {
        assert!(is_written(&cluster.put(i % 4, key, "before", Level::All)));
    }
    cluster
}

/// Keys with a value that a node counts.
fn counted(cluster: &Cluster, node: usize) -> u64 {
    let totals = cluster.shards(node).flat_map(|shard| shard.store().stats());
    totals.map(|(_, totals)| totals.keys).sum()
}

fn shown(cluster: &Cluster, node: usize) -> usize {
    let value = |key: &String| cluster.copy(node, key).is_some_and(|record| record.value.is_some());
    keys().iter().filter(|key| value(key)).count()
}

#[all_tests::only("long")]
#[test]
fn a_truncated_keyspace_is_empty_on_every_node_and_takes_new_writes() {
    for shards in [1, 2] {
        let mut cluster = filled(Plan::new(shards));
        let outcome = cluster.truncate(2, Level::All);
        assert!(matches!(outcome, WriteOutcome::Written { acked: 3, required: 3, .. }), "{outcome:?}");
        for node in 0..4 {
            assert_eq!(counted(&cluster, node), 0);
            for key in ["k1", "k2", "never"] {
                let read = cluster.get(node, key, Level::One);
                assert!(
                    matches!(read, ReadOutcome::Deleted { version } if version >= version_of(&outcome)),
                    "{read:?}"
                );
            }
        }
        for node in 0..4 {
            assert!(is_written(&cluster.put(node, "k1", "after", Level::Quorum)));
            assert_eq!(cluster.value((node + 1) % 4, "k1", Level::Quorum), "after");
        }
        assert_eq!(cluster.scan(0, Level::Quorum), ["k1"]);
        cluster.run(Duration::from_secs(1));
        assert!(cluster.shards(1).all(|shard| !shard.store().is_sweeping()), "its memory is free");
        assert_eq!(cluster.differing(), []);
    }
}

#[all_tests::only("long")]
#[test]
fn a_node_that_was_down_learns_it_before_it_is_read_and_hints_of_before_bring_nothing_back() {
    for shards in [1, 2] {
        let policy = KeyspacePolicy { read_repair: ReadRepairPolicy::Off, ..KeyspacePolicy::default() };
        let mut cluster = filled(Plan { policy, ..Plan::new(shards) });
        cluster.kill(1);
        cluster.run(10 * MS);
        for key in keys() {
            assert!(is_written(&cluster.put(0, &key, "while it was down", Level::Quorum)));
        }
        assert!(is_written(&cluster.truncate(3, Level::Quorum)));
        assert!(cluster.hints_for(0, 1) > 0);
        cluster.start(1);
        assert!(shown(&cluster, 1) > 0, "it has its old copies");
        cluster.run_until(Duration::from_secs(5), |c| c.hints_for(0, 1) == 0 && shown(c, 1) == 0);
        assert_eq!(cluster.scan(1, Level::One), Vec::<String>::new());
        // All nodes restart: nothing comes back, in whatever order the log is read.
        (0..4).for_each(|node| cluster.kill(node));
        cluster.start_all();
        cluster.run(Duration::from_secs(1));
        assert_eq!((0..4).map(|node| shown(&cluster, node)).sum::<usize>(), 0);
        assert!(is_written(&cluster.put(1, "k1", "after", Level::All)));
        assert_eq!(cluster.value(0, "k1", Level::One), "after");
    }
}

#[all_tests::only("long")]
#[test]
fn while_a_replica_has_missed_it_neither_reads_nor_pages_at_quorum_show_what_that_one_holds() {
    let mut cluster = filled(Plan::new(1));
    // It is unreachable: its missed writes stay missed.
    for peer in [0, 2, 3] {
        cluster.cut_both(peer, 1);
    }
    cluster.run(Duration::from_secs(3));
    assert!(is_written(&cluster.truncate(0, Level::Quorum)));
    assert!(shown(&cluster, 1) > 0);
    for node in [0, 2, 3] {
        for key in keys() {
            let read = cluster.get(node, &key, Level::Quorum);
            assert!(matches!(read, ReadOutcome::Deleted { .. }), "{key}: {read:?}");
        }
        assert_eq!(cluster.scan(node, Level::Quorum), Vec::<String>::new());
    }
}

#[test]
fn a_truncation_whose_coordinator_died_reaches_all_nodes_if_it_reached_one() {
    let mut cluster = filled(Plan::new(2));
    for peer in [2, 3] {
        cluster.cut_both(0, peer);
    }
    // At a higher level, too few nodes would report their newest version, and no mark would be sent.
    cluster.ask(0, truncate_body(Level::One));
    // It first waits for the snapshots of the nodes that it can't reach.
    cluster.run_until(Duration::from_secs(2), |cluster| shown(cluster, 1) == 0);
    cluster.kill(0);
    cluster.run(50 * MS);
    assert_eq!([1, 2, 3].map(|node| shown(&cluster, node)), [0; 3]);
}

#[test]
fn values_of_a_time_to_come_are_deleted_too_and_writes_after_it_are_read() {
    let mut cluster = Cluster::new(Plan::new(2));
    (0..4).for_each(|node| cluster.set_clock(node, 3_600_000));
    cluster.run(Duration::from_secs(1));
    let other = cluster.outsider("ahead");
    assert!(is_written(&cluster.put(0, "ahead", "of its time", Level::All)));
    (0..4).for_each(|node| cluster.set_clock(node, 0));
    cluster.run(Duration::from_secs(1));
    cluster.kill(other);
    cluster.sim.wipe_disk(other + 1);
    cluster.start(other);
    cluster.run(Duration::from_secs(1));
    // The coordinator does not know the version: the replicas report it.
    let outcome = cluster.truncate(other, Level::All);
    assert!(is_written(&outcome), "{outcome:?}");
    for node in 0..4 {
        let read = cluster.get(node, "ahead", Level::One);
        assert!(matches!(read, ReadOutcome::Deleted { .. }), "{node}: {read:?} after {outcome:?}");
    }
    for node in 0..4 {
        assert!(is_written(&cluster.put(node, "ahead", "after", Level::Quorum)));
        assert_eq!(cluster.value(node, "ahead", Level::Quorum), "after");
    }
}

#[test]
fn too_few_replicas_alive_is_unavailable_and_nothing_is_deleted() {
    let mut cluster = filled(Plan::new(1));
    cluster.kill(1);
    cluster.kill(2);
    cluster.run(10 * MS);
    assert_eq!(
        cluster.failure(0, truncate_body(Level::Quorum)),
        Failure::Unavailable { required: 2, alive: 1 }
    );
    cluster.run(Duration::from_secs(1));
    assert!(shown(&cluster, 0) > 0);
    let outcome = cluster.truncate(0, Level::One);
    assert!(matches!(outcome, WriteOutcome::Written { required: 1, .. }), "{outcome:?}");
}

#[test]
fn replicas_that_do_not_report_their_newest_version_make_it_fail_before_anything_is_deleted() {
    let mut cluster = filled(Plan::new(1));
    let before = shown(&cluster, 0);
    (1..4).for_each(|node| cluster.pause(node));
    let reason = Refusal::NewestUnknown { answered: 0, required: 2 };
    assert_eq!(cluster.failure(0, truncate_body(Level::Quorum)), Failure::Refused(reason));
    assert_eq!(shown(&cluster, 0), before);
}

#[test]
fn a_put_whose_clock_was_slightly_ahead_is_deleted_by_a_later_truncation() {
    let mut cluster = Cluster::new(Plan::new(2));
    let holders = cluster.replicas("ahead");
    let other = cluster.outsider("ahead");
    // Too briefly for a ping to show it.
    cluster.run(30 * MS);
    cluster.set_clock(holders[0], 90);
    assert!(is_written(&cluster.put(holders[0], "ahead", "v", Level::Quorum)));
    cluster.set_clock(holders[0], 0);
    assert!(is_written(&cluster.truncate(other, Level::Quorum)));
    assert!(matches!(cluster.get(other, "ahead", Level::All), ReadOutcome::Deleted { .. }));
}

#[all_tests::only("long")]
#[test]
fn replicas_that_do_not_sync_make_it_indeterminate_and_its_version_tries_again() {
    let mut cluster = filled(Plan::new(1));
    (1..4).for_each(|node| cluster.stall_log(node));
    let outcome = cluster.truncate(0, Level::Quorum);
    assert!(matches!(outcome, WriteOutcome::Indeterminate { acked: 0, required: 2, .. }), "{outcome:?}");
    (1..4).for_each(|node| cluster.unstall_log(node));
    cluster.run(Duration::from_secs(1));
    assert!(is_written(&cluster.put(1, "k1", "after", Level::Quorum)));
    let version = Some(version_of(&outcome));
    let again = RequestBody::Truncate { keyspace: keyspace(), level: None, version, force: false };
    assert_eq!(version_of(&cluster.write(0, again)), version_of(&outcome));
    assert_eq!(cluster.scan(2, Level::Quorum), ["k1"], "what was written since is kept");
}

#[test]
fn a_protected_keyspace_is_truncated_by_force_alone() {
    let policy = KeyspacePolicy { protect: true, ..KeyspacePolicy::default() };
    let mut cluster = filled(Plan { policy, ..Plan::new(2) });
    let refused = Failure::Refused(Refusal::Protected);
    assert_eq!(cluster.failure(0, truncate_body(Level::Quorum)), refused);
    assert!(shown(&cluster, 0) > 0);
    let forced = RequestBody::Truncate { keyspace: keyspace(), level: None, version: None, force: true };
    assert!(matches!(cluster.call(0, forced), ResponseBody::Write(outcome) if is_written(&outcome)));
    assert_eq!(shown(&cluster, 0), 0);
}
