//! Requests while their partition moves: r3 replaces r0.

use std::sync::Arc;
use std::time::Duration;

use quorate_membership::{Step, Topology};
use quorate_types::{DiskId, KeyspacePolicy, Level, Refusal, Timestamp};
use quorate_wire::{Change, KeyspaceEdit, PageResult, PlaceId, ReadResult};

use crate::harness::{Harness, KEYSPACE, Seat, put};

impl Harness {
    /// A founded cluster; the node that is no replica is called r3.
    pub fn founded(policy: KeyspacePolicy) -> (Harness, Topology) {
        let mut harness = Harness::new(policy.clone()).measured();
        harness.replicas.push(harness.coordinator.config().node);
        let first = Topology::unnamed(Arc::clone(&harness.ring), &[(KEYSPACE, policy)].into());
        let mut goal = first.goal();
        goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(1)));
        let founded = first.after(&Step::Found(Box::new(goal))).expect("all members");
        harness.switch_to(&founded);
        (harness, founded)
    }

    fn switch_to(&mut self, topology: &Topology) -> Vec<String> {
        let mut out = Vec::new();
        self.coordinator.on_topology(self.now, &self.live, &Arc::new(topology.clone()), &mut out);
        self.describe(out)
    }
}

fn changed(topology: &Topology, change: &Change) -> Topology {
    topology.plan(1, change, Timestamp(1)).expect("a valid change").1
}

/// A coordinator with the first topology, and the next three: r0 is leaving, the exchange has begun, it has ended.
fn moving() -> (Harness, [Topology; 3]) {
    let (harness, founded) = Harness::founded(KeyspacePolicy::default());
    let leaving =
        changed(&founded, &Change::Remove { names: vec![harness.replicas[0].to_string()], is_lost: false });
    let (node, place) = (harness.replicas[3], PlaceId { layout: 0, partition: harness.token().partition() });
    let joint = leaving.after(&Step::Move { node, pulled: vec![], begun: vec![place] }).expect("r3 lacks it");
    let settled =
        joint.after(&Step::Move { node, pulled: vec![place], begun: vec![] }).expect("it has begun");
    (harness, [leaving, joint, settled])
}

fn joint() -> Harness {
    let (mut harness, [_, joint, _]) = moving();
    harness.switch_to(&joint);
    harness
}

fn writes(version: u64) -> Vec<String> {
    (0..4).map(|replica| format!("write r{replica} v5@{version}")).collect()
}

#[test]
fn a_write_needs_its_level_in_both_sets() {
    for acks in [&[1, 2][..], &[0, 1, 3], &[3, 1, 0], &[0, 3, 2]] {
        let mut harness = joint();
        assert_eq!(harness.put(Level::Quorum), writes(5));
        let mut effects: Vec<_> = acks.iter().map(|replica| harness.ack(*replica)).collect();
        assert_eq!(effects.pop().unwrap(), ["written 2 of 2 as 5"]);
        assert_eq!(effects.concat(), [""; 0], "{acks:?}");
    }
    assert_eq!(joint().down(0).down(1).put(Level::Quorum), ["unavailable: 1 of 2 alive"]);
}

#[test]
fn a_read_asks_the_replicas_of_both_sets_first_and_repairs_the_new_one_if_it_needs_it() {
    assert_eq!(joint().get(Level::Quorum), ["read r1 whole", "read r2 up to 4096"]);
    let mut harness = joint().down(2);
    assert_eq!(harness.get(Level::Quorum).len(), 3);
    harness.holds(0, &put(3, "v"));
    assert_eq!(harness.holds(1, &put(3, "v")), [""; 0]);
    assert_eq!(harness.holds_nothing(3), ["repair r3 v@3"]);
    assert_eq!(harness.is_elsewhere(3), [""; 0]);
    assert_eq!(harness.wait_ms(25), ["repair r3 v@3"]);
    assert_eq!(harness.ack(3), ["found v@3"]);
    assert!(harness.is_idle());
}

#[test]
fn an_unanswered_write_is_sent_again_when_its_partition_changes_and_earlier_acks_do_not_count() {
    let (mut harness, [leaving, joint, settled]) = moving();
    harness.put(Level::Quorum);
    harness.ack(1);
    let first = harness.write;
    assert_eq!(harness.switch_to(&leaving), [""; 0]);
    assert_eq!(harness.switch_to(&joint), writes(5));
    assert_eq!(harness.ack(2), [""; 0]);
    let second = std::mem::replace(&mut harness.write, first);
    assert_eq!(harness.ack(1), [""; 0], "a late answer to the first attempt");
    harness.write = second;
    assert_eq!(harness.ack(1), ["written 2 of 2 as 5"]);
    assert_eq!(harness.receipt.as_ref().unwrap().replicas, harness.replicas);
    assert_eq!(harness.switch_to(&settled), [""; 0]);
    assert_eq!(harness.wait_ms(2_010), ["hint for r0 v5@5", "hint for r3 v5@5"]);
    assert!(harness.is_idle());
}

#[test]
fn a_write_that_was_planned_again_is_not_rejected_as_its_first_attempt_may_exist() {
    for reason in [Refusal::LogFailed, Refusal::TooLate] {
        let (mut harness, [_, joint, _]) = moving();
        harness.put(Level::Quorum);
        harness.ack(0);
        harness.switch_to(&joint);
        let effects: Vec<_> = (0..4).flat_map(|replica| harness.refuse_as(replica, reason.clone())).collect();
        assert!(effects.contains(&"indeterminate 0 of 2 as Some(5)".to_owned()), "{effects:?}");
    }
}

#[test]
fn reads_and_pages_start_again_and_keep_their_deadline() {
    let (mut harness, [_, joint, _]) = moving();
    let end = || PageResult::Page { entries: Vec::new(), done: true };
    harness.get(Level::Quorum);
    harness.holds(1, &put(3, "v"));
    harness.page(Level::Quorum, 5);
    harness.shows(1, end());
    harness.wait_ms(30);
    let again = ["read r1 whole", "read r2 up to 4096", "page r1 limit 5", "page r2 limit 5"];
    assert_eq!(harness.switch_to(&joint), again);
    assert_eq!([harness.holds(2, &put(3, "v")), harness.shows(2, end())].concat(), [""; 0]);
    assert_eq!(harness.wait_ms(1_980).iter().filter(|effect| *effect == "timed out: 1 of 2").count(), 2);
    assert!(harness.is_idle());
}

#[test]
fn a_linearizable_write_asks_again_or_takes_its_version_to_the_new_replicas() {
    let (mut harness, [_, joint, settled]) = moving();
    harness.put_unstamped("v5");
    harness.holds_nothing(1);
    assert_eq!(harness.switch_to(&joint).len(), 4);
    assert_eq!(harness.holds(2, &put(8, "old")), [""; 0]);
    assert_eq!(harness.holds_nothing(1), ["stamp above Some(8)"]);
    assert_eq!(harness.switch_to(&settled), [""; 0]);
    let mut sent = harness.stamp(Ok(9));
    sent.sort();
    assert_eq!(sent, writes(9)[1..]);
    assert_eq!([1, 2, 3].map(|replica| harness.ack(replica)).concat(), ["written 2 of 2 as 9"]);
    assert!(harness.is_idle());
}

#[test]
fn requests_for_a_keyspace_that_is_dropped_meanwhile_are_answered() {
    let (mut harness, founded) =
        Harness::founded(KeyspacePolicy { hinted_handoff: false, ..KeyspacePolicy::default() });
    let two =
        changed(&founded, &Change::CreateKeyspace { name: "a".to_owned(), edit: KeyspaceEdit::default() });
    let dropped = changed(&two, &Change::DropKeyspace { name: KEYSPACE.to_string(), is_forced: false });
    harness.put(Level::All);
    harness.is_elsewhere(0);
    harness.get(Level::All);
    harness.reply(0, ReadResult::Refused(Refusal::RingMismatch { theirs: 1, ours: 2 }));
    let answers =
        ["indeterminate 0 of 3 as Some(5)".to_owned(), format!("rejected: {}", Refusal::UnknownKeyspace)];
    assert_eq!(harness.switch_to(&dropped), answers);
    assert!(harness.is_idle());
}

#[test]
fn a_replica_that_is_declared_lost_is_not_asked_though_it_runs() {
    let (mut harness, founded) =
        Harness::founded(KeyspacePolicy { hinted_handoff: false, ..KeyspacePolicy::default() });
    harness.put_unstamped("v5");
    harness.holds_nothing(0);
    harness.holds_nothing(1);
    let lost = changed(&founded, &Change::MarkAbsent(harness.replicas[0].to_string()));
    harness.switch_to(&lost);
    assert_eq!(harness.stamp(Ok(9)), writes(9)[1..3]);
    assert_eq!(harness.get(Level::One), ["read r1 whole"]);
    assert_eq!(harness.put(Level::All), ["unavailable: 2 of 3 alive"]);
    harness.switch_to(&changed(&lost, &Change::Undo));
    assert_eq!(harness.put(Level::All), writes(5)[..3]);
}

#[test]
fn a_slow_request_that_fails_when_it_is_planned_again_is_reported() {
    let (_, [_, joint, _]) = moving();
    let slow_after = Some(Duration::from_millis(100));
    let mut harness =
        Harness::with(KeyspacePolicy::default(), Seat::Outside, |config| config.slow_after = slow_after);
    harness.get(Level::All);
    harness.page(Level::All, 5);
    harness.put_unstamped("v");
    harness.wait_ms(200);
    let effects = harness.down(1).down(2).switch_to(&joint);
    let count = |start| effects.iter().filter(|effect| effect.starts_with(start)).count();
    assert_eq!((count("slow"), count("unavailable")), (3, 3), "{effects:?}");
}
