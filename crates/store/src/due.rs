//! Approximate times from which records are dead, so that a purge need not read live records.
//!
//! A timing wheel of 31 cells of 65.5 s. Five spare bits of a [`Slot`](crate::slab::Slot) hold its record's cell, and a
//! bucket keeps a time before which none of its records is dead. A purge reads only the cells between that time and its
//! own, so a record that expires much later is read once per round, every 34 minutes.
//!
//! Source: Varghese & Lauck, Hashed and Hierarchical Timing Wheels (SOSP 1987), scheme 6.

use quorate_types::{RecordRef, Timestamp};

/// Cells per round: five bits, less one value for "never".
const CELLS: u64 = 31;
/// A cell's length: 2^16 ms, above the 16 bits that count within one.
const CELL_BITS: u32 = 32;

/// The due time of records that are never dead.
pub(crate) const NEVER: Timestamp = Timestamp(u64::MAX);

/// The cell in which `record` becomes dead, 1 to 31; 0: never.
pub(crate) fn cell_of(record: RecordRef<'_>) -> u8 {
    record.dead_from().map_or(0, |at| cell(at.0 >> CELL_BITS))
}

fn cell(round: u64) -> u8 {
    1 + (round % CELLS) as u8
}

/// A set of cells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cells(u32);

impl Cells {
    /// The cells that cover the times `from..=through`.
    pub fn between(from: Timestamp, through: Timestamp) -> Cells {
        let (first, last) = (from.0 >> CELL_BITS, through.0 >> CELL_BITS);
        let mut cells = Cells::default();
        (first..=last).take(CELLS as usize).for_each(|at| cells.insert(cell(at)));
        cells
    }

    pub fn insert(&mut self, cell: u8) {
        self.0 |= 1 << cell;
    }

    pub fn contains(self, cell: u8) -> bool {
        self.0 & 1 << cell != 0
    }

    /// When the first of them begins after the cell of `through`; never, if there is none.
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
            |from, through| (1..=31).filter(|&c| Cells::between(at(from), at(through)).contains(c)).collect();
        let few: Vec<u8> = of(65_535, 65_536);
        assert_eq!(few, [1, 2]);
        let all: Vec<u8> = of(65_536, 65_536 * 31);
        assert_eq!(all, (1..=31).collect::<Vec<u8>>());
        assert!(!Cells::between(at(0), at(u64::MAX >> 16)).contains(0), "what never dies is never read");
    }

    #[test]
    fn the_next_cell_begins_within_a_round() {
        let only = |round: u64| Cells::between(at(65_536 * round), at(65_536 * round));
        assert_eq!(only(5).next_after(at(65_536 * 4 + 7)), at(65_536 * 5));
        assert_eq!(only(5).next_after(at(65_536 * 5 + 7)), at(65_536 * 36), "the same cell, a round later");
        assert_eq!(Cells::default().next_after(at(7)), NEVER);
    }
}
