//! What a keyspace that is a cache needs of the store: its size, the ages of its records, and a mark that leaves most of them.

use quorate_types::{KeyspaceId, Merge, Timestamp, TruncationMark};

use crate::held::Held;
use crate::memory::Store;

/// A sample without expired values looks at no more records than this for each one that it wants.
const VISITS_MAX: usize = 16;

/// The size of a keyspace in one store, and what was evicted from it since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheUsage {
    /// Bytes of keys and values that have not expired.
    pub bytes: u64,
    /// Bytes of the expired ones, as of [`Store::set_time`].
    pub expired_bytes: u64,
    /// Its part of [`Store::index_bytes_needed`].
    pub index_bytes: u64,
    /// The values that were evicted.
    pub evicted_keys: u64,
    /// The bytes of keys and values that evictions have freed.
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
    pub fn evict_through(&mut self, keyspace: KeyspaceId, mark: TruncationMark) -> Merge {
        self.newest = self.newest.max(mark.0);
        self.keyspace(keyspace).raise_mark(mark)
    }

    /// The size of `keyspace` and what was evicted from it; all zero if it is unknown. O(1).
    pub fn cache_usage(&self, keyspace: KeyspaceId) -> CacheUsage {
        self.keyspaces.get(&keyspace).map_or_else(CacheUsage::default, |it| CacheUsage {
            bytes: it.counts.totals.bytes - it.counts.expiries.passed().bytes,
            expired_bytes: it.counts.expiries.passed().bytes,
            index_bytes: it.index_bytes_needed(),
            evicted_keys: it.evicted.keys,
            evicted_bytes: it.evicted.bytes,
            is_sweeping: it.is_sweeping(),
        })
    }

    /// Up to `records_max` visible records. They are taken in the order of their hashes, which does not depend on their age.
    pub fn sample(&self, keyspace: KeyspaceId, records_max: usize) -> Vec<SampledRecord> {
        self.first_visible(keyspace, records_max).map(sampled).collect()
    }

    /// As [`Store::sample`], without the values that have expired.
    pub fn sample_unexpired(&self, keyspace: KeyspaceId, records_max: usize) -> Vec<SampledRecord> {
        let visible = self.first_visible(keyspace, records_max * VISITS_MAX);
        let unexpired =
            visible.filter(|(_, held)| held.expiry().at_ms.is_none_or(|at| at > self.cache.wall_ms));
        unexpired.take(records_max).map(sampled).collect()
    }

    /// The visible ones among the first `records_max` records. A search for so many visible ones could pass over all that a
    /// truncation has hidden.
    fn first_visible(
        &self,
        keyspace: KeyspaceId,
        records_max: usize,
    ) -> impl Iterator<Item = (&[u8], Held<'_>)> {
        self.keyspaces.get(&keyspace).into_iter().flat_map(move |keyspace| {
            let stored = keyspace.buckets.iter().flat_map(|bucket| bucket.visible(&keyspace.records, None));
            stored.take(records_max).filter_map(|(key, held)| Some((key, held.over(keyspace.mark)?)))
        })
    }
}

fn sampled((key, held): (&[u8], Held<'_>)) -> SampledRecord {
    SampledRecord {
        written: if held.is_tombstone() { held.newest() } else { held.version() }.timestamp,
        bytes: (key.len() + held.value_bytes()) as u64,
    }
}
