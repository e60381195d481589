//! The packed records of one keyspace, side by side in memory: a slab allocator.
//!
//! A general allocator rounds a record of 130 bytes up to 144 or 160, and its pointer and length take 16 more. Here a
//! record is rounded up to a multiple of 8, a small one not at all, and its [`Slot`] takes 6.
//!
//! Invariants:
//! - the slots of one size have no gaps: a removed record's place is taken by the last one, whose owner must then be
//!   given its new slot. So the memory of what was removed is free at once;
//! - values that can be evicted have a [`Pool`] of their own, so that eviction does not pass over the index;
//! - a slot is valid until its record is removed or moved.

mod large;
mod size_class;

pub(crate) use large::Large;
use size_class::SizeClass;

/// Up to this size, that of most cold records, each length has a size class.
const EXACT_BYTES_MAX: usize = 96;
/// Larger slots are multiples of this, bytes.
const STEP_BYTES: usize = 8;
/// Records up to this size share chunks; a larger one has an allocation of its own.
pub(crate) const SMALL_BYTES_MAX: usize = 2040;
/// The last page of a size class takes memory however little of it is used.
const PAGE_BYTES: usize = 4_096;

/// A record's address. Only six bytes, because there is one per record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    /// The highest bit is the pool.
    index: [u8; 4],
    /// Low bits: the length, or 0 for a separate allocation. High bits: [`Self::note`].
    len: [u8; 2],
}

/// Bits of a length up to [`SMALL_BYTES_MAX`].
const LEN_BITS: u32 = 11;

const POOL_BIT: u32 = 31;

/// The two parts of a slab.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pool {
    /// Records that can't become smaller.
    Index,
    /// Records whose values can be evicted.
    Cache,
}

impl Slot {
    fn new(pool: Pool, index: usize, len: usize) -> Slot {
        assert!(index < 1 << POOL_BIT, "{index} records of one size in one keyspace of a shard");
        let index = index as u32 | (pool as u32) << POOL_BIT;
        Slot { index: index.to_le_bytes(), len: (len as u16).to_le_bytes() }
    }

    /// The slot's index within its size class.
    pub fn index(self) -> usize {
        (u32::from_le_bytes(self.index) & !(1 << POOL_BIT)) as usize
    }

    pub fn pool(self) -> Pool {
        if u32::from_le_bytes(self.index) >> POOL_BIT == 0 { Pool::Index } else { Pool::Cache }
    }

    /// Whether its record has an allocation of its own.
    #[inline]
    pub fn is_large(self) -> bool {
        self.shared_len() == 0
    }

    fn shared_len(self) -> usize {
        usize::from(u16::from_le_bytes(self.len) & ((1 << LEN_BITS) - 1))
    }

    /// Five bits for the caller's use; initially 0.
    pub fn note(self) -> u8 {
        (u16::from_le_bytes(self.len) >> LEN_BITS) as u8
    }

    pub fn set_note(&mut self, note: u8) {
        debug_assert!(note < 32, "a note has five bits");
        self.len = (self.shared_len() as u16 | u16::from(note) << LEN_BITS).to_le_bytes();
    }

    /// Its size class; 0: it has an allocation of its own.
    #[inline]
    fn class(self) -> usize {
        class_of(self.shared_len())
    }
}

#[inline]
fn class_of(len: usize) -> usize {
    len.min(EXACT_BYTES_MAX) + len.saturating_sub(EXACT_BYTES_MAX).div_ceil(STEP_BYTES)
}

#[derive(Default)]
pub(crate) struct Slab([Classes; 2]);

/// The records of one pool.
#[derive(Default)]
struct Classes {
    /// The size classes, indexed by [`class_of`], up to the largest that was ever used.
    shared: Vec<SizeClass>,
    /// The number of those that have records.
    in_use: usize,
    large: Vec<Large>,
    /// The total size of the slots in use.
    bytes: usize,
}

impl Classes {
    /// Adds the size classes up to `last`.
    #[cold]
    fn extend_to(&mut self, last: usize) {
        let sizes = (0..EXACT_BYTES_MAX).chain((EXACT_BYTES_MAX..=SMALL_BYTES_MAX).step_by(STEP_BYTES));
        self.shared.reserve_exact(last + 1 - self.shared.len());
        self.shared.extend(sizes.take(last + 1).skip(self.shared.len()).map(SizeClass::new));
    }
}

/// A position in a pass over all records of [`Pool::Cache`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    class: usize,
    index: usize,
}

impl Slab {
    /// Keeps `len` bytes, from one to [`SMALL_BYTES_MAX`], which `write` fills.
    pub fn insert(&mut self, pool: Pool, len: usize, write: impl FnOnce(&mut [u8])) -> Slot {
        debug_assert!((1..=SMALL_BYTES_MAX).contains(&len), "a small record of {len} bytes");
        let classes = &mut self.0[pool as usize];
        if class_of(len) >= classes.shared.len() {
            classes.extend_to(class_of(len));
        }
        let class = &mut classes.shared[class_of(len)];
        classes.in_use += usize::from(class.len == 0);
        classes.bytes += class.slot_bytes;
        Slot::new(pool, class.push(|slot| write(&mut slot[..len])), len)
    }

    /// Keeps a record of more than [`SMALL_BYTES_MAX`].
    pub fn insert_large(&mut self, pool: Pool, bytes: Vec<u8>) -> Slot {
        let (classes, large) = (&mut self.0[pool as usize], Large::new(bytes));
        classes.bytes += large.memory_bytes();
        classes.large.push(large);
        Slot::new(pool, classes.large.len() - 1, 0)
    }

    /// The record at `slot`, if it has an allocation of its own.
    #[inline]
    pub fn large(&self, slot: Slot) -> Option<&Large> {
        slot.is_large().then(|| &self.0[slot.pool() as usize].large[slot.index()])
    }

    #[expect(clippy::inline_always, reason = "each lookup and write of a record calls it")]
    #[inline(always)]
    pub fn get(&self, slot: Slot) -> &[u8] {
        let classes = &self.0[slot.pool() as usize];
        match slot.class() {
            0 => &classes.large[slot.index()].bytes,
            class => &classes.shared[class].slot(slot.index())[..slot.shared_len()],
        }
    }

    /// The part of a record that may change: all of a small one, and the [first byte](Large::state) of a large one.
    #[inline]
    pub fn get_mut(&mut self, slot: Slot) -> &mut [u8] {
        let classes = &mut self.0[slot.pool() as usize];
        match slot.class() {
            0 => std::slice::from_mut(&mut classes.large[slot.index()].state),
            class => &mut classes.shared[class].slot_mut(slot.index())[..slot.shared_len()],
        }
    }

    /// Removes the record at `slot`. If another one was moved into its place, the caller must update its slot.
    pub fn remove(&mut self, slot: Slot) -> Option<Moved<'_>> {
        let (classes, to) = (&mut self.0[slot.pool() as usize], slot.index());
        let (from, bytes) = match slot.class() {
            0 => {
                classes.bytes -= classes.large.swap_remove(to).memory_bytes();
                (classes.large.len(), classes.large.get(to).map_or(&[][..], |record| &record.bytes))
            }
            class => {
                classes.in_use -= usize::from(classes.shared[class].len == 1);
                classes.bytes -= classes.shared[class].slot_bytes;
                classes.shared[class].swap_remove(to)
            }
        };
        let from = Slot { len: slot.len, ..Slot::new(slot.pool(), from, 0) };
        (from != slot).then_some(Moved { from, to: slot.index, bytes })
    }

    /// The memory of a pool's records.
    pub fn bytes(&self, pool: Pool) -> usize {
        self.0[pool as usize].bytes
    }

    /// About the memory that it takes beside its records.
    pub fn overhead_bytes(&self) -> usize {
        self.0.iter().map(|classes| size_of_val(&classes.shared[..]) + classes.in_use * PAGE_BYTES).sum()
    }

    /// The slot of the next record of [`Pool::Cache`], including its padding; `None` after the last.
    pub fn next_cached(&self, position: &mut Position) -> Option<Slot> {
        let Classes { shared, large, .. } = &self.0[Pool::Cache as usize];
        while position.index
            >= if position.class == 0 { large.len() } else { shared.get(position.class)?.len }
        {
            *position = Position { class: position.class + 1, index: 0 };
        }
        let Position { class, index } = *position;
        position.index += 1;
        Some(Slot::new(Pool::Cache, index, if class == 0 { 0 } else { shared[class].slot_bytes }))
    }

    /// The next records of [`Pool::Cache`] that have one size.
    pub fn upcoming(&self, Position { class, index }: Position) -> impl Iterator<Item = &[u8]> {
        self.records(Pool::Cache, class, index)
    }

    /// The records that further removals of `slot`'s size move, in this order.
    pub fn next_moved(&self, slot: Slot) -> impl Iterator<Item = &[u8]> {
        self.records(slot.pool(), slot.class(), 0).rev()
    }

    fn records(&self, pool: Pool, class: usize, from: usize) -> impl DoubleEndedIterator<Item = &[u8]> {
        let Classes { shared, large, .. } = &self.0[pool as usize];
        let len = if class == 0 { large.len() } else { shared[class].len };
        (from..len)
            .map(move |index| if class == 0 { &large[index].bytes[..] } else { shared[class].slot(index) })
    }
}

/// A record that was moved into the place of a removed one.
pub(crate) struct Moved<'a> {
    from: Slot,
    to: [u8; 4],
    /// The record, possibly followed by padding.
    pub bytes: &'a [u8],
}

impl Moved<'_> {
    /// The number of records of its size that are left.
    pub fn left(&self) -> usize {
        self.from.index()
    }

    /// Whether `slot` is the record's old address.
    pub fn was_at(&self, slot: Slot) -> bool {
        slot.index == self.from.index && slot.class() == self.from.class()
    }

    /// Updates `slot` to the record's new address.
    pub fn follow(&self, slot: &mut Slot) {
        slot.index = self.to;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn insert(slab: &mut Slab, bytes: &[u8]) -> Slot {
        if bytes.len() > SMALL_BYTES_MAX {
            return slab.insert_large(Pool::Cache, bytes.to_vec());
        }
        slab.insert(Pool::Cache, bytes.len(), |out| out.copy_from_slice(bytes))
    }

    #[test]
    fn a_slot_takes_six_bytes() {
        assert_eq!(size_of::<Slot>(), 6);
        let slot = Slot::new(Pool::Cache, i32::MAX as usize, SMALL_BYTES_MAX);
        assert_eq!((slot.index(), slot.shared_len()), (i32::MAX as usize, SMALL_BYTES_MAX));
        let mut noted = slot;
        noted.set_note(31);
        assert_eq!((noted.note(), noted.index(), noted.shared_len()), (31, slot.index(), SMALL_BYTES_MAX));
        noted.set_note(0);
        assert_eq!(noted, slot);
    }

    #[test]
    fn when_all_records_are_removed_no_chunk_is_left() {
        let mut slab = Slab::default();
        let slots: Vec<Slot> = (0..50_000).map(|_| insert(&mut slab, &[7; 100])).collect();
        assert_eq!(slab.0[1].shared[class_of(100)].chunks.len(), 3, "slots of 104 bytes, 20,164 in a chunk");
        for slot in slots.into_iter().rev() {
            assert!(slab.remove(slot).is_none(), "the last one leaves no gap");
        }
        assert!(slab.0[1].shared.iter().all(|class| class.chunks.is_empty()));
        assert_eq!(slab.bytes(Pool::Cache), 0);
    }

    #[test]
    fn a_class_that_shrinks_gives_back_the_end_of_its_chunk_and_keeps_its_records() {
        let mut slab = Slab::default();
        let slots: Vec<Slot> =
            (0..2_000u16).map(|i| insert(&mut slab, &i.to_le_bytes().repeat(500))).collect();
        slots[10..].iter().rev().for_each(|slot| assert!(slab.remove(*slot).is_none()));
        assert!(slab.0[1].shared[class_of(1_000)].touched < 50_000);
        assert_eq!(slab.get(slots[9]), [9, 0].repeat(500));
    }

    proptest! {
        /// Records of few sizes, so that they meet, at and around the limit between shared and own allocations.
        #[test]
        fn every_record_is_found_wherever_others_were_moved(
            steps in prop::collection::vec((any::<prop::sample::Index>(), any::<bool>(), 0usize..6, any::<u8>()), 1..400),
        ) {
            let mut slab = Slab::default();
            let mut held: Vec<(Slot, Vec<u8>)> = Vec::new();
            for (which, remove, size, fill) in steps {
                if remove && !held.is_empty() {
                    let (slot, _) = held.swap_remove(which.index(held.len()));
                    if let Some(moved) = slab.remove(slot) {
                        let mut owners = held.iter_mut().filter(|(slot, _)| moved.was_at(*slot));
                        let (slot, bytes) = owners.next().expect("its owner");
                        prop_assert!(moved.bytes.starts_with(bytes));
                        moved.follow(slot);
                        prop_assert_eq!(owners.count(), 0);
                    }
                } else {
                    let bytes = vec![fill; [95, 96, 97, 104, 2040, 2041][size]];
                    held.push((insert(&mut slab, &bytes), bytes));
                }
                for (slot, bytes) in &held {
                    prop_assert_eq!(slab.get(*slot), &bytes[..]);
                }
            }
        }
    }
}
