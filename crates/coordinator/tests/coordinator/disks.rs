//! Replicas whose disks were replaced: copies that are incomplete, and requests that were planned before that was known.

use quorate_coordinator::{KeyspacePolicy, ReadRepairPolicy};
use quorate_types::{Level, Refusal};
use quorate_wire::{PageResult, ReadResult};

use crate::harness::{Harness, put};

const BEHIND: ReadResult = ReadResult::Refused(Refusal::CatchingUp);
const ELSEWHERE: Refusal = Refusal::RingMismatch { theirs: 1, ours: 2 };

fn harness() -> Harness {
    Harness::new(KeyspacePolicy { read_repair: ReadRepairPolicy::Off, ..KeyspacePolicy::default() })
}

#[test]
fn the_next_replica_answers_for_one_that_is_behind() {
    let mut harness = harness();
    assert_eq!(harness.get(Level::Quorum), ["read r0 whole", "read r1 up to 4096"]);
    assert_eq!(harness.reply(0, BEHIND), ["read r2 whole"]);
    assert_eq!(harness.holds(1, &put(3, "old")), [""; 0]);
    assert_eq!(harness.holds(2, &put(9, "new")), ["found new@9"]);
    assert!(harness.is_idle());
}

#[test]
fn a_replica_that_was_behind_is_asked_last_for_a_second() {
    let mut harness = harness();
    harness.get(Level::Two);
    harness.reply(0, BEHIND);
    harness.holds_nothing(1);
    harness.holds_nothing(2);
    assert_eq!(harness.get(Level::Two), ["read r1 whole", "read r2 up to 4096"]);
    harness.wait_ms(3_000);
    assert!(
        harness.get(Level::All).contains(&"read r0 whole".to_owned()),
        "an unmeasured one is tried first"
    );
}

#[test]
fn a_copy_that_is_behind_counts_only_together_with_all_others() {
    let mut harness = harness();
    harness.get(Level::Two);
    harness.reply(0, BEHIND);
    assert_eq!(harness.reply(1, BEHIND), [""; 0], "r2 may have what both lack");
    let asked = ["read r0 whole, though behind", "read r1 whole, though behind"];
    assert_eq!(harness.holds(2, &put(3, "old")), asked);
    assert_eq!(harness.holds_nothing(0), [""; 0]);
    assert_eq!(harness.holds(1, &put(9, "new")), ["found new@9"]);
    assert!(harness.is_idle());
}

#[test]
fn an_old_value_that_only_a_copy_that_is_behind_has_is_not_returned() {
    let mut harness = harness();
    harness.get(Level::All);
    harness.reply(0, BEHIND);
    harness.holds_nothing(1);
    harness.holds_nothing(2);
    assert_eq!(harness.holds(0, &put(3, "purged")), ["unavailable: 2 of 3 alive"]);
    assert!(harness.is_idle());
}

#[test]
fn a_read_at_all_waits_for_the_others_before_it_asks_a_copy_that_is_behind() {
    let mut harness = harness();
    harness.get(Level::All);
    assert_eq!(harness.reply(0, BEHIND), [""; 0]);
    assert_eq!(harness.holds(1, &put(3, "old")), [""; 0]);
    assert_eq!(harness.holds(2, &put(3, "old")), ["read r0 whole, though behind"]);
    assert_eq!(harness.holds_nothing(0), ["found old@3"]);
    assert!(harness.is_idle());
}

#[test]
fn what_only_copies_that_are_behind_could_say_is_not_said_while_another_replica_is_down() {
    let mut harness = harness().down(2);
    harness.get(Level::Two);
    harness.holds(0, &put(3, "old"));
    assert_eq!(harness.reply(1, BEHIND), ["unavailable: 1 of 2 alive"]);
    assert!(harness.is_idle());
}

#[test]
fn pages_too_are_merged_from_copies_that_are_behind_if_no_replica_is_left_out() {
    let mut harness = harness();
    let end = || PageResult::Page { entries: Vec::new(), done: true };
    harness.page(Level::Two, 5);
    assert_eq!(harness.shows(0, PageResult::Refused(Refusal::CatchingUp)), ["page r2 limit 5"]);
    assert_eq!(harness.shows(1, end()), [""; 0]);
    let asked = ["page r0 limit 5, though behind", "page r2 limit 5, though behind"];
    assert_eq!(harness.shows(2, PageResult::Refused(Refusal::CatchingUp)), asked);
    assert_eq!(harness.shows(0, end()), [""; 0]);
    assert_eq!(harness.shows(2, end()), ["page [] next false"]);
    assert!(harness.is_idle());
}

#[test]
fn a_write_that_too_few_take_for_its_topology_is_sent_to_all_again_and_counts_anew() {
    let mut harness = harness();
    let sent = ["write r0 v5@5", "write r1 v5@5", "write r2 v5@5"];
    assert_eq!(harness.put(Level::Quorum), sent);
    assert_eq!(harness.ack(0), [""; 0]);
    assert_eq!(harness.is_elsewhere(1), [""; 0]);
    assert_eq!(harness.is_elsewhere(2), [""; 0]);
    assert_eq!(harness.wait_ms(15), [""; 0]);
    assert_eq!(harness.wait_ms(10), sent);
    assert_eq!(harness.ack(1), [""; 0], "what r0 said before may be of a lost disk");
    assert_eq!(harness.ack(2), ["written 2 of 2 as 5"]);
    harness.ack(0);
    assert!(harness.is_idle());
}

#[test]
fn a_write_that_is_refused_for_its_topology_until_its_deadline_may_exist() {
    let mut harness = harness();
    harness.put(Level::All);
    harness.ack(0);
    let mut lines = Vec::new();
    for _ in 0..200 {
        for replica in 0..3 {
            lines.extend(harness.is_elsewhere(replica));
        }
        lines.extend(harness.wait_ms(25));
    }
    let answers: Vec<_> = lines.iter().filter(|line| !line.contains(" r")).collect();
    assert_eq!(answers, ["indeterminate 0 of 3 as Some(5)"]);
    assert!(harness.is_idle());
}

#[test]
fn a_read_asks_again_those_that_refused_it_for_its_topology() {
    let mut harness = harness();
    harness.get(Level::Two);
    harness.holds(0, &put(3, "old"));
    harness.reply(1, ReadResult::Refused(ELSEWHERE));
    assert_eq!(harness.reply(2, ReadResult::Refused(ELSEWHERE)), [""; 0]);
    assert_eq!(harness.wait_ms(25), ["read r1 up to 4096"]);
    assert_eq!(harness.holds(1, &put(9, "new")), ["found new@9"]);
    let mut harness = self::harness();
    harness.page(Level::One, 5);
    harness.shows(0, PageResult::Refused(ELSEWHERE));
    harness.shows(1, PageResult::Refused(ELSEWHERE));
    assert_eq!(harness.shows(2, PageResult::Refused(ELSEWHERE)), [""; 0]);
    assert_eq!(harness.wait_ms(25), ["page r0 limit 5"]);
}

#[test]
fn the_first_phase_of_a_linearizable_write_outlives_a_change_of_the_topology() {
    let mut harness = harness();
    harness.put_unstamped("v");
    harness.reply(0, ReadResult::Refused(ELSEWHERE));
    harness.reply(1, ReadResult::Refused(ELSEWHERE));
    assert_eq!(harness.holds(2, &put(9, "old")), [""; 0]);
    assert_eq!(harness.wait_ms(25), ["read r0 up to 0", "read r1 up to 0"]);
    assert_eq!(harness.holds(1, &put(7, "older")), ["stamp above Some(9)"]);
}

#[test]
fn the_retry_of_a_write_that_all_replicas_have_purged_around_is_rejected_and_leaves_no_hint() {
    let mut harness = harness();
    harness.put(Level::Quorum);
    assert_eq!(harness.has_purged(0), [""; 0]);
    assert_eq!(harness.has_purged(1), [""; 0]);
    let rejected = "rejected: not supported: repeating a write after its partition was purged (purge_delay): it may have been deleted since; send it as a new write";
    assert_eq!(harness.has_purged(2), [rejected]);
    assert!(harness.is_idle());
}

#[test]
fn a_new_write_below_the_seals_is_stamped_above_them_and_is_not_rejected_if_its_acks_are_lost() {
    let mut harness = harness();
    harness.put(Level::All);
    let sealed = (0..3).flat_map(|replica| harness.refuse_as(replica, Refusal::BelowSeal { sealed_ms: 900 }));
    assert_eq!(sealed.collect::<Vec<_>>(), ["stamp above Some(900)"]);
    assert_eq!(harness.stamp(Ok(901)).len(), 3);
    let effects: Vec<_> = (0..3).flat_map(|replica| harness.lose(replica)).collect();
    assert!(effects.iter().any(|effect| effect.starts_with("indeterminate")), "{effects:?}");
}
