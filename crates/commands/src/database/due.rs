//! Frees the pages of large collections that were deleted, replaced or trimmed, or that have expired.
//!
//! The reserved sorted set `due` lists that work, with the time from which it may be done as the score. A run adds to it in the
//! commit that makes the pages unreachable, so a failed commit leaves no garbage.
//!
//! An entry for a key may be earlier than the key's expiry, or outlive its value. So extending an expiry does not write `due`.
//! With notifications, it also lists the other [keys that will expire](super::expiries).

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::collection::{Element, Kind};
use quorate_types::{Head, mutant};
use quorate_wire::{ExpiryRequest, KeyEvent};

use super::Database;
use crate::chunks::Chunks;
use crate::members::Members;
use crate::records::{Conditions, Guess, Need};
use crate::state::KeyState;
use crate::tree::{Due, Inner, PageChanges, Subtree, due_key};

/// About the most pages that one call of [`Database::free_due`] deletes.
pub(super) const FREED_PAGES_MAX: usize = 256;
/// It deletes at most one page for this many bytes of the journal, so that its commit fits even into a small one.
pub(super) const JOURNAL_BYTES_PER_PAGE: usize = 512;
/// What an inner page or a key counts among those, at least. It is counted before the record is known.
const READ_WEIGHT: usize = 16;
/// A run that has dropped no more leaves than this deletes them itself.
const DELETED_LEAVES_MAX: usize = 32;

/// What a run leaves for its end, besides the values of its keys.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    pub(super) pages: PageChanges,
    /// The members of `due` that change, each with its new time, or `None` if it is removed.
    pub(super) entries: BTreeMap<Vec<u8>, Option<u64>>,
    /// The keys that were absent before the run wrote them. They have expired if `due` has their entries.
    pub(super) absent: Vec<Bytes>,
    /// The events of the keys that have expired. They precede those of the commands.
    pub(super) expired: Vec<KeyEvent>,
    /// Whether a page of `due` itself is missing or invalid.
    is_due_damaged: bool,
}

impl Cleanup {
    pub(super) fn is_empty(&self) -> bool {
        let Cleanup { pages, entries, absent, expired, is_due_damaged } = self;
        pages.written.is_empty()
            && pages.dropped.is_empty()
            && entries.is_empty()
            && absent.is_empty()
            && expired.is_empty()
            && !is_due_damaged
    }

    /// Has the pages below `head` freed.
    pub(super) fn drop_pages(&mut self, head: Head<'_>) {
        self.pages.dropped.extend(head.roots.into_iter().flat_map(Inner::subtrees));
    }

    /// Has the key `name` looked at when the time `at_ms` has come.
    pub(super) fn list_key(&mut self, name: &[u8], at_ms: u64) {
        self.entries.insert(Due::Key(name).member(), Some(at_ms));
    }
}

impl Database {
    /// Frees some pages of deleted and expired collections, and announces some expired keys.
    /// Returns when more may be due, in milliseconds since 1970.
    pub fn free_due(&mut self) -> Option<u64> {
        let Conditions { wall_ms, value_bytes_max, .. } = self.run.conditions;
        let pages_max = (value_bytes_max as usize / JOURNAL_BYTES_PER_PAGE).clamp(1, FREED_PAGES_MAX);
        let (due, mut left) = (self.load_due(), pages_max);
        for entry in due.iter() {
            let at_ms = entry.score as u64;
            if at_ms > wall_ms && left == pages_max {
                return Some(at_ms);
            } else if at_ms > wall_ms || left == 0 {
                break;
            }
            self.cleanup.entries.insert(entry.member.into(), None);
            left = left.saturating_sub(match Due::parse(entry.member) {
                Some(Due::Pages(subtree)) => self.free_subtree(subtree),
                Some(Due::Key(name)) => self.free_if_expired(name),
                Some(Due::Expiry(since, name)) => self.announce_if_expired(since, name, pages_max),
                None => 1,
            });
        }
        self.cleanup.is_due_damaged = self.run.progress().damage.take().is_some();
        // The end of this run may add entries.
        (!due.is_empty()).then_some(wall_ms)
    }

    /// Deletes the top of `subtree`, and returns how much work that was. A page that is lost has no children to free.
    fn free_subtree(&mut self, Subtree { height, id }: Subtree) -> usize {
        let pages = &mut self.cleanup.pages;
        pages.written.insert(id, None);
        if height == 0 {
            return 1;
        }
        let mut deleted = 1;
        for child in self.run.stored_page(id).into_iter().flat_map(|page| Inner::subtrees(page)) {
            deleted += 1;
            if child.height == 0 {
                _ = pages.written.insert(child.id, None);
            } else {
                pages.dropped.push(child);
            }
        }
        deleted.max(READ_WEIGHT)
    }

    /// Deletes the key `name` if it has a head that has expired, and returns how much work that was.
    fn free_if_expired(&mut self, name: &[u8]) -> usize {
        let run = self.run.clone();
        let Some(summary) = run.records.summary(name) else {
            self.guessed.push(Guess { key: Bytes::copy_from_slice(name), need: Need::Summary });
            return READ_WEIGHT;
        };
        mutant!(serial::FreeingDeletesNewValue => _ = self.key(name).map(|key| key.write(None, ExpiryRequest::Never)));
        let Some((head, at_ms)) = summary.head().and_then(|head| Some((head, head.expires_at_ms?))) else {
            return READ_WEIGHT;
        };
        if at_ms > run.conditions.wall_ms {
            self.cleanup.list_key(name, at_ms);
            return READ_WEIGHT;
        }
        mutant!(serial::FreeingKeepsHead => self.cleanup.drop_pages(head));
        mutant!(serial::FreeingKeepsHead => return READ_WEIGHT);
        // The end of the run drops the pages of a head that is deleted.
        if let Ok(key) = self.key(name) {
            key.write(None, ExpiryRequest::Never);
        }
        head.roots.into_iter().flat_map(Inner::subtrees).count().max(READ_WEIGHT)
    }

    /// The stored entries. An invalid value counts as empty.
    fn load_due(&mut self) -> Chunks {
        let (_, mut key) = self.load(due_key());
        let is_valid = key.collection(Kind::SortedSet).is_ok();
        key.chunks.take().filter(|_| is_valid).map_or_else(empty_due, |due| *due)
    }

    /// Lists the dropped pages, and returns the new state of `due` if it has changed.
    pub(super) fn update_due(&mut self) -> Option<KeyState> {
        let Cleanup { pages, entries, .. } = &mut self.cleanup;
        let has_few_leaves =
            pages.dropped.iter().filter(|subtree| subtree.height == 0).count() <= DELETED_LEAVES_MAX;
        for subtree in pages.dropped.drain(..) {
            if subtree.height == 0 && has_few_leaves {
                pages.written.insert(subtree.id, None);
            } else {
                entries.insert(Due::Pages(subtree).member(), Some(0));
            }
        }
        if entries.is_empty() && self.cleanup.absent.is_empty() && !self.cleanup.is_due_damaged {
            return None;
        }
        let mut due = self.load_due();
        self.announce_replaced(&due);
        self.cleanup.is_due_damaged |= self.run.progress().damage.take().is_some();
        if self.cleanup.entries.is_empty() && !self.cleanup.is_due_damaged {
            return None;
        }
        self.change_entries(&mut due);
        // Without `due`, no large collection could be deleted any more. Starting a new one only leaves pages unused.
        if self.run.progress().damage.take().is_some() || self.cleanup.is_due_damaged {
            due = empty_due();
            self.change_entries(&mut due);
        }
        let mut key = self.blank_key();
        match due {
            Chunks::Flat(flat) => key.value = flat.encode(),
            Chunks::Large(_) => key.chunks = Box::new(due).into(),
        }
        Some(key)
    }

    /// Members are removed one by one, so that `due` drops no subtrees of its own.
    fn change_entries(&self, due: &mut Chunks) {
        let (mut named, mut added) = (Members::with_seed(self.keyless.seed), Vec::new());
        for (member, at_ms) in &self.cleanup.entries {
            named.insert(Element::new(member));
            added.extend(at_ms.map(|at_ms| Element::scored(member, at_ms as f64)));
        }
        added.sort_unstable_by(Element::order);
        due.remove_members(&named);
        due.merge(&added);
    }
}

fn empty_due() -> Chunks {
    Chunks::new(Kind::SortedSet, 0, Bytes::new(), 0)
}
