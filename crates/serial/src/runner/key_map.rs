//! A hash table by key whose entries also have positions.
//!
//! The order of a hash table differs between processors, and that of a runner's effects must not. So the entries are in a vector,
//! in which the last one takes the place of one that is removed, and the table has only their positions.
//!
//! An ordered map would be simpler, but with 300,000 keys its cache misses take a quarter of the time of a `GET`.

use bytes::Bytes;
use hashbrown::HashTable;
use quorate_types::Token;

/// A key with its hash, which is computed once for all tables.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hashed<'a> {
    pub(super) hash: u64,
    pub(super) key: &'a [u8],
}

impl Hashed<'_> {
    /// Clients don't know `seed`, so they can't choose keys that collide.
    #[inline]
    pub(super) fn of(key: &[u8], seed: u64) -> Hashed<'_> {
        Hashed { hash: Token::of(key, seed).0, key }
    }
}

#[derive(Debug)]
pub(super) struct Entry<V> {
    pub(super) hash: u64,
    pub(super) key: Bytes,
    pub(super) value: V,
}

impl<V> Entry<V> {
    pub(super) fn new(key: Bytes, value: V, seed: u64) -> Entry<V> {
        Entry { hash: Hashed::of(&key, seed).hash, key, value }
    }

    pub(super) fn hashed(&self) -> Hashed<'_> {
        Hashed { hash: self.hash, key: &self.key }
    }
}

#[derive(Debug)]
pub(super) struct KeyMap<V> {
    entries: Vec<Entry<V>>,
    positions: HashTable<u32>,
}

impl<V> Default for KeyMap<V> {
    fn default() -> KeyMap<V> {
        KeyMap::with_capacity(0)
    }
}

impl<V> KeyMap<V> {
    pub(super) fn with_capacity(entries: usize) -> KeyMap<V> {
        KeyMap { entries: Vec::with_capacity(entries), positions: HashTable::with_capacity(entries) }
    }

    pub(super) fn entries(&self) -> &[Entry<V>] {
        &self.entries
    }

    pub(super) fn into_entries(self) -> Vec<Entry<V>> {
        self.entries
    }

    #[inline]
    pub(super) fn position(&self, Hashed { hash, key }: Hashed) -> Option<usize> {
        let is_it = |entry: &Entry<V>| entry.hash == hash && entry.key == key;
        self.positions.find(hash, |at| is_it(&self.entries[*at as usize])).map(|at| *at as usize)
    }

    #[inline]
    pub(super) fn get(&self, key: Hashed) -> Option<&V> {
        self.position(key).map(|at| &self.entries[at].value)
    }

    /// The entry that probably has this `hash`, which is found without reading it.
    #[inline]
    pub(super) fn probable_entry(&self, hash: u64) -> Option<&Entry<V>> {
        self.positions.iter_hash(hash).next().map(|at| &self.entries[*at as usize])
    }

    /// Returns the value that its key had. It replaces the key too, which may share the memory of that value.
    #[inline]
    pub(super) fn insert(&mut self, entry: Entry<V>) -> Option<V> {
        if let Some(at) = self.position(entry.hashed()) {
            return Some(std::mem::replace(&mut self.entries[at], entry).value);
        }
        let last = u32::try_from(self.entries.len()).expect("a limit on bytes bounds the entries");
        self.positions.insert_unique(entry.hash, last, |at| self.entries[*at as usize].hash);
        self.entries.push(entry);
        None
    }

    /// Removes the entry at the position `at`.
    pub(super) fn remove(&mut self, at: usize) -> Entry<V> {
        let (removed, last) = (self.entries.swap_remove(at), self.entries.len());
        let position = self.positions.find_entry(removed.hash, |it| *it as usize == at);
        position.expect("each entry has its position").remove();
        if let Some(moved) = self.entries.get(at) {
            let position = self.positions.find_mut(moved.hash, |it| *it as usize == last);
            *position.expect("each entry has its position") = at as u32;
        }
        removed
    }

    /// Frees its unused memory if that is most of it.
    pub(super) fn shrink(&mut self) {
        if self.entries.len() <= self.entries.capacity() / 4 {
            self.entries.shrink_to_fit();
            self.positions.shrink_to_fit(|at| self.entries[*at as usize].hash);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_replaced_entry_releases_the_memory_that_its_key_shares() {
        let (mut map, command) = (KeyMap::default(), Bytes::from(b"key value".to_vec()));
        map.insert(Entry::new(command.slice(..3), command.slice(4..), 0));
        map.insert(Entry::new("key".into(), Bytes::new(), 0));
        assert!(command.is_unique());
    }

    #[test]
    fn it_has_the_entries_of_an_ordered_map_after_the_same_changes() {
        let (mut map, mut expected) = (KeyMap::default(), BTreeMap::new());
        for step in 0..5_000_u32 {
            let key = Bytes::from((Token::of(&step.to_le_bytes(), 1).0 % 200).to_string());
            // The map grows and empties in turn.
            if (step / 1_000).is_multiple_of(2) {
                assert_eq!(map.insert(Entry::new(key.clone(), step, 0)), expected.insert(key, step));
            } else {
                let removed = map.position(Hashed::of(&key, 0)).map(|at| map.remove(at).value);
                assert_eq!(removed, expected.remove(&key));
                map.shrink();
            }
            assert_eq!(map.entries().len(), expected.len());
        }
        assert!(expected.iter().all(|(key, value)| map.get(Hashed::of(key, 0)) == Some(value)));
    }
}
