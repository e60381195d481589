//! The table at the beginning of a section's index: which block has a token.
//!
//! ```text
//! rows u32 | for each block: the token bits of its last entry u32, its length u32
//! ```

use std::ops::Range;

use bytes::Buf;
use quorate_types::{PARTITIONS, Token};

use super::Section;
use crate::packed::read_u32;

/// A row in memory; there is one for every few records.
const ROW_BYTES: usize = 6;
const ROW_BITS: u32 = 8 * ROW_BYTES as u32;
/// The table of a smaller index is read when it is needed: such sections are many, and have few of the records.
const KEPT_INDEX_BYTES_MIN: u64 = 1 << 10;

/// For each block: the first [`token_bits`] of its last entry, then its end within the section in [`end_bits`].
#[derive(Debug)]
pub(crate) struct BlockTable(Box<[[u8; ROW_BYTES]]>);

/// Enough for the length of the section's blocks. The rest of a row has the token: 20 bits if a node has 1 TB.
fn end_bits(section: &Section) -> u32 {
    (u64::BITS - (section.blocks.end - section.blocks.start).leading_zeros()).clamp(ROW_BITS - 32, ROW_BITS)
}

/// The bits of a token that a row has.
fn prefix(token_bits: u32, end_bits: u32) -> u64 {
    u64::from(token_bits) >> (32 - (ROW_BITS - end_bits))
}

fn unpack([a, b, c, d, e, f]: [u8; ROW_BYTES]) -> u64 {
    u64::from_le_bytes([a, b, c, d, e, f, 0, 0])
}

/// The 32 bits of a token below its partition.
pub(super) fn token_bits(token: Token) -> u32 {
    (token.0 >> (32 - PARTITIONS.ilog2())) as u32
}

/// The rows at the beginning of an index.
pub(super) fn rows(mut index: &[u8]) -> Option<&[u8]> {
    let rows = index.try_get_u32_le().ok()? as usize;
    index.get(..rows.checked_mul(8)?)
}

impl BlockTable {
    /// `None` unless the blocks add up to the section.
    pub(super) fn decode(index: &[u8], section: &Section) -> Option<BlockTable> {
        let (mut end, end_bits) = (0, end_bits(section));
        let rows = rows(index)?.chunks_exact(8).map(|row| {
            end += u64::from(read_u32(&row[4..]));
            let row = (prefix(read_u32(row), end_bits) << end_bits | end).to_le_bytes();
            std::array::from_fn(|at| row[at])
        });
        let table = BlockTable(rows.collect());
        (end == section.blocks.end - section.blocks.start && end >> end_bits == 0).then_some(table)
    }

    /// The blocks that may have `token`, nearly always one: the number of each, and its place in the file.
    pub fn candidates(&self, section: &Section, token: Token) -> impl Iterator<Item = (usize, Range<u64>)> {
        let (rows, end_bits) = (&self.0, end_bits(section));
        let bits = prefix(token_bits(token), end_bits);
        let order = |row: &[u8; ROW_BYTES]| (unpack(*row) >> end_bits).cmp(&bits);
        // Tokens are uniform, so it is near its share of the blocks.
        let guess = ((u64::from(token_bits(token)) * rows.len() as u64) >> 32) as usize;
        let before = rows[..guess].iter().rev().take_while(|row| order(row).is_ge()).count();
        let first = guess - before + rows[guess..].iter().take_while(|row| order(row).is_lt()).count();
        let ties = rows[first..].iter().take_while(|row| order(row).is_eq()).count();
        let start = section.blocks.start;
        let end = move |number: usize| start + unpack(rows[number]) % (1 << end_bits);
        let numbers = first..rows.len().min(first + ties + 1);
        numbers.map(move |number| (number, number.checked_sub(1).map_or(start, end)..end(number)))
    }
}

impl Section {
    /// Keeps the table of its `index`, which is in memory, so that the first read of a value is one read from the file.
    pub(super) fn keep_table(&self, index: &[u8]) {
        if self.index_bytes() >= KEPT_INDEX_BYTES_MIN
            && self.table.get().is_none()
            && let Some(table) = BlockTable::decode(index, self)
        {
            self.table.get_or_init(|| table);
        }
    }
}
