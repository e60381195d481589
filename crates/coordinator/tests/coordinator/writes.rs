//! Writes: outcomes, hints, receipts.

use quorate_coordinator::machine::ClientWrite;
use quorate_coordinator::{KeyspacePolicy, RecordPart, WriteReply, WriteResult, WriteVersion};
use quorate_types::{Expiry, Level, NodeId, Record, Refusal, WriteOutcome};
use quorate_wire::ResponseBody;

use crate::harness::{Harness, Seat, at};

fn harness() -> Harness {
    Harness::new(KeyspacePolicy::default())
}

fn no_handoff() -> Harness {
    Harness::new(KeyspacePolicy { hinted_handoff: false, ..KeyspacePolicy::default() })
}

#[test]
fn a_write_goes_to_all_replicas_and_is_answered_at_the_required_acks_once() {
    let mut harness = harness();
    assert_eq!(harness.put(Level::Quorum), ["write r0 v5@5", "write r1 v5@5", "write r2 v5@5"]);
    assert_eq!(harness.ack(2), [""; 0]);
    assert_eq!(harness.ack(0), ["written 2 of 2 as 5"]);
    assert_eq!(harness.coordinator.in_flight().stragglers, 1);
    assert_eq!(harness.ack(1), [""; 0]);
    assert!(harness.is_idle());
    assert_eq!(harness.wait_ms(10_000), [""; 0]);
}

#[test]
fn too_few_alive_is_unavailable_before_anything_is_sent_or_hinted() {
    let mut harness = harness().down(0).down(1);
    assert_eq!(harness.put(Level::Quorum), ["unavailable: 1 of 2 alive"]);
    assert!(harness.is_idle());
    assert_eq!(harness.coordinator.counters().unavailable, 1);
}

#[test]
fn a_coordinating_replica_counts_itself_alive_whatever_is_believed_of_it() {
    let mut harness = Harness::with(KeyspacePolicy::default(), Seat::Replica(1), |_| {}).down(1).down(2);
    assert_eq!(harness.put(Level::Quorum), ["write r0 v5@5", "write r1 v5@5"]);
}

#[test]
fn a_replica_believed_down_is_hinted_with_the_answer_and_not_sent_to() {
    let mut harness = harness().down(1);
    assert_eq!(harness.put(Level::Quorum), ["write r0 v5@5", "write r2 v5@5"]);
    assert_eq!(harness.ack(0), [""; 0]);
    assert_eq!(harness.ack(2), ["hint for r1 v5@5", "written 2 of 2 as 5"]);
    assert!(harness.is_idle());
}

#[test]
fn a_replica_silent_until_the_deadline_is_hinted_after_the_answer() {
    let mut harness = harness();
    harness.put(Level::Two);
    harness.ack(0);
    assert_eq!(harness.ack(1), ["written 2 of 2 as 5"]);
    assert_eq!(harness.wait_ms(1_990), [""; 0]);
    assert_eq!(harness.wait_ms(20), ["hint for r2 v5@5"]);
    assert!(harness.is_idle());
    assert_eq!(harness.ack(2), [""; 0]);
    let counters = harness.coordinator.counters();
    assert_eq!((counters.hints_taken, counters.write_silences, counters.answers_stale), (1, 1, 1));
}

#[test]
fn a_lost_link_is_hinted_with_the_answer_or_at_once_after_it() {
    let mut harness = harness();
    harness.put(Level::One);
    assert_eq!(harness.lose(1), [""; 0]);
    assert_eq!(harness.ack(0), ["hint for r1 v5@5", "written 1 of 1 as 5"]);
    assert_eq!(harness.lose(2), ["hint for r2 v5@5"]);
    assert!(harness.is_idle());
}

#[test]
fn a_level_that_can_no_longer_be_met_is_answered_at_once_as_indeterminate_with_the_version() {
    let mut harness = harness();
    harness.put(Level::Quorum);
    assert_eq!(harness.lose(0), [""; 0]);
    assert_eq!(harness.lose(1), ["hint for r0 v5@5", "hint for r1 v5@5", "indeterminate 0 of 2 as Some(5)"]);
    assert_eq!(harness.ack(2), [""; 0]);
    assert!(harness.is_idle());
}

#[test]
fn at_the_deadline_a_write_with_too_few_acks_is_indeterminate_and_the_silent_are_hinted() {
    let mut harness = harness();
    harness.put(Level::Quorum);
    harness.ack(1);
    let lines = harness.wait_ms(2_010);
    assert_eq!(lines, ["hint for r0 v5@5", "hint for r2 v5@5", "indeterminate 1 of 2 as Some(5)"]);
    assert!(harness.is_idle());
}

#[test]
fn only_a_refusal_by_every_recipient_is_a_rejection_and_then_nobody_is_hinted() {
    let mut harness = harness();
    harness.put(Level::One);
    assert_eq!((harness.refuse(0), harness.refuse(1)), (vec![], vec![]));
    assert_eq!(
        harness.refuse(2),
        ["rejected: the node's log failed; it takes no writes until it is restarted"]
    );
    assert!(harness.is_idle());
    assert_eq!(harness.coordinator.counters().hints_taken, 0);
}

#[test]
fn a_refusal_after_another_replica_applied_is_no_rejection() {
    let mut harness = harness();
    harness.put(Level::All);
    assert_eq!(harness.ack(0), [""; 0]);
    assert_eq!(harness.refuse(1), ["hint for r1 v5@5", "indeterminate 1 of 3 as Some(5)"]);
    assert_eq!(harness.refuse(2), ["hint for r2 v5@5"]);
}

#[test]
fn refusals_before_the_first_ack_are_hinted_when_it_comes() {
    let mut harness = harness();
    harness.put(Level::One);
    assert_eq!(harness.refuse(1), [""; 0]);
    assert_eq!(harness.ack(0), ["hint for r1 v5@5", "written 1 of 1 as 5"]);
}

#[test]
fn a_write_that_all_live_replicas_refuse_is_rejected_and_leaves_no_hint_for_one_that_is_down() {
    let mut harness = harness().down(0);
    harness.put(Level::One);
    assert_eq!(harness.refuse(1), [""; 0]);
    assert_eq!(harness.refuse(2), [format!("rejected: {}", Refusal::LogFailed)]);
}

#[test]
fn a_retry_is_never_rejected_because_the_first_attempt_may_have_been_applied() {
    let mut harness = no_handoff();
    harness.retry(5, Level::One);
    assert_eq!((harness.refuse(0), harness.refuse(1)), (vec![], vec![]));
    assert_eq!(harness.refuse(2), ["indeterminate 0 of 1 as Some(5)"]);
}

#[test]
fn without_handoff_no_failure_of_any_kind_makes_a_hint() {
    let mut harness = no_handoff().down(0);
    assert_eq!(harness.put(Level::One), ["write r1 v5@5", "write r2 v5@5"]);
    assert_eq!(harness.lose(1), [""; 0]);
    assert_eq!(harness.wait_ms(3_000), ["indeterminate 0 of 1 as Some(5)"]);
    let mut harness = no_handoff();
    harness.put(Level::One);
    harness.ack(0);
    assert_eq!((harness.refuse(1), harness.wait_ms(3_000)), (vec![], vec![]));
    assert!(harness.is_idle());
}

#[test]
fn acks_that_come_twice_late_or_from_a_stranger_count_for_nothing() {
    let mut harness = harness();
    harness.put(Level::Quorum);
    assert_eq!(harness.ack(0), [""; 0]);
    assert_eq!(harness.ack(0), [""; 0]);
    assert_eq!(harness.ack_from(NodeId(99)), [""; 0]);
    assert_eq!(harness.refuse(0), [""; 0]);
    assert_eq!(harness.ack(1), ["written 2 of 2 as 5"]);
    harness.ack(2);
    assert_eq!(harness.ack(2), [""; 0]);
    let counters = harness.coordinator.counters();
    assert_eq!((counters.write_acks, counters.answers_duplicate, counters.answers_stale), (3, 2, 2));
}

#[test]
fn an_ack_for_an_old_write_does_not_count_for_the_one_that_took_its_place() {
    let mut harness = harness();
    harness.put(Level::All);
    let mut out = Vec::new();
    let old = quorate_coordinator::WriteHandle::from_raw(1 << 28);
    for replica in 0..3 {
        harness.ack(replica);
    }
    assert!(harness.is_idle());
    harness.put(Level::All);
    for &node in &harness.replicas {
        let reply = WriteReply { from: node, handle: old, result: WriteResult::Acked };
        harness.coordinator.on_write_result(harness.now, &harness.live, reply, &mut out);
    }
    assert_eq!((out, harness.coordinator.counters().answers_stale), (vec![], 3));
}

#[test]
fn a_receipt_names_who_acked_when_who_was_hinted_and_who_refused() {
    let mut harness = harness().down(2);
    harness.put(Level::All);
    assert!(harness.receipt.is_none());
    let mut harness = Harness::new(KeyspacePolicy { n: 4, ..KeyspacePolicy::default() }).down(3);
    harness.put(Level::Two);
    harness.wait_ms(1);
    harness.refuse(1);
    harness.ack(2);
    harness.wait_ms(2);
    assert_eq!(harness.ack(0), ["hint for r1 v5@5", "hint for r3 v5@5", "written 2 of 2 as 5"]);
    let receipt = harness.receipt.take().unwrap();
    let timings: Vec<_> = receipt.answered.iter().map(|t| (t.node, t.elapsed_us)).collect();
    assert_eq!(timings, [(harness.replicas[2], 1_000), (harness.replicas[0], 3_000)]);
    assert_eq!(receipt.replicas, harness.replicas);
    assert_eq!(receipt.hinted, [harness.replicas[1], harness.replicas[3]]);
    assert_eq!(receipt.refused, [(harness.replicas[1], Refusal::LogFailed)]);
}

#[test]
fn deletes_and_expiries_are_carried_whole_and_answered_absolutely() {
    let mut harness = harness();
    let expiring = ClientWrite { expires_at_ms: Some(77), ..harness.client_write("v5", Level::One) };
    assert_eq!(harness.start_write(expiring, WriteVersion::New(at(5)))[0], "write r0 v5@5 until 77");
    harness.ack(0);
    let Some(ResponseBody::Write(WriteOutcome::Written { expires_at_ms, .. })) = harness.last_answer else {
        panic!("{:?}", harness.last_answer)
    };
    assert_eq!(expires_at_ms, Some(77));
    let delete = ClientWrite { value: None, ..harness.client_write("v6", Level::One) };
    assert_eq!(harness.start_write(delete, WriteVersion::New(at(6)))[0], "write r0 -@6");
}

#[test]
fn a_write_of_one_part_carries_the_other_under_its_own_stamp_and_is_answered_by_its_own() {
    let mut harness = harness();
    let (older, at_ms) = (at(3), Some(77));
    let parts = [
        (
            RecordPart::Expiry { of: older },
            Record { version: older, value: None, expiry: Expiry { version: at(5), at_ms } },
        ),
        (
            RecordPart::Value { expiry: Expiry { version: older, at_ms } },
            Record { version: at(5), value: None, expiry: Expiry { version: older, at_ms } },
        ),
    ];
    for (part, sent) in parts {
        let write = ClientWrite { part, expires_at_ms: at_ms, ..harness.client_write("v5", Level::One) };
        let sent = Record { value: write.value.clone(), ..sent };
        harness.start_write(write, WriteVersion::New(at(5)));
        assert_eq!(harness.last_write, Some(sent), "{part:?}");
        harness.ack(0);
        let Some(ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms, .. })) =
            harness.last_answer
        else {
            panic!("{:?}", harness.last_answer)
        };
        assert_eq!((version, expires_at_ms), (at(5), at_ms), "{part:?}");
    }
}

#[test]
fn an_impossible_level_and_an_unknown_keyspace_are_rejected_with_nothing_sent() {
    let mut harness = harness();
    assert_eq!(
        harness.put(Level::Exactly(4)),
        ["rejected: the level needs 4 replicas, but the keyspace has n = 3"]
    );
    let mut stray = harness.client_write("v5", Level::One);
    stray.head.keyspace = quorate_types::KeyspaceId(1);
    assert_eq!(
        harness.start_write(stray, WriteVersion::New(at(5))),
        [format!("rejected: {}", Refusal::UnknownKeyspace)]
    );
    let mut late = harness.client_write("v5", Level::One);
    late.head.deadline = harness.now.mono;
    assert_eq!(
        harness.start_write(late, WriteVersion::New(at(5))),
        ["refused: the deadline had passed before the work began"]
    );
    assert!(harness.is_idle());
}

#[test]
fn every_level_waits_for_its_number_of_acks() {
    for (level, required) in
        [(Level::One, 1), (Level::Two, 2), (Level::Three, 3), (Level::Quorum, 3), (Level::All, 5)]
    {
        let mut harness = Harness::new(KeyspacePolicy { n: 5, ..KeyspacePolicy::default() });
        harness.put(level);
        let answers: Vec<_> = (0..5).map(|replica| harness.ack(replica).len()).collect();
        let wanted: Vec<_> = (1..=5).map(|acks| usize::from(acks == required)).collect();
        assert_eq!(answers, wanted, "{level}");
    }
}

#[test]
fn a_write_that_a_needed_replica_refuses_stays_indeterminate_and_its_receipt_names_the_cause() {
    let mut harness = no_handoff().down(0);
    harness.put(Level::Quorum);
    harness.ack(1);
    assert_eq!(harness.refuse_as(2, Refusal::DiskFull), ["indeterminate 1 of 2 as Some(5)"]);
    let cause = harness.receipt.unwrap().cause_of_failure().unwrap().to_string();
    assert!(cause.starts_with("a replica that the request needs has a full disk;"), "{cause}");
}
