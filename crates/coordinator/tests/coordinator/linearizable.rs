//! LINEARIZABLE: writes in two phases, reads that repair before they answer.

use quorate_coordinator::{KeyspacePolicy, ReadRepairPolicy};
use quorate_types::{Expiry, KeyspaceId, Level, ReadRepair, Record, Refusal};
use quorate_wire::{FailedIn, Failure, ResponseBody};

use crate::harness::{Harness, KEYSPACE, Seat, at, put};

fn harness() -> Harness {
    Harness::new(KeyspacePolicy::default())
}

const ASKED: [&str; 3] = ["read r0 up to 0", "read r1 up to 0", "read r2 up to 0"];

mod put_in_two_phases {
    use super::*;

    #[test]
    fn it_asks_for_the_newest_version_stamps_above_it_and_writes_to_a_majority() {
        let mut harness = harness();
        assert_eq!(harness.put_unstamped("new"), ASKED);
        assert_eq!(harness.holds_digest(1, &put(7, "seven")), [""; 0]);
        assert_eq!(harness.holds_nothing(0), ["stamp above Some(7)"]);
        assert_eq!(harness.stamp(Ok(8)), ["write r0 new@8", "write r1 new@8", "write r2 new@8"]);
        assert_eq!(harness.ack(0), [""; 0]);
        assert_eq!(harness.ack(2), ["written 2 of 2 as 8"]);
        harness.ack(1);
        assert!(harness.is_idle());
        assert_eq!(
            (harness.coordinator.counters().queries, harness.coordinator.counters().writes_written),
            (1, 1)
        );
    }

    #[test]
    fn a_key_that_no_replica_has_is_stamped_without_a_floor() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        assert_eq!(harness.holds_nothing(2), ["stamp above None"]);
    }

    #[test]
    fn tombstones_and_newer_expiries_count_as_versions() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_digest(0, &Record::tombstone(at(6)));
        assert_eq!(harness.holds_nothing(1), ["stamp above Some(6)"]);
        let touched = Record { expiry: Expiry { version: at(9), at_ms: Some(7) }, ..put(3, "old") };
        harness.put_unstamped("newer");
        harness.holds_digest(0, &touched);
        assert_eq!(harness.holds_nothing(1), ["stamp above Some(9)"]);
    }

    #[test]
    fn the_receipt_shows_both_phases() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_digest(1, &put(7, "seven"));
        harness.wait_ms(3);
        harness.holds_nothing(0);
        harness.stamp(Ok(8));
        harness.wait_ms(2);
        harness.ack(0);
        harness.ack(2);
        let receipt = harness.receipt.take().unwrap();
        let lines = |timings: &[quorate_types::NodeTiming]| -> Vec<_> {
            timings.iter().map(|t| (t.node, t.elapsed_us, t.version)).collect()
        };
        let r = &harness.replicas;
        assert_eq!(lines(&receipt.queried), [(r[1], 0, Some(at(7))), (r[0], 3_000, None)]);
        assert_eq!(lines(&receipt.answered), [(r[0], 2_000, None), (r[2], 2_000, None)]);
    }

    #[test]
    fn a_late_answer_to_the_first_phase_changes_nothing_in_the_second() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        harness.holds_nothing(1);
        assert_eq!(harness.holds_digest(2, &put(99, "unacknowledged")), [""; 0]);
        harness.stamp(Ok(8));
        harness.ack(0);
        assert_eq!(harness.ack(1), ["written 2 of 2 as 8"]);
    }

    #[test]
    fn a_duplicated_answer_is_no_second_replica() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        assert_eq!(harness.holds_nothing(0), [""; 0]);
        assert_eq!(harness.coordinator.counters().answers_duplicate, 1);
        assert_eq!(harness.holds_nothing(1), ["stamp above None"]);
    }

    #[test]
    fn a_keyspace_whose_writes_are_linearizable_by_default_stamps_later_and_others_do_not() {
        let policy = KeyspacePolicy { write_level: Level::Linearizable, ..KeyspacePolicy::default() };
        let ours = Harness::new(policy).coordinator;
        assert!(ours.stamps_later(KEYSPACE, None));
        assert!(!ours.stamps_later(KEYSPACE, Some(Level::Quorum)));
        assert!(!ours.stamps_later(KeyspaceId(1), None));
        let other = harness().coordinator;
        assert!(
            !other.stamps_later(KEYSPACE, None) && other.stamps_later(KEYSPACE, Some(Level::Linearizable))
        );
    }

    #[test]
    fn the_coordinator_that_is_a_replica_asks_and_writes_to_itself_like_to_any_other() {
        let mut harness = Harness::with(KeyspacePolicy::default(), Seat::Replica(1), |_| {}).down(2);
        assert_eq!(harness.put_unstamped("new"), ["read r0 up to 0", "read r1 up to 0"]);
    }
}

mod what_fails_in_the_first_phase {
    use super::*;

    fn is_rejected(harness: &Harness) -> bool {
        matches!(harness.last_answer, Some(ResponseBody::Failed(FailedIn::Write, Failure::Refused(_))))
    }

    #[test]
    fn too_few_alive_is_unavailable_and_nobody_is_asked() {
        let mut harness = harness().down(0).down(1);
        assert_eq!(harness.put_unstamped("new"), ["unavailable: 1 of 2 alive"]);
        assert!(harness.is_idle());
    }

    #[test]
    fn a_majority_that_is_silent_until_the_deadline_leaves_nothing_written_or_hinted() {
        let mut harness = harness().down(2);
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        assert_eq!(
            harness.wait_ms(2_010),
            ["rejected: 1 of the 2 replicas needed returned their version; nothing was written"]
        );
        assert!(harness.is_idle());
        let counters = harness.coordinator.counters();
        assert_eq!((counters.queries_failed, counters.writes_rejected, counters.hints_taken), (1, 1, 0));
        assert_eq!(harness.receipt.as_ref().unwrap().queried.len(), 1);
        assert_eq!(harness.holds_nothing(1), [""; 0]);
    }

    #[test]
    fn it_fails_as_soon_as_a_majority_is_out_of_reach() {
        let mut harness = harness();
        harness.put_unstamped("new");
        assert_eq!(harness.dies(0), [""; 0]);
        let lines = harness.dies(1);
        assert_eq!(
            lines,
            ["rejected: 0 of the 2 replicas needed returned their version; nothing was written"]
        );
        assert!(harness.is_idle());
    }

    #[test]
    fn a_refusal_by_all_is_told_in_their_words() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.will_not_read(0);
        assert_eq!(
            harness.will_not_read(1),
            ["rejected: 0 of the 2 replicas needed returned their version; nothing was written"]
        );
        let mut harness = desk_of_one();
        harness.put_unstamped("new");
        assert_eq!(harness.will_not_read(0), ["rejected: this node holds no copy of the key"]);
        assert_eq!(harness.receipt.as_ref().unwrap().refused.len(), 1);
    }

    fn desk_of_one() -> Harness {
        Harness::new(KeyspacePolicy { n: 1, ..KeyspacePolicy::default() })
    }

    #[test]
    fn a_clock_that_may_not_follow_is_a_rejection_that_names_both_clocks_and_nothing_was_written() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_digest(0, &put(1_010_000, "ahead"));
        harness.holds_nothing(1);
        let behind = Refusal::ClockBehind { newest_ms: 1_010_000, ours_ms: 1_000_000, skew_max_ms: 5_000 };
        assert_eq!(
            harness.stamp(Err(behind)),
            [
                "rejected: the key's newest version is of 1010000 ms, the coordinator's clock says 1000000 ms: 10000 ms ahead, more than clock_skew_max = 5000 ms; nothing was written"
            ]
        );
        assert!(harness.is_idle() && is_rejected(&harness));
    }

    #[test]
    fn a_stamp_that_comes_after_the_deadline_is_not_used() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        harness.holds_nothing(1);
        assert_eq!(harness.wait_ms(2_010), ["rejected: the deadline had passed before the work began"]);
        assert_eq!(harness.stamp(Ok(8)), [""; 0]);
        assert!(harness.is_idle());
    }

    #[test]
    fn a_stamp_is_used_once() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        harness.holds_nothing(1);
        assert_eq!(harness.stamp(Ok(8)).len(), 3);
        assert_eq!(harness.stamp(Ok(9)), [""; 0]);
    }

    #[test]
    fn the_limits_hold_for_both_phases() {
        let mut harness = Harness::with(KeyspacePolicy::default(), Seat::Outside, |c| c.requests_max = 1);
        harness.put_unstamped("new");
        assert_eq!(harness.put_unstamped("more"), ["refused: overloaded: requests_max is exhausted"]);
        let load = harness.coordinator.in_flight().load;
        assert_eq!((load.unanswered, load.bytes), (1, 6));
        harness.holds_nothing(0);
        harness.holds_nothing(1);
        harness.stamp(Ok(8));
        assert_eq!(harness.coordinator.in_flight().load, load);
    }
}

mod what_fails_in_the_second_phase {
    use super::*;

    fn stamped() -> Harness {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        harness.holds_nothing(1);
        harness
    }

    #[test]
    fn it_is_indeterminate_with_its_version_and_who_did_not_acknowledge_is_hinted() {
        let mut harness = stamped();
        harness.stamp(Ok(8));
        harness.ack(0);
        let lines = harness.wait_ms(2_010);
        assert_eq!(lines, ["hint for r1 new@8", "hint for r2 new@8", "indeterminate 1 of 2 as Some(8)"]);
        assert!(harness.is_idle());
    }

    #[test]
    fn the_deadline_is_one_for_both_phases() {
        let mut harness = harness();
        harness.put_unstamped("new");
        harness.wait_ms(1_500);
        harness.holds_nothing(0);
        harness.holds_nothing(1);
        harness.stamp(Ok(8));
        assert_eq!(harness.wait_ms(480), [""; 0]);
        assert_eq!(harness.wait_ms(30).last().unwrap(), "indeterminate 0 of 2 as Some(8)");
    }

    #[test]
    fn those_that_answered_are_written_to_though_they_are_believed_down_by_now() {
        let mut harness = stamped().down(0).down(2);
        assert_eq!(harness.stamp(Ok(8)), ["write r0 new@8", "write r1 new@8"]);
    }

    #[test]
    fn a_refusal_by_every_replica_is_a_rejection() {
        let mut harness = Harness::new(KeyspacePolicy { n: 1, ..KeyspacePolicy::default() });
        harness.put_unstamped("new");
        harness.holds_nothing(0);
        harness.stamp(Ok(8));
        assert_eq!(
            harness.refuse(0),
            ["rejected: the node's log failed; it takes no writes until it is restarted"]
        );
    }

    /// Its version was chosen in the first phase of its first attempt.
    #[test]
    fn a_retry_that_carries_its_version_has_no_first_phase_and_needs_a_majority() {
        let mut harness = harness();
        assert_eq!(
            harness.retry(8, Level::Linearizable),
            ["write r0 v8@8", "write r1 v8@8", "write r2 v8@8"]
        );
        assert_eq!(harness.ack(0), [""; 0]);
        assert_eq!(harness.ack(1), ["written 2 of 2 as 8"]);
    }
}

mod reads {
    use super::*;

    fn desk_with(read_repair: ReadRepairPolicy) -> Harness {
        Harness::new(KeyspacePolicy { read_repair, ..KeyspacePolicy::default() })
    }

    #[test]
    fn one_that_sees_a_partial_write_brings_it_to_a_majority_before_it_answers_whatever_the_policy() {
        for policy in [ReadRepairPolicy::Off, ReadRepairPolicy::Background, ReadRepairPolicy::Blocking] {
            let mut harness = desk_with(policy);
            assert_eq!(harness.get(Level::Linearizable), ["read r0 whole", "read r1 up to 4096"]);
            harness.holds(0, &put(9, "partial"));
            assert_eq!(harness.holds(1, &put(3, "old")), ["repair r1 partial@9"]);
            assert_eq!(harness.ack(1), ["found partial@9"]);
            assert!(harness.is_idle());
            assert_eq!(harness.receipt.unwrap().repair, ReadRepair::Blocking(vec![harness.replicas[1]]));
        }
    }

    #[test]
    fn one_that_can_not_bring_it_to_a_majority_never_answers_it() {
        let mut harness = desk_with(ReadRepairPolicy::Off).down(2);
        harness.get(Level::Linearizable);
        harness.holds(0, &put(9, "partial"));
        harness.holds(1, &put(3, "old"));
        assert_eq!(harness.lose(1), ["timed out: 1 of 2"]);
    }

    #[test]
    fn a_majority_that_agrees_is_answered_from_at_once() {
        let mut harness = desk_with(ReadRepairPolicy::Off);
        harness.get(Level::Linearizable);
        harness.holds(0, &put(9, "v"));
        assert_eq!(harness.holds(1, &put(9, "v")), ["found v@9"]);
        assert!(harness.is_idle());
    }

    #[test]
    fn a_key_that_nobody_has_is_not_found_without_any_repair() {
        let mut harness = desk_with(ReadRepairPolicy::Off);
        harness.get(Level::Linearizable);
        harness.holds_nothing(0);
        assert_eq!(harness.holds_nothing(1), ["not found, expired None"]);
        assert!(harness.is_idle());
    }

    #[test]
    fn tombstones_and_expired_values_are_brought_to_a_majority_like_any_other() {
        let mut harness = desk_with(ReadRepairPolicy::Off);
        harness.get(Level::Linearizable);
        harness.holds(0, &Record::tombstone(at(9)));
        assert_eq!(harness.holds_nothing(1), ["repair r1 -@9"]);
        assert_eq!(harness.ack(1), ["deleted 9"]);
        let mut harness = desk_with(ReadRepairPolicy::Off);
        harness.get(Level::Linearizable);
        harness.holds(0, &Record::put(at(9), "gone", Some(999_999)));
        assert_eq!(harness.holds_nothing(1), ["repair r1 gone@9 until 999999"]);
        assert_eq!(harness.ack(1), ["not found, expired Some(9)"]);
    }

    #[test]
    fn other_levels_follow_the_policy_as_before() {
        let mut harness = desk_with(ReadRepairPolicy::Off);
        harness.get(Level::Quorum);
        harness.holds(0, &put(9, "partial"));
        assert_eq!(harness.holds(1, &put(3, "old")), ["found partial@9"]);
    }

    #[test]
    fn a_page_at_linearizable_is_refused_by_name_and_a_keyspace_of_that_default_pages_at_quorum() {
        let mut harness = harness();
        assert_eq!(
            harness.page(Level::Linearizable, 10),
            ["rejected: not supported: a page at LINEARIZABLE; read it at QUORUM"]
        );
        assert!(harness.is_idle());
    }
}
