//! Finds the pages that the next requests will probably need, after a pop or a read of a queue has missed one.
//!
//! No result rests on these pages. So the search counts against no limit, and ignores pages that are missing or invalid.

use std::ops::Range;

use quorate_types::collection::{Collection, Element};

use super::{Direction, Inner, Large, Node, Tree};

/// How far the search goes.
const AHEAD_BYTES: usize = 512 << 10;
/// What a page counts at least, which bounds the number of reads.
const PAGE_BYTES_MIN: usize = 1 << 10;
/// An unread inner page counts as this many pages. It usually has more children, so it is known before they are needed.
const PAGES_PER_INNER_PAGE: usize = 16;
/// For this many of the next members of a sorted set, the pages with their scores are read too.
const MEMBERS_MAX: usize = 256;

/// The positions in a tree that a queue will reach next.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    start: usize,
    end: usize,
    direction: Direction,
}

/// One search for pages.
struct Walk<'a> {
    direction: Direction,
    bytes_left: usize,
    /// The first members in the leaves that are known.
    members: Vec<&'a [u8]>,
}

impl Large {
    /// Suggests the first pages of its backlog to the runner, if the run has missed one of its pages.
    pub(crate) fn suggest_backlog(&self) {
        let (elements, scores) = (&self.elements, self.scores.as_ref().filter(|it| it.has_missed.get()));
        let Some(Backlog { start, end, direction }) =
            elements.backlog.get().filter(|_| elements.has_missed.get() || scores.is_some())
        else {
            return;
        };
        let mut walk = Walk { direction, bytes_left: AHEAD_BYTES, members: Vec::new() };
        elements.walk(elements.root(), start..end, &mut walk);
        // The scores are in the order of the members, so each removal needs a page at another place.
        if let Some(scores) = scores {
            for member in walk.members {
                scores.suggest_path(Element::new(member));
            }
        }
    }
}

impl Tree {
    /// Notes that later requests will probably go through `positions` in `direction`.
    pub(crate) fn note_backlog(&self, positions: Range<usize>, direction: Direction) {
        self.backlog.set(Some(Backlog { start: positions.start, end: positions.end, direction }));
    }

    fn walk<'a>(&'a self, node: Node<'a>, positions: Range<usize>, walk: &mut Walk<'a>) {
        let parent = match node {
            Node::Inner(inner) => inner,
            Node::Leaf(leaf) => {
                let count = positions.len().min(MEMBERS_MAX - walk.members.len());
                walk.members.extend(leaf.iter().skip(positions.start).take(count).map(|it| it.member));
                return;
            }
        };
        let page_bytes = self.run.conditions.page_bytes.clamp(PAGE_BYTES_MIN, AHEAD_BYTES);
        let unread_bytes = if parent.height() > 1 { PAGES_PER_INNER_PAGE * page_bytes } else { page_bytes };
        for (index, within) in walk.direction.children(parent, positions) {
            if walk.bytes_left == 0 {
                return;
            }
            let child = self.child_or_suggest(parent, index);
            let bytes = child.map_or(unread_bytes, |(bytes, _)| bytes.max(PAGE_BYTES_MIN));
            walk.bytes_left = walk.bytes_left.saturating_sub(bytes);
            if let Some((_, child)) = child {
                self.walk(child, within, walk);
            }
        }
    }

    /// Suggests the first unread page on the way to `wanted`.
    fn suggest_path(&self, wanted: Element<'_>) {
        let mut node = Some(self.root());
        while let Some(Node::Inner(inner)) = node {
            let (index, _) = inner.search(self.kind, |bound| bound.order(&wanted).is_le());
            node = self.child_or_suggest(inner, index).map(|(_, child)| child);
        }
    }

    /// The size and the content of a child that is known and valid. An unread one is suggested to the runner.
    fn child_or_suggest(&self, parent: Inner<'_>, index: usize) -> Option<(usize, Node<'_>)> {
        let id = parent.id(index);
        let page = match self.changes.written.get(&id) {
            Some(written) => written,
            None => &self.run.record_or_suggest(&id.key())?.value,
        };
        let page = page.as_ref().filter(|page| Collection::parse(page).is_ok())?;
        let node = Node::parse(page, self.kind, parent.len(index))?;
        (node.height() == parent.height() - 1).then_some((page.len(), node))
    }
}
