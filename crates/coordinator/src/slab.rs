//! Storage of requests in flight: a slab with reused slots, and the handles that identify them.
//!
//! Invariants:
//! - a handle is valid for one use of a slot: after [`Slab::remove`] it finds nothing, even when the slot is reused
//!   (the generation counts uses and repeats after 2^32 of them);
//! - in the steady state nothing is allocated: the slot freed last is reused first.

use quorate_types::prefetch;

/// How many kinds a handle has room for.
pub(crate) const KINDS: usize = 16;

/// The kind of task that a handle belongs to; four bits of the handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Write = 1,
    Read = 2,
    Explain = 3,
    Page = 4,
    Query = 5,
    Change = 6,
    ChangePhase = 7,
    Program = 8,
    Delegation = 9,
    Range = 10,
    Transaction = 11,
    DirectChange = 12,
    Commit = 13,
    Wait = 14,
}

/// `generation << 32 | kind << 28 | index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot(pub(crate) u64);

const INDEX_BITS: u32 = 28;
const INDEX_MASK: u64 = (1 << INDEX_BITS) - 1;

impl Slot {
    fn new(generation: u32, kind: Kind, index: usize) -> Slot {
        Slot((u64::from(generation) << 32) | ((kind as u64) << INDEX_BITS) | index as u64)
    }

    /// The kind of task; `None` for a number that is no handle.
    pub(crate) fn kind(self) -> Option<Kind> {
        match self.place().0 {
            1 => Some(Kind::Write),
            2 => Some(Kind::Read),
            3 => Some(Kind::Explain),
            4 => Some(Kind::Page),
            5 => Some(Kind::Query),
            6 => Some(Kind::Change),
            7 => Some(Kind::ChangePhase),
            8 => Some(Kind::Program),
            9 => Some(Kind::Delegation),
            10 => Some(Kind::Range),
            11 => Some(Kind::Transaction),
            12 => Some(Kind::DirectChange),
            13 => Some(Kind::Commit),
            14 => Some(Kind::Wait),
            _ => None,
        }
    }

    /// The number of its kind, and its index.
    pub(crate) fn place(self) -> (usize, usize) {
        ((self.0 >> INDEX_BITS) as usize % KINDS, self.index())
    }

    /// Whether it was handed out after `other`, which has the same place. The task of `other` has then ended.
    pub(crate) fn is_later_use_than(self, other: Slot) -> bool {
        self.generation().wrapping_sub(other.generation()).cast_signed() > 0
    }

    fn index(self) -> usize {
        (self.0 & INDEX_MASK) as usize
    }

    fn generation(self) -> u32 {
        (self.0 >> 32) as u32
    }
}

#[derive(Debug)]
struct Entry<T> {
    generation: u32,
    value: Option<T>,
}

/// Values of one [`Kind`], by [`Slot`].
#[derive(Debug)]
pub(crate) struct Slab<T> {
    kind: Kind,
    entries: Vec<Entry<T>>,
    free: Vec<u32>,
}

impl<T> Slab<T> {
    pub(crate) fn new(kind: Kind) -> Slab<T> {
        Slab { kind, entries: Vec::new(), free: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    /// Stores `value` in the slot that was freed last, or in a new one.
    #[inline]
    pub(crate) fn insert(&mut self, value: T) -> Slot {
        self.insert_with(|| value).0
    }

    /// [`Slab::insert`] for a large value, which the compiler can then build in its place.
    #[inline]
    pub(crate) fn insert_with(&mut self, make: impl FnOnce() -> T) -> (Slot, &mut T) {
        let index = self.free.pop().map_or_else(|| self.grow(), |index| index as usize);
        if let Some(&next) = self.free.last() {
            prefetch(&self.entries[next as usize]);
        }
        let entry = &mut self.entries[index];
        assert!(entry.value.is_none(), "a slot is handed out while it is in use");
        (Slot::new(entry.generation, self.kind, index), entry.value.get_or_insert_with(make))
    }

    /// Adds an empty entry, and returns its index.
    #[cold]
    fn grow(&mut self) -> usize {
        let index = self.entries.len();
        assert!(index as u64 <= INDEX_MASK, "{index} requests in flight: the limits did not hold");
        self.entries.push(Entry { generation: 0, value: None });
        index
    }

    /// Prefetches the value in `slot` into the CPU cache.
    #[inline]
    pub(crate) fn prefetch(&self, slot: Slot) {
        self.entries.get(slot.index()).into_iter().for_each(prefetch);
    }

    pub(crate) fn get_mut(&mut self, slot: Slot) -> Option<&mut T> {
        let mine = slot.place().0 == self.kind as usize;
        let entry = self
            .entries
            .get_mut(slot.index())
            .filter(|entry| mine && entry.generation == slot.generation())?;
        entry.value.as_mut()
    }

    /// [`Slab::get_mut`], read-only.
    pub(crate) fn get(&self, slot: Slot) -> Option<&T> {
        let mine = slot.place().0 == self.kind as usize;
        let entry =
            self.entries.get(slot.index()).filter(|entry| mine && entry.generation == slot.generation())?;
        entry.value.as_ref()
    }

    pub(crate) fn remove(&mut self, slot: Slot) -> Option<T> {
        self.vacate(slot)?.take()
    }

    /// [`Slab::remove`] without returning the value, which is dropped in place.
    pub(crate) fn end(&mut self, slot: Slot) {
        if let Some(value) = self.vacate(slot) {
            *value = None;
        }
    }

    /// Frees the slot; the value is still to be taken out.
    fn vacate(&mut self, slot: Slot) -> Option<&mut Option<T>> {
        self.get_mut(slot)?;
        self.free.push(slot.index() as u32);
        let entry = &mut self.entries[slot.index()];
        entry.generation = entry.generation.wrapping_add(1);
        Some(&mut entry.value)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().filter_map(|entry| entry.value.as_ref())
    }

    /// The slots in use for which `wanted` holds, in index order.
    pub(crate) fn slots_where(&mut self, wanted: impl Fn(&mut T) -> bool) -> Vec<Slot> {
        let entries = self.entries.iter_mut().enumerate();
        let slot = |index, entry: &mut Entry<T>| {
            wanted(entry.value.as_mut()?).then(|| Slot::new(entry.generation, self.kind, index))
        };
        entries.filter_map(|(index, entry)| slot(index, entry)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_slot_finds_nothing_once_its_place_is_used_again() {
        let mut slab = Slab::new(Kind::Write);
        let first = slab.insert("a");
        assert_eq!(slab.remove(first), Some("a"));
        let second = slab.insert("b");
        assert_eq!(first.index(), second.index());
        assert_eq!(slab.get_mut(first), None);
        assert_eq!((slab.get(first), slab.get(second)), (None, Some(&"b")));
        assert_eq!(slab.remove(first), None);
        assert_eq!(slab.get_mut(second), Some(&mut "b"));
    }

    #[test]
    fn a_slot_of_another_machine_finds_nothing() {
        let mut writes = Slab::new(Kind::Write);
        let mut reads = Slab::new(Kind::Read);
        let (write, read) = (writes.insert(1), reads.insert(2));
        assert_eq!((writes.get_mut(read), reads.get_mut(write)), (None, None));
        assert_eq!(Slot(u64::MAX).kind(), None);
    }

    #[test]
    fn freed_places_are_used_before_new_ones() {
        let mut slab = Slab::new(Kind::Page);
        let slots: Vec<_> = (0..4).map(|i| slab.insert(i)).collect();
        slab.remove(slots[1]);
        slab.remove(slots[3]);
        assert_eq!((slab.insert(7).index(), slab.insert(8).index(), slab.len()), (3, 1, 4));
        assert_eq!(slab.slots_where(|v| *v > 6).len(), 2);
    }
}
