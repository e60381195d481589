//! The leaves of an ordered index, in two levels of sorted arrays.
//!
//! Nearly all time of a change is spent waiting for memory. So keys are added and removed in batches, whose searches advance together
//! and overlap their cache misses. The standard library's map can't do that, and took about 50 % longer.
//!
//! Invariants:
//! - a leaf has the keys from its border up to the next one. A branch has the border of its first leaf, and the first border is empty;
//! - a leaf has at most [`LEAF_KEYS_MAX`] keys, and after [`Tree::rebalance`] at least [`LEAF_KEYS_MIN`] unless it is the only one.
//!   That bounds the memory for each key, also after deletions.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use quorate_types::prefetch;
use smallvec::SmallVec;

use super::leaf::{Leaf, WholeKeys};
use crate::bucket::HashedKey;

/// The most keys that are added or removed at once.
pub(super) const BATCH: usize = crate::prefetch::LOOKUPS_MAX;
const LEAF_KEYS_MAX: usize = 64;
/// It is below half of the maximum, so that a split and a join don't alternate.
const LEAF_KEYS_MIN: usize = 28;
/// With 100 million keys, the split of a branch moves at most 1 MB of the upper level. Tests get branches from few keys.
const BRANCH_LEAVES_MAX: usize = if cfg!(test) { 4 } else { 256 };

const _: () = assert!(BATCH <= LEAF_KEYS_MAX, "one split is enough after a batch");

/// A leaf or a branch. With a short border it takes one cache line.
#[derive(Debug, Default)]
struct Node<T> {
    border: SmallVec<[u8; 31]>,
    content: T,
}

impl<T> Node<T> {
    fn new(border: &[u8], content: T) -> Node<T> {
        Node { border: SmallVec::from_slice(border), content }
    }

    /// Its memory without that of its content.
    fn bytes(&self) -> usize {
        size_of::<Self>() + if self.border.spilled() { self.border.capacity() } else { 0 }
    }
}

type Branch = Vec<Node<Leaf>>;

/// The number of a branch, and that of a leaf in it.
type Place = (usize, usize);

#[derive(Debug)]
pub(super) struct Tree {
    branches: Vec<Node<Branch>>,
    bytes: usize,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree { branches: vec![Node::new(&[], vec![Node::default()])], bytes: 2 * size_of::<Node<Leaf>>() }
    }
}

impl Tree {
    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a batch of keys that it does not have. `keys` must find these too.
    pub fn insert(&mut self, batch: &[HashedKey<'_>], keys: &impl WholeKeys) {
        let places = self.prefetch_places(batch);
        let leaves = batch.iter().zip(places).map(|(new, place)| (new.key, self.leaf(place)));
        keys.prefetch(leaves.filter_map(|(key, leaf)| leaf.content.first_needed(&leaf.border, key)));
        let mut in_full_leaves = Vec::new();
        for (&new, place) in batch.iter().zip(places) {
            if self.change(place, |border, leaf| leaf.insert(border, new, keys)) == LEAF_KEYS_MAX + 1 {
                in_full_leaves.push(new.key);
            }
        }
        // A split changes the places, so it waits for the end of the batch.
        for key in in_full_leaves {
            self.split(self.place(key), keys);
        }
    }

    /// Removes a batch of keys that it has. Adds those for which [`Tree::rebalance`] must follow to `in_small_leaves`.
    pub fn remove<'k>(&mut self, batch: &[HashedKey<'k>], in_small_leaves: &mut Vec<&'k [u8]>) {
        for (gone, place) in batch.iter().zip(self.prefetch_places(batch)) {
            if self.change(place, |_, leaf| leaf.remove(gone.token)) == LEAF_KEYS_MIN - 1 {
                in_small_leaves.push(gone.key);
            }
        }
    }

    /// Joins the leaf of `key` with its neighbours until it has enough keys.
    pub fn rebalance(&mut self, key: &[u8], keys: &impl WholeKeys) {
        loop {
            let place = self.place(key);
            let upper = if place == (0, 0) { self.after(place) } else { Some(place) };
            let Some(upper) = upper.filter(|_| self.leaf(place).content.len() < LEAF_KEYS_MIN) else {
                return;
            };
            let Node { border, content } = self.take(upper);
            let lower = self.place(&border);
            if self.change(lower, |border, leaf| leaf.join(border, content, keys)) > LEAF_KEYS_MAX {
                self.split(lower, keys);
            }
        }
    }

    /// The leaves that may have keys between these bounds, in order, with their borders.
    pub fn leaves<'a>(
        &'a self,
        (start, end): (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a Leaf)> + use<'a> {
        let place = |bound: Bound<&[u8]>| match bound {
            Included(key) | Excluded(key) => Some(self.place(key)),
            Unbounded => None,
        };
        let first = place(start).unwrap_or((0, 0));
        let last = place(end).unwrap_or((self.branches.len() - 1, usize::MAX));
        (first.0..=last.0).flat_map(move |branch| {
            let leaves = self.branches[branch].content.iter().enumerate();
            let within = leaves.filter(move |(leaf, _)| (first..=last).contains(&(branch, *leaf)));
            within.map(|(_, leaf)| (&leaf.border[..], &leaf.content))
        })
    }

    /// The border of the leaf after the one with this `border`.
    pub fn border_after(&self, border: &[u8]) -> Option<&[u8]> {
        Some(&self.leaf(self.after(self.place(border))?).border)
    }

    /// Frees the last leaf, if there is one. The rest is only good for being freed too.
    pub fn free_leaf(&mut self) -> Option<()> {
        let branch = self.branches.last_mut()?;
        self.bytes -= match branch.content.pop() {
            Some(leaf) => leaf.bytes() + leaf.content.bytes(),
            None => self.branches.pop()?.bytes(),
        };
        Some(())
    }

    /// Reads all keys, and returns whether the invariants hold.
    pub fn is_valid(&self, keys: &impl WholeKeys) -> bool {
        let leaves = || self.branches.iter().flat_map(|branch| &branch.content);
        let sizes = if leaves().count() == 1 { 0 } else { LEAF_KEYS_MIN }..=LEAF_KEYS_MAX;
        let is_valid = |Node { border, content: leaf }: &Node<Leaf>| {
            let ends = leaf.tokens().last().zip(self.border_after(border));
            sizes.contains(&leaf.len())
                && leaf.is_valid(border, keys)
                && ends.is_none_or(|(last, next)| keys.key(last) < next)
        };
        let bytes = leaves().map(|leaf| leaf.bytes() + leaf.content.bytes());
        leaves().all(is_valid)
            && self.branches.iter().all(|branch| branch.border == branch.content[0].border)
            && self.bytes == bytes.chain(self.branches.iter().map(Node::bytes)).sum()
    }

    #[inline]
    fn leaf(&self, (branch, leaf): Place) -> &Node<Leaf> {
        &self.branches[branch].content[leaf]
    }

    fn after(&self, (branch, leaf): Place) -> Option<Place> {
        let exists =
            |(branch, leaf): &Place| self.branches.get(*branch).is_some_and(|it| *leaf < it.content.len());
        [(branch, leaf + 1), (branch + 1, 0)].into_iter().find(exists)
    }

    /// The leaf to which `key` belongs.
    fn place(&self, key: &[u8]) -> Place {
        let branch = self.branches.partition_point(|it| it.border[..] <= *key) - 1;
        (branch, self.branches[branch].content.partition_point(|it| it.border[..] <= *key) - 1)
    }

    /// The place of each key of a batch. Prefetches these leaves.
    fn prefetch_places(&self, batch: &[HashedKey<'_>]) -> [Place; BATCH] {
        let branches = search(batch, &[&self.branches[..]; BATCH]);
        let leaves = search(batch, &branches.map(|branch| &self.branches[branch].content[..]));
        let places = std::array::from_fn(|at| (branches[at], leaves[at]));
        places[..batch.len()].iter().for_each(|place| self.leaf(*place).content.prefetch());
        places
    }

    /// Lets `change` update a leaf. Returns how many keys that then has.
    #[inline]
    fn change(&mut self, (branch, leaf): Place, change: impl FnOnce(&[u8], &mut Leaf)) -> usize {
        let Node { border, content: leaf } = &mut self.branches[branch].content[leaf];
        self.bytes -= leaf.bytes();
        change(border, leaf);
        self.bytes += leaf.bytes();
        leaf.len()
    }

    /// Splits a leaf, and its branch if that then has too many.
    fn split(&mut self, place: Place, keys: &impl WholeKeys) {
        let mut upper = Node::default();
        self.change(place, |_, leaf| {
            let (border, half) = leaf.split(keys);
            upper = Node::new(border, half);
        });
        self.bytes += upper.bytes() + upper.content.bytes();
        let leaves = &mut self.branches[place.0].content;
        insert_exactly(leaves, place.1 + 1, upper);
        if leaves.len() > BRANCH_LEAVES_MAX {
            let half = leaves.split_off(leaves.len() / 2);
            leaves.shrink_to_fit();
            let upper = Node::new(&half[0].border.clone(), half);
            self.bytes += upper.bytes();
            insert_exactly(&mut self.branches, place.0 + 1, upper);
        }
    }

    /// Takes out a leaf other than the first. Its range then belongs to the one before it.
    fn take(&mut self, (at, leaf): Place) -> Node<Leaf> {
        let branch = &mut self.branches[at];
        let taken = branch.content.remove(leaf);
        branch.content.shrink_to_fit();
        self.bytes -= taken.bytes() + taken.content.bytes() + branch.bytes();
        if let Some(first) = branch.content.first() {
            branch.border = SmallVec::from_slice(&first.border);
            self.bytes += branch.bytes();
        } else {
            self.branches.remove(at);
            self.branches.shrink_to_fit();
        }
        taken
    }
}

/// For each key of a batch, the number of the last node in its list whose border is not after the key.
fn search<T>(batch: &[HashedKey<'_>], lists: &[&[Node<T>]; BATCH]) -> [usize; BATCH] {
    let mut found = [0; BATCH];
    let longest = lists.iter().map(|list| list.len()).max().unwrap_or(0);
    for step in (0..longest.next_power_of_two().ilog2()).rev().map(|bit| 1 << bit) {
        let candidates = lists.iter().zip(&found).take(batch.len());
        candidates.filter_map(|(list, at)| list.get(at + step)).for_each(prefetch);
        for ((list, at), HashedKey { key, .. }) in lists.iter().zip(&mut found).zip(batch) {
            *at += step * usize::from(list.get(*at + step).is_some_and(|node| node.border[..] <= **key));
        }
    }
    found
}

/// Inserts without making room for more, which would count for each key.
fn insert_exactly<T>(list: &mut Vec<T>, at: usize, new: T) {
    list.reserve_exact(1);
    list.insert(at, new);
}
