//! The read with which a conditional change begins.

use quorate_coordinator::{ClientChange, KeyspacePolicy};
use quorate_types::Level;
use quorate_wire::{ChangeId, Command, Condition};

use crate::harness::{Harness, at, put};

const NOTHING: [&str; 0] = [];
const ALL_WHOLE: [&str; 3] = ["read r0 whole", "read r1 whole", "read r2 whole"];

fn delete_if(harness: &mut Harness, condition: Condition) -> Vec<String> {
    let change = ClientChange::of_commands(
        harness.head(Level::Linearizable),
        vec![Command::Delete(condition)],
        ChangeId::New,
    );
    let mut out = Vec::new();
    harness.coordinator.start_change(harness.now, &harness.live, change, &mut out);
    harness.describe(out)
}

fn reading() -> Harness {
    let mut harness = Harness::new(KeyspacePolicy::default());
    let sent = delete_if(&mut harness, Condition::Equals("other".into()));
    assert_eq!(sent, ["read r0 whole", "read r1 up to 4096", "read r2 up to 4096"]);
    harness
}

#[test]
fn a_value_and_its_digest_answer_a_false_condition_in_either_order() {
    let (mut first, mut second, record) = (reading(), reading(), put(5, "v"));
    assert_eq!(first.holds(0, &record), NOTHING);
    assert_eq!(first.holds_digest(1, &record), ["[Unmet]"]);
    assert_eq!([1, 2].map(|replica| second.holds_digest(replica, &record)), [NOTHING; 2]);
    assert_eq!(second.holds(0, &record), ["[Unmet]"]);
}

#[test]
fn a_digest_of_a_value_that_may_be_newer_is_followed_by_a_whole_read() {
    for other in [put(6, "v"), put(5, "w")] {
        let mut harness = reading();
        harness.holds(0, &put(5, "v"));
        assert_eq!(harness.holds_digest(1, &other), ALL_WHOLE);
        harness.holds(1, &other);
        assert_eq!(harness.holds(2, &other), ["[Unmet]"]);
    }
}

#[test]
fn a_value_that_only_one_replica_holds_needs_a_round() {
    let mut harness = reading();
    harness.holds(0, &put(6, "v"));
    assert_eq!(harness.holds_digest(1, &put(5, "v")), NOTHING);
    assert_eq!(harness.holds_digest(2, &put(5, "v")), ["stamp above Some(6)"]);
}

#[test]
fn a_silent_source_delays_only_one_request() {
    let (mut harness, record) = (reading(), put(5, "v"));
    assert_eq!([1, 2].map(|replica| harness.holds_digest(replica, &record)), [NOTHING; 2]);
    assert_eq!(harness.wait_ms(80), ALL_WHOLE);
    harness.holds(1, &record);
    assert_eq!(harness.holds(2, &record), ["[Unmet]"]);
    let sent = delete_if(&mut harness, Condition::Equals("other".into()));
    assert_eq!(sent[..2], ["read r0 up to 4096", "read r1 whole"]);
}

#[test]
fn a_deletion_asks_no_replica_for_the_value() {
    let sent = delete_if(&mut Harness::new(KeyspacePolicy::default()), Condition::Exists);
    assert_eq!(sent, ["read r0 up to 0", "read r1 up to 0", "read r2 up to 0"]);
}

#[test]
fn a_condition_on_a_version_reads_the_chains_of_all_replicas() {
    assert_eq!(delete_if(&mut Harness::new(KeyspacePolicy::default()), Condition::Version(at(5))), ALL_WHOLE);
}
