//! Whether the local replica may defer the sync of a combined proposal.
//!
//! It accepts after one other replica has. A third one usually answers soon after that and decides the round, so nobody waits
//! for the local sync, and the promise of the next round would only queue behind it. Deferring pays as long as the third
//! replica answers sooner than that sync would have ended.

use std::time::Duration;

use quorate_types::Mono;

use super::{Rounds, Step};

/// The shortest delay. A driver's timers are not more precise.
const DELAY_MIN: Duration = Duration::from_millis(1);
/// A promise that took longer has probably met a pause of the process. A record that waited as long again could make the replica
/// take its disk for stalled, and refuse the writes that would start the sync.
const SYNC_TIME_MAX: Duration = Duration::from_millis(250);
/// After a third replica was late, no sync is deferred for this long or for this many syncs, whichever is longer. One that is
/// always late thus delays few rounds.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_SYNCS: u32 = 16;

/// What the rounds of all keys have measured.
#[derive(Debug, Default)]
pub(in crate::change) struct Deferral {
    /// How long the last local promise took, which is about the time of a sync.
    sync_time: Duration,
    paused_until: Mono,
}

impl Deferral {
    /// The local replica has answered a promise, for which it `took` this long.
    pub(super) fn on_promised(&mut self, took: Duration) {
        self.sync_time = took.min(SYNC_TIME_MAX);
    }

    /// A round is decided. Pauses deferring if its local sync, which was `due` then, would have decided it sooner.
    pub(super) fn on_decided(&mut self, now: Mono, due: Option<Mono>) {
        if due.is_some_and(|due| due < now) {
            self.paused_until = now + PAUSE_MIN.max(PAUSE_SYNCS * self.sync_time);
        }
    }
}

impl Rounds {
    /// How long the sync of the local acceptance may wait. If it is deferred, also when it would have ended otherwise.
    pub(super) fn sync_delay(&self, step: &Step) -> (Duration, Option<Mono>) {
        let (deferral, now) = (&step.phases.deferral, step.context.now.mono);
        if self.tracker.waiting.without(self.local_replica(step)).is_empty() || now < deferral.paused_until {
            return (Duration::ZERO, None);
        }
        (deferral.sync_time.max(DELAY_MIN), Some(now + deferral.sync_time))
    }
}
