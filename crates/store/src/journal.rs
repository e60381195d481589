//! The keys that a store has changed recently, for an owner that serves watches.

use quorate_types::{KeyspaceId, Token};

use crate::bucket::HashedKey;

/// A list of changed keys, which the owner reads and clears. Purges, truncations and dropped buckets add nothing to it.
#[derive(Debug, Default)]
pub struct Journal {
    /// The keyspace, token and length of each key.
    entries: Vec<(KeyspaceId, Token, usize)>,
    keys: Vec<u8>,
}

impl Journal {
    pub(crate) fn push(&mut self, keyspace: KeyspaceId, HashedKey { token, key }: HashedKey<'_>) {
        self.entries.push((keyspace, token, key.len()));
        self.keys.extend_from_slice(key);
    }

    /// Calls `visit` once for each change, and clears the list.
    #[inline]
    pub fn drain(&mut self, mut visit: impl FnMut(KeyspaceId, Token, &[u8])) {
        let mut start = 0;
        for (keyspace, token, length) in self.entries.drain(..) {
            visit(keyspace, token, &self.keys[start..start + length]);
            start += length;
        }
        self.keys.clear();
    }
}
