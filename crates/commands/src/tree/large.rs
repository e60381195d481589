//! A collection or a stream whose elements are in trees, with the operations of [`Chunks`](crate::chunks::Chunks).

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quorate_types::Head;
use quorate_types::collection::{Builder, Collection, Element, Kind, has_mark};

use super::inner::separator;
use super::{PageId, Purpose, SortedMap, Subtree, Tree};
use crate::elements::Elements;
use crate::error::Error;

/// What has happened to pages in a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct PageChanges {
    /// The new state of each page that was written or deleted.
    pub(crate) written: BTreeMap<PageId, Option<Bytes>>,
    /// The subtrees that are no longer used, and must be freed.
    pub(crate) dropped: Vec<Subtree>,
}

/// A large collection or a stream.
#[derive(Clone, Debug)]
pub struct Large {
    /// Its kind, or `None` for a stream.
    pub(crate) kind: Option<Kind>,
    /// The elements in their order. Unlike a small hash, a large one is ordered by its fields.
    pub(crate) elements: Tree,
    /// For a sorted set, the score of each member.
    pub(super) scores: Option<SortedMap>,
    /// The key whose stored head has these pages, unless they were all created in this run.
    pub(crate) origin: Option<Bytes>,
}

impl Large {
    /// An empty collection for the key of `blank`.
    pub(crate) fn new(blank: &Tree, kind: Option<Kind>) -> Large {
        let scores = (kind == Some(Kind::SortedSet)).then(|| blank.empty(Kind::Hash));
        Large { kind, elements: blank.empty(kind.unwrap_or(Kind::Hash)), scores, origin: None }
    }

    /// The collection whose head is the stored `value` of the key of `blank`, if that is a valid head.
    pub(crate) fn open(blank: &Tree, value: &Bytes) -> Option<Large> {
        let Head { kind, len, roots: [first, second], .. } = Head::parse(value)?;
        let elements = blank.open(kind.unwrap_or(Kind::Hash), value.slice_ref(first), len)?;
        let scores = match kind {
            Some(Kind::SortedSet) => Some(blank.open(Kind::Hash, value.slice_ref(second), len)?),
            _ if second.is_empty() => None,
            _ => return None,
        };
        Some(Large { kind, elements, scores, origin: Some(blank.name.clone()) })
    }

    /// A collection in new pages with the elements of `flat`, for the key of `blank`.
    pub(crate) fn build(blank: &Tree, kind: Option<Kind>, flat: Collection<'_>) -> Large {
        let (mut large, mut elements) = (Large::new(blank, kind), flat.iter().collect::<Vec<_>>());
        if flat.kind() == Kind::Hash {
            elements.sort_unstable_by_key(|field| field.member);
        }
        large.elements.splice(0..0, &elements);
        if let Some(scores) = &mut large.scores {
            elements.sort_unstable_by_key(|element| element.member);
            let encoded: Vec<_> = elements.iter().map(|element| element.score.to_le_bytes()).collect();
            let fields =
                elements.iter().zip(&encoded).map(|(element, score)| Element::field(element.member, score));
            scores.splice(0..0, &fields.collect::<Vec<_>>());
        }
        large
    }

    /// All elements as one small collection, or `None` if that would have more than `bytes_max` or a page is missing.
    pub(crate) fn flatten(&self, bytes_max: usize) -> Option<Bytes> {
        let (len, mut left) = (self.elements.len, bytes_max.checked_sub(self.elements.len)?);
        let mut builder = Builder::with_capacity(self.elements.kind, 0);
        for element in self.elements.slice(0..len) {
            left = left.checked_sub(element.member.len() + element.value.len())?;
            builder.push(element);
        }
        (builder.count() == len).then(|| builder.finish())?.filter(|value| value.len() <= bytes_max)
    }

    /// Its head. The value of a key has it until the run ends, because commands read the type there.
    pub(crate) fn head(&self, expires_at_ms: Option<u64>) -> Bytes {
        let second = self.scores.as_ref().map_or(&[][..], |scores| &scores.root);
        Head::new(self.kind, self.elements.len, expires_at_ms, [&self.elements.root, second]).encode()
    }

    /// The value of its key: nothing, a small collection if it has shrunk to one leaf, or a head. Adds its pages to `changes`.
    pub(crate) fn finish(self, expires_at_ms: Option<u64>, changes: &mut PageChanges) -> Option<Bytes> {
        let is_leaf = |tree: &Tree| has_mark(&tree.root);
        let value = if self.kind.is_some() && is_leaf(&self.elements) && self.scores.iter().all(is_leaf) {
            Some(self.elements.root.clone())
        } else {
            (!self.elements.is_empty()).then(|| self.head(expires_at_ms))
        };
        for tree in std::iter::once(self.elements).chain(self.scores) {
            changes.written.extend(tree.changes.written);
            changes.dropped.extend(tree.changes.dropped);
        }
        value
    }

    pub(crate) fn take_is_written(&mut self) -> bool {
        std::mem::take(&mut self.elements.is_written)
    }

    /// Ends the run with `error`, which names a limit.
    pub(crate) fn refuse(&self, error: Error) {
        self.elements.run.refuse(error);
    }

    pub(crate) fn find(&self, member: &[u8]) -> Option<Element<'_>> {
        let Some(scores) = &self.scores else { return self.elements.seek(Element::new(member))?.1 };
        scores.seek(Element::new(member))?.1.map(scored)
    }

    pub(crate) fn rank(&self, member: &[u8]) -> Option<(usize, Element<'_>)> {
        let wanted = if self.scores.is_some() { self.find(member)? } else { Element::new(member) };
        let (position, found) = self.elements.seek(wanted)?;
        Some((position, found?))
    }

    pub(crate) fn between(
        &self,
        is_before_start: impl Fn(Element<'_>) -> bool,
        is_before_end: impl Fn(Element<'_>) -> bool,
    ) -> Range<usize> {
        let start = self.elements.count_before(is_before_start);
        start..self.elements.count_before(is_before_end).max(start)
    }

    /// Up to `count` elements in the order of their members, from where the scan with `cursor` has stopped, and the next cursor.
    pub(crate) fn scan(&self, cursor: u64, count: usize) -> (Vec<Element<'_>>, u64) {
        let (tree, run) = (self.scores.as_ref().unwrap_or(&self.elements), &self.elements.run);
        let cursors = run.progress().cursors.clone().unwrap_or_default();
        let start = cursors.member(cursor).map_or(0, |member| tree.position(&member));
        let len = tree.len.saturating_sub(start).min(count.saturating_add(1));
        let mut rest =
            Elements::new(Collection::empty(tree.kind), tree.leaves_from(start, Purpose::Copy), len);
        let found: Vec<_> = rest
            .by_ref()
            .take(count)
            .map(|next| if self.scores.is_some() { scored(next) } else { next })
            .collect();
        let stop = found.last().zip(rest.next()).map(|(last, next)| separator(Kind::Set, *last, next));
        (found, stop.map_or(0, |member| cursors.add(member.into())))
    }

    pub(crate) fn splice(&mut self, positions: Range<usize>, new: &[Element<'_>]) {
        self.elements.is_written = true;
        if self.kind == Some(Kind::List) {
            return self.elements.splice(positions, new);
        }
        match &mut self.scores {
            Some(scores) if positions.len() == scores.len => scores.remove_range(positions.clone()),
            Some(scores) => {
                self.elements.slice(positions.clone()).for_each(|old| _ = scores.remove(old.member));
            }
            None => {}
        }
        self.elements.remove_range(positions);
        self.merge(new);
    }

    pub(crate) fn merge(&mut self, new: &[Element<'_>]) -> usize {
        let insert = |new: &&Element<'_>| {
            self.scores.iter_mut().for_each(|scores| _ = scores.set(new.member, &new.score.to_le_bytes()));
            self.elements.insert(**new)
        };
        new.iter().filter(insert).count()
    }

    pub(crate) fn set_fields(&mut self, fields: &[Element<'_>]) -> usize {
        fields.iter().filter(|field| self.elements.set(field.member, field.value)).count()
    }

    /// Removes one member. It deletes the pages that become empty, and drops none.
    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        let Some(scores) = &mut self.scores else { return self.elements.remove(member) };
        let Some(score) = scores.get(member).map(score) else { return false };
        scores.remove(member);
        self.elements.remove_element(Element::scored(member, score))
    }

    pub(crate) fn remove_where(
        &mut self,
        count: usize,
        mut matches: impl FnMut(Element<'_>) -> bool,
    ) -> usize {
        let elements = self.elements.slice(0..self.elements.len).enumerate();
        let found: Vec<_> =
            elements.filter_map(|(at, element)| matches(element).then_some(at)).take(count).collect();
        // Going backwards keeps the other positions valid.
        for neighbours in found.chunk_by(|left, right| left + 1 == *right).rev() {
            self.splice(neighbours[0]..neighbours[0] + neighbours.len(), &[]);
        }
        found.len()
    }
}

/// The element of a sorted set for which `field` stands in its map of scores.
pub(super) fn scored(field: Element<'_>) -> Element<'_> {
    Element::scored(field.member, score(field.value))
}

fn score(value: &[u8]) -> f64 {
    f64::from_le_bytes(value.try_into().unwrap_or_default())
}
