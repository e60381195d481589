//! Sloppy quorums: r3 stands in for a replica that is down.

use quorate_types::{KeyspacePolicy, Level, TruncationMark};

use crate::harness::{Harness, KEYSPACE, at, put};

fn sloppy() -> KeyspacePolicy {
    KeyspacePolicy { sloppy: true, ..KeyspacePolicy::default() }
}

fn harness() -> Harness {
    Harness::founded(sloppy()).0
}

#[test]
fn a_stand_in_counts_for_a_write_and_is_named_in_the_receipt_and_the_replica_gets_its_hint() {
    let mut harness = harness().down(0).down(1);
    assert_eq!(harness.put(Level::Quorum), ["write r2 v5@5", "stand-in r3 v5@5"]);
    assert_eq!(harness.ack(2), [""; 0]);
    assert_eq!(harness.ack(3), ["hint for r0 v5@5", "hint for r1 v5@5", "written 2 of 2 as 5"]);
    let receipt = harness.receipt.as_ref().unwrap();
    assert_eq!(receipt.stand_ins().collect::<Vec<_>>(), harness.replicas[3..]);
    assert_eq!(receipt.hinted, harness.replicas[..2]);
    assert!(harness.is_idle());
}

#[test]
fn a_write_keeps_n_copies_and_a_stand_in_that_misses_it_gets_no_hint() {
    assert_eq!(harness().put(Level::One), ["write r0 v5@5", "write r1 v5@5", "write r2 v5@5"]);
    let mut harness = harness().down(1);
    assert_eq!(harness.put(Level::One), ["write r0 v5@5", "write r2 v5@5", "stand-in r3 v5@5"]);
    assert_eq!(harness.lose(3), [""; 0]);
    assert_eq!(harness.ack(0), ["hint for r1 v5@5", "written 1 of 1 as 5"]);
}

#[test]
fn a_read_asks_a_stand_in_only_if_it_would_fail_otherwise_and_does_not_repair_it() {
    assert_eq!(harness().down(0).get(Level::Quorum), ["read r1 whole", "read r2 up to 4096"]);
    for (version, found) in [(2, "found replica@3"), (4, "found other@4")] {
        let mut harness = harness().down(0).down(1);
        assert_eq!(harness.get(Level::Quorum), ["read r2 whole", "read stand-in r3 whole"]);
        harness.holds(2, &put(3, "replica"));
        assert_eq!(harness.holds(3, &put(version, "other")), [found]);
        assert_eq!(harness.receipt.unwrap().stand_ins().collect::<Vec<_>>(), harness.replicas[3..]);
    }
}

#[test]
fn a_truncation_hides_the_copy_of_a_stand_in() {
    let mut harness = harness().down(0).down(1).down(2);
    harness.coordinator.on_truncated(KEYSPACE, TruncationMark(at(5).timestamp));
    harness.get(Level::One);
    assert_eq!(harness.holds(3, &put(4, "old")), ["not found, expired None"]);
}

#[test]
fn nobody_stands_in_at_strict_levels_for_pages_in_other_keyspaces_or_before_the_founding() {
    let mut harness = harness().down(0);
    assert_eq!([harness.put(Level::All), harness.get(Level::All)], [["unavailable: 2 of 3 alive"]; 2]);
    let mut harness = harness.down(1);
    let refused = [
        harness.put_unstamped("v"),
        harness.get(Level::Linearizable),
        harness.page(Level::Quorum, 5),
        Harness::founded(KeyspacePolicy::default()).0.down(0).down(1).put(Level::Quorum),
        Harness::new(sloppy()).down(0).down(1).put(Level::Quorum),
    ];
    assert_eq!(refused, [["unavailable: 1 of 2 alive"]; 5]);
}
