//! Finds the chunk of a member in a hash or a sorted set, whose elements are not ordered by their members.

use std::cell::{Cell, OnceCell};

use hashbrown::HashTable;
use quorate_types::collection::Collection;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::ChunkId;

/// Building the index takes about as long as this many searches without it.
const SEARCHES_WITHOUT_INDEX: u8 = 8;

/// One entry for each element, once a loop has shown that they are needed. Members with equal hashes have separate entries.
#[derive(Clone, Debug)]
pub(super) struct Index {
    entries: OnceCell<HashTable<Entry>>,
    searches: Cell<u8>,
    /// Differs between rounds, so that a client can't prepare collisions. No result depends on it.
    seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    hash: u32,
    chunk: ChunkId,
}

impl Entry {
    fn new(member: &[u8], chunk: ChunkId, seed: u64) -> Entry {
        Entry { hash: xxh3_64_with_seed(member, seed) as u32, chunk }
    }

    /// The table uses both the highest and the lowest bits.
    fn table_hash(self) -> u64 {
        u64::from(self.hash) << 32 | u64::from(self.hash)
    }

    fn insert_into(self, entries: &mut HashTable<Entry>) {
        entries.insert_unique(self.table_hash(), self, |entry| entry.table_hash());
    }
}

impl Index {
    pub(super) fn new(seed: u64) -> Index {
        Index { entries: OnceCell::new(), searches: Cell::new(0), seed }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.entries.get().map_or(0, HashTable::allocation_size)
    }

    /// Counts a search, and returns whether [`Index::chunks_of`] can answer it. `chunks` are all chunks of the collection.
    pub(super) fn prepare<'a>(
        &self,
        chunks: impl Iterator<Item = (ChunkId, Collection<'a>)> + Clone,
    ) -> bool {
        if self.searches.get() < SEARCHES_WITHOUT_INDEX {
            self.searches.set(self.searches.get() + 1);
            return false;
        }
        self.entries.get_or_init(|| {
            let mut entries = HashTable::with_capacity(chunks.clone().map(|(_, chunk)| chunk.len()).sum());
            for (id, chunk) in chunks {
                for element in chunk.iter() {
                    Entry::new(element.member, id, self.seed).insert_into(&mut entries);
                }
            }
            entries
        });
        true
    }

    /// The chunk with `member`, if there is one, and rarely others.
    pub(super) fn chunks_of(&self, member: &[u8]) -> impl Iterator<Item = ChunkId> + use<'_> {
        let wanted = Entry::new(member, 0, self.seed);
        let similar = self.entries.get().expect("it was prepared").iter_hash(wanted.table_hash());
        similar.filter(move |entry| entry.hash == wanted.hash).map(|entry| entry.chunk)
    }

    pub(super) fn add(&mut self, member: &[u8], chunk: ChunkId) {
        if let Some(entries) = self.entries.get_mut() {
            Entry::new(member, chunk, self.seed).insert_into(entries);
        }
    }

    pub(super) fn remove(&mut self, member: &[u8], chunk: ChunkId) {
        if let Some(entries) = self.entries.get_mut() {
            let removed = Entry::new(member, chunk, self.seed);
            let found = entries.find_entry(removed.table_hash(), |entry| *entry == removed);
            found.expect("each element has an entry").remove();
        }
    }

    /// Removes the entries of `elements`, and adds them for the chunk `to` if there is one.
    pub(super) fn relocate(&mut self, elements: Collection<'_>, from: ChunkId, to: Option<ChunkId>) {
        if self.entries.get().is_none() {
            return;
        }
        for element in elements.iter() {
            self.remove(element.member, from);
            if let Some(to) = to {
                self.add(element.member, to);
            }
        }
    }
}
