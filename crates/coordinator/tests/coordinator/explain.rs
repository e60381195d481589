//! Explain.

use quorate_coordinator::KeyspacePolicy;
use quorate_types::{Expiry, Record, Refusal};
use quorate_wire::{CopyView, Explanation, ResponseBody};

use crate::harness::{Harness, at, put};

fn explanation(harness: &Harness) -> &Explanation {
    match &harness.last_answer {
        Some(ResponseBody::Explain(explanation)) => explanation,
        other => panic!("{other:?}"),
    }
}

fn present(t: u64, value_bytes: u32) -> CopyView {
    CopyView::Present { version: at(t), expiry: Expiry { version: at(t), at_ms: None }, value_bytes }
}

#[test]
fn explain_shows_every_replica_by_itself_and_repairs_nothing() {
    let mut harness = Harness::new(KeyspacePolicy { n: 4, ..KeyspacePolicy::default() });
    let asked = [
        "read r0 up to 0, though behind",
        "read r1 up to 0, though behind",
        "read r2 up to 0, though behind",
        "read r3 up to 0, though behind",
    ];
    assert_eq!(harness.explain(), asked);
    harness.wait_ms(3);
    harness.holds_digest(1, &put(5, "hello"));
    harness.holds(0, &Record::tombstone(at(9)));
    harness.holds_nothing(3);
    assert_eq!(harness.will_not_read(2), ["explained"]);
    let shown = explanation(&harness);
    let copies: Vec<_> = shown.replicas.iter().map(|view| view.copy.clone()).collect();
    let tombstone = CopyView::Tombstone { version: at(9) };
    assert_eq!(copies, [tombstone, present(5, 5), CopyView::Refused(Refusal::NotReplica), CopyView::Absent]);
    let nodes: Vec<_> = shown.replicas.iter().map(|view| view.node).collect();
    assert_eq!((nodes, shown.winner, shown.n), (harness.replicas.clone(), Some(at(9)), 4));
    assert_eq!((shown.token, shown.partition), (harness.token(), harness.token().partition()));
    assert!(harness.is_idle());
}

#[test]
fn the_silent_and_the_dead_do_not_hold_an_explain_up_for_longer_than_its_own_timeout() {
    let mut harness = Harness::new(KeyspacePolicy::default()).down(0);
    assert_eq!(harness.explain(), ["read r1 up to 0, though behind", "read r2 up to 0, though behind"]);
    harness.wait_ms(3);
    harness.holds(1, &put(5, ""));
    assert_eq!(harness.holds(1, &put(6, "")), [""; 0]);
    assert_eq!(harness.wait_ms(500), ["explained"]);
    let shown = explanation(&harness);
    let views: Vec<_> = shown.replicas.iter().map(|view| (view.alive, view.copy.clone())).collect();
    assert_eq!(views, [(false, CopyView::Silent), (true, present(5, 0)), (true, CopyView::Silent)]);
    assert_eq!(shown.replicas[1].elapsed_us, 3_000);
    assert!(harness.is_idle());
}

#[test]
fn explain_works_with_nobody_alive() {
    let mut harness = Harness::new(KeyspacePolicy::default()).down(0).down(1).down(2);
    assert_eq!(harness.explain(), ["explained"]);
    assert_eq!(explanation(&harness).winner, None);
}

#[test]
fn a_replica_that_dies_is_shown_as_silent_at_once() {
    let mut harness = Harness::new(KeyspacePolicy { n: 1, ..KeyspacePolicy::default() });
    harness.explain();
    assert_eq!(harness.dies(0), ["explained"]);
}
