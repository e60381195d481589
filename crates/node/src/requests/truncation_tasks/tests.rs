//! Which confirmations of a truncation count while the topology changes.

use quorate_coordinator::Tag;
use quorate_ring::{Member, Ring};
use quorate_types::{DiskId, Generation, KeyspacePolicy, Level, PartitionId, SessionId, Timestamp};
use quorate_wire::{Change, NodeSettings, PlaceId, Step};

use super::*;

const KEYSPACE: KeyspaceId = KeyspaceId(1);
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// A founded cluster of three, and a truncation at QUORUM that the first node has confirmed.
fn truncating() -> (Topology, Task) {
    let ring = Ring::build(7, &NODES.map(|node| Member::new(node, 1.0, None)), &[(KEYSPACE, 3)]).unwrap();
    let first = Topology::unnamed(ring.into(), &[(KEYSPACE, KeyspacePolicy::default())].into());
    let mut goal = first.goal();
    goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(1)));
    let founded = first.after(&Step::Found(Box::new(goal))).unwrap();
    let origin = Origin { connection: 1, session: SessionId(1), number: 1, tag: Tag::default() };
    let replicas =
        Truncation::new(&founded, founded.keyspace(KEYSPACE).unwrap(), Level::Quorum, NodeId(1)).unwrap();
    let unstamped = Unstamped { id: 1, origin, keyspace: KEYSPACE, deadline: Mono(1), replicas };
    let mut task = Task::new(Mono(0), unstamped, Version::new(Timestamp(5), NODES[0]));
    assert_eq!(confirmed(&mut task, NODES[0], &founded, &founded), 1);
    (founded, task)
}

fn process(node: NodeId, generation: u64) -> LinkPeer {
    LinkPeer { node, generation: Generation(generation), shard: 0, shards: 1 }
}

/// `node` confirms with `theirs`, and the coordinator has `ours`. Returns the confirmations that count.
fn confirmed(task: &mut Task, node: NodeId, theirs: &Topology, ours: &Topology) -> u8 {
    task.on_resumed(process(node, 1), MarkArrival::InTime);
    task.on_held(process(node, 1), theirs.epoch(), task.mark());
    task.count(ours);
    task.replicas.acked()
}

#[test]
fn a_confirmation_of_a_newer_epoch_counts_only_by_the_replica_sets_of_that_epoch() {
    let (founded, mut task) = truncating();
    let replace =
        Change::Replace { name: NODES[1].to_string(), with: NodeSettings::named("n4"), is_lost: false };
    let (node, begun) = (NodeId::of_name("n4"), vec![PlaceId { layout: 0, partition: PartitionId(0) }]);
    let (_, changed) = founded.plan(1, &replace, Timestamp(1)).unwrap();
    let started = changed.after(&Step::Admit { node, disk: DiskId(4) }).unwrap();
    let joint = started.after(&Step::Move { node, pulled: Vec::new(), begun }).unwrap();
    assert_eq!(confirmed(&mut task, NODES[1], &joint, &founded), 1);
    assert_eq!(confirmed(&mut task, NODES[1], &joint, &joint), 1, "the new set has only one");
    assert_eq!(confirmed(&mut task, node, &joint, &joint), 2);
}

#[test]
fn a_mark_counts_only_if_it_was_in_time_for_the_process_that_confirms_it() {
    let (founded, mut task) = truncating();
    task.on_resumed(process(NODES[1], 1), MarkArrival::InTime);
    task.on_held(process(NODES[1], 2), founded.epoch(), task.mark());
    task.on_resumed(process(NODES[2], 1), MarkArrival::Late);
    task.on_held(process(NODES[2], 1), founded.epoch(), task.mark());
    task.count(&founded);
    assert_eq!(task.outcome(Mono(0), NODES[0]), None);
    task.on_resumed(process(NODES[1], 2), MarkArrival::Late);
    task.count(&founded);
    let unknown = WriteOutcome::Indeterminate { acked: 1, required: 2, version: None, expires_at_ms: None };
    assert_eq!(task.outcome(Mono(0), NODES[0]), Some(unknown));
}

#[test]
fn confirmations_of_a_lost_disk_or_member_do_not_count() {
    let (founded, mut task) = truncating();
    let admitted = founded.after(&Step::Admit { node: NODES[0], disk: DiskId(2) }).unwrap();
    assert_eq!(confirmed(&mut task, NODES[1], &founded, &admitted), 1);
    assert_eq!(confirmed(&mut task, NODES[0], &admitted, &admitted), 2);
    let replace =
        Change::Replace { name: NODES[1].to_string(), with: NodeSettings::named("n4"), is_lost: true };
    let (_, lost) = admitted.plan(1, &replace, Timestamp(1)).unwrap();
    assert_eq!(confirmed(&mut task, NODES[1], &lost, &lost), 1);
}
