//! A set of elements that finds each member in constant time.

use hashbrown::HashTable;
use quorate_types::collection::Element;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Up to this many members, comparing with each is cheaper than hashing.
const COMPARED_MAX: usize = 8;

/// Elements with distinct members, in the order in which those were first added.
pub(crate) struct Members<'a> {
    elements: SmallVec<[Element<'a>; 2]>,
    /// The positions in `elements`, once there are more than [`COMPARED_MAX`].
    positions: HashTable<usize>,
    /// Differs between commands, so that a client can't prepare collisions. No result depends on it.
    seed: u64,
    bytes: usize,
}

impl<'a> Members<'a> {
    pub(crate) fn with_seed(seed: u64) -> Members<'a> {
        Members { elements: SmallVec::new(), positions: HashTable::new(), seed, bytes: 0 }
    }

    /// Adds `element`, or puts it in the place of the one with its member.
    pub(crate) fn insert(&mut self, element: Element<'a>) {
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
    pub(crate) fn position(&self, member: &[u8]) -> Option<usize> {
        if self.positions.is_empty() {
            return self.elements.iter().position(|element| element.has_member(member));
        }
        let hash = xxh3_64_with_seed(member, self.seed);
        self.positions.find(hash, |at| self.elements[*at].member == member).copied()
    }

    pub(crate) fn get(&self, member: &[u8]) -> Option<Element<'a>> {
        self.position(member).map(|at| self.elements[at])
    }

    #[inline]
    pub(crate) fn contains(&self, member: &[u8]) -> bool {
        // Most commands name one member, and ask this for every element.
        if let [only] = &self.elements[..] {
            only.has_member(member)
        } else {
            self.position(member).is_some()
        }
    }

    pub(crate) fn elements(&self) -> &[Element<'a>] {
        &self.elements
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &'a [u8]> {
        self.elements.iter().map(|element| element.member)
    }

    /// The elements in the order of a set or sorted set.
    pub(crate) fn into_sorted(self) -> SmallVec<[Element<'a>; 2]> {
        let mut sorted = self.elements;
        sorted.sort_unstable_by(Element::order);
        sorted
    }

    /// A lower bound of the size of a collection with these members.
    pub(crate) fn bytes_min(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_element_of_a_member_takes_the_place_of_the_first() {
        for count in 0..40 {
            let names: Vec<_> = (0..count).map(u32::to_be_bytes).collect();
            let old = names.iter().map(|name| Element::field(name, b"old"));
            let new = names.iter().map(|name| Element::field(name, b"new"));
            let mut members = Members::with_seed(0);
            old.chain(new.clone().rev()).for_each(|element| members.insert(element));
            assert_eq!(members.elements(), new.collect::<Vec<_>>());
            assert!(!members.contains(b"other"));
            assert_eq!(members.positions.len(), if count > 8 { names.len() } else { 0 });
        }
    }
}
