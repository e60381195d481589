//! Finds the filters that match a key, in a time that does not grow with the number of other filters.
//!
//! It is a radix tree. The filters `user:1` and `user:2` share the node `user:`, so the key `order:7` is ruled out by its first byte.
//!
//! Invariant: every node except the root has a filter or at least two children.

use std::collections::BTreeSet;

use quorate_wire::WatchFilter;
use smallvec::SmallVec;

/// Only so many bytes of a filter are indexed, which bounds the depth of the tree.
const INDEXED_BYTES_MAX: usize = 512;

/// A node of the tree, with the ids of the filters that end at it.
#[derive(Debug)]
pub(super) struct FilterIndex<Id> {
    /// The bytes after the one by which the parent selects this node.
    label: SmallVec<[u8; 16]>,
    children: ByteMap<FilterIndex<Id>>,
    prefixes: BTreeSet<Id>,
    keys: BTreeSet<Id>,
}

impl<Id: Copy + Ord> FilterIndex<Id> {
    pub(super) fn new() -> Self {
        Self::labelled(&[])
    }

    pub(super) fn is_empty(&self) -> bool {
        self.children.slots.is_empty() && !self.has_filters()
    }

    /// Appends the filters that match `key` in their first [`INDEXED_BYTES_MAX`] bytes.
    #[inline]
    pub(super) fn find(&self, key: &[u8], found: &mut Vec<Id>) {
        let (mut node, mut rest) = (self, indexed(key));
        while common_length(&node.label, rest) == node.label.len() {
            if !node.prefixes.is_empty() {
                found.extend(&node.prefixes);
            }
            let Some((byte, after)) = rest[node.label.len()..].split_first() else {
                return found.extend(&node.keys);
            };
            let Some(child) = node.children.get(*byte) else { return };
            (node, rest) = (child, after);
        }
    }

    pub(super) fn insert(&mut self, filter: &WatchFilter, id: Id) {
        let (mut node, mut rest) = (self, indexed(filter.bytes()));
        while let Some((&byte, after)) = rest.split_first() {
            node = node.children.slot(byte).get_or_insert_with(|| Box::new(Self::labelled(after)));
            node.split_at(common_length(&node.label, after));
            rest = &after[node.label.len()..];
        }
        node.ids_like(filter).insert(id);
    }

    /// Removes a filter that was inserted with `id`.
    pub(super) fn remove(&mut self, filter: &WatchFilter, id: Id) {
        self.remove_below(indexed(filter.bytes()), filter, id);
    }

    fn remove_below(&mut self, rest: &[u8], filter: &WatchFilter, id: Id) {
        let Some((&byte, after)) = rest[self.label.len()..].split_first() else {
            self.ids_like(filter).remove(&id);
            return;
        };
        let child = self.children.slot(byte).as_mut().expect("the filter was inserted");
        child.remove_below(after, filter, id);
        if child.is_empty() {
            self.children.remove(byte);
        } else if !child.has_filters()
            && let Some((byte, mut only)) = child.children.take_only()
        {
            only.label = SmallVec::from_slice(&[&child.label[..], &[byte], &only.label].concat());
            *child = only;
        }
    }

    /// Shortens the label to `length` bytes, and moves the node's contents into a child with the rest.
    fn split_at(&mut self, length: usize) {
        if let Some(&byte) = self.label.get(length) {
            let mut lower = std::mem::replace(self, Self::labelled(&self.label[..length]));
            lower.label.drain(..=length);
            *self.children.slot(byte) = Some(Box::new(lower));
        }
    }

    fn labelled(label: &[u8]) -> Self {
        FilterIndex {
            label: label.into(),
            children: ByteMap { first: 0, slots: Vec::new() },
            prefixes: BTreeSet::new(),
            keys: BTreeSet::new(),
        }
    }

    fn has_filters(&self) -> bool {
        !(self.prefixes.is_empty() && self.keys.is_empty())
    }

    fn ids_like(&mut self, filter: &WatchFilter) -> &mut BTreeSet<Id> {
        match filter {
            WatchFilter::Key(_) => &mut self.keys,
            WatchFilter::Prefix(_) => &mut self.prefixes,
        }
    }
}

/// A map that needs no search: it has a slot for each byte from its lowest to its highest.
#[derive(Debug)]
struct ByteMap<T> {
    first: u8,
    slots: Vec<Option<Box<T>>>,
}

impl<T> ByteMap<T> {
    #[inline]
    fn get(&self, byte: u8) -> Option<&T> {
        self.slots.get(usize::from(byte.checked_sub(self.first)?))?.as_deref()
    }

    /// The slot of `byte`, which the caller must not leave empty.
    fn slot(&mut self, byte: u8) -> &mut Option<Box<T>> {
        if self.slots.is_empty() {
            self.first = byte;
        }
        self.slots.splice(..0, (byte..self.first).map(|_| None));
        self.first = self.first.min(byte);
        let at = usize::from(byte - self.first);
        self.slots.resize_with(self.slots.len().max(at + 1), || None);
        &mut self.slots[at]
    }

    fn remove(&mut self, byte: u8) {
        self.slots[usize::from(byte - self.first)] = None;
        self.slots.truncate(self.slots.iter().rposition(Option::is_some).map_or(0, |last| last + 1));
        let unused = self.slots.iter().take_while(|slot| slot.is_none()).count();
        self.slots.drain(..unused);
        self.first += unused as u8;
    }

    /// Removes the entry, if there is exactly one.
    fn take_only(&mut self) -> Option<(u8, Box<T>)> {
        if self.slots.len() == 1 { Some((self.first, self.slots.pop()??)) } else { None }
    }
}

fn indexed(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(INDEXED_BYTES_MAX)]
}

#[inline]
fn common_length(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_finds_exactly_the_matching_filters_while_they_are_removed(
            filters in prop::collection::vec(("[abe]{0,5}", any::<bool>()), 1..16),
            key in "[abce]{1,5}",
        ) {
            let filter = |(text, is_key): (String, _)| {
                if is_key { WatchFilter::Key(text.into()) } else { WatchFilter::Prefix(text.into()) }
            };
            let filters: Vec<_> = filters.into_iter().map(filter).collect();
            let mut index = FilterIndex::new();
            filters.iter().enumerate().for_each(|(id, filter)| index.insert(filter, id));
            for first in 0..filters.len() {
                let mut found = Vec::new();
                index.find(key.as_bytes(), &mut found);
                found.sort_unstable();
                let matching = (first..filters.len()).filter(|id| filters[*id].matches(key.as_bytes()));
                prop_assert_eq!(found, matching.collect::<Vec<_>>());
                index.remove(&filters[first], first);
            }
            prop_assert!(index.is_empty());
        }
    }
}
