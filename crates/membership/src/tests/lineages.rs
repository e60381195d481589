//! When a lineage begins, and which nodes may link.

use quorate_types::DiskId;
use quorate_wire::{HandshakeRefusal, PeerMessage, TopologyMessage};

use super::{cluster, disk, listed_as, node};
use crate::{Agreement, LineageGuard, Saved, Step, Topology};

const NEW: DiskId = DiskId(1);

/// The topology after all members of `backup` were restored to disks with this id.
fn restored(backup: &Topology, disk: DiskId) -> Topology {
    let mut goal = backup.goal();
    goal.members.iter_mut().for_each(|member| member.disk = Some(disk));
    backup.after(&Step::Found(Box::new(goal))).unwrap()
}

/// The number of a node, its disk and its topology.
type Side<'a> = (usize, DiskId, &'a Topology);

fn guard((number, disk, topology): Side<'_>) -> LineageGuard {
    LineageGuard::new(node(number), &format!("n{number}"), disk, topology)
}

fn admit(own: &mut LineageGuard, ours: Side<'_>, theirs: Side<'_>) -> Result<(), HandshakeRefusal> {
    own.admit(ours.2, node(theirs.0), Some(&guard(theirs).announce(theirs.2, Some(node(ours.0)))))
}

fn handshake(a: Side<'_>, b: Side<'_>) -> Result<(), HandshakeRefusal> {
    admit(&mut guard(a), a, b).and(admit(&mut guard(b), b, a))
}

fn other_lineage() -> HandshakeRefusal {
    HandshakeRefusal::OtherLineage { node: "n1".to_owned() }
}

#[test]
fn a_lineage_begins_only_if_every_voter_has_a_new_disk_and_keeps_the_founding() {
    let backup = cluster(3);
    let once = restored(&backup.then("force n3"), NEW);
    let twice = restored(&once, DiskId(2));
    assert_eq!(
        [&backup, &once, &twice].map(Topology::restored_from),
        [None, backup.lineage(), once.lineage()]
    );
    assert_eq!([&once, &twice].map(Topology::founding), [backup.lineage(); 2]);
    assert_eq!(twice.epoch_of(once.tag()), None);
    let mut goal = backup.goal();
    goal.members[1..].iter_mut().for_each(|member| member.disk = Some(NEW));
    assert!(backup.after(&Step::Found(Box::new(goal))).is_err());
}

#[test]
fn a_node_that_joined_after_the_backup_is_refused_before_and_after_the_new_lineage_begins() {
    let backup = cluster(3);
    let (later, new) = (backup.then("add n4"), restored(&backup, NEW));
    let late = (4, disk(node(4)), &later);
    assert_eq!(
        handshake((1, NEW, &backup), late),
        Err(HandshakeRefusal::DiskNotRegistered { node: "n1".to_owned() })
    );
    assert_eq!(handshake((1, NEW, &new), late), Err(other_lineage()));
    assert_eq!(handshake((1, NEW, &backup), (2, disk(node(2)), &later)), Ok(()), "n1 was restored alone");
}

#[test]
fn only_the_disk_that_a_new_lineage_has_registered_may_change_over_to_it() {
    let backup = cluster(3);
    let new = restored(&backup, NEW);
    for (disk, expected) in [(NEW, &new), (DiskId(2), &backup), (disk(node(2)), &backup)] {
        assert_eq!(handshake((1, NEW, &new), (2, disk, &backup)).is_ok(), disk == NEW);
        let mut agreement = Agreement::new(node(2), Saved::first(disk, backup.clone().into()));
        let whole = TopologyMessage::Whole(Box::new(new.view().clone()));
        agreement.on_message(node(1), PeerMessage::Topology(Box::new(whole)), &mut Vec::new());
        assert_eq!(agreement.topology().lineage(), expected.lineage());
    }
}

#[test]
fn an_empty_node_links_to_one_lineage_only() {
    let (listed, old) = (listed_as(&[1, 2, 3].map(node)), cluster(3));
    let empty = (1, DiskId(2), &listed);
    let mut own = guard(empty);
    assert_eq!(admit(&mut own, empty, (2, NEW, &restored(&old, NEW))), Ok(()));
    assert_eq!(admit(&mut own, empty, (3, disk(node(3)), &old)), Err(other_lineage()));
}

#[test]
fn an_empty_node_that_has_learned_the_topology_of_a_backup_refuses_a_node_that_joined_later() {
    let (listed, backup) = (listed_as(&[1, 2, 3].map(node)), cluster(3));
    let later = backup.then("add n4");
    let (mut own, skipped) = (guard((1, DiskId(2), &listed)), (1, DiskId(2), &backup));
    assert_eq!(
        admit(&mut own, skipped, (4, disk(node(4)), &later)),
        Err(HandshakeRefusal::DiskNotRegistered { node: "n1".to_owned() })
    );
    assert_eq!(admit(&mut own, skipped, (2, NEW, &backup)), Ok(()));
}
