//! The states that a majority has, as far as a runner remembers them.
//!
//! Eviction is by the clock algorithm: a hand goes round the keys, and removes each that was not used since it last came by.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use quorate_commands::Stored;

use crate::journal::write_bytes;

/// About what an entry takes besides its size in a journal.
const OVERHEAD_BYTES: usize = 128;

#[derive(Debug)]
struct Entry {
    state: Stored,
    /// It is atomic because a request has only a shared reference, and may run on another thread.
    is_used: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    by_key: BTreeMap<Bytes, Entry>,
    bytes: usize,
    hand: Bytes,
}

/// The memory that `state` takes in a cache.
pub(super) fn cached_bytes(key: &[u8], state: &Stored) -> usize {
    OVERHEAD_BYTES + write_bytes(key, state)
}

impl Cache {
    pub(super) fn get(&self, key: &[u8]) -> Option<&Stored> {
        let entry = self.by_key.get(key)?;
        entry.is_used.store(true, Ordering::Relaxed);
        Some(&entry.state)
    }

    /// The states of `first` and all later keys.
    pub(super) fn following(&self, first: &[u8]) -> impl Iterator<Item = (&Bytes, &Stored)> {
        let entries = self.by_key.range::<[u8], _>((Bound::Included(first), Bound::Unbounded));
        entries.map(|(key, entry)| (key, &entry.state))
    }

    pub(super) fn insert(&mut self, key: Bytes, state: Stored) {
        let key_bytes = key.len();
        self.bytes += cached_bytes(&key, &state);
        if let Some(old) = self.by_key.insert(key, Entry { state, is_used: AtomicBool::new(true) }) {
            self.bytes -= key_bytes + cached_bytes(&[], &old.state);
        }
    }

    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max {
            let is_unused = |_: &Bytes, entry: &mut Entry| !std::mem::take(entry.is_used.get_mut());
            for (key, entry) in self.by_key.extract_if(std::mem::take(&mut self.hand).., is_unused) {
                self.bytes -= cached_bytes(&key, &entry.state);
                if self.bytes <= bytes_max {
                    self.hand = key;
                    break;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_used_outlasts_any_number_of_others() {
        let (mut cache, state) = (Cache::default(), Stored::default());
        let entry_bytes = cached_bytes(b"0000", &state);
        cache.insert("busy".into(), state.clone());
        for number in 0..1_000 {
            cache.insert(format!("{number:04}").into(), state.clone());
            assert_eq!(cache.get(b"busy"), Some(&state), "after {number} others");
            cache.shrink_to(10 * entry_bytes);
        }
        assert_eq!((cache.by_key.len(), cache.bytes), (10, 10 * entry_bytes));
        cache.shrink_to(0);
        assert_eq!(cache.get(b"busy"), None);
    }
}
