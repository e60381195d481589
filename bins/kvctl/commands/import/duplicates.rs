//! Counts the keys that occur more than once, in a fixed amount of memory.
//!
//! The table holds 32 bits of each key's hash, at a place that 24 other bits choose. Among ten million distinct keys, one is
//! counted wrongly in about one import of 500. That affects only the count: every record is written.

use std::hash::{BuildHasher as _, RandomState};

/// They take 64 MiB, of which the system provides only the pages that are used.
const SLOTS: usize = 1 << 24;
const KEYS_MAX: usize = 13_000_000;

pub(super) struct Duplicates {
    hasher: RandomState,
    /// Zero marks a free slot.
    slots: Vec<u32>,
    /// The hashes of the keys that are not counted yet.
    added: Vec<u64>,
    distinct: usize,
    count: u64,
}

impl Duplicates {
    pub(super) fn new() -> Duplicates {
        Duplicates {
            hasher: RandomState::new(),
            slots: vec![0; SLOTS],
            added: Vec::new(),
            distinct: 0,
            count: 0,
        }
    }

    pub(super) fn add(&mut self, key: &[u8]) {
        self.added.push(self.hasher.hash_one(key));
    }

    /// Counts the keys that were added. Nearly every lookup misses the processor's cache, and in one loop these misses overlap.
    pub(super) fn count_added(&mut self) {
        while let Some(hash) = self.added.pop() {
            self.insert(hash);
        }
    }

    fn insert(&mut self, hash: u64) {
        let (mut at, mark) = ((hash >> 32) as usize % SLOTS, (hash as u32).max(1));
        while ![0, mark].contains(&self.slots[at]) {
            at = (at + 1) % SLOTS;
        }
        if self.slots[at] == mark {
            self.count += 1;
        } else if self.distinct < KEYS_MAX {
            self.slots[at] = mark;
            self.distinct += 1;
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Why the count may be too low.
    pub(super) fn caveat(&self) -> Option<&'static str> {
        (self.distinct == KEYS_MAX).then_some("only duplicates of the first 13 million keys were counted")
    }
}
