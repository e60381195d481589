//! Iterates over elements that are stored in several parts: the chunks of a flat collection, or the leaves of a tree.

use quorate_types::collection::{Collection, Element};

/// The parts that follow the current one.
pub(crate) trait Parts<'a>: Copy {
    /// The next part, of which `wanted` elements are needed, and what follows it. `None` if a page is missing.
    ///
    /// It takes no reference to the iterator, which can therefore stay in registers.
    fn advance(self, wanted: usize) -> Option<(Collection<'a>, Self)>;

    /// Whether no part can be missing.
    fn is_complete(self) -> bool;
}

/// Consecutive elements.
#[derive(Clone)]
pub(crate) struct Elements<'a, Following> {
    /// The remaining elements of the current part.
    current: Collection<'a>,
    following: Following,
    left: usize,
}

impl<'a, Following> Elements<'a, Following> {
    /// The first `len` elements of `current` and of the parts after it.
    pub(crate) fn new(current: Collection<'a>, following: Following, len: usize) -> Self {
        Elements { current, following, left: len }
    }
}

impl<'a, Following: Parts<'a>> Iterator for Elements<'a, Following> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        let left = self.left.checked_sub(1)?;
        if self.current.is_empty() {
            // If a page is missing, the iterator stays at its end.
            let wanted = std::mem::take(&mut self.left);
            (self.current, self.following) = self.following.advance(wanted)?;
        }
        self.left = left;
        self.current.pop_front()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let certain =
            if self.following.is_complete() { self.left } else { self.left.min(self.current.len()) };
        (certain, Some(self.left))
    }
}
