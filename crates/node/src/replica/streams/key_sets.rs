//! For each stream that keeps up, the matching keys that have changed and are not reported yet.
//!
//! A set is either complete or gone: one that would exceed a limit is dropped, and costs later writes nothing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_store::Journal;
use quorate_types::{KeyspaceId, Limit, mutant};
use quorate_wire::{ChangedKey, NextPage, WatchFilter};

use super::filter_index::FilterIndex;
use crate::config::WatchLimits;
use crate::counters::NodeCounters;

#[derive(Debug)]
struct KeySet {
    keyspace: KeyspaceId,
    filter: WatchFilter,
    /// Each key with its token, in the order of pages.
    keys: BTreeSet<NextPage>,
    bytes: usize,
}

/// The sets of a shard, each under the id of its stream.
#[derive(Debug)]
pub(super) struct KeySets<Id> {
    sets: BTreeMap<Id, KeySet>,
    indexes: BTreeMap<KeyspaceId, FilterIndex<Id>>,
    bytes: usize,
}

impl<Id> Default for KeySets<Id> {
    fn default() -> Self {
        KeySets { sets: BTreeMap::new(), indexes: BTreeMap::new(), bytes: 0 }
    }
}

impl<Id: Copy + Ord> KeySets<Id> {
    pub(super) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn contains(&self, id: Id) -> bool {
        self.sets.contains_key(&id)
    }

    /// Whether the set exists and has no key.
    pub(super) fn is_unchanged(&self, id: Id) -> bool {
        self.sets.get(&id).is_some_and(|set| set.keys.is_empty())
    }

    /// Begins an empty set.
    pub(super) fn open(&mut self, id: Id, keyspace: KeyspaceId, filter: &WatchFilter) {
        self.close(id);
        self.indexes.entry(keyspace).or_insert_with(FilterIndex::new).insert(filter, id);
        self.sets.insert(id, KeySet { keyspace, filter: filter.clone(), keys: BTreeSet::new(), bytes: 0 });
    }

    pub(super) fn close(&mut self, id: Id) {
        let Some(set) = self.sets.remove(&id) else { return };
        self.bytes -= set.bytes;
        let index = self.indexes.get_mut(&set.keyspace).expect("every set is in an index");
        index.remove(&set.filter, id);
        if index.is_empty() {
            self.indexes.remove(&set.keyspace);
        }
    }

    pub(super) fn close_all_of(&mut self, keyspace: KeyspaceId) {
        self.indexes.remove(&keyspace);
        for (_, set) in self.sets.extract_if(.., |_, set| set.keyspace == keyspace) {
            self.bytes -= set.bytes;
        }
    }

    /// The first key of a set from `start` on.
    pub(super) fn first_from(&self, id: Id, start: &NextPage) -> Option<NextPage> {
        self.sets.get(&id)?.keys.range(start..).next().cloned()
    }

    pub(super) fn remove(&mut self, id: Id, entry: &NextPage) {
        if let Some(set) = self.sets.get_mut(&id)
            && set.keys.remove(entry)
        {
            set.bytes -= ChangedKey::bytes_for(&entry.key);
            self.bytes -= ChangedKey::bytes_for(&entry.key);
        }
    }

    /// Moves the keys of the journal into the sets that they match. Returns those of the sets that were empty.
    pub(super) fn collect(
        &mut self,
        journal: &mut Journal,
        limits: &WatchLimits,
        counters: &mut NodeCounters,
    ) -> Vec<Id> {
        let (mut candidates, mut woken) = (Vec::new(), Vec::new());
        journal.drain(|keyspace, token, key| {
            if let Some(index) = self.indexes.get(&keyspace) {
                index.find(key, &mut candidates);
            }
            if !candidates.is_empty() {
                let entry = NextPage { token, key: Bytes::copy_from_slice(key) };
                woken.extend(candidates.drain(..).filter(|id| self.add(*id, &entry, limits, counters)));
            }
        });
        woken
    }

    /// Adds a key if it matches, or drops the set if it is full. Returns whether the key is its first.
    fn add(&mut self, id: Id, entry: &NextPage, limits: &WatchLimits, counters: &mut NodeCounters) -> bool {
        let set = self.sets.get_mut(&id).expect("an index has only sets that exist");
        let bytes = ChangedKey::bytes_for(&entry.key);
        mutant!(watches::OverflowIgnored if set.bytes + bytes > limits.watch_set_bytes_max => return false);
        if !set.filter.matches(&entry.key) || !set.keys.insert(entry.clone()) {
            return false;
        }
        set.bytes += bytes;
        self.bytes += bytes;
        let is_first = set.keys.len() == 1;
        if set.bytes > limits.watch_set_bytes_max {
            counters.hits.add(Limit::WatchSetBytes);
            self.close(id);
        } else if self.bytes > limits.watch_sets_bytes_max {
            counters.hits.add(Limit::WatchSetsBytes);
            self.close(id);
        }
        is_first
    }
}
