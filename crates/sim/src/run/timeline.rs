//! When faults, limits, wrong clocks, stand-ins and lost disks were in effect, so that an exception covers only that time.
//!
//! All times are those of the cluster. The run looks at the cluster only between its events, so a span that it observes begins at the
//! look before, and ends at the look after.

mod clocks;
mod disturbances;
mod keyspaces;

use quorate_types::Mono;

pub(super) use self::disturbances::{Cause, RECOVERY};
use super::losses::LostDisks;

/// The end of what still lasts.
pub(super) const NEVER: Mono = Mono(u64::MAX);

/// A span of time, with both its ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub from: Mono,
    pub to: Mono,
}

impl Span {
    pub fn new(from: Mono, to: Mono) -> Span {
        Span { from, to }
    }

    pub fn since(from: Mono) -> Span {
        Span { from, to: NEVER }
    }

    pub fn overlaps(self, other: Span) -> bool {
        self.from <= other.to && other.from <= self.to
    }
}

#[derive(Default)]
pub(super) struct Timeline {
    pub disturbances: disturbances::Disturbances,
    pub clocks: clocks::WrongClocks,
    pub keyspaces: keyspaces::Keyspaces,
    pub disks: LostDisks,
    /// When the run last looked at the cluster.
    pub observed: Mono,
}
