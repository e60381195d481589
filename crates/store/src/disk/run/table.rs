//! The table at the beginning of a section's index: which block has a token.
//!
//! ```text
//! rows u32 | for each block: the token bits of its last entry u32, its length u32
//! ```

use std::ops::Range;

use bytes::Buf;
use quorate_types::Token;

use super::Section;
use crate::packed::read_u32;

/// The bits of a row in memory that say where its block ends.
const END_BITS: u32 = 40;
/// The table of a smaller index is read when it is needed: such sections are many, and have few of the records.
const KEPT_INDEX_BYTES_MIN: u64 = 1 << 10;

/// For each block: the first 24 [`token_bits`] of its last entry, and its end within the section.
#[derive(Debug)]
pub(crate) struct BlockTable(Box<[u64]>);

/// The 32 bits of a token below its partition.
pub(super) fn token_bits(token: Token) -> u32 {
    (token.0 >> 20) as u32
}

/// The rows at the beginning of an index.
pub(super) fn rows(mut index: &[u8]) -> Option<&[u8]> {
    let rows = index.try_get_u32_le().ok()? as usize;
    index.get(..rows.checked_mul(8)?)
}

impl BlockTable {
    /// `None` unless the blocks add up to the section.
    pub(super) fn decode(index: &[u8], section: &Section) -> Option<BlockTable> {
        let mut end = 0;
        let rows = rows(index)?.chunks_exact(8).map(|row| {
            end += u64::from(read_u32(&row[4..]));
            u64::from(read_u32(row) >> 8) << END_BITS | end
        });
        let table = BlockTable(rows.collect());
        (end == section.blocks.end - section.blocks.start && end >> END_BITS == 0).then_some(table)
    }

    /// The blocks that may have `token`, nearly always one: the number of each, and its place in the file.
    pub fn candidates(&self, section: &Section, token: Token) -> impl Iterator<Item = (usize, Range<u64>)> {
        let (rows, bits) = (&self.0, u64::from(token_bits(token) >> 8));
        // Tokens are uniform, so it is near its share of the blocks.
        let guess = ((bits * rows.len() as u64) >> (u64::BITS - END_BITS)) as usize;
        let before = rows[..guess].iter().rev().take_while(|row| **row >> END_BITS >= bits).count();
        let first = guess - before + rows[guess..].iter().take_while(|row| **row >> END_BITS < bits).count();
        let ties = rows[first..].iter().take_while(|row| **row >> END_BITS == bits).count();
        let start = section.blocks.start;
        let end = move |number: usize| start + rows[number] % (1 << END_BITS);
        let numbers = first..rows.len().min(first + ties + 1);
        numbers.map(move |number| (number, number.checked_sub(1).map_or(start, end)..end(number)))
    }
}

impl Section {
    /// Keeps the table of its `index`, which is at hand, so that the first read of a value is one read from the file.
    pub(super) fn keep_table(&self, index: &[u8]) {
        if self.index_bytes() >= KEPT_INDEX_BYTES_MIN
            && self.table.get().is_none()
            && let Some(table) = BlockTable::decode(index, self)
        {
            self.table.get_or_init(|| table);
        }
    }
}
