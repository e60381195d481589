//! The record of last copies that are lost.

use quorate_types::DiskId;

use super::{cluster, node};
use crate::{Step, Topology};

/// The losses as `member:keyspace`.
fn losses(topology: &Topology) -> Vec<String> {
    let losses = topology.losses();
    losses
        .iter()
        .flat_map(|(member, names)| names.iter().map(move |name| format!("{member}:{name}")))
        .collect()
}

/// The topology after the member `number` has registered a new disk, while the members `waiting` have one too.
fn emptied(topology: &Topology, number: usize, waiting: &[usize]) -> Topology {
    let step = Step::Admit { node: node(number), disk: DiskId(77) };
    let decree = topology.noting_losses(step.into(), |peer| waiting.iter().any(|it| node(*it) == peer));
    topology.after_decree(&decree).unwrap()
}

#[test]
fn a_new_disk_loses_only_what_no_other_replica_has_until_that_is_accepted() {
    let three = cluster(3).then("finish; create one n=1; create two n=2");
    let lost = emptied(&three, 3, &[]);
    assert_eq!(losses(&lost), ["n3:one"]);
    assert_eq!(losses(&lost.then("create later; add n4; settle")), ["n3:one"]);
    assert_eq!(losses(&lost.then("accept")), [""; 0]);
    assert_eq!(losses(&emptied(&three, 3, &[2])), ["n2:two", "n3:one", "n3:two"]);
}

#[test]
fn a_first_node_that_is_emptied_before_its_keys_were_copied_has_lost_them() {
    let growing = cluster(1).then("finish; add n2; start");
    assert_eq!(losses(&growing), [""; 0]);
    assert_eq!(losses(&emptied(&growing, 1, &[])), ["n1:default"]);
    assert_eq!(losses(&emptied(&growing.then("settle"), 1, &[])), [""; 0]);
}

#[test]
fn the_copies_of_a_lost_member_count_as_lost_once_it_is_too_late_for_an_undo() {
    let four = cluster(4).then("finish; create one n=1");
    for change in ["remove n4 lost", "replace n4 n5 lost", "force n4"] {
        assert_eq!(losses(&four.then(change).then("settle")), ["n4:one"], "{change}");
    }
    for change in ["remove n4", "replace n4 n5", "remove n4 lost; undo"] {
        assert_eq!(losses(&four.then(change).then("settle")), [""; 0], "{change}");
    }
}

#[test]
fn a_loss_is_recorded_also_in_a_topology_without_a_floor() {
    assert_eq!(losses(&emptied(&cluster(3).then("create one n=1"), 3, &[])), ["n3:one"]);
}
