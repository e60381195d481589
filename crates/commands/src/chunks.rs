//! A collection while commands run on it. They are written once, for both ways in which it may be stored.

mod flat;

use std::ops::Range;

use bytes::Bytes;
use quorate_types::collection::{Collection, Element, Kind};
use smallvec::SmallVec;

pub(crate) use self::flat::Flat;
use crate::elements::{self, Parts};
use crate::members::Members;
use crate::tree::{Direction, Large, Leaves, Purpose};

/// The elements of a hash, set, sorted set or list.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a key boxes it, and most collections are flat")]
pub enum Chunks {
    /// They are all in the value of the key.
    Flat(Flat),
    /// They are in pages. If one of those has not been read, results are incomplete and writes are skipped; see [`crate::tree`].
    Large(Box<Large>),
}

impl Chunks {
    /// The `len` elements in `value`, which is a valid collection of `kind`, or empty.
    pub(crate) fn new(kind: Kind, len: usize, value: Bytes, seed: u64) -> Chunks {
        Chunks::Flat(Flat::new(kind, len, value, seed))
    }

    /// Its kind, or `None` for a stream.
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self {
            Chunks::Flat(flat) => Some(flat.kind()),
            Chunks::Large(large) => large.kind,
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Chunks::Flat(flat) => flat.len(),
            Chunks::Large(large) => large.elements.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The elements in order.
    pub(crate) fn iter(&self) -> Elements<'_> {
        self.slice(0..self.len())
    }

    /// The elements at `positions`, which must exist.
    pub(crate) fn slice(&self, positions: Range<usize>) -> Elements<'_> {
        self.slice_for(positions, Purpose::Copy)
    }

    pub(crate) fn slice_for(&self, positions: Range<usize>, purpose: Purpose) -> Elements<'_> {
        match self {
            Chunks::Flat(flat) => {
                let (place, current) = flat.rest_of_chunk(positions.start);
                Elements::new(current, Source::Flat(flat, place), positions.len())
            }
            Chunks::Large(large) => Elements::new(
                Collection::empty(Kind::List),
                Source::Tree(large.elements.leaves_from(positions.start, purpose)),
                positions.len(),
            ),
        }
    }

    /// Notes that later requests will probably go through `positions` in `direction`, so that their pages are read ahead.
    pub(crate) fn note_backlog(&self, positions: Range<usize>, direction: Direction) {
        if let Chunks::Large(large) = self {
            large.elements.note_backlog(positions, direction);
        }
    }

    /// The element of a hash, set or sorted set with `member`.
    pub(crate) fn find(&self, member: &[u8]) -> Option<Element<'_>> {
        match self {
            Chunks::Flat(flat) => flat.find(member),
            Chunks::Large(large) => large.find(member),
        }
    }

    /// The element with `member`, and its position.
    pub(crate) fn rank(&self, member: &[u8]) -> Option<(usize, Element<'_>)> {
        match self {
            Chunks::Flat(flat) => flat.rank(member),
            Chunks::Large(large) => large.rank(member),
        }
    }

    /// The elements with one of the distinct `members`, and others that are near them, in any order.
    pub(crate) fn near<'m, Names: IntoIterator<Item = &'m [u8]>>(
        &self,
        members: Names,
    ) -> impl Iterator<Item = Element<'_>> + use<'_, Names> {
        match self {
            Chunks::Flat(flat) => Near::Flat(flat.near(members)),
            Chunks::Large(large) => Near::Large(
                members.into_iter().filter_map(|member| large.find(member)).collect::<Vec<_>>().into_iter(),
            ),
        }
    }

    /// The positions of the elements that are before `end` but not before `start`. Each test must hold up to some position only.
    pub(crate) fn between(
        &self,
        is_before_start: impl Fn(Element<'_>) -> bool,
        is_before_end: impl Fn(Element<'_>) -> bool,
    ) -> Range<usize> {
        match self {
            Chunks::Flat(flat) => flat.between(is_before_start, is_before_end),
            Chunks::Large(large) => large.between(is_before_start, is_before_end),
        }
    }

    /// Puts `elements` in the place of those at `positions`, which must exist. This always counts as a write.
    pub(crate) fn splice<'a>(
        &mut self,
        positions: Range<usize>,
        elements: impl IntoIterator<Item = Element<'a>>,
    ) {
        match self {
            Chunks::Flat(flat) => flat.splice(positions, elements),
            Chunks::Large(large) => large.splice(positions, &SmallVec::<[_; 2]>::from_iter(elements)),
        }
    }

    /// Adds the `sorted` elements that a set or sorted set does not have, and returns their number.
    pub(crate) fn merge(&mut self, sorted: &[Element<'_>]) -> usize {
        match self {
            Chunks::Flat(flat) => flat.merge(sorted),
            Chunks::Large(large) => large.merge(sorted),
        }
    }

    /// Writes the fields of a hash, and returns how many are new.
    pub(crate) fn set_fields(&mut self, fields: &Members<'_>) -> usize {
        match self {
            Chunks::Flat(flat) => flat.set_fields(fields),
            Chunks::Large(large) => large.set_fields(fields.elements()),
        }
    }

    /// Removes the elements with the members in `named`, and returns their number.
    pub(crate) fn remove_members(&mut self, named: &Members<'_>) -> usize {
        match self {
            Chunks::Flat(flat) => flat.remove_members(named),
            Chunks::Large(large) => named.names().filter(|member| large.remove(member)).count(),
        }
    }

    /// Removes the first `count` elements that match, or fewer, and returns their number. `matches` sees each once, in order.
    pub(crate) fn remove_where(&mut self, count: usize, matches: impl FnMut(Element<'_>) -> bool) -> usize {
        match self {
            Chunks::Flat(flat) => flat.remove_where(count, matches),
            Chunks::Large(large) => large.remove_where(count, matches),
        }
    }
}

enum Near<OfFlat, OfLarge> {
    Flat(OfFlat),
    Large(OfLarge),
}

impl<OfFlat: Iterator, OfLarge: Iterator<Item = OfFlat::Item>> Iterator for Near<OfFlat, OfLarge> {
    type Item = OfFlat::Item;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Near::Flat(elements) => elements.next(),
            Near::Large(elements) => elements.next(),
        }
    }

    /// A filter calls this, and then runs as one loop for each chunk.
    #[inline]
    fn find<Test: FnMut(&Self::Item) -> bool>(&mut self, test: Test) -> Option<Self::Item> {
        match self {
            Near::Flat(elements) => elements.find(test),
            Near::Large(elements) => elements.find(test),
        }
    }
}

/// Consecutive elements of [`Chunks`].
pub(crate) type Elements<'a> = elements::Elements<'a, Source<'a>>;

#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    /// With the place of the current chunk.
    Flat(&'a Flat, usize),
    Tree(Leaves<'a>),
}

impl<'a> Parts<'a> for Source<'a> {
    #[inline(never)]
    fn advance(self, wanted: usize) -> Option<(Collection<'a>, Source<'a>)> {
        match self {
            Source::Flat(flat, place) => Some((flat.chunk_at(place + 1)?, Source::Flat(flat, place + 1))),
            Source::Tree(leaves) => leaves.advance(wanted).map(|(leaf, leaves)| (leaf, Source::Tree(leaves))),
        }
    }

    fn is_complete(self) -> bool {
        matches!(self, Source::Flat(..))
    }
}
