//! How many replicas a level stands for, over a whole history.
//!
//! - If `n` changes, these still overlap: two majorities, and ALL with any level. They are the same as with n = 3, so the
//!   history is checked with that.
//! - In a keyspace that is ever sloppy, only ALL and LINEARIZABLE are sure to reach any replica.

use quorate_types::Level;

use crate::history::History;

/// The replication of one keyspace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quorums {
    /// The smallest and the largest `n`.
    pub(super) n_min: usize,
    pub(super) n_max: usize,
    /// Whether keys may have had other replicas than at the end.
    pub(super) has_moved: bool,
    is_sloppy: bool,
}

impl Quorums {
    /// Those of all keyspaces, by index.
    pub(super) fn of(history: &History) -> Vec<Quorums> {
        let fixed = |n| Quorums { n_min: n, n_max: n, has_moved: false, is_sloppy: false };
        let mut all: Vec<_> =
            history.header().keyspaces.iter().map(|promise| fixed(promise.n.into())).collect();
        for (keyspace, event) in &history.observed().placements {
            let (old, n) = (all[*keyspace], usize::from(event.n));
            let is_sloppy = old.is_sloppy || event.sloppy;
            all[*keyspace] =
                Quorums { n_min: old.n_min.min(n), n_max: old.n_max.max(n), has_moved: true, is_sloppy };
        }
        all
    }

    /// The `n` that overlaps are computed with.
    pub(super) fn n(self) -> usize {
        if self.n_min == self.n_max { self.n_min } else { 3 }
    }

    /// How many of [`Quorums::n`] replicas answer at `level`; `None` if there are too few.
    pub(super) fn required(self, level: Level) -> Option<usize> {
        level.required(self.n_max).ok()?;
        match level {
            Level::All | Level::Linearizable => level.required(self.n()).ok(),
            _ if self.is_sloppy => Some(0),
            _ if self.n_min == self.n_max || level == Level::Quorum => level.required(self.n()).ok(),
            _ => Some(1),
        }
    }

    /// How many of [`Quorums::n`] copies one disk may stand for.
    pub(super) fn copies_per_disk(self) -> usize {
        (self.n() + 1).saturating_sub(self.n_min).max(1)
    }
}
