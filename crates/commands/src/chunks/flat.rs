//! A collection that is one value, while commands run on it: a sequence of chunks of encoded elements.
//!
//! The first commands see the value as one chunk, and each takes a few passes over it. Before each later command, large chunks
//! are split, so that a write copies only the chunks that it changes, and a read scans only those that it needs.
//!
//! A position is found by adding up the lengths of the chunks,
//! a score or a member of a set by binary search, and a field or a member of a sorted set through an [`Index`].
//!
//! Invariants:
//! - there is at least one chunk, and an empty chunk is the only one;
//! - no reply and no value depends on where the chunks end. Ranges of members whose scores differ are the exception, and
//!   Redis leaves these unspecified too.

mod index;
mod writes;

use std::ops::Range;

use bytes::Bytes;
use quorate_types::collection::{Builder, Collection, Element, Kind, header_bytes};
use smallvec::{SmallVec, smallvec};

use self::index::Index;
use crate::spec::Access;

/// A split visits the whole collection, which does not pay for fewer reads than this.
const READS_WITHOUT_SPLIT: u8 = 8;
/// A write without a split costs about as much as this many reads.
const READS_PER_WRITE: u8 = 3;
/// About what a chunk takes besides its elements: its slot, its header and its spare capacity.
const CHUNK_OVERHEAD_BYTES: usize = 224;

/// The position of a chunk in [`Flat::slots`], which stays the same while other chunks come and go.
type ChunkId = u32;
type ChunkIds = SmallVec<[ChunkId; 4]>;

#[derive(Clone, Debug, Default)]
struct Chunk {
    len: usize,
    /// A collection, a part of the elements of one, or nothing if there are no elements.
    value: Bytes,
    /// The bytes of `value` before its elements; 0 in a part.
    header_bytes: usize,
}

impl Chunk {
    /// The chunk with a whole collection of `len` elements.
    fn new(len: usize, value: Bytes) -> Chunk {
        Chunk { len, value, header_bytes: header_bytes(len) }
    }

    fn elements(&self, kind: Kind) -> Collection<'_> {
        Collection::from_encoded(kind, self.len, &self.value[self.header_bytes..])
    }

    fn element_bytes(&self) -> usize {
        self.value.len() - self.header_bytes
    }
}

/// The elements of a hash, set, sorted set or list.
#[derive(Clone, Debug)]
pub struct Flat {
    kind: Kind,
    len: usize,
    element_bytes: usize,
    slots: SmallVec<[Chunk; 1]>,
    /// The chunks in the order of their elements.
    order: ChunkIds,
    /// The slots without a chunk.
    unused: ChunkIds,
    /// The chunks that [`Flat::split_large`] must look at.
    large: ChunkIds,
    index: Index,
    /// The reads that [`Flat::prepare_for`] has let pass without a split, and their equivalent in writes.
    reads: u8,
    /// Whether it was written since [`Flat::take_is_written`].
    is_written: bool,
    /// Whether the value of its key lacks some of these writes.
    pub(crate) is_value_outdated: bool,
}

impl Flat {
    /// The `len` elements in `value`, which is a valid collection of `kind`, or empty.
    pub(crate) fn new(kind: Kind, len: usize, value: Bytes, seed: u64) -> Flat {
        let chunk = Chunk::new(len, value);
        Flat {
            kind,
            len,
            element_bytes: chunk.element_bytes(),
            slots: smallvec![chunk],
            order: smallvec![0],
            unused: SmallVec::new(),
            large: smallvec![0],
            index: Index::new(seed),
            reads: 0,
            is_written: false,
            is_value_outdated: false,
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Whether it has several chunks.
    pub(crate) fn is_split(&self) -> bool {
        self.order.len() > 1
    }

    /// The size of the result of [`Flat::encode`].
    pub(crate) fn value_bytes(&self) -> usize {
        header_bytes(self.len) + self.element_bytes
    }

    /// An estimate of its memory, without what it shares with the value of its key.
    pub(crate) fn memory_bytes(&self) -> usize {
        let copied = if self.slots.len() > 1 { self.element_bytes } else { 0 };
        copied + self.slots.len() * CHUNK_OVERHEAD_BYTES + self.index.memory_bytes()
    }

    /// Splits large chunks before a command, unless it is one of the first.
    pub(crate) fn prepare_for(&mut self, access: Access) {
        if self.reads < READS_WITHOUT_SPLIT {
            self.reads += if access == Access::Write { READS_PER_WRITE } else { 1 };
        } else {
            self.split_large();
        }
    }

    /// The collection as one value, or `None` if it is empty.
    pub(crate) fn encode(&self) -> Option<Bytes> {
        let first = &self.slots[self.order[0] as usize];
        if !self.is_split() && first.header_bytes > 0 {
            return Some(first.value.clone());
        }
        let mut whole = Builder::with_capacity(self.kind, self.element_bytes);
        for id in &self.order {
            whole.append(self.chunk(*id));
        }
        whole.finish()
    }

    /// The place of the chunk with the element at `position`, and its elements from that one on.
    pub(super) fn rest_of_chunk(&self, position: usize) -> (usize, Collection<'_>) {
        let (place, skipped) = self.locate(position);
        (place, self.chunk(self.order[place]).split_at(skipped).1)
    }

    pub(super) fn chunk_at(&self, place: usize) -> Option<Collection<'_>> {
        self.order.get(place).map(|id| self.chunk(*id))
    }

    pub(crate) fn find(&self, member: &[u8]) -> Option<Element<'_>> {
        let find_in = |id: &ChunkId| self.chunk(*id).iter().find(|element| element.has_member(member));
        self.holders([member]).iter().find_map(find_in)
    }

    /// The element with `member`, and its position.
    pub(crate) fn rank(&self, member: &[u8]) -> Option<(usize, Element<'_>)> {
        self.holders([member]).into_iter().find_map(|id| {
            let mut elements = self.chunk(id).iter().enumerate();
            let (offset, element) = elements.find(|(_, element)| element.has_member(member))?;
            Some((self.start_of(self.place_of(id)) + offset, element))
        })
    }

    /// The elements with one of `members`, and others that are near them, in any order.
    pub(crate) fn near<'m, Names: IntoIterator<Item = &'m [u8]>>(
        &self,
        members: Names,
    ) -> impl Iterator<Item = Element<'_>> + use<'_, Names> {
        self.holders(members).into_iter().flat_map(|id| self.chunk(id).iter())
    }

    /// The positions of the elements that are before `end` but not before `start`. Each test must hold up to some position only.
    pub(crate) fn between(
        &self,
        is_before_start: impl Fn(Element<'_>) -> bool,
        is_before_end: impl Fn(Element<'_>) -> bool,
    ) -> Range<usize> {
        let first = self.search(&is_before_start);
        let last = self.search(&is_before_end).max(first);
        let mut rest = self.chunk(self.order[first]);
        let start = self.start_of(first) + rest.take_while(is_before_start).len();
        if last == first {
            return start..start + rest.take_while(is_before_end).len();
        }
        start..self.start_of(last) + self.chunk(self.order[last]).take_while(is_before_end).len()
    }

    fn chunk(&self, id: ChunkId) -> Collection<'_> {
        self.slots[id as usize].elements(self.kind)
    }

    /// The place in [`Flat::order`] of the last chunk whose first element `is_before` something, or else of the first chunk.
    fn search(&self, is_before: impl Fn(Element<'_>) -> bool) -> usize {
        self.order[1..].partition_point(|id| self.chunk(*id).pop_front().is_some_and(&is_before))
    }

    /// The chunks that may have one of `members`, each once.
    fn holders<'m>(&self, members: impl IntoIterator<Item = &'m [u8]>) -> ChunkIds {
        let mut ids = ChunkIds::new();
        if self.is_split() && self.kind == Kind::Set {
            let holder = |member: &[u8]| self.order[self.search(|first| first.member <= member)];
            ids.extend(members.into_iter().map(holder));
        } else if self.is_split() && self.index.prepare(self.order.iter().map(|id| (*id, self.chunk(*id)))) {
            ids.extend(members.into_iter().flat_map(|member| self.index.chunks_of(member)));
        } else {
            return ChunkIds::from_slice(&self.order);
        }
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// The place of a chunk in [`Flat::order`].
    fn place_of(&self, id: ChunkId) -> usize {
        if self.order.last() == Some(&id) {
            return self.order.len() - 1;
        }
        self.order.iter().position(|other| *other == id).expect("the chunk is in use")
    }

    /// The position of the first element of the chunk at `place`.
    fn start_of(&self, place: usize) -> usize {
        let total = |ids: &[ChunkId]| ids.iter().map(|id| self.slots[*id as usize].len).sum::<usize>();
        let (before, rest) = self.order.split_at(place);
        if before.len() <= rest.len() { total(before) } else { self.len - total(rest) }
    }

    /// The place of the chunk with the element at `position`, and the position within it. The end belongs to the last chunk.
    fn locate(&self, position: usize) -> (usize, usize) {
        let len_at = |place: usize| self.slots[self.order[place] as usize].len;
        let last = self.order.len() - 1;
        // Walking from the nearer end makes pushes and pops take constant time.
        let (mut place, mut start) =
            if position < self.len / 2 { (0, 0) } else { (last, self.len - len_at(last)) };
        while start > position {
            place -= 1;
            start -= len_at(place);
        }
        while place < last && start + len_at(place) <= position {
            start += len_at(place);
            place += 1;
        }
        (place, position - start)
    }
}

#[cfg(test)]
mod tests;
