//! What a runner knows of the records of its keyspace.
//!
//! A key is looked up in the writes of the current run, then in those of the journal, then in the cache. The cache is right
//! for as long as no other runner commits, and each run ends with a proof that none has.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::{Records, Stored};
use quorate_types::{Token, Version, mutant};

use super::cache::Cache;
use super::listing::Listed;
use crate::journal::write_bytes;

/// States of keys, and their size in a journal.
#[derive(Debug, Default)]
pub(super) struct States {
    by_key: BTreeMap<Bytes, Stored>,
    bytes: usize,
}

impl States {
    fn insert(&mut self, key: Bytes, state: Stored) {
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
    pub(super) cache: Cache,
    /// When a read last found a value expired, if no commit has followed. The cache does not show that.
    pub(super) expired_ms: u64,
    /// The keys that the current run has found in the records, by the token and the prefix that it has looked for.
    pub(super) listings: BTreeMap<Token, Listed>,
    /// These two come from the node at the start of each run.
    pub(super) hash_seed: u64,
    pub(super) is_protected: bool,
}

/// The view, which only a running request shares.
pub(super) fn exclusive(view: &mut Arc<View>) -> &mut View {
    Arc::get_mut(view).expect("a database is dropped when its request has run")
}

impl Records for View {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        self.uncommitted.get(key).or_else(|| self.committed(key))
    }

    fn hash_seed(&self) -> u64 {
        self.hash_seed
    }

    fn is_protected(&self) -> bool {
        self.is_protected
    }

    fn keys_with_prefix(&self, from: Token, prefix: &[u8]) -> Option<(&[Bytes], Vec<Bytes>)> {
        // A write that the scan has missed was in the journal when the run began, and is there or in the cache now.
        let listed = self.listings.get(&from)?.get(prefix)?;
        let has_prefix = |(key, _): &(&Bytes, &Stored)| key.starts_with(prefix);
        let written = [&self.uncommitted, &self.unstored].into_iter().flat_map(|states| {
            states.by_key.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded)).take_while(has_prefix)
        });
        let known = written.chain(self.cache.following(prefix).take_while(has_prefix));
        let known = known.filter(|(_, state)| state.value.is_some());
        Some((listed, known.map(|(key, _)| key.clone()).collect()))
    }
}

impl View {
    /// The state of `key` before the current run, if it is known.
    pub(super) fn committed(&self, key: &[u8]) -> Option<&Stored> {
        mutant!(serial::JournalIgnored => return self.cache.get(key));
        self.unstored.get(key).or_else(|| self.cache.get(key))
    }

    /// Whether the commit of the current run can take further writes of this size. An empty journal takes any, so that a part
    /// can be applied by a runner whose limit is lower than that of the one that has staged it.
    pub(super) fn has_room_for(&self, bytes: usize, bytes_max: usize) -> bool {
        let taken = self.unstored.bytes + self.uncommitted.bytes;
        bytes == 0 || taken == 0 || taken + bytes <= bytes_max
    }

    /// Adds writes to the commit of the current run.
    pub(super) fn write<'a>(&mut self, writes: impl IntoIterator<Item = &'a (Bytes, Stored)>) {
        for (key, state) in writes {
            self.uncommitted.insert(key.clone(), state.clone());
        }
    }

    /// Takes the writes of a journal that another runner has committed, and forgets all else.
    pub(super) fn replace(&mut self, writes: BTreeMap<Bytes, Stored>) {
        let mut view = View::default();
        mutant!(serial::CacheSurvivesConflict => view.cache = std::mem::take(&mut self.cache));
        for (key, state) in writes {
            mutant!(serial::TakeoverDropsWrites => { view.cache.insert(key, state); continue });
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
        self.expired_ms = 0;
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
        self.cache.insert(key, state);
        true
    }

    /// Bounds the cache. It is called only between runs, so that a run never loses what it has read.
    pub(super) fn evict(&mut self, cache_bytes_max: usize) {
        self.listings.clear();
        self.cache.shrink_to(cache_bytes_max);
    }
}
