//! A direct read must answer as a task does. A read that asks for a receipt always gets a task.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec};
use quorate_types::{Level, ReadOutcome};
use quorate_wire::{FailedIn, Failure, Kind, Request, RequestBody, ResponseBody};

use crate::keyspaces::put_all;

/// n3 has missed a deletion, an overwrite, a new key and a large value.
fn with_stale_n3() -> Cluster {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_nodes(3).without_handoff());
    put_all(&mut cluster, "k");
    cluster.kill(3);
    assert!(cluster.delete(1, "k0", Level::Quorum).is_written());
    for (key, value) in [("k1", "changed"), ("new", "v"), ("k2", &"large".repeat(2_000))] {
        assert!(cluster.put(1, key, value, Level::Quorum).is_written());
    }
    cluster.restart(3);
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.copy(3, b"new").is_none());
    cluster
}

/// Reads through node `k` after `fault`, in two equal clusters, and returns the answers that both ways agree on.
fn read_both_ways(k: usize, level: Level, fault: impl Fn(&mut Cluster)) -> [ResponseBody; 6] {
    let [direct, by_task] = [false, true].map(|want_receipt| {
        let mut cluster = with_stale_n3();
        fault(&mut cluster);
        cluster.record_events();
        let numbers = ["new", "k0", "k1", "k2", "k3", "absent"].map(|key| {
            let body = RequestBody::Get { keyspace: cluster.keyspace(), key: key.into(), level: Some(level) };
            let request = Request { want_receipt, ..cluster.request(body) };
            let number = request.number;
            cluster.send(k, request);
            number
        });
        let answers = numbers.map(|number| cluster.answer(number).body);
        let was_direct = cluster.take_events().1.iter().any(|message| message.kind == Kind::ConfirmReads);
        assert_eq!(was_direct, !want_receipt && level != Level::One);
        assert_eq!(cluster.violations(), [""; 0]);
        answers
    });
    assert_eq!(direct, by_task);
    direct
}

fn is_found(answer: &ResponseBody) -> bool {
    matches!(answer, ResponseBody::Read(ReadOutcome::Found { .. }))
}

#[all_tests::only("long")]
#[test]
fn copies_that_differ_are_merged() {
    assert!(!is_found(&read_both_ways(3, Level::One, |_| {})[0]));
    for k in 1..=3 {
        assert!(is_found(&read_both_ways(k, Level::Quorum, |_| {})[0]));
    }
}

#[all_tests::only("long")]
#[test]
fn a_silent_replica_is_replaced() {
    for silent in [1, 2] {
        assert!(is_found(&read_both_ways(3, Level::Quorum, |cluster| cluster.pause(silent))[0]));
    }
}

#[all_tests::only("long")]
#[test]
fn an_empty_disk_does_not_confirm_that_a_key_is_absent() {
    let answers = read_both_ways(3, Level::Quorum, |cluster| {
        cluster.kill(2);
        cluster.wipe_disk(2);
        cluster.restart(2);
        let is_registered = |cluster: &Cluster| cluster.active_topology(2).is_disk_registered;
        cluster.run_until("the disk is registered", Duration::from_secs(20), is_registered).unwrap();
        cluster.kill(1);
        cluster.run_for(Duration::from_secs(3));
    });
    assert!(
        matches!(answers[0], ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { .. })),
        "{answers:?}"
    );
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_fails_one_of_these_tests() {
    use quorate_types::mutants::reads::{Mutant, with};

    let fails = |bug, test: fn()| std::panic::catch_unwind(|| with(Some(bug), test)).is_err();
    assert!(fails(Mutant::NotConfirmed, copies_that_differ_are_merged));
    assert!(fails(Mutant::DifferenceIgnored, copies_that_differ_are_merged));
    assert!(fails(Mutant::ConfirmedUnchecked, an_empty_disk_does_not_confirm_that_a_key_is_absent));
}
