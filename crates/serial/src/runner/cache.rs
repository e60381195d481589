//! The states that a majority has, as far as a runner remembers them.
//!
//! Eviction is by the clock algorithm: a hand goes round the keys, and removes each that was not used since it last came by.

use std::hint::black_box;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use quorate_commands::{Args, Stored};
use quorate_types::prefetch;
use quorate_wire::{Instruction, Work};

use super::kept::Kept;
use super::key_map::{Entry, Hashed, KeyMap};

/// The keys are spread over so many tables, so that the growth of one does not hold the shard up.
const TABLES: usize = 64;
/// The keys that one call prefetches.
pub(super) const PREFETCHED_KEYS: usize = 16;
/// The processor prefetches the rest of a larger value by itself when it is read.
const PREFETCHED_BYTES_MAX: usize = 128;
/// A smaller cache is not prefetched, because it fits into the processor's cache.
const PREFETCH_BYTES_MIN: usize = 2 << 20;

#[derive(Debug)]
struct Cached {
    kept: Kept,
    /// It is atomic because a request has only a shared reference, and may run on another thread.
    is_used: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    /// Empty until the first key is cached.
    tables: Vec<KeyMap<Cached>>,
    bytes: usize,
    /// A table, and a position in it.
    hand: (usize, usize),
}

/// The table of a key. The tables themselves use the lowest and the highest bits of the hash.
fn table_of(hash: u64) -> usize {
    (hash >> 32) as usize % TABLES
}

/// A key that `work` probably uses.
pub(super) fn probable_key(work: &Work) -> Option<&[u8]> {
    match work {
        Work::Read(key) | Work::Change(key, _) => Some(key),
        Work::Program(program) => match program.instructions.last()? {
            Instruction::Command(buffer, spans) => {
                (spans.len() > 1).then(|| Args::new(buffer, 0, spans).at(1))
            }
            Instruction::Script(script) => script.arguments.first().map(|key| &key[..]),
            Instruction::Reply(_) => None,
        },
        _ => None,
    }
}

impl Cache {
    #[inline]
    pub(super) fn get(&self, key: Hashed) -> Option<&Kept> {
        let cached = self.tables.get(table_of(key.hash))?.get(key)?;
        cached.is_used.store(true, Ordering::Relaxed);
        Some(&cached.kept)
    }

    /// Loads a state for each of the first [`PREFETCHED_KEYS`] of `works` into the processor's cache.
    pub(super) fn prefetch(&self, works: &[Work], seed: u64) {
        self.prefetch_hashes(works.iter().map(|work| Some(Hashed::of(probable_key(work)?, seed).hash)));
    }

    /// A lookup is five dependent cache misses. Those of different keys overlap only if each step has a short loop of its own.
    fn prefetch_hashes(&self, wanted: impl ExactSizeIterator<Item = Option<u64>>) {
        if self.bytes < PREFETCH_BYTES_MIN || wanted.len() < 2 {
            return;
        }
        let mut hashes = [None; PREFETCHED_KEYS];
        hashes.iter_mut().zip(wanted).for_each(|(place, hash)| *place = hash);
        let entries = hashes.map(|hash| self.tables[table_of(hash?)].probable_entry(hash?));
        let entries = || entries.iter().copied().flatten();
        entries().for_each(prefetch);
        let values = || entries().filter_map(|entry| entry.value.kept.whole()?.value.as_ref());
        entries().filter_map(|entry| entry.key.first()).for_each(prefetch);
        values().for_each(|value| prefetch(&value[..value.len().min(PREFETCHED_BYTES_MAX)]));
        // `Bytes` does not expose the address of its reference count, so the count is loaded by reading it.
        black_box(values().map(Bytes::is_unique).map(usize::from).sum::<usize>());
    }

    pub(super) fn insert(&mut self, Entry { hash, key, value }: Entry<impl Into<Kept>>) {
        let kept: Kept = value.into();
        if self.tables.is_empty() {
            self.tables.resize_with(TABLES, KeyMap::default);
        }
        let key_bytes = key.len();
        self.bytes += kept.bytes(&key);
        let value = Cached { kept, is_used: AtomicBool::new(true) };
        if let Some(old) = self.tables[table_of(hash)].insert(Entry { hash, key, value }) {
            self.bytes -= key_bytes + old.kept.bytes(&[]);
        }
    }

    pub(super) fn insert_all(&mut self, entries: Vec<Entry<Stored>>) {
        let mut entries = entries.into_iter();
        while entries.len() > 0 {
            self.prefetch_hashes(entries.as_slice().iter().map(|entry| Some(entry.hash)));
            entries.by_ref().take(PREFETCHED_KEYS).for_each(|entry| self.insert(entry));
        }
    }

    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let (table, at) = (&mut self.tables[self.hand.0], self.hand.1);
            let Some(entry) = table.entries().get(at) else {
                table.shrink();
                self.hand = ((self.hand.0 + 1) % TABLES, 0);
                continue;
            };
            if entry.value.is_used.swap(false, Ordering::Relaxed) {
                self.hand.1 += 1;
            } else {
                let removed = table.remove(at);
                self.bytes -= removed.value.kept.bytes(&removed.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::kept::cached_bytes;

    #[test]
    fn a_key_that_is_used_outlasts_any_number_of_others() {
        let (mut cache, state) = (Cache::default(), Stored::default());
        let entry_bytes = cached_bytes(b"0000", &state);
        cache.insert(Entry::new("busy".into(), state.clone(), 0));
        for number in 0..1_000 {
            cache.insert(Entry::new(format!("{number:04}").into(), state.clone(), 0));
            assert_eq!(
                cache.get(Hashed::of(b"busy", 0)).and_then(Kept::whole),
                Some(&state),
                "after {number} others"
            );
            cache.shrink_to(10 * entry_bytes);
        }
        assert_eq!(
            (cache.tables.iter().map(|table| table.entries().len()).sum(), cache.bytes),
            (10, 10 * entry_bytes)
        );
        cache.shrink_to(0);
        assert!(cache.get(Hashed::of(b"busy", 0)).is_none());
    }
}
