//! How long this node takes to save its topology.
//!
//! The time of the log can't stand in for it, because an idle cluster logs nothing.

use std::time::Duration;

use quorate_types::{Mono, Suspicion, mutant};

use crate::delays::SYNC_TIME_MAX;

/// Measures one save at a time.
#[derive(Debug, Default)]
pub(super) struct SaveTime {
    /// The number of the state that is being measured, and when its save was ordered.
    running: Option<(u64, Mono)>,
    last: Duration,
}

impl SaveTime {
    pub(super) fn on_begun(&mut self, now: Mono, number: u64) {
        self.running.get_or_insert((number, now));
    }

    /// A save may skip to a later state.
    pub(super) fn on_saved(&mut self, now: Mono, number: u64) {
        if let Some((_, begun)) = self.running.take_if(|(measured, _)| *measured <= number) {
            self.last = now.since(begun);
        }
    }

    /// The time of the last save or of the running one, whichever is longer; zero if the fixed waits allow for it.
    pub(super) fn if_long(&self, now: Mono) -> Duration {
        mutant!(slow::BallotsIgnoreDisks => return Duration::ZERO);
        let time = self.running.map_or(self.last, |(_, begun)| self.last.max(now.since(begun)));
        if time < Suspicion::SYNC_MIN { Duration::ZERO } else { time.min(SYNC_TIME_MAX) }
    }
}
