//! Evicts the keys that a runner offers, and measures how a run changes the size of its keyspace.

use bytes::Bytes;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Version, mutant};
use quorate_wire::ExpiryRequest;

use super::Database;
use super::due::{FREED_PAGES_MAX, JOURNAL_BYTES_PER_PAGE};
use crate::records::{Conditions, Need, Stored, Summary};
use crate::tree::Inner;

/// How long a runner counts an expired key, because the reports of the nodes lag.
const EXPIRED_COUNTS_FOR_MS: u64 = 3_000;

/// Bytes and keys as quotas count them, or a change of both.
pub type Size = [i64; 2];
/// The [`Size`] of all records, and that of those which expire. The records of a large collection never do.
pub type Sizes = [Size; 2];

/// The keys that one run may evict.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Offer {
    /// The oldest comes first. Each has the version that a scan has found.
    pub keys: Vec<(Bytes, Version)>,
    /// Once this much is freed, the other keys stay.
    pub excess: Size,
}

impl Database {
    /// Makes the run measure its [`growth`](super::Finished::growth).
    pub fn measure_growth(&mut self) {
        self.measures_growth = true;
    }

    /// Deletes the first keys of `offer`. Returns how many it has looked at, and how many it has deleted.
    ///
    /// The deletion is that of `DEL`, so a large collection vanishes at once, and its pages are freed afterwards.
    pub fn evict(&mut self, offer: &Offer) -> (usize, u64) {
        // Pages that are being freed still count for the size, and would cause further evictions.
        if !self.cleanup.pages.written.is_empty() {
            return (0, 0);
        }
        let (run, [mut bytes, mut keys]) = (self.run.clone(), offer.excess);
        let Conditions { page_bytes, value_bytes_max, .. } = run.conditions;
        let mut left = (value_bytes_max as usize / JOURNAL_BYTES_PER_PAGE).clamp(1, FREED_PAGES_MAX);
        for (seen, (name, version)) in offer.keys.iter().enumerate() {
            if left == 0 || bytes <= 0 && keys <= 0 {
                return (seen, offer.excess[1].abs_diff(keys));
            }
            let Ok(key) = self.open(name, Need::Summary) else { continue };
            // The scan is no part of this run. A key that was written since is among the newest, and may have lost its expiry.
            let mut is_unchanged = key.value.is_some() && key.has_version(*version);
            mutant!(forgetting::NewerWriteEvicted => is_unchanged = key.value.is_some());
            if let Some(summary) = run.records.summary(name).filter(|_| is_unchanged) {
                key.write(None, ExpiryRequest::Never);
                self.record(('e', "evicted"), name);
                let pages = summary.head().into_iter().flat_map(|head| head.roots).flat_map(Inner::subtrees);
                // The size below an inner page is unknown until that is freed.
                let pages = pages.map(|it| if it.height == 0 { 1 } else { FREED_PAGES_MAX }).sum::<usize>();
                bytes -= self.stored_bytes(name, summary) + signed(pages * page_bytes);
                keys -= 1;
                left = left.saturating_sub(pages + self.eviction_weight(name));
            }
        }
        (offer.keys.len(), offer.excess[1].abs_diff(keys))
    }

    /// What the deletion of `name` counts among the pages that one run may free.
    fn eviction_weight(&self, name: &[u8]) -> usize {
        let entry = self.events.announcing.listed_since.map(|_| self.entry_weight(name, FREED_PAGES_MAX));
        entry.unwrap_or(0).max(1 + name.len() / JOURNAL_BYTES_PER_PAGE)
    }

    /// How `writes` change the size.
    pub(super) fn growth(&self, writes: &[(Bytes, Stored)]) -> Sizes {
        let mut growth = Sizes::default();
        for (name, new) in writes {
            let (old, is_reserved) = (self.run.records.summary(name), name.starts_with(&RESERVED_KEY_PREFIX));
            // A leaf is deleted without being read. It is between half full and full.
            if old.is_none() && is_reserved && new.value.is_none() {
                growth[0][0] -= signed(self.run.conditions.page_bytes) * 3 / 4;
            }
            for (record, sign) in old.map(|old| (old, -1)).into_iter().chain([(new.summary(), 1)]) {
                let added = sign * self.stored_bytes(name, record);
                for [bytes, keys] in &mut growth[..=usize::from(record.record_expires_at_ms().is_some())] {
                    *bytes += added;
                    *keys += if is_reserved { 0 } else { added.signum() };
                }
            }
        }
        growth
    }

    /// What a record counts for the quota of bytes. A key that has just expired still counts, so a write in its place adds nothing.
    fn stored_bytes(&self, name: &[u8], record: Summary<'_>) -> i64 {
        let has_expired = record
            .record_expires_at_ms()
            .is_some_and(|at_ms| at_ms.saturating_add(EXPIRED_COUNTS_FOR_MS) <= self.run.conditions.wall_ms);
        record.value_bytes().filter(|_| !has_expired).map_or(0, |bytes| signed(name.len() + bytes))
    }
}

fn signed(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
