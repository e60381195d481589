//! What a keyspace that is a cache needs of the store: its size, the ages of its records, and a mark that leaves most of them.

use quorate_types::{KeyspaceId, Merge, Timestamp, TruncationMark};

use crate::memory::Store;
use crate::usage::index_bytes;

/// The size of a keyspace in one store, and what was evicted from it since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheUsage {
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Its part of [`Store::index_bytes_needed`].
    pub index_bytes: u64,
    /// The values that were evicted.
    pub evicted_keys: u64,
    /// The part of `bytes` that evictions have freed.
    pub evicted_bytes: u64,
    /// Whether records that its mark hides may be left. Until they are freed, the sizes are wrong.
    pub is_sweeping: bool,
}

/// A record of a sample. The oldest sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct SampledRecord {
    /// The smallest mark that frees `bytes`.
    pub written: Timestamp,
    /// Bytes of its key and value.
    pub bytes: u64,
}

impl Store {
    /// As [`Store::truncate`], for a mark that leaves most records. The counts stay, and fall as [`Store::sweep`] frees records.
    #[doc(hidden)]
    pub fn evict_through(&mut self, keyspace: KeyspaceId, mark: TruncationMark) -> Merge {
        self.newest = self.newest.max(mark.0);
        self.keyspace(keyspace).raise_mark(mark)
    }

    /// The size of `keyspace` and what was evicted from it; all zero if it is unknown. O(1).
    #[doc(hidden)]
    pub fn cache_usage(&self, keyspace: KeyspaceId) -> CacheUsage {
        self.keyspaces.get(&keyspace).map_or_else(CacheUsage::default, |it| CacheUsage {
            bytes: it.counts.totals.bytes,
            index_bytes: index_bytes(&it.counts),
            evicted_keys: it.evicted.keys,
            evicted_bytes: it.evicted.bytes,
            is_sweeping: it.is_sweeping(),
        })
    }

    /// Up to `records_max` visible records. They are taken in the order of their hashes, which does not depend on their age.
    #[doc(hidden)]
    pub fn sample(&self, keyspace: KeyspaceId, records_max: usize) -> Vec<SampledRecord> {
        let Some(keyspace) = self.keyspaces.get(&keyspace) else { return Vec::new() };
        let stored = keyspace.buckets.iter().flat_map(|bucket| bucket.visible(&keyspace.records, None));
        // The limit comes first, because a search for visible records could pass over all that a truncation has hidden.
        let visible =
            stored.take(records_max).filter_map(|(key, held)| Some((key, held.over(keyspace.mark)?)));
        visible
            .map(|(key, held)| SampledRecord {
                written: if held.is_tombstone() { held.newest() } else { held.version() }.timestamp,
                bytes: (key.len() + held.value_bytes()) as u64,
            })
            .collect()
    }
}
