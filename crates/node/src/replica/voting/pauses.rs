//! Pauses the promises of a keyspace between the two phases of a truncation, so that no round carries old data over its mark.
//!
//! For example, a round with ballot 12 reads a counter of 5, the mark 10 arrives, and the round writes 6. That is above the mark,
//! and would stay. So a replica that has sent a truncation its newest timestamp, ballots included, promises nothing until it has
//! the mark. A round with a lower ballot may still end, because the mark hides its result.
//!
//! A pause also ends by itself, since its coordinator may have failed. Safety does not depend on that time: each replica reports
//! whether the mark was *in time*, that is in its log before any higher promise, and a truncation counts only those. A majority
//! of them shares a replica with every round above the mark, and that replica has answered with the mark's tombstone.

use std::time::Duration;

use quorate_types::{KeyspaceId, Mono, NodeId, Refusal, Timestamp, mutant};

/// Half of the default deadline, so that the changes which wait for a failed truncation still succeed.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A truncation: its coordinator, and its id there.
pub(crate) type TruncationId = (NodeId, u64);

#[derive(Debug)]
struct Pause {
    truncation: TruncationId,
    keyspace: KeyspaceId,
    until: Mono,
    /// No promise of the keyspace was higher when it began.
    newest: Timestamp,
}

/// The truncations for which this replica waits.
#[derive(Debug, Default)]
pub(crate) struct Pauses(Vec<Pause>);

impl Pauses {
    pub(crate) fn begin(
        &mut self,
        now: Mono,
        truncation: TruncationId,
        keyspace: KeyspaceId,
        newest: Timestamp,
    ) {
        self.0.retain(|pause| now < pause.until && pause.truncation != truncation);
        mutant!(programs::MarkIgnoresRounds => return);
        self.0.push(Pause { truncation, keyspace, until: now + PAUSE_MAX, newest });
    }

    /// Refuses a promise in a keyspace that is paused.
    #[inline]
    pub(super) fn check(&self, now: Mono, keyspace: KeyspaceId) -> Result<(), Refusal> {
        let is_paused = self.0.iter().any(|pause| pause.keyspace == keyspace && now < pause.until);
        if is_paused { Err(Refusal::Truncating) } else { Ok(()) }
    }

    /// Ends a pause. If it has lasted until now, returns a timestamp that no promise of its keyspace exceeds.
    pub(crate) fn end(
        &mut self,
        now: Mono,
        truncation: TruncationId,
        keyspace: KeyspaceId,
    ) -> Option<Timestamp> {
        let at =
            self.0.iter().position(|pause| (pause.truncation, pause.keyspace) == (truncation, keyspace))?;
        let pause = self.0.swap_remove(at);
        (now < pause.until).then_some(pause.newest)
    }
}
