//! Topologies and steps from the network or a disk are refused if they are invalid.

use quorate_types::{NodeId, PartitionId, Timestamp};
use quorate_wire::{GoalChange, Place, PlaceId, TopologyView};

use super::{change, cluster, node};
use crate::{Step, Topology, TopologyInvalid};

fn first_place(view: &mut TopologyView) -> &mut Place {
    view.layouts[0].places.values_mut().next().unwrap()
}

#[test]
fn a_topology_that_no_steps_lead_to_is_refused() {
    let moving = cluster(4).then("add n5; start; step");
    let edits: [fn(&mut TopologyView); 17] = [
        |view| view.epoch = 0,
        |view| view.epoch = u64::MAX,
        |view| view.lineage.clear(),
        |view| view.members.clear(),
        |view| view.members.reverse(),
        |view| view.members.iter_mut().for_each(|member| member.disk = None),
        |view| view.members[0].capacity = f64::NAN.into(),
        |view| view.members[0].vnodes.push(PartitionId(4_096)),
        |view| view.keyspaces[0].layout = 1,
        |view| view.keyspaces.push(view.keyspaces[0].clone()),
        |view| view.layouts[0].n = usize::MAX,
        |view| view.layouts[0].changed.truncate(5),
        |view| view.layouts[0].changed[0] = 99,
        |view| view.layouts[0].places = [(PartitionId(4_096), first_place(view).clone())].into(),
        |view| first_place(view).replicas.clear(),
        |view| first_place(view).replicas.push(NodeId(9)),
        |view| first_place(view).exchange.as_mut().unwrap().next = (1..=5).map(node).collect(),
    ];
    for (number, edit) in edits.iter().enumerate() {
        let mut view = moving.view().clone();
        edit(&mut view);
        assert!(Topology::of_view(view, Some(moving.ring())).is_err(), "edit {number}");
    }
}

#[test]
fn an_invalid_goal_is_refused() {
    let four = cluster(4);
    let (valid, _) = four.plan(1, &change("create a"), Timestamp(1)).unwrap();
    let edits: [fn(&mut GoalChange); 5] = [
        |change| change.goal.members.clear(),
        |change| change.goal.members.push(change.goal.members[0].clone()),
        |change| change.goal.members[0].vnodes = vec![PartitionId(u16::MAX)],
        |change| change.goal.keyspaces.reverse(),
        |change| change.goal.keyspaces[0].policy.n = usize::MAX,
    ];
    for (number, edit) in edits.iter().enumerate() {
        let mut change = valid.clone();
        edit(&mut change);
        assert!(four.after(&Step::Change(Box::new(change))).is_err(), "edit {number}");
    }
}

#[test]
fn only_the_new_replica_begins_and_ends_an_exchange_and_only_a_member_without_copies_leaves() {
    let moving = cluster(3).then("replace n1 n4; start; step");
    let place = |layout, partition| vec![PlaceId { layout, partition: PartitionId(partition) }];
    let begin = |number, begun| Step::Move { node: node(number), pulled: Vec::new(), begun };
    let finish = |number, pulled| Step::Move { node: node(number), pulled, begun: Vec::new() };
    for step in [
        begin(4, Vec::new()),
        begin(4, place(0, 0)),
        begin(4, place(1, 4_095)),
        begin(4, place(0, 4_096)),
        begin(2, place(0, 4_095)),
        finish(4, place(0, 4_095)),
        finish(2, place(0, 0)),
        Step::Cancel(node(2)),
        Step::Leave(node(1)),
        Step::Leave(node(4)),
    ] {
        assert_eq!(moving.after(&step).map(drop), Err(TopologyInvalid::Step { epoch: 5 }), "{step:?}");
    }
    let exchanges = |step| moving.after(&step).unwrap().moves(|_| None, 1).partitions_moving;
    let steps = [begin(4, place(0, 4_095)), finish(4, place(0, 0)), Step::Cancel(node(4))];
    assert_eq!(steps.map(exchanges), [1_001, 999, 0]);
}
