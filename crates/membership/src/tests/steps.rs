//! What a step changes, and which steps apply.

use quorate_types::{DiskId, Generation, NodeId, PartitionId};
use quorate_wire::{DiskMark, PeerMessage, TopologyMessage};

use super::{bucket, cluster, founding, listed};
use crate::{Agreement, Effect, PartitionSet, Saved, Step, Topology, TopologyInvalid};

fn found(count: u32) -> Step {
    founding(&listed(count))
}

#[test]
fn the_founding_keeps_tag_and_places_and_a_new_disk_changes_those_of_its_partitions() {
    let first = listed(5);
    let ring = first.ring();
    let founded = first.after(&found(5)).unwrap();
    assert_eq!((first.tag(), founded.tag()), (ring.hash(), ring.hash()));
    let admitted = founded.after(&Step::Admit { node: NodeId(2), disk: DiskId(9) }).unwrap();
    assert_ne!(admitted.tag(), ring.hash());
    for partition in PartitionId::all() {
        let has_copy = ring.replicas(partition, 3).contains(&NodeId(2));
        let (bucket, replicas) = (bucket(partition), ring.replicas(partition, 3));
        assert_eq!(admitted.has_changed_since(&founded, bucket), has_copy);
        assert_eq!(admitted.admits(founded.tag(), bucket, replicas[0]).is_ok(), !has_copy);
        assert_eq!(admitted.admits(admitted.tag(), bucket, replicas[0]), Ok(()));
        assert_eq!(founded.admits(admitted.tag(), bucket, NodeId(2)).is_ok(), has_copy, "a newer request");
        assert_eq!(admitted.replicas(bucket), replicas);
    }
}

#[test]
fn a_cluster_is_founded_once_by_all_members_and_a_disk_is_admitted_only_in_the_place_of_another() {
    let first = Topology::clone(&listed(3));
    let founded = first.after(&found(3)).unwrap();
    let admit = |node, disk| Step::Admit { node: NodeId(node), disk: DiskId(disk) };
    for (topology, step) in [
        (&first, found(2)),
        (&first, found(4)),
        (&first, admit(1, 9)),
        (&founded, found(3)),
        (&founded, admit(1, 1)),
        (&founded, admit(4, 9)),
    ] {
        assert_eq!(topology.after(&step), Err(TopologyInvalid::Step { epoch: topology.epoch() }), "{step:?}");
    }
}

/// Everything that is sent arrives, and everything is durable at once.
fn settle(agreement: &mut Agreement, mut effects: Vec<Effect>) {
    while let Some(effect) = effects.pop() {
        if let Effect::Persist { number, .. } = effect {
            agreement.on_persisted(number, &mut effects);
        }
    }
}

fn receives_whole(state: Saved, topology: &Topology) -> Agreement {
    let mut agreement = Agreement::new(NodeId(2), state);
    let update = PeerMessage::Topology(Box::new(TopologyMessage::Whole(Box::new(topology.view().clone()))));
    let mut effects = Vec::new();
    agreement.on_message(NodeId(1), update, &mut effects);
    settle(&mut agreement, effects);
    agreement
}

#[test]
fn an_empty_disk_lacks_all_partitions_unless_the_founding_names_it() {
    let (first, node) = (listed(5), NodeId(2));
    let founded = first.after(&found(5)).unwrap();
    let held = PartitionSet::held_by(node, &first);
    let named = receives_whole(Saved::empty(DiskId(2), node, first.clone()), &founded);
    assert_eq!((&**named.behind(), named.recorded(node)), (&PartitionSet::EMPTY, Some(DiskId(2))));
    for state in [Saved::empty(DiskId(9), node, first.clone()), Saved::first(DiskId(9), first.clone())] {
        let other = receives_whole(state, &founded);
        assert_eq!((&**other.behind(), other.recorded(node)), (&held, Some(DiskId(2))));
    }
    let admitted = founded.after(&Step::Admit { node, disk: DiskId(9) }).unwrap();
    let rolled_back = receives_whole(Saved::first(DiskId(9), first), &admitted);
    assert_eq!(**rolled_back.behind(), held, "it was admitted in the place of a lost one");
}

#[test]
fn a_partition_counts_as_pulled_once_the_disk_is_admitted() {
    let (first, node) = (listed(5), NodeId(2));
    let founded = first.after(&found(5)).unwrap();
    let mut agreement = receives_whole(Saved::empty(DiskId(9), node, first.clone()), &founded);
    let partition = agreement.behind().iter().next().unwrap();
    let lacking = agreement.behind().len();
    agreement.on_pulled(partition, &mut Vec::new());
    assert_eq!(agreement.behind().len(), lacking);
    let admitted = founded.after(&Step::Admit { node, disk: DiskId(9) }).unwrap();
    let update = PeerMessage::Topology(Box::new(TopologyMessage::Whole(Box::new(admitted.view().clone()))));
    agreement.on_message(NodeId(1), update, &mut Vec::new());
    assert_eq!(agreement.behind().len(), lacking, "admitted, and still empty");
    agreement.on_pulled(partition, &mut Vec::new());
    assert_eq!(agreement.behind().len(), lacking - 1);
    assert!(!agreement.behind().contains(partition));
    agreement.on_disk_lost(DiskId(10), &mut Vec::new());
    assert_eq!(**agreement.behind(), PartitionSet::held_by(node, &first));
}

#[test]
fn the_newest_mark_of_a_disk_is_remembered_and_another_disk_begins_anew() {
    let first = listed(3);
    let mut agreement = Agreement::new(NodeId(2), Saved::first(DiskId(2), first));
    let mark = |disk, durable| DiskMark { disk: DiskId(disk), generation: Generation(1), durable };
    for (reported, kept) in [((1, 5), (1, 5)), ((1, 9), (1, 9)), ((1, 7), (1, 9)), ((4, 2), (4, 2))] {
        agreement.on_mark(NodeId(1), mark(reported.0, reported.1));
        assert_eq!(agreement.last_mark_of(NodeId(1)), Some(mark(kept.0, kept.1)));
    }
    assert_eq!(agreement.last_mark_of(NodeId(3)), None);
}

#[test]
fn a_forced_topology_replaces_its_lineage_and_no_other() {
    let three = cluster(3);
    let (forced, other_side) = (three.then("force n2 n3"), three.then("force n1 n2; create a"));
    let other_cluster = cluster(4).then("create a");
    for (own, received, kept) in [
        (&three.then("create a"), &forced, &forced),
        (&forced, &other_side, &forced),
        (&three, &other_cluster, &three),
    ] {
        let agreement = receives_whole(Saved::first(DiskId(1), own.clone().into()), received);
        assert_eq!(agreement.topology().hash(), kept.hash());
    }
}
