//! Turns the keys of a run into the records that it writes.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_types::collection::Collection;
use quorate_types::{Head, mutant};
use smallvec::SmallVec;

use super::{Database, Finished, Stored};
use crate::chunks::Chunks;
use crate::records::{Guess, Summary};
use crate::state::KeyState;
use crate::tree::{Large, PageId, due_key, is_due_key};
use crate::usage::Usage;

/// A collection becomes a tree above the size of this many pages, and a plain value again at one. The distance keeps it from
/// changing back and forth.
const FLAT_PAGES_MAX: usize = 4;
/// With pages of at least [`USUAL_PAGE_BYTES_MIN`], a collection stays one value at least up to this size. Clients can see the
/// difference, for example in the order of a hash. Smaller pages give that up, so that a change writes less.
const FLAT_BYTES_MIN: usize = 8 << 10;
const USUAL_PAGE_BYTES_MIN: usize = 1 << 10;
/// A change of a tree writes its head and a page, and sometimes another one.
const USUAL_WRITES: usize = 3;
/// What a script may add on a full node if it begins by draining. A worker pops a job and notes it as reserved in one script.
const DRAINING_GROWTH_BYTES_MAX: usize = 64 << 10;

/// The size above which a collection becomes a tree.
pub(crate) fn flat_bytes_max(page_bytes: usize) -> usize {
    let bytes_min = if page_bytes >= USUAL_PAGE_BYTES_MIN { FLAT_BYTES_MIN } else { 0 };
    page_bytes.saturating_mul(FLAT_PAGES_MAX).max(bytes_min)
}

impl KeyState {
    /// Its collection as a tree, if that has become too large for one value.
    pub(super) fn divide(&mut self) -> Option<Large> {
        let blank = self.blank.as_ref()?;
        let bytes_max = flat_bytes_max(blank.run.conditions.page_bytes);
        let value = self.value.as_ref().filter(|value| value.len() > bytes_max)?;
        let flat = Collection::parse(value).ok()?.filter(|flat| flat.len() > 1)?;
        // The value is copied twice: first as a whole, and then into its pages. After that, only the pages remain.
        let counted = std::mem::take(&mut self.counted_bytes);
        blank.run.count(|usage| {
            usage.end_command();
            usage.written_values -= counted;
            usage.add_copy(flat.len(), 2 * value.len());
        });
        Some(Large::build(blank.tree(), Some(flat.kind()), flat))
    }
}

impl Database {
    /// Ends the run.
    pub fn finish(mut self) -> Finished {
        let mut finished = Finished::default();
        if self.has_changes() && self.run.progress().failure().is_none() {
            self.run.count(Usage::end_command);
            self.collect_writes(&mut finished);
        }
        let mut progress = self.run.progress();
        if let Some(error) = progress.failure() {
            (finished, self.blocked) = (Finished { refusal: Some(error), ..Finished::default() }, None);
            finished.lacks_page = progress.damage.is_some();
        }
        if !progress.guessed.is_empty() {
            self.guessed
                .extend(progress.guessed.iter().map(|id| Guess::of_value(Bytes::copy_from_slice(&id.key()))));
        }
        let mut ahead = std::mem::take(&mut progress.ahead);
        if !ahead.is_empty() {
            let mut seen: BTreeSet<_> = self.guessed.iter().map(|guess| guess.key.clone()).collect();
            ahead.retain(|key| seen.insert(key.clone()));
        }
        (finished.guessed, finished.ahead) = (self.guessed, ahead);
        finished.doubted = self.doubted;
        (finished.new_pages, finished.is_too_large) = (progress.new_pages, progress.is_too_large);
        (finished.blocked, finished.expired_ms) = (self.blocked, self.expired_ms.get());
        (finished.time_us, finished.has_flushed) = (self.keyless.time_us, self.has_flushed);
        finished
    }

    /// Whether it has anything to write or to announce.
    fn has_changes(&self) -> bool {
        self.keys.iter().any(|(_, key)| key.is_written)
            || !self.cleanup.is_empty()
            || !self.loaded.is_empty()
            || !self.events.recorded.is_empty()
    }

    fn collect_writes(&mut self, finished: &mut Finished) {
        let (mut keys, mut writes) = (std::mem::take(&mut self.keys), Vec::with_capacity(USUAL_WRITES));
        let mut kept: SmallVec<[_; 2]> =
            keys.iter().filter_map(|(_, key)| key.large()?.origin.clone()).collect();
        kept.sort_unstable();
        for (name, key) in keys.iter_mut().filter(|(_, key)| key.is_written) {
            let stored = self.finish_key(key);
            self.list_due(name, &stored, &kept);
            self.follow_expiry(name, &stored);
            writes.push((name.clone(), stored));
        }
        for (name, stored) in &self.loaded {
            if let Some(at_ms) = stored.summary().head().and_then(|head| head.expires_at_ms) {
                self.cleanup.list_key(name, at_ms);
            }
        }
        if let Some(mut due) = self.update_due() {
            writes.push((due_key(), self.finish_key(&mut due)));
        }
        let version = Some(self.run.conditions.version);
        for (id, value) in std::mem::take(&mut self.cleanup.pages.written) {
            if value.is_some() || !self.run.is_new(id) {
                writes.push((
                    Bytes::copy_from_slice(&id.key()),
                    Stored { value, expires_at_ms: None, version },
                ));
            }
        }
        if !self.loaded.is_empty() {
            let loaded_pages = self.loaded.keys().filter_map(|name| PageId::from_key(name));
            finished.newest_page = loaded_pages.map(|id| id.timestamp).max().unwrap_or_default();
            finished.has_loaded = true;
            writes.retain(|(name, _)| !self.loaded.contains_key(name));
            writes.extend(std::mem::take(&mut self.loaded));
        }
        finished.events = std::mem::take(&mut self.cleanup.expired);
        finished.events.append(&mut self.events.recorded);
        writes.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        finished.writes = writes;
        if self.measures_growth {
            finished.growth = self.growth(&finished.writes);
        }
        finished.grows = self.may_grow && self.needs_room(&finished.writes);
    }

    /// The record of a key that was written. Its pages are added to those of the run.
    fn finish_key(&mut self, key: &mut KeyState) -> Stored {
        assert!(!key.is_summary, "a summary would be written as an empty value");
        key.end_sequence();
        let large = match key.chunks.take().map(|chunks| *chunks) {
            Some(Chunks::Large(large)) => Some(*large),
            _ => key.divide(),
        };
        let (mut value, mut expires_at_ms) = (key.value.take(), key.expires_at_ms);
        if let Some(large) = large {
            value = large.finish(expires_at_ms, &mut self.cleanup.pages);
            // A record that expires is purged, and its pages would then stay for ever.
            expires_at_ms.take_if(|_| value.as_deref().and_then(Head::parse).is_some());
        } else if value.as_deref().and_then(Head::parse).is_some() {
            // Only `KV.LOAD` may write a head as it is. Here it would share its pages with another key.
            self.run
                .refuse("the value is not a valid collection; nothing was written. DEL still works".into());
        }
        Stored { value, expires_at_ms, version: Some(self.run.conditions.version) }
    }

    /// Notes what must be freed, now or later, because the key `name` becomes `new`. `kept` are the sorted keys whose stored pages are
    /// still used, possibly under another name.
    fn list_due(&mut self, name: &Bytes, new: &Stored, kept: &[Bytes]) {
        let old = self.run.records.summary(name).and_then(Summary::head);
        let mut dropped = old.filter(|_| kept.binary_search(name).is_err());
        mutant!(serial::OverwriteLeaksPages if new.value.is_some() => dropped = None);
        if let Some(head) = dropped {
            self.cleanup.drop_pages(head);
        }
        mutant!(serial::ExpiryLeaksPages => return);
        let listed_ms = old.and_then(|old| old.expires_at_ms);
        let at_ms = new.value.as_deref().and_then(Head::parse).and_then(|new| new.expires_at_ms);
        if let Some(at_ms) = at_ms.filter(|at_ms| listed_ms.is_none_or(|listed_ms| *at_ms < listed_ms)) {
            self.cleanup.list_key(name, at_ms);
        }
    }

    /// Whether `writes` are larger than the records that they replace. `due` does not count, since it only leads to deletions.
    fn needs_room(&self, writes: &[(Bytes, Stored)]) -> bool {
        let (mut before, mut after) = (0, 0);
        for (name, new) in writes.iter().filter(|(name, _)| !is_due_key(name)) {
            let bytes = |summary: Summary<'_>| summary.value_bytes().map_or(0, |bytes| name.len() + bytes);
            before += self.run.records.summary(name).map_or(0, bytes);
            after += bytes(new.summary());
        }
        after > before + if self.has_drained { DRAINING_GROWTH_BYTES_MAX } else { 0 }
    }
}
