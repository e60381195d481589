//! Keyspaces that are dropped and created again, and operators' requests that are repeated.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec};
use quorate_types::{Level, ReadOutcome, Refusal};
use quorate_wire::{Admin, AdminReply, Change, ChangeRefusedKind, Failure, KeyspaceEdit};

pub const KEYS: usize = 40;

pub fn create(name: &str) -> Change {
    Change::CreateKeyspace { name: name.to_owned(), edit: KeyspaceEdit::default() }
}

fn drop_default() -> Change {
    Change::DropKeyspace { name: "default".to_owned(), is_forced: false }
}

/// Returns the epoch of the change.
pub fn apply(cluster: &mut Cluster, k: usize, id: u64, change: Change) -> u64 {
    match cluster.admin(k, Admin::apply(id, change)) {
        AdminReply::Applied(report) => report.epoch,
        other => panic!("{other:?}"),
    }
}

pub fn put_all(cluster: &mut Cluster, prefix: &str) {
    for i in 0..KEYS {
        assert!(cluster.put(1, &format!("{prefix}{i}"), "v", Level::Quorum).is_written());
    }
}

fn count(cluster: &mut Cluster, k: usize, prefix: &str) -> usize {
    let is_found = |i: &usize| match cluster.get(k, &format!("{prefix}{i}"), Level::All) {
        Ok(outcome) => matches!(outcome, ReadOutcome::Found { .. }),
        other => panic!("{other:?}"),
    };
    (0..KEYS).filter(is_found).count()
}

#[all_tests::only("long")]
#[test]
fn a_keyspace_created_again_is_empty_though_a_node_missed_the_drop_and_has_hints() {
    for (seed, between_ms) in [(1, 0), (2, 0), (3, 7), (4, 2_000)] {
        let mut cluster = Cluster::start(seed, ClusterSpec::default().with_shards(1 + seed as usize % 2));
        apply(&mut cluster, 1, 1, create("other"));
        put_all(&mut cluster, "old");
        cluster.kill(4);
        put_all(&mut cluster, "hinted");
        apply(&mut cluster, 1, 2, drop_default());
        cluster.run_for(Duration::from_millis(between_ms));
        apply(&mut cluster, 1, 3, create("default"));
        put_all(&mut cluster, "new");
        cluster.restart(4);
        for k in 1..=4 {
            cluster.run_for(Duration::from_secs(3));
            assert_eq!(
                ["old", "hinted", "new"].map(|prefix| count(&mut cluster, k, prefix)),
                [0, 0, KEYS],
                "seed {seed}"
            );
            cluster.cut_power(k);
            cluster.restart(k);
        }
        assert_eq!(cluster.violations(), [""; 0]);
    }
}

#[all_tests::only("long")]
#[test]
fn a_dropped_keyspace_is_refused_and_its_records_are_gone_after_a_restart() {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_shards(2));
    apply(&mut cluster, 1, 1, create("other"));
    put_all(&mut cluster, "k");
    apply(&mut cluster, 1, 2, drop_default());
    cluster.run_for(Duration::from_secs(2));
    for k in 1..=4 {
        assert_eq!(cluster.get(k, "k1", Level::One), Err(Failure::Refused(Refusal::UnknownKeyspace)));
        let stored = cluster.running_shards(k).iter().flat_map(|shard| shard.store().stats());
        assert_eq!(
            stored.filter(|(id, _)| *id == cluster.keyspace()).count(),
            0,
            "n{k} has not forgotten it"
        );
        cluster.cut_power(k);
        cluster.restart(k);
        assert!((0..KEYS).all(|i| cluster.copy(k, format!("k{i}").as_bytes()).is_none()));
    }
}

#[test]
fn a_request_repeated_through_any_node_is_applied_once() {
    let mut cluster = Cluster::start(1, ClusterSpec::default());
    assert_eq!([1, 2, 3, 4].map(|k| apply(&mut cluster, k, 7, create("other"))), [3; 4]);
    let reply = cluster.admin(2, Admin::apply(8, create("other")));
    assert!(matches!(reply, AdminReply::Refused(why) if why.kind == ChangeRefusedKind::Exists));
}
