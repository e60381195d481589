//! Finds the many members that one command names, in constant time for each.
//!
//! A command can have a million arguments, far more than a collection has elements. So no table here grows with the
//! arguments: it is bounded by the collection, or by the largest value that could be written.

use hashbrown::HashTable;
use quorate_types::collection::Element;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Chunks;
use crate::state::KeyState;

/// Up to this many members, comparing with each is cheaper than hashing.
const COMPARED_MAX: usize = 8;

/// Elements with distinct members, in the order in which those were first added.
pub(super) struct Members<'a> {
    elements: SmallVec<[Element<'a>; 2]>,
    /// The positions in `elements`, once there are more than [`COMPARED_MAX`].
    positions: HashTable<usize>,
    /// Differs between commands, so that a client can't prepare collisions. No result depends on it.
    seed: u64,
    /// A lower bound of the size of a collection with these members.
    bytes: usize,
}

impl<'a> Members<'a> {
    pub(super) fn of(key: &KeyState, elements: impl IntoIterator<Item = Element<'a>>) -> Members<'a> {
        let mut members =
            Members { elements: SmallVec::new(), positions: HashTable::new(), seed: key.seed, bytes: 0 };
        for element in elements {
            members.insert(element);
        }
        members
    }

    /// The last of `elements` for each member, or `None` as soon as the members alone are too large for `key`.
    pub(super) fn to_write(
        key: &KeyState,
        elements: impl Iterator<Item = Element<'a>>,
    ) -> Option<Members<'a>> {
        let mut members = Members::of(key, []);
        for element in elements {
            members.insert(element);
            if !members.may_fit(key) {
                return None;
            }
        }
        Some(members)
    }

    /// The `names` that `collection` has, and possibly others of them. They are no more than its elements.
    pub(super) fn candidates(
        key: &KeyState,
        collection: &Chunks,
        names: impl ExactSizeIterator<Item = &'a [u8]>,
    ) -> Members<'a> {
        let existing = (names.len() > collection.len()).then(|| Members::of(key, collection.iter()));
        let names = names.filter(|name| existing.as_ref().is_none_or(|existing| existing.contains(name)));
        Members::of(key, names.map(Element::new))
    }

    /// The elements of `collection` that have one of `names`.
    pub(super) fn found<'n>(
        key: &KeyState,
        collection: &'a Chunks,
        names: impl ExactSizeIterator<Item = &'n [u8]>,
    ) -> Members<'a> {
        let candidates = Members::candidates(key, collection, names);
        let found = collection.near(candidates.names()).filter(|element| candidates.contains(element.member));
        Members::of(key, found.take(candidates.elements.len()))
    }

    /// Adds `element`, or puts it in the place of the one with its member.
    pub(super) fn insert(&mut self, element: Element<'a>) {
        if let Some(at) = self.position(element.member) {
            self.elements[at] = element;
            return;
        }
        self.elements.push(element);
        self.bytes += 1 + element.member.len();
        if self.elements.len() > COMPARED_MAX {
            let hash = |at: &usize| xxh3_64_with_seed(self.elements[*at].member, self.seed);
            for at in self.positions.len()..self.elements.len() {
                self.positions.insert_unique(hash(&at), at, hash);
            }
        }
    }

    /// Where `member` is among the [`elements`](Members::elements).
    pub(super) fn position(&self, member: &[u8]) -> Option<usize> {
        if self.positions.is_empty() {
            return self.elements.iter().position(|element| element.member == member);
        }
        let hash = xxh3_64_with_seed(member, self.seed);
        self.positions.find(hash, |at| self.elements[*at].member == member).copied()
    }

    pub(super) fn get(&self, member: &[u8]) -> Option<Element<'a>> {
        self.position(member).map(|at| self.elements[at])
    }

    #[inline]
    pub(super) fn contains(&self, member: &[u8]) -> bool {
        // Most commands name one member, and ask this for every element.
        if let [only] = &self.elements[..] { only.member == member } else { self.position(member).is_some() }
    }

    pub(super) fn elements(&self) -> &[Element<'a>] {
        &self.elements
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &'a [u8]> {
        self.elements.iter().map(|element| element.member)
    }

    /// The elements in the order of a set or sorted set.
    pub(super) fn into_sorted(self) -> SmallVec<[Element<'a>; 2]> {
        let mut sorted = self.elements;
        sorted.sort_unstable_by(Element::order);
        sorted
    }

    /// False if no collection with all these members can be stored in `key`.
    pub(super) fn may_fit(&self, key: &KeyState) -> bool {
        self.bytes <= key.collection_bytes_max()
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::collection::{Kind, encode};

    use super::*;

    fn names(count: u32) -> Vec<[u8; 4]> {
        (0..count).map(u32::to_be_bytes).collect()
    }

    #[test]
    fn the_last_element_of_a_member_takes_the_place_of_the_first() {
        for count in 0..40 {
            let names = names(count);
            let old = names.iter().map(|name| Element::field(name, b"old"));
            let new = names.iter().map(|name| Element::field(name, b"new"));
            let members = Members::of(&KeyState::default(), old.chain(new.clone().rev()));
            assert_eq!(members.elements(), new.collect::<Vec<_>>());
            assert!(!members.contains(b"other"));
            assert_eq!(members.positions.len(), if count > 8 { names.len() } else { 0 });
        }
    }

    #[test]
    fn a_table_is_no_larger_than_the_smaller_of_collection_and_arguments() {
        let (key, names) = (KeyState::default(), names(1_000));
        for (stored, named) in [(20, 1_000), (1_000, 20)] {
            let value = encode(Kind::Set, names[..stored].iter().map(|name| Element::new(name))).unwrap();
            let set = &Chunks::new(Kind::Set, stored, value, 0);
            let named = names[..named].iter().map(|name| &name[..]);
            assert_eq!(Members::candidates(&key, set, named.clone()).elements().len(), 20);
            assert_eq!(Members::found(&key, set, named).elements(), set.iter().take(20).collect::<Vec<_>>());
        }
    }

    #[test]
    fn arguments_are_not_read_beyond_the_first_that_does_not_fit() {
        let (key, names) = (KeyState { value_bytes_max: 100, ..KeyState::default() }, names(1_000));
        let mut elements = names.iter().map(|name| Element::new(name));
        assert!(Members::to_write(&key, elements.by_ref()).is_none());
        assert_eq!(elements.len(), 1_000 - 21);
        let repeated = Members::to_write(&key, std::iter::repeat_n(Element::new(b"same"), 1_000));
        assert_eq!(repeated.unwrap().elements().len(), 1);
    }
}
