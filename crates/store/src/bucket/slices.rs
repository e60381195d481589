//! Divides a bucket by token into slices of a few hundred records, so that no pass or rehash grows with the bucket.
//!
//! A bucket grows by one slice at a time, from left to right. The number of slices alone thus tells which one has a token:
//!
//! ```text
//! 4 slices   |       |       |       |       |
//! 5 slices   |   |   |       |       |       |
//! 6 slices   |   |   |   |   |       |       |
//! ```
//!
//! Slices exist only in memory, and replicas need not have the same ones.
//!
//! Invariant: the summary of the bucket covers those of its slices, and their digests and lengths add up to it.
//!
//! Source: Litwin, Linear Hashing (VLDB 1980), on the high bits of the hash, which keeps the slices in the order of their tokens.

use std::ops::RangeInclusive;

use quorate_types::{PARTITIONS, Token, TruncationMark};

use super::Shared;
use super::slice::{Slice, Summary};

/// The bits of a token below its partition.
const OFFSET_BITS: u32 = 64 - PARTITIONS.ilog2();
const OFFSET_MASK: u64 = (1 << OFFSET_BITS) - 1;
/// All slices of one width are split while the bucket grows by this fraction, so that few inserts meet a split.
const SPLITS_SPREAD: usize = 12;
/// Slices are joined when they have less than this fraction of their size.
const SPARSE: usize = 8;

/// The borders of so many slices.
#[derive(Clone, Copy)]
struct Layout {
    /// The wide slices are those of a partition that is cut into 2^`level`.
    level: u32,
    /// How many of these are split.
    split: usize,
}

impl Layout {
    #[inline]
    fn of(slices: usize) -> Layout {
        let level = (slices | 1).ilog2();
        Layout { level, split: slices - (1 << level) }
    }

    #[inline]
    fn index(self, token: Token) -> usize {
        let narrow = ((token.0 & OFFSET_MASK) >> (OFFSET_BITS - 1 - self.level)) as usize;
        narrow.min(self.split + narrow / 2)
    }

    /// Where the `index`-th slice begins within its partition.
    fn offset(self, index: usize) -> u64 {
        (index.max(2 * index.saturating_sub(self.split)) as u64) << (OFFSET_BITS - 1 - self.level)
    }

    /// With more records than this, the next slice is split.
    #[inline]
    fn records_max(self, slice_records: usize) -> usize {
        (slice_records << self.level) + self.split * slice_records.div_ceil(SPLITS_SPREAD)
    }
}

#[derive(Default)]
pub(crate) struct Slices {
    /// The only slice of a small bucket, which a lookup reaches without a further cache miss. In a split bucket its table is empty,
    /// and the rest describes all parts.
    whole: Slice,
    /// None, or at least two.
    parts: Box<[Slice]>,
}

impl Slices {
    pub(super) fn empty(swept: Option<TruncationMark>) -> Slices {
        Slices { whole: Slice { swept, ..Slice::default() }, parts: Box::default() }
    }

    /// The last mark up to which all slices are swept.
    #[inline]
    pub fn swept(&self) -> Option<TruncationMark> {
        self.whole.swept
    }

    /// A token that selects the first slice which is not swept up to `mark`.
    pub fn first_unswept(&self, mark: TruncationMark) -> Option<Token> {
        if self.swept() == Some(mark) {
            return None;
        }
        let index = self.all().iter().position(|slice| slice.swept != Some(mark))?;
        Some(Token(Layout::of(self.all().len()).offset(index)))
    }

    /// What describes all slices together. Its table may be empty.
    pub fn whole(&self) -> &Slice {
        &self.whole
    }

    /// The summary of all records.
    #[inline]
    pub fn summary(&self) -> &Summary {
        &self.whole.summary
    }

    /// All slices, in the order of their tokens.
    #[inline]
    pub fn all(&self) -> &[Slice] {
        if self.parts.is_empty() { std::slice::from_ref(&self.whole) } else { &self.parts }
    }

    /// The slice of `token` and all later ones, each with its range of tokens.
    pub fn starting_at(&self, token: Token) -> impl Iterator<Item = (RangeInclusive<Token>, &Slice)> {
        let (layout, first) = (Layout::of(self.all().len()), token.partition().first_token().0);
        self.all().iter().enumerate().skip(layout.index(token)).map(move |(index, slice)| {
            (Token(first + layout.offset(index))..=Token(first + (layout.offset(index + 1) - 1)), slice)
        })
    }

    /// The slice of `token`, if the bucket is split.
    #[inline]
    pub fn part(&self, token: Token) -> Option<&Slice> {
        (!self.parts.is_empty()).then(|| &self.parts[Layout::of(self.parts.len()).index(token)])
    }

    #[inline]
    pub fn of(&self, token: Token) -> &Slice {
        self.part(token).unwrap_or(&self.whole)
    }

    /// The slice of `token`, and the bucket's summary if that is a separate one. A change must update both.
    #[inline]
    pub(super) fn of_mut(&mut self, token: Token) -> (&mut Slice, Option<&mut Summary>) {
        if self.parts.is_empty() {
            return (&mut self.whole, None);
        }
        (&mut self.parts[Layout::of(self.parts.len()).index(token)], Some(&mut self.whole.summary))
    }

    /// Lets `change` update each slice.
    pub(super) fn change_all(
        &mut self,
        shared: &mut Shared<'_>,
        mut change: impl FnMut(&mut Slice, &mut Shared<'_>),
    ) {
        if self.parts.is_empty() {
            change(&mut self.whole, shared);
        }
        for slice in &mut self.parts {
            change(slice, shared);
        }
        self.sum_up(shared);
    }

    /// Adapts the bucket's summary and the number of slices after a pass has changed some.
    pub(super) fn sum_up(&mut self, shared: &Shared<'_>) {
        let Some(first) = self.parts.first() else { return };
        (self.whole.summary, self.whole.swept) = (Summary::default(), first.swept);
        for slice in &self.parts {
            self.whole.summary.add(slice.summary);
            self.whole.swept = self.whole.swept.min(slice.swept);
        }
        let wanted = (self.whole.summary.len as usize * SPARSE / shared.slicing.records()).max(1);
        // During a sweep, the counts may include the records of one slice and not those of its neighbour.
        if wanted < self.parts.len() && self.parts.iter().all(|slice| slice.swept == self.whole.swept) {
            self.join_to(wanted, shared);
        }
    }

    /// Whether a slice must be split before the bucket gets so many more records.
    #[inline]
    pub(super) fn is_full(&self, more: usize, shared: &Shared<'_>) -> bool {
        self.summary().len as usize + more
            > Layout::of(self.all().len()).records_max(shared.slicing.records())
    }

    /// Makes room for so many more records.
    pub(super) fn reserve(&mut self, more: usize, shared: &Shared<'_>) {
        while self.is_full(more, shared) {
            self.split_next(shared);
        }
        if self.parts.is_empty() {
            self.whole.table.reserve(more, shared.hasher());
        }
    }

    #[cold]
    pub(super) fn split_next(&mut self, shared: &Shared<'_>) {
        let mut parts = std::mem::take(&mut self.parts).into_vec();
        parts.reserve_exact(if parts.is_empty() { 2 } else { 1 });
        if parts.is_empty() {
            parts.push(Slice { table: std::mem::take(&mut self.whole.table), ..self.whole });
        }
        let (at, next) = (2 * Layout::of(parts.len()).split, Layout::of(parts.len() + 1));
        let [lower, upper] = std::mem::take(&mut parts[at]).split(|token| next.index(token) > at, shared);
        parts[at] = lower;
        parts.insert(at + 1, upper);
        self.parts = parts.into();
    }

    /// Undoes the last splits, until `wanted` slices are left.
    fn join_to(&mut self, wanted: usize, shared: &Shared<'_>) {
        let mut parts = std::mem::take(&mut self.parts).into_vec();
        while parts.len() > wanted {
            let at = 2 * Layout::of(parts.len() - 1).split;
            let upper = parts.remove(at + 1);
            parts[at].join(upper, shared);
        }
        if wanted == 1 {
            self.whole = parts.remove(0);
        }
        self.parts = parts.into();
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::PartitionId;

    use super::*;

    #[test]
    fn the_slices_cover_their_partition_in_order_and_each_token_is_in_its_own() {
        let first = PartitionId(4095).first_token().0;
        for slices in 1..70 {
            let layout = Layout::of(slices);
            assert_eq!((layout.offset(0), layout.offset(slices)), (0, 1 << OFFSET_BITS));
            for index in 0..slices {
                let ends = [layout.offset(index), layout.offset(index + 1) - 1];
                assert_eq!(ends.map(|offset| layout.index(Token(first + offset))), [index; 2], "of {slices}");
            }
        }
    }
}
