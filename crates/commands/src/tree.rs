//! A B+ tree whose pages are records of a serial keyspace. Large collections and streams consist of such trees.
//!
//! A leaf is encoded like a small collection. An [`Inner`] page has the id, the number of elements and the lower bound of each
//! child, so an element is found by its position or by its order. The root is part of the head, which is the value of the key.
//!
//! A [`Tree`] keeps the pages that it has written until its run ends. If its key is replaced before that, they are discarded
//! with it, and the stored tree is freed as it was.
//!
//! An operation that needs a page which the runner has not read does not fail: a search finds nothing, an iterator ends early,
//! and a write is skipped. The [`Run`] notes the page and ends without writes, so nobody sees these results. Going on lets one
//! run discover many pages.
//!
//! Invariants:
//! - all leaves have the same depth, and no page is empty;
//! - each page belongs to exactly one head or one entry of `due`, and its id is never used again.

mod ahead;
mod check;
mod cursors;
mod due;
mod inner;
mod large;
mod run;
mod writes;

use std::cell::{Cell, OnceCell};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_types::collection::{Collection, Element, Kind, has_mark};

use self::ahead::Backlog;
pub use self::check::check_pages;
pub use self::cursors::Cursors;
pub(crate) use self::due::Due;
pub use self::due::{due_key, is_due_key};
pub use self::inner::pages_below;
pub(crate) use self::inner::{Inner, PageId, Subtree};
pub(crate) use self::large::{Large, PageChanges};
use self::run::Fault;
pub(crate) use self::run::Run;
use crate::elements::{Elements, Parts};
use crate::usage::{ACCESS_STEPS, READ_BYTES_MAX};

/// The position and the value of a member, and the member before it if that is in the same leaf.
type WithPrevious<'a> = (usize, &'a [u8], Option<&'a [u8]>);

/// How much an iterator requests at least when it misses a page, if its range has that much.
const READ_AHEAD_BYTES_MIN: usize = 32 << 10;
/// A tree that has read no more pages than this in its run is not being scanned.
const POINT_READ_PAGES_MAX: usize = 8;
/// In a read-ahead, an unread inner page counts as one page for each so many bytes of a page, or fewer if separators are long. That
/// is fewer than its children, so inner pages are known before their leaves are needed.
const BYTES_PER_CHILD_MIN: usize = 64;

/// A tree whose leaves are hashes: an ordered map of byte strings.
pub(crate) type SortedMap = Tree;

/// Elements in the order of their positions (lists), of their members (hashes and sets), or of their scores.
#[derive(Clone, Debug)]
pub struct Tree {
    pub(crate) run: Arc<Run>,
    /// The key, for error messages.
    name: Bytes,
    /// The kind of its leaves.
    kind: Kind,
    /// A valid page, or nothing if there are no elements.
    root: Bytes,
    len: usize,
    changes: PageChanges,
    /// The pages that it has read since it last read ahead.
    reads: Cell<usize>,
    /// Whether it has changed since [`Large::take_is_written`].
    is_written: bool,
    /// Whether it has needed a page that it could not use.
    has_missed: Cell<bool>,
    backlog: Cell<Option<Backlog>>,
}

/// How a key of a serial keyspace reaches its run. Most keys never need a tree, so that is made at its first use.
#[derive(Clone, Debug)]
pub struct Blank {
    pub(crate) run: Arc<Run>,
    tree: OnceCell<Box<SortedMap>>,
}

impl Blank {
    pub(crate) fn new(run: Arc<Run>) -> Blank {
        Blank { run, tree: OnceCell::new() }
    }

    /// An empty map from which new trees are made. It lacks the name of its key, which only errors about stored pages need.
    pub(crate) fn tree(&self) -> &SortedMap {
        self.tree.get_or_init(|| Box::new(Tree::new(self.run.clone(), Bytes::new())))
    }
}

/// A page that has been checked against what its parent says about it.
#[derive(Clone, Copy)]
enum Node<'a> {
    Leaf(Collection<'a>),
    Inner(Inner<'a>),
}

impl<'a> Node<'a> {
    /// The page in `bytes`, if it has `len` elements of `kind`. The elements of a leaf are not validated.
    fn parse(bytes: &'a [u8], kind: Kind, len: usize) -> Option<Node<'a>> {
        if !has_mark(bytes) {
            return Inner::parse(bytes, len).map(Node::Inner);
        }
        let leaf = Collection::parse_header(bytes).ok()??;
        (leaf.kind() == kind && leaf.len() == len).then_some(Node::Leaf(leaf))
    }

    fn height(self) -> u8 {
        match self {
            Node::Leaf(_) => 0,
            Node::Inner(inner) => inner.height(),
        }
    }
}

impl Tree {
    /// An empty map for the key `name`.
    pub(crate) fn new(run: Arc<Run>, name: Bytes) -> SortedMap {
        let (root, changes, reads) = (Bytes::new(), PageChanges::default(), Cell::new(0));
        let (has_missed, backlog) = (Cell::new(false), Cell::new(None));
        Tree {
            run,
            name,
            kind: Kind::Hash,
            root,
            len: 0,
            changes,
            reads,
            is_written: false,
            has_missed,
            backlog,
        }
    }

    /// An empty tree of `kind` for the same key.
    fn empty(&self, kind: Kind) -> Tree {
        Tree { kind, ..Tree::new(self.run.clone(), self.name.clone()) }
    }

    /// The stored tree of the same key with this `root`, if that is valid.
    fn open(&self, kind: Kind, root: Bytes, len: usize) -> Option<Tree> {
        let is_valid = Node::parse(&root, kind, len).is_some() && Collection::parse(&root).is_ok();
        is_valid.then(|| Tree { root, len, ..self.empty(kind) })
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value of `member` in a map.
    pub(crate) fn get(&self, member: &[u8]) -> Option<&[u8]> {
        self.seek(Element::new(member))?.1.map(|found| found.value)
    }

    /// Finds `member` in a map.
    pub(crate) fn get_with_previous(&self, member: &[u8]) -> Option<WithPrevious<'_>> {
        let choose = |inner: Inner<'_>, _| inner.search(self.kind, |bound| bound.member <= member);
        let ((start, leaf, _), mut previous) = (self.descend(choose).ok()?, None);
        for (position, element) in (start..).zip(leaf.iter()) {
            if element.has_member(member) {
                return Some((position, element.value, previous));
            }
            previous = Some(element.member);
        }
        None
    }

    /// How many members of a map or set are smaller than `member`.
    pub(crate) fn position(&self, member: &[u8]) -> usize {
        self.count_before(|element| element.member < member)
    }

    /// The elements at `positions`, which must exist.
    pub(crate) fn slice(&self, positions: Range<usize>) -> Elements<'_, Leaves<'_>> {
        Elements::new(
            Collection::empty(self.kind),
            self.leaves_from(positions.start, Purpose::Search),
            positions.len(),
        )
    }

    pub(crate) fn leaves_from(&self, position: usize, purpose: Purpose) -> Leaves<'_> {
        Leaves { tree: self, position, bytes: 0, purpose }
    }

    /// The number of elements for which `is_before` holds. It must hold up to some position only.
    fn count_before(&self, is_before: impl Fn(Element<'_>) -> bool) -> usize {
        match self.descend(|inner, _| inner.search(self.kind, &is_before)) {
            Ok((start, mut leaf, _)) => start + leaf.take_while(is_before).len(),
            Err(start) => start,
        }
    }

    /// The position that belongs to `wanted` in a sorted tree, and the equal element if there is one. `None` if a page is missing.
    fn seek(&self, wanted: Element<'_>) -> Option<(usize, Option<Element<'_>>)> {
        let choose = |inner: Inner<'_>, _| inner.search(self.kind, |bound| bound.order(&wanted).is_le());
        let (start, mut leaf, _) = self.descend(choose).ok()?;
        let position = start + leaf.take_while(|element| element.order(&wanted).is_lt()).len();
        Some((position, leaf.pop_front().filter(|next| next.order(&wanted).is_eq())))
    }

    /// The elements from the start of `positions` to the end of that leaf, and the leaf's size. `None` if a page is missing.
    fn rest_of_leaf(&self, positions: Range<usize>) -> Option<(Collection<'_>, usize)> {
        let found = self.descend(|inner, start| inner.locate(positions.start - start));
        let Ok((start, leaf, bytes)) = found else {
            let pages = READ_AHEAD_BYTES_MIN / self.run.conditions.page_bytes.max(1);
            self.read_ahead(positions, Direction::Forward, pages);
            return None;
        };
        Some((leaf.split_at(positions.start - start).1, bytes)).filter(|(rest, _)| !rest.is_empty())
    }

    /// Follows the children that `choose` picks, and returns the first position of the leaf, its elements and its size.
    ///
    /// `choose` gets a page and its first position. It returns the index of a child and the number of elements before it in that
    /// page. The error is the first position of a page that is missing.
    fn descend(
        &self,
        choose: impl Fn(Inner<'_>, usize) -> (usize, usize),
    ) -> Result<(usize, Collection<'_>, usize), usize> {
        self.run.count(|usage| usage.steps += ACCESS_STEPS);
        let (mut page, mut node, mut start) = (&self.root, self.root(), 0);
        loop {
            let inner = match node {
                Node::Leaf(leaf) => return Ok((start, leaf, page.len())),
                Node::Inner(inner) => inner,
            };
            let (index, before) = choose(inner, start);
            start += before;
            let Some(child) = self.child(inner, index) else {
                self.read_around(start);
                return Err(start);
            };
            (page, node) = child;
        }
    }

    fn root(&self) -> Node<'_> {
        Node::parse(&self.root, self.kind, self.len).unwrap_or(Node::Leaf(Collection::empty(self.kind)))
    }

    /// The child of `parent` at `index`. If it is missing or invalid, the run will end with an error.
    fn child(&self, parent: Inner<'_>, index: usize) -> Option<(&Bytes, Node<'_>)> {
        let id = parent.id(index);
        let bytes = match self.changes.written.get(&id) {
            Some(written) => written.as_ref().ok_or(Fault::Missing),
            None => self.run.read_page(id, &self.reads),
        };
        let child = bytes.and_then(|bytes| {
            let node = Node::parse(bytes, self.kind, parent.len(index));
            Ok((bytes, node.filter(|node| node.height() == parent.height() - 1).ok_or(Fault::Invalid)?))
        });
        self.has_missed.set(self.has_missed.get() || child.is_err());
        child.map_err(|fault| self.run.report(fault, &self.name)).ok()
    }

    /// Requests as many pages on each side of `position` as were read before. Each run of a scan or of a loop in a script then
    /// gets twice as far as the last.
    fn read_around(&self, position: usize) {
        if self.reads.get() > POINT_READ_PAGES_MAX {
            let pages = self.reads.take();
            self.read_ahead(position..self.len, Direction::Forward, pages);
            self.read_ahead(0..position, Direction::Backward, pages);
        }
    }

    /// Requests those of the first `pages` pages of `positions` that the runner has not read.
    fn read_ahead(&self, positions: Range<usize>, direction: Direction, mut pages: usize) {
        if let Node::Inner(root) = self.root() {
            self.request_children(root, positions, direction, &mut pages);
        }
    }

    fn request_children(
        &self,
        parent: Inner<'_>,
        positions: Range<usize>,
        direction: Direction,
        pages: &mut usize,
    ) {
        for (index, within) in direction.children(parent, positions) {
            if *pages == 0 {
                return;
            }
            *pages -= 1;
            let is_known =
                self.changes.written.contains_key(&parent.id(index)) || self.run.request(parent.id(index));
            if parent.height() > 1 && !is_known {
                let bytes_per_child = BYTES_PER_CHILD_MIN.max(2 * parent.bytes_per_child());
                *pages = pages.saturating_sub(self.run.conditions.page_bytes / bytes_per_child);
            } else if parent.height() > 1
                && let Some((_, Node::Inner(child))) = self.child(parent, index)
            {
                self.request_children(child, within, direction, pages);
            }
        }
    }

    /// Ends the run with an error, because the pages of this tree contradict each other.
    pub(crate) fn report_invalid(&self) {
        self.run.report(Fault::Invalid, &self.name);
    }
}

/// The leaves of a tree from a position on.
#[derive(Clone, Copy)]
pub(crate) struct Leaves<'a> {
    tree: &'a Tree,
    position: usize,
    /// The size of the leaves so far.
    bytes: usize,
    purpose: Purpose,
}

/// What a command does with the elements that it goes through.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It keeps few of them, or counts what it keeps itself.
    Search,
    /// It may copy them all, so they count as its memory.
    Copy,
}

impl<'a> Parts<'a> for Leaves<'a> {
    fn advance(self, wanted: usize) -> Option<(Collection<'a>, Leaves<'a>)> {
        let Leaves { tree, position, bytes, purpose } = self;
        // The limit on reads ends each scan of a valid tree before this. One whose pages are shared could go on for ever.
        if bytes / 2 > tree.run.work_max(READ_BYTES_MAX) {
            tree.report_invalid();
            return None;
        }
        let (leaf, leaf_bytes) = tree.rest_of_leaf(position..position + wanted)?;
        let taken = leaf.len().min(wanted);
        let is_within_limits = tree.run.count(|usage| {
            usage.steps += taken;
            if purpose == Purpose::Copy {
                usage.add_copy(taken, leaf_bytes / leaf.len() * taken);
            }
        });
        let following = Leaves { position: position + leaf.len(), bytes: bytes + leaf_bytes, ..self };
        is_within_limits.then_some((leaf, following))
    }

    fn is_complete(self) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

impl Direction {
    /// The [`Inner::overlapping`] children in this order.
    fn children(self, parent: Inner<'_>, positions: Range<usize>) -> Vec<(usize, Range<usize>)> {
        let mut children: Vec<_> = parent.overlapping(positions).collect();
        if self == Direction::Backward {
            children.reverse();
        }
        children
    }
}

#[cfg(test)]
mod tests;
