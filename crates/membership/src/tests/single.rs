//! How a single node grows.

use quorate_types::{PartitionId, Timestamp};
use quorate_wire::PROTOCOL_MAX;

use super::{change, cluster};
use crate::Topology;

fn refusal(topology: &Topology, command: &str) -> String {
    topology.plan(99, &change(command), Timestamp(0)).unwrap_err().to_string()
}

fn replicas(topology: &Topology) -> Vec<usize> {
    topology.keyspaces().map(|keyspace| keyspace.replicas(PartitionId(0)).len()).collect()
}

#[test]
fn its_keyspaces_get_a_copy_on_each_new_member_up_to_three() {
    let single = cluster(1).then("create alone");
    let two = single.then("add n2; settle; create later");
    assert_eq!((replicas(&single), replicas(&two)), (vec![1; 2], vec![2; 3]));
    assert_eq!(replicas(&two.then("add n3 n4; settle")), [3; 3]);
    assert!(single.has_unreplicated_keyspace() && !two.has_unreplicated_keyspace());
}

#[test]
fn it_can_take_back_members_only_until_they_have_started() {
    assert!(cluster(1).then("add n2 n3; undo").is_single());
    assert!(refusal(&cluster(1).then("add n2; settle"), "remove n2").contains("has n = 3"));
}

#[test]
fn one_of_an_older_release_takes_no_member_until_the_copies_of_each_keyspace_are_chosen() {
    let older = cluster(1).then("finish; alter default n=1; create db1 n=1");
    for add in ["add n2", "join eu n2"] {
        let why = refusal(&older, add);
        assert!(
            why.contains("n = 1 in db1, default,") && why.contains("`kvctl keyspace alter db1 -n 3`"),
            "{why}"
        );
    }
    assert!(
        refusal(&older.then("alter default n=3; alter db1 protect=true"), "add n2").contains("n = 1 in db1,")
    );
    let mut grown = replicas(&older.then("alter default n=3; alter db1 n=1; add n2 n3; settle"));
    grown.sort_unstable();
    assert_eq!(grown, [1, 3]);
}

#[test]
fn one_that_this_release_has_founded_has_chosen_its_one_copy() {
    let founded = cluster(1).with_entries(cluster(1).entries_when_founded(PROTOCOL_MAX));
    assert_eq!(replicas(&founded.then("alter default n=1; add n2; settle")), [1]);
}
