//! The notes of slots, which spare proofs and purges most records.
//!
//! Four spare bits of a [`Slot`](crate::slab::Slot) hold the cell of a timing wheel in which its record becomes dead. The wheel has 15
//! cells of 65.5 s, and a slice keeps a time before which none of its records is dead. A purge reads only the cells between that
//! time and its own.
//!
//! The fifth bit says that the record is *recent*. Each write sets it, and it is cleared some time after the bucket's seal has
//! passed the record. So the records that are later than a seal are among the few with that bit.
//!
//! Source: Varghese & Lauck, Hashed and Hierarchical Timing Wheels (SOSP 1987), scheme 6.

use quorate_types::{RecordRef, Timestamp};

/// Cells per round: four bits, less the value 0 for "never".
const CELLS: u64 = 15;
/// A cell's length: 2^16 ms, above the 16 bits that count within one.
const CELL_BITS: u32 = 32;
const RECENT: u8 = 16;

/// The due time of records that are never dead.
pub(crate) const NEVER: Timestamp = Timestamp(u64::MAX);

/// The note of a record that was just written.
#[inline]
pub(crate) fn note_of(record: RecordRef<'_>) -> u8 {
    RECENT | record.dead_from().map_or(0, |at| cell(at.0 >> CELL_BITS))
}

/// The same note for a record that is not recent.
pub(crate) fn settled(note: u8) -> u8 {
    note & !RECENT
}

fn cell(round: u64) -> u8 {
    1 + (round % CELLS) as u8
}

/// A set of notes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Notes(u32);

impl Notes {
    pub const NONE: Notes = Notes(0);
    pub const ALL: Notes = Notes(u32::MAX);
    pub const RECENT: Notes = Notes(u32::MAX << RECENT);

    /// The notes of the records that become dead in the times `from..=through`.
    pub fn dying(from: Timestamp, through: Timestamp) -> Notes {
        let mut notes = Notes::NONE;
        if from <= through {
            let rounds = (from.0 >> CELL_BITS)..=(through.0 >> CELL_BITS);
            rounds.take(CELLS as usize).for_each(|round| notes.insert(cell(round)));
        }
        notes
    }

    /// Adds the cell of `note`, recent or not.
    pub fn insert(&mut self, note: u8) {
        self.0 |= (1 | 1 << RECENT) << settled(note);
    }

    pub fn or(self, other: Notes) -> Notes {
        Notes(self.0 | other.0)
    }

    /// Those of them whose records are dead at some time.
    pub fn mortal(self) -> Notes {
        Notes(self.0 & !(1 | 1 << RECENT))
    }

    #[inline]
    pub fn contains(self, note: u8) -> bool {
        self.0 & 1 << note != 0
    }

    /// When the first of their cells begins after the cell of `through`; never, if there is none.
    pub fn next_after(self, through: Timestamp) -> Timestamp {
        let next = (1..=CELLS).map(|ahead| (through.0 >> CELL_BITS) + ahead);
        let first = next.into_iter().find(|&at| self.contains(cell(at)));
        first.map_or(NEVER, |at| Timestamp(at.min(u64::from(u32::MAX)) << CELL_BITS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(wall_ms: u64) -> Timestamp {
        Timestamp::from_parts(wall_ms, 0)
    }

    #[test]
    fn a_span_has_the_cells_that_it_touches_and_a_round_has_all() {
        let of =
            |from, through| (1..=31).filter(|&c| Notes::dying(at(from), at(through)).contains(c)).collect();
        let few: Vec<u8> = of(65_535, 65_536);
        assert_eq!(few, [1, 2, 17, 18], "recent or not");
        let all: Vec<u8> = of(65_536, 65_536 * 15);
        assert_eq!(all, (1..=15).chain(17..=31).collect::<Vec<u8>>());
        assert!(!Notes::dying(at(0), at(u64::MAX >> 16)).contains(0), "what never dies is never read");
    }

    #[test]
    fn the_next_cell_begins_within_a_round() {
        let only = |round: u64| Notes::dying(at(65_536 * round), at(65_536 * round));
        assert_eq!(only(5).next_after(at(65_536 * 4 + 7)), at(65_536 * 5));
        assert_eq!(only(5).next_after(at(65_536 * 5 + 7)), at(65_536 * 20), "the same cell, a round later");
        assert_eq!(Notes::NONE.next_after(at(7)), NEVER);
    }
}
