//! Bounds the memory for the records that one run reads.
//!
//! The first request that has guessed gets all that it may read. The later ones share a little room, because a run ends after a few
//! large results, and the cache would lose the values of the remaining requests before their turn.

use quorate_commands::{Allowance, Need, Stored};

use super::Context;
use super::kept::{Kept, cached_bytes};

/// A little more than one request may read in a small run.
const FIRST_BYTES_MAX: usize = 40 << 20;
/// The later requests get further keys until the run has kept this much, or half the size of the cache.
const SHARED_BYTES_MAX: usize = 4 << 20;

/// What the requests of a run want of one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub(super) need: Need,
    /// Whether only later requests want it.
    pub(super) is_later: bool,
}

#[derive(Debug, Default)]
pub(super) struct Room {
    pub(super) allowance: Option<Allowance>,
    shared_bytes_max: usize,
    small_bytes_max: usize,
    kept_bytes: usize,
    /// What of that was kept before the current reads began.
    earlier_bytes: usize,
    /// What was needed of the last record. It is the estimate for the next ones, also in the next run.
    last_bytes: usize,
}

impl Room {
    pub(super) fn on_new_run(&mut self, cx: &Context, allowance: Option<Allowance>) {
        self.allowance = allowance;
        self.shared_bytes_max = SHARED_BYTES_MAX.min(cx.cache_bytes_max / 2);
        self.small_bytes_max = cx.page_bytes;
        self.kept_bytes = 0;
        self.earlier_bytes = 0;
    }

    pub(super) fn on_new_reads(&mut self) {
        self.earlier_bytes = self.kept_bytes;
    }

    /// Whether the run has read more than it may keep.
    pub(super) fn is_exceeded(&self) -> bool {
        match self.allowance {
            Some(allowance) => self.kept_bytes > allowance.bytes,
            // What it has read for other requests before must not keep its first one from ending.
            None => self.kept_bytes - self.earlier_bytes > FIRST_BYTES_MAX,
        }
    }

    /// Whether a key of a later request may be read while so many reads are `under_way`.
    pub(super) fn admits_later_read(&self, under_way: usize) -> bool {
        self.kept_bytes + under_way * self.last_bytes <= self.shared_bytes_max
    }

    /// Counts a record that has arrived, and returns what is kept of it.
    pub(super) fn keep(&mut self, key: &[u8], state: Stored, demand: Demand) -> Kept {
        let value_bytes_max = match demand.need {
            // Many reads may have been under way before a large value arrived. A request that still runs guesses the value again.
            _ if self.is_exceeded() || demand.is_later && self.kept_bytes > 2 * self.shared_bytes_max => 0,
            Need::Value => usize::MAX,
            // A script often asks whether a key exists and then reads it, which would take a second round trip.
            Need::Summary if self.admits_later_read(0) => self.small_bytes_max,
            Need::Summary => 0,
        };
        let whole_bytes = cached_bytes(key, &state);
        let kept = Kept::at_most(state, value_bytes_max);
        self.last_bytes = if demand.need == Need::Value { whole_bytes } else { kept.bytes(key) };
        self.kept_bytes += kept.bytes(key);
        kept
    }
}
