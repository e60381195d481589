//! Judges a client's write when it arrives at this replica, so that a later write wins whatever the clocks show.
//!
//! For example, n1's clock is fast and stamps a put with 105. A later put through n2 gets 103, and a merge would silently
//! drop it. The replicas refuse it instead and report 105, so n2 sends it again with a higher version.
//!
//! | the write is | answer |
//! |---|---|
//! | below a promise or a seal | `Promised` or `BelowSeal`, with the record's version if that is higher |
//! | below the record's value and expiry | `Superseded`: no round in which this replica takes part builds on the write |
//! | below one of them, or below the record of an incomplete copy, which may have lost a promise | `Promised` |
//! | else | logged, and acknowledged when it is durable |
//!
//! Only applied records count: one that waits for a sync is not acknowledged yet, so it is concurrent. A refusal logs
//! nothing. Hints and repairs are not judged here. Source: docs/internals/adr/0018-a-later-write-wins.md.

use quorate_store::Store;
use quorate_types::{KeyedRecord, Refusal, Version, mutant};
use quorate_wire::Purpose;

use crate::context::Context;

/// What a replica has above a write.
#[derive(Clone, Copy, Debug)]
struct Newer {
    version: Version,
    /// Whether nothing of the write would remain in a merge.
    hides_it: bool,
}

/// Whether a write must be logged, or why it is refused: what the other checks have `admitted`, unless the key has
/// something newer.
#[inline]
pub(super) fn check_order(
    cx: &Context,
    store: &Store,
    write: &KeyedRecord,
    purpose: Purpose,
    admitted: Result<bool, Refusal>,
) -> Result<bool, Refusal> {
    // The newest stamp of the keyspace is in the CPU cache, and that of the bucket usually is not.
    let stamp = write.record.newest().timestamp;
    let may_be_older = purpose == Purpose::Write
        && stamp <= store.newest_of(write.keyspace)
        && stamp <= store.newest_in(write.bucket());
    let Some(Newer { version, hides_it }) = may_be_older.then(|| newer_than(store, write)).flatten() else {
        return admitted;
    };
    match admitted {
        Err(Refusal::Promised { version: promise }) => {
            mutant!(order::WitnessIgnoresPromise => return Err(Refusal::Superseded { version }));
            mutant!(order::PromiseHidesRecord => return admitted);
            Err(Refusal::Promised { version: promise.max(version) })
        }
        Err(Refusal::BelowSeal { sealed_ms }) => {
            mutant!(order::WitnessIgnoresPurge => return Err(Refusal::Superseded { version }));
            Err(Refusal::BelowSeal { sealed_ms: sealed_ms.max(version.timestamp.wall_ms()) })
        }
        Ok(_) => {
            mutant!(order::NoReport => return admitted);
            let supersedes = hides_it && cx.topology.is_complete(write.bucket());
            Err(if supersedes { Refusal::Superseded { version } } else { Refusal::Promised { version } })
        }
        Err(_) => admitted,
    }
}

/// The record or truncation that is newer than a part which `write` changes.
#[inline(never)]
fn newer_than(store: &Store, KeyedRecord { keyspace, token, key, record }: &KeyedRecord) -> Option<Newer> {
    let stamp = record.newest();
    if !record.kind().merges_by_version() {
        // Siblings don't overwrite each other by their versions.
        let mark = store.truncation(*keyspace).filter(|mark| mark.0 >= stamp.timestamp)?;
        return Some(Newer { version: mark.version(), hides_it: true });
    }
    let held = store.held(*keyspace, *token, key)?;
    let parts = [(record.version, held.version()), (record.expiry.version, held.expiry().version)];
    let changed = || parts.iter().filter(|(part, _)| *part == stamp).map(|(_, held)| *held > stamp);
    let hides_it = changed().all(|is_newer| is_newer);
    changed().any(|is_newer| is_newer).then(|| Newer { version: held.newest(), hides_it })
}
