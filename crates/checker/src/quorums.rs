//! How many replicas a level stands for, over a whole history.
//!
//! - If `n` changes, these still overlap: two majorities, and ALL with any level. They are the same as with n = 3, so the
//!   history is checked with that.
//! - With data centres, replicas are counted once for each [`Scope`].

use std::ops::RangeInclusive;

use quorate_types::{Level, NodeId};

use crate::history::History;
use crate::scope::Scope;

/// The replication of one keyspace within one scope.
#[derive(Clone, Debug)]
pub(super) struct Quorums {
    /// The smallest and the largest `n`.
    pub(super) n_min: usize,
    pub(super) n_max: usize,
    /// Whether keys may have had other replicas than at the end.
    pub(super) has_moved: bool,
    /// Whether it is sloppy at any time.
    pub(super) is_sloppy: bool,
    pub(super) scope: Scope,
}

impl Quorums {
    /// For each keyspace: those of all its replicas, followed by those of each data centre.
    pub(super) fn of(history: &History) -> Vec<Vec<Quorums>> {
        (0..history.header().keyspaces.len())
            .map(|keyspace| Quorums::of_keyspace(history, keyspace))
            .collect()
    }

    fn of_keyspace(history: &History, keyspace: usize) -> Vec<Quorums> {
        let placements = events_of(&history.observed().placements, keyspace);
        let (has_moved, is_sloppy) = (!placements.is_empty(), placements.iter().any(|event| event.sloppy));
        let within = |(scope, n): (Scope, RangeInclusive<usize>)| Quorums {
            n_min: *n.start(),
            n_max: *n.end(),
            has_moved,
            is_sloppy,
            scope,
        };
        let layouts = events_of(&history.observed().datacenters, keyspace);
        if !layouts.is_empty() {
            return Scope::all(&layouts).map(within).collect();
        }
        let first = usize::from(history.header().keyspaces[keyspace].n);
        let later = || placements.iter().map(|event| usize::from(event.n));
        vec![within((Scope::Single, later().fold(first, usize::min)..=later().fold(first, usize::max)))]
    }

    /// The `n` that overlaps are computed with.
    pub(super) fn n(&self) -> usize {
        if self.n_min == self.n_max { self.n_min } else { 3 }
    }

    /// How many of [`Quorums::n`] replicas answer a request through `coordinator`; `None` if there are too few.
    pub(super) fn required(&self, level: Level, coordinator: Option<NodeId>) -> Option<usize> {
        let Some(level) = self.scope.level_of(level, coordinator) else { return Some(0) };
        level.required(self.n_max).ok()?;
        match level {
            Level::All | Level::Linearizable | Level::Quorum => level.required(self.n()).ok(),
            _ if self.n_min == self.n_max => level.required(self.n()).ok(),
            _ => Some(1),
        }
    }

    /// How many replicas must hold a write at the end, if `required` of [`Quorums::n`] acknowledged it.
    pub(super) fn copies_at_end(&self, required: usize) -> usize {
        match self.scope {
            Scope::Datacenter { has_copies: false, .. } => 0,
            Scope::Datacenter { .. } => required,
            // A majority of the home may be a single replica of many.
            Scope::Everywhere if self.n_min < self.n_max => 1,
            // Stand-ins have handed their copies over by the end.
            Scope::Everywhere | Scope::Single => required.max(1),
        }
    }

    /// How many of [`Quorums::n`] copies one disk may stand for.
    pub(super) fn copies_per_disk(&self) -> usize {
        (self.n() + 1).saturating_sub(self.n_min).max(1)
    }
}

fn events_of<E>(events: &[(usize, E)], keyspace: usize) -> Vec<&E> {
    events.iter().filter(|(of, _)| *of == keyspace).map(|(_, event)| event).collect()
}
