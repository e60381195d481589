//! Changes [`Flat`]. Each operation copies the chunks that it concerns, once.

use std::ops::Range;

use bytes::Bytes;
use quorate_types::collection::{Builder, Collection, Element};
use smallvec::SmallVec;

use super::{Chunk, ChunkId, ChunkIds, Flat, Index};
use crate::members::Members;

/// The size of the chunks that a split makes. A chunk is split when it has twice this size.
const CHUNK_BYTES: usize = 384;
/// What an element counts in a split besides its strings. It bounds the number of small elements in a chunk.
const ELEMENT_BYTES: usize = 8;

/// The next version of a chunk, which is written from front to back.
struct Rewrite<'a> {
    id: ChunkId,
    builder: Builder,
    index: &'a mut Index,
    is_changed: bool,
}

impl Rewrite<'_> {
    fn keep(&mut self, old: Collection<'_>) {
        self.builder.append(old);
    }

    fn add(&mut self, new: Element<'_>) {
        self.index.add(new.member, self.id);
        self.replace(new);
    }

    /// Writes `new` in the place of the element with its member.
    fn replace(&mut self, new: Element<'_>) {
        self.builder.push(new);
        self.is_changed = true;
    }

    fn remove(&mut self, old: Collection<'_>) {
        self.index.relocate(old, self.id, None);
        self.is_changed |= !old.is_empty();
    }
}

impl Flat {
    /// Whether an operation has written since the last call.
    pub(crate) fn take_is_written(&mut self) -> bool {
        std::mem::take(&mut self.is_written)
    }

    /// Puts `elements` in the place of those at `positions`, which must exist. This always counts as a write.
    pub(crate) fn splice<'a>(
        &mut self,
        positions: Range<usize>,
        elements: impl IntoIterator<Item = Element<'a>>,
    ) {
        let ((first, mut skipped), unused) = (self.locate(positions.start), self.unused.len());
        let (mut left, mut elements) = (positions.len(), Some(elements));
        for place in first.. {
            self.rewrite(self.order[place], |old, new| {
                let (before, rest) = old.split_at(std::mem::take(&mut skipped));
                let (removed, after) = rest.split_at(left);
                left -= removed.len();
                new.keep(before);
                new.remove(removed);
                elements.take().into_iter().flatten().for_each(|element| new.add(element));
                new.keep(after);
            });
            if left == 0 {
                break;
            }
        }
        self.drop_emptied(unused);
        self.is_written = true;
    }

    /// Adds the `sorted` elements that a set or sorted set does not have, and returns their number.
    pub(crate) fn merge(&mut self, mut sorted: &[Element<'_>]) -> usize {
        let len = self.len;
        while let Some(last) = sorted.last() {
            let place = self.search(|first| first.order(last).is_le());
            let first = self.chunk(self.order[place]).pop_front().filter(|_| place > 0);
            let earlier = first.map_or(0, |first| sorted.partition_point(|next| next.order(&first).is_lt()));
            self.rewrite(self.order[place], |mut rest, new| {
                for next in &sorted[earlier..] {
                    new.keep(rest.take_while(|element| element.order(next).is_lt()));
                    if rest.iter().next().is_none_or(|element| element.member != next.member) {
                        new.add(*next);
                    }
                }
                new.keep(rest);
            });
            sorted = &sorted[..earlier];
        }
        self.len - len
    }

    /// Writes the fields of a hash in their places, or else at the end. Returns how many are new.
    pub(crate) fn set_fields(&mut self, fields: &Members<'_>) -> usize {
        let (len, last) = (self.len, self.order[self.order.len() - 1]);
        let mut unwritten: SmallVec<[_; 4]> = fields.elements().iter().map(Some).collect();
        let mut left = unwritten.len();
        for id in self.holders(fields.names()).into_iter().filter(|id| *id != last).chain([last]) {
            if left == 0 {
                break;
            }
            self.rewrite(id, |mut rest, new| {
                while left > 0 {
                    new.keep(rest.take_while(|field| !fields.contains(field.member)));
                    let Some(old) = rest.pop_front() else { break };
                    let given = fields.position(old.member).and_then(|at| unwritten[at].take());
                    left -= usize::from(given.is_some());
                    new.replace(*given.unwrap_or(&old));
                }
                new.keep(rest);
                if id == last {
                    unwritten.iter().flatten().for_each(|field| new.add(**field));
                }
            });
        }
        self.len - len
    }

    /// Removes the elements with the members in `named`, and returns their number.
    pub(crate) fn remove_members(&mut self, named: &Members<'_>) -> usize {
        let ids = self.holders(named.names());
        self.remove_from(&ids, named.elements().len(), |element| named.contains(element.member))
    }

    /// Removes the first `count` elements that match, or fewer, and returns their number. `matches` sees each once, in order.
    pub(crate) fn remove_where(&mut self, count: usize, matches: impl FnMut(Element<'_>) -> bool) -> usize {
        self.remove_from(&ChunkIds::from_slice(&self.order), count, matches)
    }

    fn remove_from(
        &mut self,
        ids: &[ChunkId],
        count: usize,
        mut matches: impl FnMut(Element<'_>) -> bool,
    ) -> usize {
        let (mut removed, unused) = (0, self.unused.len());
        for id in ids {
            if removed == count {
                break;
            }
            self.rewrite(*id, |mut rest, new| {
                while removed < count && !rest.is_empty() {
                    new.keep(rest.take_while(|element| !matches(element)));
                    let (found, after) = rest.split_at(1);
                    new.remove(found);
                    (removed, rest) = (removed + found.len(), after);
                }
                new.keep(rest);
            });
        }
        self.drop_emptied(unused);
        removed
    }

    /// Splits the chunks that have become large. It pays only if more commands follow.
    pub(crate) fn split_large(&mut self) {
        while let Some(id) = self.large.pop() {
            let chunk = &self.slots[id as usize];
            if chunk.len < 2 || chunk.value.len() < 2 * CHUNK_BYTES {
                continue;
            }
            let (place, chunk) = (self.place_of(id), std::mem::take(&mut self.slots[id as usize]));
            let mut rest = chunk.elements(self.kind);
            // Parts may share the value of the key, which is kept anyway. Sharing a later chunk would keep memory that is not counted.
            let is_value = self.slots.len() == 1;
            let chunk_of = |part: Collection<'_>| {
                let bytes = part.encoded();
                let value =
                    if is_value { chunk.value.slice_ref(bytes) } else { Bytes::copy_from_slice(bytes) };
                Chunk { len: part.len(), value, header_bytes: 0 }
            };
            self.slots[id as usize] = chunk_of(take_chunk(&mut rest));
            let mut ids = ChunkIds::new();
            while !rest.is_empty() {
                let part = take_chunk(&mut rest);
                let new = self.unused.pop().unwrap_or_else(|| {
                    self.slots.push(Chunk::default());
                    self.slots.len() as ChunkId - 1
                });
                self.slots[new as usize] = chunk_of(part);
                self.index.relocate(part, id, Some(new));
                ids.push(new);
            }
            self.order.insert_from_slice(place + 1, &ids);
        }
    }

    /// Replaces a chunk by what `write` makes of its elements. If none are left, [`Flat::drop_emptied`] must follow.
    fn rewrite(&mut self, id: ChunkId, write: impl FnOnce(Collection<'_>, &mut Rewrite<'_>)) {
        let chunk = &mut self.slots[id as usize];
        let old = chunk.elements(self.kind);
        let mut new =
            Rewrite { id, builder: Builder::replacing(old), index: &mut self.index, is_changed: false };
        write(old, &mut new);
        if !new.is_changed {
            return;
        }
        let new = Chunk::new(new.builder.count(), new.builder.finish().unwrap_or_default());
        self.len = self.len - chunk.len + new.len;
        self.element_bytes = self.element_bytes - chunk.element_bytes() + new.element_bytes();
        if new.len == 0 {
            self.unused.push(id);
        } else if new.value.len() >= 2 * CHUNK_BYTES {
            self.large.push(id);
        }
        (*chunk, self.is_written) = (new, true);
    }

    /// Takes the chunks out of the order that have become empty since there were `unused` free slots.
    fn drop_emptied(&mut self, unused: usize) {
        if self.len == 0 {
            self.unused.retain(|id| *id != self.order[0]);
            return self.order.truncate(1);
        }
        match self.unused[unused..] {
            [] => {}
            [id] => drop(self.order.remove(self.place_of(id))),
            _ => self.order.retain(|id| self.slots[*id as usize].len > 0),
        }
    }
}

/// Takes elements for one chunk from the front of `rest`, and at least one.
fn take_chunk<'a>(rest: &mut Collection<'a>) -> Collection<'a> {
    let mut bytes = 0;
    let part = rest.take_while(|element| {
        let is_first = bytes == 0;
        bytes += ELEMENT_BYTES + element.member.len() + element.value.len();
        is_first || bytes <= CHUNK_BYTES
    });
    // A plain read has not validated the elements. If the next one is invalid, all that are left become the last chunk.
    if part.is_empty() { std::mem::replace(rest, Collection::empty(part.kind())) } else { part }
}
