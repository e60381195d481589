//! The table at the head of `src/handoff.rs`: which replicas get a hint for what they have missed.
//!
//! In each case two of six replicas are down: r5 in the data centre of the coordinator, and r0 in the other one. Forwards are
//! sent by the node, so their row is tested in `crates/sim/tests/sim/nodes/handoff.rs`.

use quorate_coordinator::{ClientChange, KeyspacePolicy, WriteVersion};
use quorate_types::Level::{Linearizable, Quorum};
use quorate_wire::{ChangeId, Command, Condition, ExpiryRequest, Promise};

use crate::datacenters::{harness_with, targets};
use crate::harness::{Harness, at};

const NEAR_AND_REMOTE: &str = "r0 r5";
const ONLY_REMOTE: &str = "r0";
const ALIVE: [usize; 4] = [1, 2, 3, 4];
const KIB: usize = 1024;

/// The replicas that get a hint from `request`, with `hinted_handoff` on and off.
fn hinted_by(request: impl Fn(&mut Harness) -> Vec<String>) -> [String; 2] {
    [true, false].map(|hinted_handoff| {
        let policy = KeyspacePolicy { hinted_handoff, ..KeyspacePolicy::default() };
        let mut harness = harness_with(None, policy).down(0).down(5);
        let effects = request(&mut harness);
        assert!(harness.is_idle(), "the request has not ended: {effects:?}");
        let hints = effects.iter().filter_map(|effect| effect.strip_prefix("hint ").map(str::to_owned));
        targets(&hints.collect::<Vec<_>>())
    })
}

fn write(harness: &mut Harness, bytes: usize, version: WriteVersion) -> Vec<String> {
    let write = harness.client_write(&"v".repeat(bytes), Quorum);
    harness.start_write(write, version);
    ALIVE.map(|replica| harness.ack(replica)).concat()
}

/// Runs both phases of a round.
fn round(harness: &mut Harness, change: ClientChange) -> Vec<String> {
    let mut out = Vec::new();
    harness.coordinator.start_change(harness.now, &harness.live, change, &mut out);
    harness.describe(out);
    harness.stamp(Ok(5));
    [ALIVE, ALIVE].concat().into_iter().flat_map(|it| harness.votes(it, Promise::default())).collect()
}

fn change(harness: &mut Harness, bytes: usize) -> Vec<String> {
    let value = "v".repeat(bytes).into();
    let set = Command::Set { value, expiry: ExpiryRequest::Never, condition: Condition::Always };
    let change = ClientChange::of_commands(harness.head(Linearizable), vec![set], ChangeId::New);
    round(harness, change)
}

#[test]
fn a_write_of_any_size_leaves_a_near_hint_only_with_handoff() {
    for bytes in [1, 64 * KIB] {
        let hinted = hinted_by(|harness| write(harness, bytes, WriteVersion::New(at(5))));
        assert_eq!(hinted, [NEAR_AND_REMOTE, ONLY_REMOTE]);
    }
}

#[test]
fn a_large_write_that_a_round_decides_is_hinted_like_any_write() {
    let hinted = hinted_by(|harness| {
        let write = harness.client_write(&"v".repeat(64 * KIB), Quorum);
        round(harness, ClientChange::of_part(write, ExpiryRequest::Keep, None))
    });
    assert_eq!(hinted, [NEAR_AND_REMOTE, ONLY_REMOTE]);
}

#[test]
fn a_committed_write_leaves_only_remote_hints() {
    let hinted = hinted_by(|harness| write(harness, 1, WriteVersion::Committed(at(5))));
    assert_eq!(hinted, [ONLY_REMOTE, ONLY_REMOTE]);
}

#[test]
fn a_change_of_up_to_16_kib_leaves_a_near_hint_only_with_handoff() {
    assert_eq!(hinted_by(|harness| change(harness, 16 * KIB)), [NEAR_AND_REMOTE, ONLY_REMOTE]);
}

#[test]
fn a_larger_change_leaves_only_remote_hints() {
    assert_eq!(hinted_by(|harness| change(harness, 16 * KIB + 1)), [ONLY_REMOTE, ONLY_REMOTE]);
}
