//! Changes a [`Tree`]. Every change is a splice: it replaces the elements at some positions.
//!
//! A page keeps its id when it changes. It is split when it becomes too large and deleted when it becomes empty, but never merged
//! with a neighbour, so a removal reads only the pages on its path.

use std::ops::Range;

use bytes::Bytes;
use quorate_types::collection::{Builder, Collection, Element, Kind, header_bytes};
use smallvec::{SmallVec, smallvec};

use super::inner::{Child, ENTRY_BYTES, separator};
use super::{Inner, Node, PageId, Tree};
use crate::usage::{ACCESS_STEPS, RECORD_BYTES};

/// An inner root is split at this fraction of a page, because it is part of the head, which every change writes.
const ROOT_DIVISOR: usize = 4;

/// Where a splice is in its tree. A split at an end leaves full pages behind, since more elements usually follow there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Front,
    Middle,
    Back,
}

/// A splice within one page.
#[derive(Clone)]
struct Splice<'a> {
    positions: Range<usize>,
    new: &'a [Element<'a>],
    place: Place,
    /// Whether subtrees that lose all their elements are dropped unread.
    drops_subtrees: bool,
    is_root: bool,
}

/// A page that has no id yet.
struct Part {
    page: Bytes,
    len: usize,
    /// Its separator, unless it is the first part of its splice.
    separator: Vec<u8>,
}

/// What takes the place of one page.
type Parts = SmallVec<[Part; 1]>;
type Children = SmallVec<[Child<Vec<u8>>; 1]>;

impl Tree {
    /// Sets the value of `member` in a map, and returns whether it is new.
    pub(crate) fn set(&mut self, member: &[u8], value: &[u8]) -> bool {
        let Some((position, old)) = self.seek(Element::new(member)) else { return false };
        let is_new = old.is_none();
        self.splice(position..position + usize::from(!is_new), &[Element::field(member, value)]);
        is_new
    }

    /// Removes `member` from a map or set, and returns whether it was there.
    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        self.remove_element(Element::new(member))
    }

    /// Removes the elements at `positions`, which must exist. It reads only the pages at the two ends.
    pub(crate) fn remove_range(&mut self, positions: Range<usize>) {
        self.splice(positions, &[]);
    }

    /// Adds `new` to a sorted tree unless an equal element is there, and returns whether it did.
    pub(super) fn insert(&mut self, new: Element<'_>) -> bool {
        let Some((position, None)) = self.seek(new) else { return false };
        self.splice(position..position, &[new]);
        true
    }

    pub(super) fn remove_element(&mut self, old: Element<'_>) -> bool {
        let Some((position, Some(_))) = self.seek(old) else { return false };
        self.remove_range(position..position + 1);
        true
    }

    /// Puts `new` in the place of the elements at `positions`. A sorted tree that has elements takes one new element at most.
    pub(super) fn splice(&mut self, positions: Range<usize>, new: &[Element<'_>]) {
        let positions = positions.start.min(self.len)..positions.end.min(self.len);
        let place = match positions {
            Range { end, .. } if end == self.len => Place::Back,
            Range { start: 0, .. } => Place::Front,
            _ => Place::Middle,
        };
        self.splice_at(place, positions, new);
    }

    /// Inserts `new[0]` before the element at `position`, and replaces that by `new[1]`, which has the same member. `new[0]` must
    /// be above the [previous member](Tree::get_with_previous) in the same leaf, so that no separator lies between the two.
    pub(crate) fn insert_and_replace(&mut self, position: usize, new: &[Element<'_>; 2]) {
        // A split at the back could part the two, and each later call would then need two leaves.
        self.splice_at(Place::Middle, position..position + 1, new);
    }

    fn splice_at(&mut self, place: Place, positions: Range<usize>, new: &[Element<'_>]) {
        if positions.is_empty() && new.is_empty() || !self.run.count(|usage| usage.steps += ACCESS_STEPS) {
            return;
        }
        let splice = Splice { drops_subtrees: positions.len() > 1, positions, new, place, is_root: true };
        let (root, mut height) = (self.root.clone(), self.root().height());
        let Some(mut parts) = self.rewrite(&root, self.len, &splice) else { return };
        while parts.len() > 1 {
            height += 1;
            let children = self.store(parts, None, place);
            parts = self.inner_parts(height, &children.iter().map(borrowed).collect::<Vec<_>>(), &splice);
        }
        (self.root, self.len) = parts.pop().map(|root| (root.page, root.len)).unwrap_or_default();
        self.is_written = true;
        if new.is_empty() {
            self.collapse();
        }
    }

    /// Replaces a root that has one child by that child.
    fn collapse(&mut self) {
        while let Node::Inner(root) = self.root()
            && root.children() == 1
            && let Some((child, _)) = self.child(root, 0)
        {
            let id = root.id(0);
            self.root = child.clone();
            self.write_page(id, None);
        }
    }

    /// What becomes of `page`, which has `len` elements. `None` if a page below it is missing.
    fn rewrite(&mut self, page: &Bytes, len: usize, splice: &Splice<'_>) -> Option<Parts> {
        let leaf = match Node::parse(page, self.kind, len) {
            Some(Node::Inner(inner)) => return self.rewrite_inner(page, inner, len, splice),
            Some(Node::Leaf(leaf)) => leaf,
            None => Collection::empty(self.kind),
        };
        let (before, rest) = leaf.split_at(splice.positions.start);
        let added: usize = splice.new.iter().map(|new| size(self.kind, *new)).sum();
        let mut builder = Builder::with_capacity(self.kind, page.len() + added);
        builder.append(before);
        builder.extend(splice.new.iter().copied());
        builder.append(rest.split_at(splice.positions.len()).1);
        let len = builder.count();
        Some(match builder.finish() {
            None => Parts::new(),
            Some(page) if added == 0 || page.len() - header_bytes(len) <= self.run.conditions.page_bytes => {
                whole(page, len)
            }
            Some(page) => self.leaf_parts(Collection::parse_header(&page).ok()??, splice.place),
        })
    }

    fn rewrite_inner(
        &mut self,
        page: &Bytes,
        inner: Inner<'_>,
        len: usize,
        splice: &Splice<'_>,
    ) -> Option<Parts> {
        let (mut replaced, mut children, mut new) = (None::<Range<usize>>, Children::new(), splice.new);
        for (index, positions) in self.concerned(inner, splice) {
            replaced.get_or_insert(index..index).end = index + 1;
            let (old, new) = (inner.child(index), std::mem::take(&mut new));
            if splice.drops_subtrees && positions.len() == old.len && new.is_empty() {
                self.changes.dropped.push(inner.subtree(index));
                continue;
            }
            let old_page = self.child(inner, index)?.0.clone();
            let mut parts =
                self.rewrite(&old_page, old.len, &Splice { positions, new, is_root: false, ..*splice })?;
            parts.iter_mut().take(1).for_each(|first| first.separator = old.separator.to_vec());
            children.extend(self.store(parts, Some((old.id, &old_page)), splice.place));
        }
        let replaced = replaced?;
        if let ([only], 1) = (&children[..], replaced.len()) {
            let old_len = inner.len(replaced.start);
            let opened = (only.len != old_len).then(|| inner.with_open(replaced.start)).flatten();
            return Some(whole(opened.unwrap_or_else(|| page.clone()), len - old_len + only.len));
        }
        let kept = |indexes: Range<usize>| indexes.map(|index| inner.child(index));
        let all = kept(0..replaced.start)
            .chain(children.iter().map(borrowed))
            .chain(kept(replaced.end..inner.children()));
        Some(self.inner_parts(inner.height(), &all.collect::<Vec<_>>(), splice))
    }

    /// The children that `splice` changes, each with its own part of the positions.
    fn concerned(&self, inner: Inner<'_>, splice: &Splice<'_>) -> SmallVec<[(usize, Range<usize>); 1]> {
        if !splice.positions.is_empty() {
            return inner.overlapping(splice.positions.clone()).collect();
        }
        let (index, start) = inner.locate(splice.positions.start);
        let at = splice.positions.start - start;
        // Between two children, the separator decides where an element belongs.
        let is_below =
            |new: &Element<'_>| self.kind != Kind::List && new.order(&inner.bound(self.kind, index)).is_lt();
        if at == 0 && index > 0 && splice.new.first().is_some_and(is_below) {
            let end = inner.len(index - 1);
            return smallvec![(index - 1, end..end)];
        }
        smallvec![(index, at..at)]
    }

    /// Writes `parts` in the place of the page `old`, whose id one of them keeps.
    fn store(&mut self, parts: Parts, old: Option<(PageId, &Bytes)>, place: Place) -> Children {
        if let Some((id, _)) = old.filter(|_| parts.is_empty()) {
            self.write_page(id, None);
        }
        // After a push, the part at the far end is often the old page, which then need not be written.
        let heir = if place == Place::Front { parts.len().saturating_sub(1) } else { 0 };
        let store = |(index, Part { page, len, separator })| {
            let old = old.filter(|_| index == heir);
            let id = old.map_or_else(|| self.run.new_id(), |(id, _)| id);
            if old.is_none_or(|(_, old)| old.as_ptr() != page.as_ptr() && *old != page) {
                self.write_page(id, Some(page));
            }
            Child { id, len, separator }
        };
        parts.into_iter().enumerate().map(store).collect()
    }

    fn write_page(&mut self, id: PageId, page: Option<Bytes>) {
        let new = page.as_ref().map_or(0, Bytes::len);
        let old = self.changes.written.insert(id, page);
        self.run.count(|usage| {
            usage.other += if old.is_none() { RECORD_BYTES } else { 0 };
            usage.written_pages = usage.written_pages + new - old.flatten().map_or(0, |old| old.len());
        });
    }

    fn leaf_parts(&self, mut rest: Collection<'_>, place: Place) -> Parts {
        let sizes = rest.iter().map(|element| size(self.kind, element)).collect();
        let mut previous = None;
        let part = |len| {
            let (elements, first);
            (elements, rest) = rest.split_at(len);
            (first, previous) = (previous.zip(elements.iter().next()), elements.iter().last());
            let separator = first.map(|(left, right)| separator(self.kind, left, right)).unwrap_or_default();
            let mut builder = Builder::replacing(elements);
            builder.append(elements);
            Part { page: builder.finish().expect("a part has elements"), len, separator }
        };
        part_lengths(sizes, self.run.conditions.page_bytes, 1, place).into_iter().map(part).collect()
    }

    fn inner_parts(&self, height: u8, mut rest: &[Child<&[u8]>], splice: &Splice<'_>) -> Parts {
        let sizes: Vec<_> = rest.iter().map(|child| ENTRY_BYTES + child.separator.len()).collect();
        let (bytes, mut page_bytes, mut place) =
            (sizes.iter().sum::<usize>(), self.run.conditions.page_bytes, splice.place);
        if splice.is_root && (page_bytes / ROOT_DIVISOR..=page_bytes).contains(&bytes) {
            (page_bytes, place) = (bytes.saturating_sub(1), Place::Middle);
        }
        let part = |count| {
            let children = rest.split_off(..count).expect("the lengths add up");
            let open = if splice.place == Place::Front { 0 } else { count - 1 };
            let len = children.iter().map(|child| child.len).sum();
            Part {
                page: Inner::encode(height, children, open),
                len,
                separator: children[0].separator.to_vec(),
            }
        };
        part_lengths(sizes, page_bytes, 2, place).into_iter().map(part).collect()
    }
}

fn whole(page: Bytes, len: usize) -> Parts {
    smallvec![Part { page, len, separator: Vec::new() }]
}

fn borrowed(child: &Child<Vec<u8>>) -> Child<&[u8]> {
    Child { id: child.id, len: child.len, separator: &child.separator }
}

/// The bytes of `element` in a leaf of `kind`.
fn size(kind: Kind, element: Element<'_>) -> usize {
    let with_length = |bytes: &[u8]| bytes.len().max(1).ilog2() as usize / 7 + 1 + bytes.len();
    match kind {
        Kind::Hash => with_length(element.member) + with_length(element.value),
        Kind::SortedSet => size_of::<f64>() + with_length(element.member),
        Kind::Set | Kind::List => with_length(element.member),
    }
}

/// Divides items of these `sizes` into parts of about `page_bytes` and at least `items_min` items, and returns their lengths.
fn part_lengths(mut sizes: Vec<usize>, page_bytes: usize, items_min: usize, place: Place) -> Vec<usize> {
    let total: usize = sizes.iter().sum();
    let enough = if place == Place::Middle {
        total.div_ceil(total.div_ceil(page_bytes.max(1)).max(1))
    } else {
        page_bytes
    };
    if place == Place::Front {
        sizes.reverse();
    }
    let (mut lengths, mut start, mut bytes) = (Vec::new(), 0, 0);
    for (index, size) in sizes.iter().enumerate() {
        let is_full = bytes >= enough || bytes + size > page_bytes;
        if is_full && index - start >= items_min && sizes.len() - index >= items_min {
            lengths.push(index - start);
            (start, bytes) = (index, 0);
        }
        bytes += size;
    }
    lengths.extend((start < sizes.len()).then(|| sizes.len() - start));
    let is_complete = lengths.iter().sum::<usize>() == sizes.len() && !lengths.contains(&0);
    assert!(is_complete, "{} items are split into parts of {lengths:?}", sizes.len());
    if place == Place::Front {
        lengths.reverse();
    }
    lengths
}
