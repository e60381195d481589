//! Hinted handoff: the strategy that brings a write to a replica that has missed it, without waiting for a read.
//!
//! A write at QUORUM to the replicas A, B and C succeeds while C is down. C would then stay stale until a read or anti-entropy
//! compares its copy. So the coordinator keeps a *hint*, which is a copy of the write addressed to C, and delivers it when C is
//! back. This is safe at any later time, and also twice: a hint keeps the version of its write, so it never replaces a newer record.
//!
//! # Who gets a hint
//! [`keeps_hint`] decides. A replica is *near* if it is in the data centre of the node that would keep the hint.
//!
//! | what the replica has missed                           | near replica          | remote replica |
//! |-------------------------------------------------------|-----------------------|----------------|
//! | a write, that is a put or a delete                    | with `hinted_handoff` | always         |
//! | a write that a serial keyspace has committed          | never                 | always         |
//! | a change such as `INCR`, with a value of up to 16 KiB | with `hinted_handoff` | always         |
//! | a change with a larger value                          | never                 | always         |
//! | a write that is forwarded to another data centre      | with `hinted_handoff` | always         |
//!
//! A replica has missed a write or a forward if it is down, loses its link, stays silent or refuses. Some refusals leave no hint,
//! because it would be refused too, as when a near replica has no memory left. A change leaves hints only for replicas that are down.
//!
//! # Where a hint goes
//! 1. A write (`write/task.rs`) or a round (`change/round.rs`) calls [`emit_hints`] once its version is final. For a forward, the node
//!    asks [`keeps_hint`] itself (`crates/node/src/forwards.rs`).
//! 2. The node appends the hint to a log on its own disk, one for each target (`crates/node/src/background/hints.rs`).
//! 3. When the target is alive, the node sends that log in order, and deletes what is acknowledged
//!    (`crates/node/src/background/hints/handoff.rs`).
//!
//! # Not guaranteed
//! - That a hint makes a write more durable or more visible. It counts for no level, and no read looks at it.
//! - That it arrives. The client's answer does not wait for the hint to reach the disk, so a crash can lose it. A node also keeps
//!   none for itself, beyond `hint_window`, or without room. Read repair (`read/repair.rs`) and anti-entropy make up for these.
//! - That a failed write stays invisible. An `Indeterminate` one leaves hints too; only a refused one leaves none.
//!
//! The table is tested in `crates/coordinator/tests/coordinator/handoff.rs`, and its last row, the storage and the delivery in
//! `crates/sim/tests/sim/nodes/handoff.rs`.
//!
//! Source: Dynamo (SOSP 2007) §4.6. As in Cassandra, a hint does not count for the level.

use quorate_types::KeyedRecord;

use crate::context::Context;
use crate::effect::Effect;
use crate::plan::Handoff;
use crate::replicas::ReplicaMask;
use crate::tracker::Tracker;

/// The largest value of a change for which a near replica gets a hint.
const CHANGE_BYTES_MAX: usize = 16 << 10;

/// What a replica has missed.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Missed {
    /// A put or a delete, even if a round has decided it.
    Write,
    /// A write that a serial keyspace has committed.
    CommittedWrite,
    /// A change, which has left a value of this many bytes.
    Change(usize),
    /// A write that is forwarded to another data centre, or passed on within it.
    Forward,
}

/// Where a replica is, seen from the node that would keep its hint.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Location {
    /// In the same data centre.
    Near,
    /// In another one.
    Remote,
}

/// Whether a replica at `location` gets a hint for what it has `missed` in a keyspace with this `handoff`.
///
/// Either answer is safe, because no level counts on a hint. It only decides how soon the replica catches up, and at what cost.
pub fn keeps_hint(handoff: Handoff, missed: Missed, location: Location) -> bool {
    match (location, missed) {
        // Between data centres, hints are part of replication: the lag is computed from them, and would hide a write without one.
        (Location::Remote, _) => true,
        (Location::Near, Missed::Write | Missed::Forward) => handoff.is_on,
        // A serial keyspace rewrites a busy page with each commit, and hints would keep every version of it.
        (Location::Near, Missed::CommittedWrite) => false,
        // A short command may change a large value, and each hint would hold all of it.
        (Location::Near, Missed::Change(bytes)) => handoff.is_on && bytes <= CHANGE_BYTES_MAX,
    }
}

/// Emits a hint with `write` for each of `members` that gets one. The version of `write` must be final, and the client must not be
/// told that it was rejected: a hint can't be taken back.
#[inline]
pub(crate) fn emit_hints(
    context: &mut Context,
    tracker: &mut Tracker,
    handoff: Handoff,
    members: ReplicaMask,
    missed: Missed,
    write: impl Fn() -> KeyedRecord,
) {
    for member in members.iter() {
        // A stand-in may have taken the write, but the hint is for the replica that it stands in for.
        let target = tracker.owner(member);
        let location = if context.shared.is_remote(target) { Location::Remote } else { Location::Near };
        if keeps_hint(handoff, missed, location) {
            // The tracker asserts that the replica has neither the write nor a hint, and names it in the receipt.
            tracker.on_hint(member);
            context.counters().hints_taken += 1;
            context.out.push(Effect::Hint { target, hint: write() });
        }
    }
}
