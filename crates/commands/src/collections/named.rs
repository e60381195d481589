//! Finds the many members that one command names, in constant time for each.
//!
//! A command can have a million arguments, far more than a collection has elements. So no table here grows with the
//! arguments: it is bounded by the collection, or by the largest value that could be written.

use quorate_types::collection::Element;

use crate::chunks::Chunks;
use crate::members::Members;
use crate::state::KeyState;

impl<'a> Members<'a> {
    pub(super) fn of(key: &KeyState, elements: impl IntoIterator<Item = Element<'a>>) -> Members<'a> {
        let mut members = Members::with_seed(key.seed);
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
        Members::of(key, found.take(candidates.elements().len()))
    }

    /// False if no collection with all these members can be stored in `key`.
    pub(super) fn may_fit(&self, key: &KeyState) -> bool {
        self.bytes_min() <= key.collection_bytes_max()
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
