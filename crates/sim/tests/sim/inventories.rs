//! Moves and repair skip the buckets that no replica uses, and only those.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Membership};
use quorate_transport::memory::LinkFaults;
use quorate_wire::{Change, NodeSettings};

use crate::keyspaces::{KEYS, apply, create, put_all};

/// Three members, and n4 that is none yet.
fn start(keyspaces: usize) -> Cluster {
    let mut spec = ClusterSpec::default().without_handoff();
    spec.tuning.repair_interval_ms = 2_000;
    let membership = Membership { spares: 1, ..Membership::default() };
    let mut cluster = Cluster::start_with(1, spec, membership, LinkFaults::default());
    for number in 1..keyspaces {
        apply(&mut cluster, 1, number as u64, create(&format!("empty-{number}")));
    }
    cluster
}

fn add_n4(cluster: &mut Cluster) {
    apply(cluster, 1, u64::MAX, Change::add(vec![NodeSettings::named("n4")], None));
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.unbalanced(), None);
}

/// Looks at the copies themselves, because a read would repair them.
fn assert_all_copies(cluster: &Cluster) {
    for key in (0..KEYS).map(|i| format!("key{i}")) {
        for k in 1..=4 {
            let is_replica = cluster.replicas_of(key.as_bytes()).contains(&k);
            assert_eq!(cluster.copy(k, key.as_bytes()).is_some(), is_replica, "{key} on n{k}");
        }
    }
}

#[all_tests::only("long")]
#[test]
fn a_join_with_200_keyspaces_sends_less_than_twice_as_much_as_with_one() {
    let [one, many] = [1, 200].map(|keyspaces| {
        let mut cluster = start(keyspaces);
        put_all(&mut cluster, "key");
        cluster.record_events();
        add_n4(&mut cluster);
        assert_all_copies(&cluster);
        let (_, messages) = cluster.take_events();
        (messages.len(), messages.iter().map(|message| message.bytes).sum::<usize>())
    });
    assert!(many.0 < 2 * one.0 && many.1 < 2 * one.1, "messages and bytes: {many:?} against {one:?}");
}

#[all_tests::only("long")]
#[test]
fn repair_moves_and_a_new_disk_find_all_keys_with_inventories() {
    let mut cluster = start(2);
    // n3 then leads the comparison of buckets in which it has nothing.
    cluster.kill(3);
    put_all(&mut cluster, "key");
    cluster.restart(3);
    cluster.run_for(Duration::from_secs(8));
    assert_all_copies(&cluster);
    add_n4(&mut cluster);
    assert_all_copies(&cluster);
    cluster.kill(2);
    cluster.wipe_disk(2);
    cluster.restart(2);
    cluster.run_for(Duration::from_secs(8));
    assert_eq!(cluster.unbalanced(), None);
    assert_all_copies(&cluster);
}
