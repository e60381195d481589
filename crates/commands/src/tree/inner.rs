//! The ids of pages, and the encoding of inner pages.
//!
//! ```text
//! height u8 | children u32 | for each: id (12 bytes), elements u64, end of its separator u32 | separators
//! ```
//!
//! One child is *open*: its number of elements is stored as 0, and follows from that of the page. A series of pushes or pops
//! changes the same child again and again, and so rewrites only the leaf and the head, however high the tree is.

use std::ops::Range;

use bytes::{BufMut, Bytes};
use quorate_types::Timestamp;
use quorate_types::collection::{Element, Kind};
use quorate_types::limits::RESERVED_KEY_PREFIX;

const ID_BYTES: usize = 12;
const HEADER_BYTES: usize = 5;
/// What a child takes besides its separator.
pub(super) const ENTRY_BYTES: usize = ID_BYTES + 8 + 4;
/// A page is split into parts of at least two children, so no tree gets this high. The bound limits recursion.
const HEIGHT_MAX: u8 = 64;
/// The byte after the prefix in the key of a page.
const PAGE_TAG: u8 = b'p';

/// The timestamp of the run that has created a page, and a number that is unique for that timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageId {
    pub(crate) timestamp: Timestamp,
    pub(crate) number: u32,
}

impl PageId {
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<PageId> {
        let (timestamp, number) = bytes.split_first_chunk()?;
        let timestamp = Timestamp(u64::from_be_bytes(*timestamp));
        Some(PageId { timestamp, number: u32::from_be_bytes(number.try_into().ok()?) })
    }

    pub(crate) fn to_bytes(self) -> [u8; ID_BYTES] {
        let mut bytes = [0; ID_BYTES];
        bytes[..8].copy_from_slice(&self.timestamp.0.to_be_bytes());
        bytes[8..].copy_from_slice(&self.number.to_be_bytes());
        bytes
    }

    /// The page whose record has `key`, if it is the key of a page.
    pub(crate) fn from_key(key: &[u8]) -> Option<PageId> {
        PageId::from_bytes(key.strip_prefix(&RESERVED_KEY_PREFIX)?.strip_prefix(&[PAGE_TAG])?)
    }

    /// The key of its record.
    pub(crate) fn key(self) -> [u8; RESERVED_KEY_PREFIX.len() + 1 + ID_BYTES] {
        let mut key = [PAGE_TAG; _];
        key[..RESERVED_KEY_PREFIX.len()].copy_from_slice(&RESERVED_KEY_PREFIX);
        key[RESERVED_KEY_PREFIX.len() + 1..].copy_from_slice(&self.to_bytes());
        key
    }
}

/// A page with all pages below it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Subtree {
    /// Its distance from the leaves. A leaf can be deleted without being read.
    pub(crate) height: u8,
    pub(crate) id: PageId,
}

/// The keys of the children of `page`, which may be a root. A leaf or an invalid page has none.
pub fn pages_below(page: &[u8]) -> impl Iterator<Item = Bytes> {
    Inner::subtrees(page).map(|child| Bytes::copy_from_slice(&child.id.key()))
}

/// A child of an inner page that is being written.
#[derive(Clone, Debug)]
pub(super) struct Child<Separator> {
    pub(super) id: PageId,
    pub(super) len: usize,
    /// No element of this child is smaller, and all elements of earlier children are. Lists have none.
    pub(super) separator: Separator,
}

/// A view of an inner page. Reading it never panics, whatever its bytes are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inner<'a> {
    bytes: &'a [u8],
    entries: &'a [[u8; ENTRY_BYTES]],
    separators: &'a [u8],
    /// The index of the open child, and its number of elements.
    open: (usize, usize),
}

impl<'a> Inner<'a> {
    /// The page in `bytes`, if it can have `len` elements below it.
    pub(super) fn parse(bytes: &'a [u8], len: usize) -> Option<Inner<'a>> {
        let (&[1..=HEIGHT_MAX, ref children @ ..], rest) = bytes.split_first_chunk::<HEADER_BYTES>()? else {
            return None;
        };
        let entry_bytes = (u32::from_le_bytes(*children) as usize).checked_mul(ENTRY_BYTES)?;
        let (entries, separators) = rest.split_at_checked(entry_bytes)?;
        let (entries, mut left, mut open) = (entries.as_chunks().0, len, None);
        for (index, entry) in entries.iter().enumerate() {
            left = left.checked_sub(stored_len(entry))?;
            if stored_len(entry) == 0 && open.replace(index).is_some() {
                return None;
            }
        }
        let is_valid = left > 0 && separator_end(entries.last()?) == separators.len();
        is_valid.then_some(Inner { bytes, entries, separators, open: (open?, left) })
    }

    /// The children of the page in `bytes`, whose number of elements is unknown. A leaf or an invalid page has none.
    pub(crate) fn subtrees(bytes: &[u8]) -> impl Iterator<Item = Subtree> {
        let inner = Inner::parse(bytes, usize::MAX);
        inner.into_iter().flat_map(|inner| (0..inner.children()).map(move |index| inner.subtree(index)))
    }

    /// The page with these `children`, of which there is at least one. The separator of the first is left out.
    pub(super) fn encode(height: u8, children: &[Child<&[u8]>], open: usize) -> Bytes {
        let separators = || children[1..].iter().map(|child| child.separator);
        let separator_bytes: usize = separators().map(<[u8]>::len).sum();
        let mut page = Vec::with_capacity(HEADER_BYTES + children.len() * ENTRY_BYTES + separator_bytes);
        page.put_u8(height);
        page.put_u32_le(children.len() as u32);
        let mut end = 0;
        for (index, child) in children.iter().enumerate() {
            end += if index == 0 { 0 } else { child.separator.len() };
            page.extend_from_slice(&child.id.to_bytes());
            page.extend_from_slice(&(if index == open { 0 } else { child.len as u64 }).to_le_bytes());
            page.extend_from_slice(&(end as u32).to_le_bytes());
        }
        separators().for_each(|separator| page.extend_from_slice(separator));
        page.into()
    }

    /// This page with the child at `index` open, or `None` if it is open already.
    pub(super) fn with_open(self, index: usize) -> Option<Bytes> {
        let mut page = (index != self.open.0).then(|| self.bytes.to_vec())?;
        for (index, len) in [self.open, (index, 0)] {
            let at = HEADER_BYTES + index * ENTRY_BYTES + ID_BYTES;
            page[at..at + 8].copy_from_slice(&(len as u64).to_le_bytes());
        }
        Some(page.into())
    }

    pub(super) fn height(self) -> u8 {
        self.bytes[0]
    }

    pub(super) fn children(self) -> usize {
        self.entries.len()
    }

    pub(super) fn bytes_per_child(self) -> usize {
        self.bytes.len() / self.children()
    }

    pub(super) fn id(self, index: usize) -> PageId {
        PageId::from_bytes(&self.entries[index][..ID_BYTES]).expect("it has the size of an id")
    }

    pub(super) fn subtree(self, index: usize) -> Subtree {
        Subtree { height: self.height() - 1, id: self.id(index) }
    }

    /// The number of elements below the child at `index`.
    #[inline]
    pub(super) fn len(&self, index: usize) -> usize {
        if index == self.open.0 { self.open.1 } else { stored_len(&self.entries[index]) }
    }

    pub(super) fn child(self, index: usize) -> Child<&'a [u8]> {
        Child { id: self.id(index), len: self.len(index), separator: self.separator(index) }
    }

    fn separator(self, index: usize) -> &'a [u8] {
        let start = index.checked_sub(1).map_or(0, |previous| separator_end(&self.entries[previous]));
        self.separators.get(start..separator_end(&self.entries[index])).unwrap_or_default()
    }

    /// The separator of the child at `index`, in the form in which it is compared with elements of `kind`.
    pub(super) fn bound(self, kind: Kind, index: usize) -> Element<'a> {
        match self.separator(index).split_first_chunk() {
            Some((score, member)) if kind == Kind::SortedSet => {
                Element::scored(member, f64::from_le_bytes(*score))
            }
            _ => Element::new(self.separator(index)),
        }
    }

    /// The last child whose bound `is_before` something, or else the first, and the number of elements before it.
    pub(super) fn search(self, kind: Kind, is_before: impl Fn(Element<'_>) -> bool) -> (usize, usize) {
        let (mut found, mut end) = (0, self.children());
        while found + 1 < end {
            let middle = found.midpoint(end);
            if is_before(self.bound(kind, middle)) { found = middle } else { end = middle }
        }
        (found, (0..found).map(|index| self.len(index)).sum())
    }

    /// The child with the element at `position`, and the number of elements before it. The end belongs to the last child.
    pub(super) fn locate(self, position: usize) -> (usize, usize) {
        let (mut index, mut start) = (0, 0);
        while index + 1 < self.children() && start + self.len(index) <= position {
            (index, start) = (index + 1, start + self.len(index));
        }
        (index, start)
    }

    /// The children that have some of `positions`, each with those positions counted from its own start.
    pub(super) fn overlapping(self, positions: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
        let (first, mut start) = self.locate(positions.start);
        (first..self.children()).map_while(move |index| {
            let end = positions.end.saturating_sub(start).min(self.len(index));
            let within = positions.start.saturating_sub(start)..end;
            start += self.len(index);
            (!within.is_empty()).then_some((index, within))
        })
    }
}

/// The shortest separator that is above `left` and not above `right`, which are neighbours in a tree of `kind`.
pub(super) fn separator(kind: Kind, left: Element<'_>, right: Element<'_>) -> Vec<u8> {
    let common = left.member.iter().zip(right.member).take_while(|(left, right)| left == right).count();
    let prefix = right.member.get(..=common).unwrap_or(right.member);
    match kind {
        Kind::List => Vec::new(),
        Kind::SortedSet if left.score < right.score => right.score.to_le_bytes().into(),
        Kind::SortedSet => [&right.score.to_le_bytes(), prefix].concat(),
        Kind::Hash | Kind::Set => prefix.into(),
    }
}

#[inline]
fn stored_len(entry: &[u8; ENTRY_BYTES]) -> usize {
    u64::from_le_bytes(*entry[ID_BYTES..].first_chunk().expect("an entry has a length")) as usize
}

fn separator_end(entry: &[u8; ENTRY_BYTES]) -> usize {
    u32::from_le_bytes(*entry.last_chunk().expect("an entry has an end")) as usize
}
