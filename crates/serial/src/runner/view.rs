//! What a runner knows of the records of its keyspace.
//!
//! A key is looked up in the writes of the current run, then in those of the journal, then in the cache. The cache is right
//! for as long as no other runner commits, and each run ends with a proof that none has.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use quorate_commands::{Records, Stored};
use quorate_types::{Version, mutant};

use super::listing::Listed;
use crate::journal::write_bytes;

/// The size of each of the two generations of the cache.
const GENERATION_BYTES: usize = 8 << 20;
/// About what an entry of the cache takes besides its size in a journal.
const CACHE_OVERHEAD_BYTES: usize = 128;

/// States of keys, and their size in a journal.
#[derive(Debug, Default)]
pub(super) struct States {
    by_key: BTreeMap<Bytes, Stored>,
    bytes: usize,
}

impl States {
    pub(super) fn insert(&mut self, key: Bytes, state: Stored) {
        let key_bytes = key.len();
        self.bytes += write_bytes(&key, &state);
        if let Some(old) = self.by_key.insert(key, state) {
            self.bytes -= key_bytes + write_bytes(&[], &old);
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.by_key.get(key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Bytes, &Stored)> + Clone {
        self.by_key.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[derive(Debug, Default)]
pub(super) struct View {
    /// The writes of the current run.
    pub(super) uncommitted: States,
    /// The writes of the journal that no majority has acknowledged to this runner.
    pub(super) unstored: States,
    /// States that a majority has. A key in `recent` may have an outdated state in `older`, but never the reverse.
    recent: States,
    older: States,
    /// The keys that the current run has found in the records, by the prefix that it has looked for.
    pub(super) listings: Listed,
}

impl Records for View {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.uncommitted.get(key).or_else(|| self.committed(key))
    }

    fn keys_with_prefix(&self, prefix: &[u8]) -> Option<Vec<Bytes>> {
        // A write that the scan has missed was in the journal when the run began, and is there or in the cache now.
        let known =
            [&self.uncommitted, &self.unstored, &self.recent, &self.older].into_iter().flat_map(|states| {
                let following = states.by_key.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
                following
                    .take_while(|(key, _)| key.starts_with(prefix))
                    .filter(|(_, state)| state.value.is_some())
            });
        let listed = self.listings.get(prefix)?;
        Some(known.map(|(key, _)| key).chain(listed).cloned().collect())
    }
}

impl View {
    /// The state of `key` before the current run, if it is known.
    pub(super) fn committed(&self, key: &[u8]) -> Option<&Stored> {
        let cached = || self.recent.get(key).or_else(|| self.older.get(key));
        mutant!(serial::JournalIgnored => return cached());
        self.unstored.get(key).or_else(cached)
    }

    /// Takes the writes of a journal that another runner has committed, and forgets all else.
    pub(super) fn replace(&mut self, writes: BTreeMap<Bytes, Stored>) {
        let mut view = View::default();
        mutant!(serial::CacheSurvivesConflict => view.recent = std::mem::take(&mut self.recent));
        for (key, state) in writes {
            mutant!(serial::TakeoverDropsWrites => { view.cache(key, state); continue });
            view.unstored.insert(key, state);
        }
        *self = view;
    }

    /// The writes that the next journal must have.
    pub(super) fn journal_writes(&self) -> impl Iterator<Item = (&Bytes, &Stored)> + Clone {
        let kept = self.unstored.iter().filter(|(key, _)| self.uncommitted.get(key).is_none());
        kept.chain(self.uncommitted.iter())
    }

    pub(super) fn commit(&mut self) {
        for (key, state) in std::mem::take(&mut self.uncommitted).by_key {
            self.unstored.insert(key, state);
        }
    }

    pub(super) fn cache(&mut self, key: Bytes, state: Stored) {
        self.recent.insert(key, state);
    }

    /// A majority has acknowledged `version` of `key`. Returns whether that is its newest state, which may now leave the journal.
    pub(super) fn on_stored(&mut self, key: &[u8], version: Option<Version>) -> bool {
        // The acknowledgement of an older state says nothing about a write that was committed while the put was under way.
        let mut is_newest = self.unstored.get(key).is_some_and(|state| state.version == version);
        mutant!(serial::OlderAckCounts => is_newest = true);
        let Some((key, state)) = is_newest.then(|| self.unstored.by_key.remove_entry(key)).flatten() else {
            return false;
        };
        self.unstored.bytes -= write_bytes(&key, &state);
        self.cache(key, state);
        true
    }

    /// Bounds the cache. It is called only between runs, so that a run never loses what it has read.
    pub(super) fn evict(&mut self) {
        self.listings.clear();
        let bytes = self.recent.bytes + self.recent.by_key.len() * CACHE_OVERHEAD_BYTES;
        if bytes > 2 * GENERATION_BYTES {
            self.clear_cache();
        } else if bytes > GENERATION_BYTES {
            self.older = std::mem::take(&mut self.recent);
        }
    }

    pub(super) fn clear_cache(&mut self) {
        (self.recent, self.older) = Default::default();
    }
}
