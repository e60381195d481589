//! What each change of an operator does, and when it is refused.

use quorate_types::{BucketId, KeyspaceId, PartitionId, Refusal, Timestamp, TruncationMark};
use quorate_wire::ChangeRefusedKind::{self, Conflict, Exists, Invalid, NotFound};
use quorate_wire::{KeyspaceSpec, MemberState, TopologyMember};

use super::{bucket, change, cluster, node};
use crate::{Step, Topology, TopologyInvalid};

/// The members, with their state unless it is active, and in parentheses if they have no vote.
fn members(topology: &Topology) -> String {
    let text = |TopologyMember { node, name, state, .. }: &TopologyMember| {
        let text = if *state == MemberState::Active { name.clone() } else { format!("{name}:{state:?}") };
        if topology.voters().contains(node) { text } else { format!("({text})") }
    };
    let mut members = topology.members().to_vec();
    members.sort_by_key(|member| member.name.clone());
    members.iter().map(text).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_change_of_members_moves_no_copy_by_itself_and_its_moves_reach_the_goal() {
    let four = cluster(4);
    for (command, description, at_once, in_the_end) in [
        ("add n5 n6", "add n5, n6", "n1 n2 n3 n4 (n5) (n6)", "n1 n2 n3 n4 n5 n6"),
        ("remove n2", "remove n2", "n1 n2:Leaving n3 n4", "n1 n3 n4"),
        ("remove n2 lost", "remove n2 (lost)", "n1 (n2:Lost) n3 n4", "n1 n3 n4"),
        ("replace n2 n5", "replace n2 with n5", "n1 n2:Leaving n3 n4 (n5)", "n1 n3 n4 n5"),
        ("replace n2 n5 lost", "replace n2 (lost) with n5", "n1 (n2:Lost) n3 n4 (n5)", "n1 n3 n4 n5"),
        ("set n2,capacity=2", "set n2 to capacity = 2", "n1 n2 n3 n4", "n1 n2 n3 n4"),
        (
            "absent n2",
            "remove n2 until it returns (replace_after)",
            "n1 (n2:Absent) n3 n4",
            "n1 (n2:Absent) n3 n4",
        ),
    ] {
        let changed = four.then(command);
        assert_eq!((&*changed.view().history[0].description, &*members(&changed)), (description, at_once));
        let stays = |bucket| four.replicas(bucket).iter().all(|node| changed.replicas(bucket).contains(node));
        assert!(PartitionId::all().map(bucket).all(stays) && !changed.is_balanced(), "{command}");
        let settled = changed.then("settle");
        assert_eq!((&*members(&settled), settled.is_balanced()), (in_the_end, true));
    }
}

fn assert_refused(cases: &[(&str, &str, ChangeRefusedKind, &str)]) {
    let three = cluster(3);
    for (before, command, kind, problem) in cases {
        let refused =
            three.then(before).plan(1, &change(command), Timestamp(1)).map(drop).expect_err(command);
        assert!(refused.kind == *kind && refused.problem.contains(problem), "{command}: {refused:?}");
    }
}

#[test]
fn a_change_of_members_is_refused_with_its_reason() {
    assert_refused(&[
        ("", "add", Invalid, "names 0 nodes"),
        ("", &format!("add{}", " x".repeat(65)), Invalid, "names 65 nodes"),
        ("", "add n/4", Invalid, "\"n/4\" is not a valid name"),
        ("", "add n1", Exists, "n1 is a member already"),
        ("", "add n4 n4", Exists, "n4 is a member already"),
        ("", "add n4,capacity=0", Invalid, "capacity 0 is out of range"),
        ("", "add n4,capacity=NaN", Invalid, "capacity NaN is out of range"),
        ("", "add n4,addr=", Invalid, "the address is invalid"),
        ("", "add n4,zone=a\nb", Invalid, "the zone is invalid"),
        ("", "add n4,zone=a", Invalid, "n4 would have a zone"),
        ("", "remove n9", NotFound, "n9 is not a member"),
        ("", "remove n1", Conflict, "keyspace default has n = 3, and 2 nodes would be left"),
        ("", "absent n1", Conflict, "2 nodes would be left"),
        ("alter default n=1; settle", "absent n1", Conflict, "n1 has the only copies"),
        ("add n4 n5 n6", "remove n1 n2 n3 lost", Conflict, "no member that has been started"),
        ("", "replace n1 n1", Invalid, "n1 can't replace itself"),
        ("", "replace n1 n2", Exists, "n2 is a member already"),
        ("", "set n1", Invalid, "no setting is given"),
        ("", "force", Invalid, "no member is declared lost"),
        ("", "force n1 n2 n3", Invalid, ""),
        ("", "undo", Conflict, "nothing to undo"),
        ("add n4; undo", "undo", Conflict, "nothing to undo"),
        ("add n4; create wide n=4", "undo", Conflict, "keyspace wide has n = 4"),
    ]);
}

#[test]
fn a_change_of_keyspaces_is_refused_with_its_reason() {
    assert_refused(&[
        ("", &format!("create {}", "x".repeat(65)), Invalid, "is not a valid name"),
        ("", "create default", Exists, "keyspace default exists"),
        ("", "create a n=0", Invalid, "n = 0 is out of range"),
        ("", "create a n=8", Invalid, "n = 8 is out of range"),
        ("", "create a n=4", Conflict, "n = 4 needs 4 nodes, and there are 3"),
        ("", "create a n=2 write=THREE", Invalid, "level THREE can't be met with n = 2"),
        ("", "alter a n=2", NotFound, "there is no keyspace a"),
        ("", "alter default", Invalid, "no setting is given"),
        ("create a n=1", "alter a n=2 write=TWO", Conflict, "TWO would fail"),
        ("create a n=1; alter a n=2", "alter a write=TWO", Conflict, "TWO would fail"),
        ("", "alter default conflict=siblings", Conflict, "conflict = lww, which can't be changed"),
        ("", "create a conflict=siblings write=LINEARIZABLE", Invalid, "can't be LINEARIZABLE"),
        ("", "alter default cache_bytes_max=1GiB", Conflict, "is no cache, and can't become one"),
        ("create a cache_bytes_max=1GiB", "alter a keys_max=5", Invalid, "can't have bytes_max or keys_max"),
        ("", "create a cache_bytes_max=256B", Invalid, "at least 64KiB"),
        ("", "create a cache_bytes_max=0", Invalid, "at least 64KiB"),
        ("create a cache_bytes_max=1MiB", "alter a cache_bytes_max=0", Invalid, "at least 64KiB"),
        ("", "create a cache_bytes_max=1GiB conflict=siblings", Invalid, "can't have siblings"),
        ("create a cache_bytes_max=1GiB", "alter a sloppy=true", Invalid, "can't be sloppy"),
        ("", "alter default serial=true protect=true", Invalid, "together with other settings"),
        ("create a sloppy=true", "alter a serial=true", Conflict, "a serial keyspace can't be sloppy"),
        ("create a conflict=siblings", "alter a serial=true", Conflict, "can't have siblings"),
        ("alter default n=2", "alter default serial=true", Conflict, "copies are moving"),
        ("add n9", "alter default serial=true", Conflict, "n9 has never been started"),
        ("create a serial=true", "alter a serial=false", Conflict, "serial = true, which can't be changed"),
        ("create a serial=true", "alter a sloppy=true", Invalid, "a serial keyspace can't be sloppy"),
        ("", "create a serial=true conflict=siblings", Invalid, "a serial keyspace can't have siblings"),
        ("", "create a serial=true cache_bytes_max=1GiB", Invalid, "a serial keyspace can't be a cache"),
        ("", "drop default", Conflict, "default is the only keyspace"),
        ("create a protect=true", "drop a", Conflict, "keyspace a is protected"),
    ]);
}

#[test]
fn names_with_the_same_hash_and_too_many_keyspaces_are_refused() {
    let three = cluster(3);
    let problem = |view, command| {
        let planned = Topology::of_view(view, None).unwrap().plan(1, &change(command), Timestamp(1));
        planned.map(drop).unwrap_err().problem
    };
    let mut view = three.view().clone();
    view.members.iter_mut().for_each(|member| member.name.push('x'));
    view.keyspaces[0].spec.id = KeyspaceId::of_name("a").for_stand_ins();
    assert_eq!(problem(view.clone(), "add n1"), "n1 has the same hash as another member");
    assert_eq!(problem(view.clone(), "create a"), "a has the same hash as another keyspace");
    view.keyspaces = vec![view.keyspaces[0].clone(); 1_024];
    for (id, entry) in (0..).map(KeyspaceId).zip(&mut view.keyspaces) {
        entry.spec = KeyspaceSpec { id, name: id.to_string(), ..entry.spec.clone() };
    }
    assert_eq!(problem(view, "create b"), "keyspaces_max = 1024 is reached");
}

#[test]
fn a_change_that_was_planned_before_another_one_does_not_apply_after_it_but_does_after_moves() {
    let growing = cluster(4).then("add n5");
    let step = Step::Change(Box::new(growing.plan(1, &change("remove n1"), Timestamp(1)).unwrap().0));
    assert_eq!(growing.then("create a").after(&step), Err(TopologyInvalid::Step { epoch: 4 }));
    assert_eq!(members(&growing.then("start; step").after(&step).unwrap()), "n1:Leaving n2 n3 n4 n5");
}

#[test]
fn undo_restores_the_members_and_n_and_nothing_else() {
    let four = cluster(4);
    for command in ["add n5", "remove n1 lost", "replace n1 n5", "set n1,capacity=2", "alter default n=2"] {
        let undone = four.then(command).then("start; step; alter default protect=true; undo");
        assert!(undone.ring() == four.ring() && undone.is_balanced(), "{command}");
        assert!(undone.goal().keyspaces[0].policy.protect, "{command}");
        assert_eq!(members(&undone.then("settle")), "n1 n2 n3 n4");
    }
    assert_eq!(members(&four.then("remove n2; add n5; remove n2 lost; undo")), "n1 (n2:Lost) n3 n4");
    assert!(!four.then("remove n2 lost; add n2; start; settle; undo").is_lost(node(2)));
}

#[test]
fn a_keyspace_that_is_created_again_hides_the_old_records_and_refuses_the_old_requests() {
    let bucket = BucketId { keyspace: KeyspaceId::of_name("a"), partition: PartitionId(0) };
    let created = cluster(3).then("create a protect=true");
    let dropped = created.then("drop a force");
    assert_eq!(dropped.admits(dropped.tag(), bucket, node(1)), Err(Refusal::UnknownKeyspace));
    let again = dropped.then("create a");
    let cleared = [&created, &again].map(|one| one.keyspace(bucket.keyspace).unwrap().entry.cleared);
    assert_eq!(cleared, [None, Some(TruncationMark(Timestamp(77)))]);
    assert_eq!((dropped.dropped().len(), again.dropped().len()), (1, 0));
    for (sender, replica) in [(&created, &again), (&again, &created)] {
        let mismatch = Refusal::RingMismatch { theirs: sender.tag(), ours: replica.tag() };
        assert_eq!(replica.admits(sender.tag(), bucket, node(1)), Err(mismatch));
    }
}

#[test]
fn other_settings_than_n_change_no_partition_and_stand_ins_are_remembered() {
    let three = cluster(3);
    let altered = three.then("alter default sloppy=true; create a n=2; alter default sloppy=false write=ALL");
    assert!(!PartitionId::all().any(|partition| altered.has_changed_since(&three, bucket(partition))));
    let keyspace = altered.keyspace(KeyspaceId::of_name("default")).unwrap();
    assert!(keyspace.entry.was_sloppy && !keyspace.policy().sloppy);
}

#[all_tests::only("long")]
#[test]
fn a_forced_change_is_the_same_through_any_node_and_lost_replicas_count_until_they_are_replaced() {
    let three = cluster(3);
    let forced = three.then("force n2 n3");
    assert_eq!(three.plan(9, &change("force n3 n2"), Timestamp(9)).unwrap().1, forced);
    assert_ne!(three.then("force n1 n2").view().lineage, forced.view().lineage);
    assert_eq!((forced.epoch_of(three.tag()), three.epoch_of(forced.tag())), (None, None));
    assert_eq!(members(&forced.then("settle")), "n1 (n2:Lost) (n3:Lost)");
    let moves = forced.moves(|_| None, 1);
    assert_eq!((moves.partitions_at_risk, moves.partitions_lost, forced.votes_required()), (4_096, 0, 1));
    assert_eq!(forced.then("add n4; settle").replicas(bucket(PartitionId(0))).len(), 3);
    assert_eq!(members(&forced.then("add n4 n5; settle")), "n1 n4 n5");
    assert_eq!(members(&forced.then("alter default n=1; settle")), "n1");
}

#[test]
fn an_absent_member_counts_towards_a_lost_majority_until_its_moves_have_ended() {
    let (five, next) = (cluster(5), [super::node(4)]);
    let is_lost = |commands| five.then(commands).majority_lost_with(&next).is_some();
    assert_eq!(
        ["", "absent n5", "absent n5; step", "absent n5; settle"].map(is_lost),
        [false, true, true, false]
    );
    let is_awaited = |commands| five.then(commands).is_still_awaited(super::node(5));
    assert_eq!(["absent n5", "absent n5; remove n5 lost"].map(is_awaited), [true, false]);
}
