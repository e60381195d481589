//! The buckets of a keyspace, each of which takes memory only from its first change on.
//!
//! All unused buckets are represented by one empty bucket at position 0, so a lookup has no special case.
//!
//! Invariant: that bucket has no record and no seal, and is swept up to the keyspace's mark.

use std::ops::{Index, IndexMut, RangeInclusive};

use quorate_types::{Timestamp, Token, TruncationMark, prefetch};

use crate::bucket::Bucket;
use crate::held::Held;

/// About the smallest table of a bucket, and the bucket's entry in the store's list of those in use.
const ALLOCATED_BYTES: usize = 64;

/// The buckets by their numbers within the shard. A mutable reference to an unused one allocates it.
pub(crate) struct Buckets {
    len: usize,
    /// For each number, the position in the three lists that follow. It is empty until the first bucket is used.
    positions: Vec<u16>,
    allocated: Vec<Bucket>,
    latest: Vec<Latest>,
    /// The [`filter_bit`] of each key and of some former ones. Unlike the buckets, the filters stay in the processor's cache.
    filters: Vec<u8>,
    /// In a keyspace of votes, by position: the ballots of those that are embedded in the records. It may be shorter than the others.
    embedded: Vec<Option<RangeInclusive<Timestamp>>>,
    /// The numbers of those that were allocated since [`Buckets::take_new`].
    new: Vec<u16>,
}

/// What each write notes about its bucket. The fields are together so that it touches only one cache line.
#[derive(Clone, Copy, Default)]
pub(super) struct Latest {
    /// The newest stamp that the bucket ever had.
    pub stamp: Timestamp,
    /// No record of the bucket has changed after this checkpoint.
    pub checkpoint: u64,
}

impl Latest {
    #[inline]
    pub fn raise_to(&mut self, held: Held<'_>) {
        self.stamp = self.stamp.max(held.newest().timestamp);
        self.checkpoint = self.checkpoint.max(held.checkpoint);
    }
}

pub(super) fn filter_bit(token: Token) -> u8 {
    1 << (token.0 % 8)
}

impl Buckets {
    pub(super) fn new(len: usize) -> Buckets {
        let (allocated, latest) = (vec![Bucket::default()], vec![Latest::default()]);
        Buckets {
            len,
            positions: Vec::new(),
            allocated,
            latest,
            filters: vec![0],
            embedded: Vec::new(),
            new: Vec::new(),
        }
    }

    /// The number of buckets, used or not.
    pub fn len(&self) -> usize {
        self.len
    }

    /// All buckets, in the order of their numbers.
    pub fn iter(&self) -> impl Iterator<Item = &Bucket> {
        (0..self.len).map(|number| &self[number])
    }

    /// The buckets that were ever changed, in no order.
    pub fn allocated(&self) -> &[Bucket] {
        &self.allocated[1..]
    }

    pub fn is_allocated(&self, number: usize) -> bool {
        self.position(number) > 0
    }

    /// The numbers of the buckets that were allocated since the last call.
    pub fn take_new(&mut self) -> Vec<u16> {
        std::mem::take(&mut self.new)
    }

    /// The memory that they take however few records they have.
    pub fn bytes(&self) -> usize {
        size_of_val(&self.positions[..])
            + self.allocated.capacity() * (size_of::<Bucket>() + size_of::<Latest>() + size_of::<u8>())
            + self.allocated().len() * ALLOCATED_BYTES
            + size_of_val(&self.embedded[..])
    }

    /// The times of the ballots of a bucket's embedded votes; `None` if it has none. Votes outside of them are purged or dropped.
    #[inline]
    pub fn embedded(&self, number: usize) -> Option<RangeInclusive<Timestamp>> {
        let position = self.position(number);
        let (ballots, purged) = (self.embedded.get(position)?.as_ref()?, self.allocated[position].purged);
        (*ballots.end() > purged).then(|| *ballots.start().max(&Timestamp(purged.0 + 1))..=*ballots.end())
    }

    /// No embedded vote of any bucket is older; `None` if there is none. O(buckets).
    pub fn oldest_embedded(&self) -> Option<Timestamp> {
        (0..self.len).filter_map(|number| Some(*self.embedded(number)?.start())).min()
    }

    /// Extends [`Buckets::embedded`] to `ballot`.
    #[inline]
    pub fn add_embedded(&mut self, number: usize, ballot: Timestamp) {
        let (oldest, newest) = self.embedded(number).map_or((ballot, ballot), RangeInclusive::into_inner);
        let position = self.position_for_change(number);
        if position >= self.embedded.len() {
            self.embedded.resize(position + 1, None);
        }
        self.embedded[position] = Some(oldest.min(ballot)..=newest.max(ballot));
    }

    /// Makes all embedded votes of a bucket count as absent.
    pub(super) fn drop_embedded(&mut self, number: usize) {
        let position = self.position(number);
        if let Some(ballots) = self.embedded.get_mut(position) {
            *ballots = None;
        }
    }

    /// Makes the unused buckets count as swept up to `mark`.
    pub(super) fn sweep_unused(&mut self, mark: TruncationMark) {
        self.allocated[0] = Bucket::empty(Some(mark));
    }

    #[inline]
    pub(super) fn latest(&self, number: usize) -> Latest {
        self.latest[self.position(number)]
    }

    #[inline]
    pub(super) fn latest_mut(&mut self, number: usize) -> &mut Latest {
        let position = self.position_for_change(number);
        &mut self.latest[position]
    }

    #[inline]
    pub(super) fn filter(&self, number: usize) -> u8 {
        self.filters[self.position(number)]
    }

    #[inline]
    pub(super) fn filter_mut(&mut self, number: usize) -> &mut u8 {
        let position = self.position_for_change(number);
        &mut self.filters[position]
    }

    /// A bucket that will be written. Prefetches what the write changes besides.
    #[inline]
    pub(super) fn for_write(&self, number: usize) -> &Bucket {
        let position = self.position(number);
        prefetch(&self.latest[position]);
        prefetch(&self.filters[position]);
        &self.allocated[position]
    }

    /// Prefetches all that is read of a bucket of votes if the key has no separate one.
    #[inline]
    pub fn prefetch_embedded(&self, number: usize) {
        let position = self.position(number);
        prefetch(&self.allocated[position]);
        self.embedded.get(position).into_iter().for_each(prefetch);
    }

    #[inline]
    fn position(&self, number: usize) -> usize {
        self.positions.get(number).copied().unwrap_or(0).into()
    }

    #[inline]
    fn position_for_change(&mut self, number: usize) -> usize {
        match self.position(number) {
            0 => self.allocate(number),
            position => position,
        }
    }

    #[cold]
    fn allocate(&mut self, number: usize) -> usize {
        let position = self.allocated.len();
        if position == self.allocated.capacity() {
            // Doubling would make room for nearly twice as many buckets as there are.
            let more = position.div_ceil(2).min(self.len + 1 - position);
            self.allocated.reserve_exact(more);
            self.latest.reserve_exact(more);
            self.filters.reserve_exact(more);
        }
        self.allocated.push(Bucket::empty(self.allocated[0].slices.swept()));
        self.latest.push(Latest::default());
        self.filters.push(0);
        self.positions.resize(self.len, 0);
        self.positions[number] = position as u16;
        self.new.push(number as u16);
        position
    }
}

impl Index<usize> for Buckets {
    type Output = Bucket;

    #[inline]
    fn index(&self, number: usize) -> &Bucket {
        &self.allocated[self.position(number)]
    }
}

impl IndexMut<usize> for Buckets {
    #[inline]
    fn index_mut(&mut self, number: usize) -> &mut Bucket {
        let position = self.position_for_change(number);
        &mut self.allocated[position]
    }
}
