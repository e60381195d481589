//! What a runner knows of the records of its keyspace.
//!
//! A key is looked up in the writes of the current run, then in those of the journal, then among the stored ones, and last in the
//! shard's own store if that is lent. The cache is right for as long as no other runner commits, and each run ends with a proof that
//! none has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::{Need, Records, Stored, Summary, glob};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Token, Version, mutant};
use quorate_wire::Work;

use super::cache::{Cache, PREFETCHED_KEYS, probable_key};
use super::kept::Kept;
use super::key_map::{Entry, Hashed, KeyMap};
use super::listing::Listed;
use super::own_store::OwnReads;
use crate::journal::write_bytes;

/// States of keys, and their size in a journal.
#[derive(Debug, Default)]
pub(super) struct States {
    by_key: KeyMap<Stored>,
    bytes: usize,
}

impl States {
    fn insert(&mut self, entry: Entry<Stored>) {
        let key_bytes = entry.key.len();
        self.bytes += write_bytes(&entry.key, &entry.value);
        if let Some(old) = self.by_key.insert(entry) {
            self.bytes -= key_bytes + write_bytes(&[], &old);
        }
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&Bytes, &Stored)> {
        self.by_key.entries().iter().map(|entry| (&entry.key, &entry.value))
    }

    /// Those of keys that are not among `others`.
    pub(super) fn except<'a>(
        &'a self,
        others: Option<&'a States>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Stored)> {
        let is_left =
            move |entry: &&Entry<Stored>| others.is_none_or(|it| it.by_key.get(entry.hashed()).is_none());
        self.by_key.entries().iter().filter(is_left).map(|entry| (&entry.key, &entry.value))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_key.entries().is_empty()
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
    /// Those that were acknowledged since the last run began. They enter the cache together before the next one.
    newly_stored: States,
    pub(super) cache: Cache,
    pub(super) own: OwnReads,
    /// The latest expiry of a key that the scans of the current run have left out, or 0.
    pub(super) expired_ms: u64,
    /// The keys that the current run has found in the records, by the token and the pattern that it has looked for.
    pub(super) listings: BTreeMap<Option<Token>, Listed>,
    /// These two come from the node at the start of each run.
    hash_seed: u64,
    pub(super) is_protected: bool,
}

/// The view, which only a running request shares.
pub(super) fn exclusive(view: &mut Arc<View>) -> &mut View {
    Arc::get_mut(view).expect("a database is dropped when its request has run")
}

impl Records for View {
    fn get(&self, key: &[u8]) -> Option<&Stored> {
        let key = self.hashed(key);
        let own = || self.own.get(key, Need::Value)?.whole();
        mutant!(alone::StoreBeforeJournal => return self.uncommitted.by_key.get(key).or_else(own).or_else(|| self.committed_state(key)));
        self.uncommitted.by_key.get(key).or_else(|| self.committed_state(key)).or_else(own)
    }

    fn summary(&self, key: &[u8]) -> Option<Summary<'_>> {
        let key = self.hashed(key);
        mutant!(alone::StoreBeforeJournal if self.uncommitted.by_key.get(key).is_none() && self.own.store.is_some() => return self.own.get(key, Need::Summary).map(Kept::summary));
        let written = self.uncommitted.by_key.get(key).or_else(|| self.recently_committed(key));
        let read = || self.cache.get(key).or_else(|| self.own.get(key, Need::Summary));
        written.map(Stored::summary).or_else(|| read().map(Kept::summary))
    }

    fn count_keys(&self, others: &BTreeSet<&[u8]>, is_live: &dyn Fn(&Stored) -> bool) -> Option<(u64, bool)> {
        let (store, flushed) = self.own.store.as_ref()?;
        let is_counted = |key: &[u8]| !key.starts_with(&RESERVED_KEY_PREFIX) && !others.contains(key);
        let written = || self.journal_writes().filter(|(key, _)| is_counted(key));
        let mut left_out = written().map(|(key, _)| &key[..]).chain(others.iter().copied());
        let (stored, is_exact) = store.count(&mut left_out, *flushed)?;
        Some((stored + written().filter(|(_, state)| is_live(state)).count() as u64, is_exact))
    }

    fn hash_seed(&self) -> u64 {
        self.hash_seed
    }

    fn is_protected(&self) -> bool {
        self.is_protected
    }

    fn listed_keys(&self, from: Option<Token>, pattern: &[u8]) -> Option<(&[Bytes], Vec<Bytes>)> {
        // A write that the scan has missed was in the journal when the run began, and is there or newly stored now.
        let listed = self.listings.get(&from)?.get(pattern)?;
        let prefix = glob::literal_prefix(pattern);
        let written =
            [&self.uncommitted, &self.unstored, &self.newly_stored].into_iter().flat_map(States::iter);
        let known = written.filter(|(key, state)| key.starts_with(prefix) && state.value.is_some());
        Some((listed, known.map(|(key, _)| key.clone()).collect()))
    }
}

impl View {
    #[inline]
    fn hashed<'a>(&self, key: &'a [u8]) -> Hashed<'a> {
        Hashed::of(key, self.hash_seed)
    }

    /// What is needed of `key`, for a request that looks at it only once. An empty value stands for one that was dropped.
    #[inline]
    pub(super) fn get_once(&self, key: &[u8], need: Need) -> Option<Stored> {
        let key = self.hashed(key);
        let own = || self.own.get_once(key, need);
        mutant!(alone::StoreBeforeJournal if self.uncommitted.by_key.get(key).is_none() && self.own.store.is_some() => return own().or_else(|| self.committed_state(key).cloned()));
        let written = self.uncommitted.by_key.get(key).or_else(|| self.recently_committed(key));
        written.cloned().or_else(|| self.cache.get(key)?.to_state(need)).or_else(own)
    }

    /// It is called between runs. A new runner may have taken a journal before it learns the seed.
    pub(super) fn set_hash_seed(&mut self, hash_seed: u64) {
        if hash_seed != self.hash_seed {
            let unstored = self.unstored.iter().map(|(key, state)| (key.clone(), state.clone())).collect();
            self.hash_seed = hash_seed;
            self.replace(unstored);
        }
    }

    /// Caches the state that a majority has.
    pub(super) fn remember(&mut self, key: Bytes, state: impl Into<Kept>) {
        self.cache.insert(Entry::new(key, state, self.hash_seed));
    }

    /// The version that `key` had when it was read, if that was done before.
    pub(super) fn version_read(&self, key: &[u8]) -> Option<Version> {
        let key = self.hashed(key);
        self.cache.get(key).or_else(|| self.own.get(key, Need::Summary))?.summary().version()
    }

    /// Loads the states that the first of `works` probably use into the processor's cache.
    pub(super) fn prefetch(&self, works: &[Work]) {
        self.cache.prefetch(works, self.hash_seed);
        if let Some((store, _)) = self.own.store.as_ref().filter(|_| works.len() > 1) {
            let (mut tokens, mut count) = ([Token(0); PREFETCHED_KEYS], 0);
            for key in works.iter().take(PREFETCHED_KEYS).filter_map(probable_key) {
                (tokens[count], count) = (Token::of(key, self.hash_seed), count + 1);
            }
            store.prefetch(&tokens[..count]);
        }
    }

    /// The state of `key` in the journal, unless a majority has stored it.
    pub(super) fn unstored_state(&self, key: &[u8]) -> Option<&Stored> {
        self.unstored.by_key.get(self.hashed(key))
    }

    /// The state of `key` before the current run, if it is known.
    pub(super) fn committed(&self, key: &[u8]) -> Option<&Stored> {
        self.committed_state(self.hashed(key))
    }

    #[inline]
    fn committed_state(&self, key: Hashed) -> Option<&Stored> {
        self.recently_committed(key).or_else(|| self.cache.get(key)?.whole())
    }

    /// The committed state of `key` if that has not entered the cache yet.
    #[inline]
    fn recently_committed(&self, key: Hashed) -> Option<&Stored> {
        let stored = || self.newly_stored.by_key.get(key);
        mutant!(serial::JournalIgnored => return stored());
        self.unstored.by_key.get(key).or_else(stored)
    }

    /// Whether the commit of the current run can take further writes of this size. An empty journal takes any, so that a part
    /// can be applied by a runner whose limit is lower than that of the one that has staged it.
    pub(super) fn has_room_for(&self, bytes: usize, bytes_max: usize) -> bool {
        let taken = self.unstored.bytes + self.uncommitted.bytes;
        bytes == 0 || taken == 0 || taken + bytes <= bytes_max
    }

    /// Forgets the writes of the last execution, and makes room for those of about so many `keys`.
    pub(super) fn begin_writes(&mut self, keys: usize) {
        self.uncommitted = States { by_key: KeyMap::with_capacity(keys), bytes: 0 };
    }

    /// Adds writes to the commit of the current run.
    pub(super) fn write<'a>(&mut self, writes: impl IntoIterator<Item = &'a (Bytes, Stored)>) {
        for (key, state) in writes {
            self.uncommitted.insert(Entry::new(key.clone(), state.clone(), self.hash_seed));
        }
    }

    /// Takes the writes of a journal that another runner has committed, and forgets all else.
    pub(super) fn replace(&mut self, writes: BTreeMap<Bytes, Stored>) {
        let mut view = View { hash_seed: self.hash_seed, ..View::default() };
        mutant!(serial::CacheSurvivesConflict => view.cache = std::mem::take(&mut self.cache));
        for (key, state) in writes {
            mutant!(serial::TakeoverDropsWrites => { view.remember(key, state); continue });
            view.unstored.insert(Entry::new(key, state, view.hash_seed));
        }
        *self = view;
    }

    /// The writes that the next journal must have.
    pub(super) fn journal_writes(&self) -> impl Iterator<Item = (&Bytes, &Stored)> {
        self.unstored.except(Some(&self.uncommitted)).chain(self.uncommitted.iter())
    }

    /// The size of the earlier writes that the commit of the current run would repeat.
    pub(super) fn repeated_bytes(&self) -> usize {
        self.unstored.except(Some(&self.uncommitted)).map(|(key, state)| write_bytes(key, state)).sum()
    }

    pub(super) fn commit(&mut self) {
        let committed = std::mem::take(&mut self.uncommitted);
        if self.unstored.is_empty() {
            self.unstored = committed;
        } else {
            committed.by_key.into_entries().into_iter().for_each(|entry| self.unstored.insert(entry));
        }
    }

    /// A majority has acknowledged `version` of `key`. Returns whether that is its newest state, which may now leave the journal.
    pub(super) fn on_stored(&mut self, key: &[u8], version: Option<Version>) -> bool {
        let Some(at) = self.unstored.by_key.position(self.hashed(key)) else { return false };
        // The acknowledgement of an older state says nothing about a write that was committed while the put was under way.
        let mut is_newest = self.unstored.by_key.entries()[at].value.version == version;
        mutant!(serial::OlderAckCounts => is_newest = true);
        if is_newest {
            let entry = self.unstored.by_key.remove(at);
            self.unstored.bytes -= write_bytes(key, &entry.value);
            self.newly_stored.insert(entry);
        }
        is_newest
    }

    /// Bounds the cache. It is called only between runs, so that a run never loses what it has read.
    ///
    /// A stored write of less than `write_bytes_min` enters the cache only to replace an older state.
    pub(super) fn evict(&mut self, cache_bytes_max: usize, write_bytes_min: usize) {
        self.listings.clear();
        self.expired_ms = 0;
        self.own = OwnReads::default();
        let mut stored = std::mem::take(&mut self.newly_stored).by_key.into_entries();
        stored.retain(|it| {
            write_bytes(&it.key, &it.value) >= write_bytes_min || self.cache.get(it.hashed()).is_some()
        });
        self.cache.insert_all(stored);
        self.unstored.by_key.shrink();
        self.cache.shrink_to(cache_bytes_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_has_a_write_that_was_stored_after_its_scan() {
        let (mut view, state) = (View::default(), Stored { value: Some("v".into()), ..Stored::default() });
        view.write(&["a1", "a2", "b"].map(|key| (key.into(), state.clone())));
        view.commit();
        view.listings.insert(None, [("a*".into(), Vec::new())].into());
        assert!(view.on_stored(b"a1", None) && view.on_stored(b"b", None));
        assert_eq!(view.listed_keys(None, b"a*").unwrap().1, ["a2", "a1"]);
    }

    #[test]
    fn a_stored_write_hides_the_cached_state_before_and_after_it_replaces_that() {
        let [old, new] =
            ["old", "new"].map(|value| Stored { value: Some(value.into()), ..Stored::default() });
        let mut view = View::default();
        view.remember("k".into(), old);
        view.write(&[("k".into(), new.clone())]);
        view.commit();
        assert!(view.on_stored(b"k", None));
        assert_eq!(view.committed(b"k"), Some(&new));
        view.evict(usize::MAX, usize::MAX);
        assert_eq!(view.cache.get(view.hashed(b"k")).and_then(Kept::whole), Some(&new));
    }

    #[test]
    fn the_writes_of_a_journal_are_found_after_the_seed_is_set() {
        let (mut view, state) = (View::default(), Stored { value: Some("v".into()), ..Stored::default() });
        view.replace([("k".into(), state.clone())].into());
        view.set_hash_seed(7);
        assert_eq!(view.committed(b"k"), Some(&state));
    }
}
