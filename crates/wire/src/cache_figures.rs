//! What a node reports of a cache.

use crate::{LabelledFigure, NodeStatus};

/// One node's figures of one cache. The counts are since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheFigures {
    /// Its `cache_bytes_max`.
    pub bytes_max: u64,
    /// The reads that it has coordinated, and that found a value.
    pub hits: u64,
    /// Those that found none.
    pub misses: u64,
    /// The values that were evicted from its copies.
    pub evicted_keys: u64,
    /// The time since the oldest key of a sample was written.
    pub oldest_age_ms: u64,
    /// The bytes of its expired keys and values, which wait for their purge.
    pub expired_bytes: u64,
}

impl CacheFigures {
    /// `None` if the keyspace is no cache.
    pub fn of(status: &NodeStatus, keyspace: &str) -> Option<CacheFigures> {
        Some(CacheFigures {
            bytes_max: LabelledFigure::CacheBytesMax.of(status, keyspace)?,
            hits: LabelledFigure::KeyspaceHits.of(status, keyspace)?,
            misses: LabelledFigure::KeyspaceMisses.of(status, keyspace)?,
            evicted_keys: LabelledFigure::EvictedKeys.of(status, keyspace)?,
            oldest_age_ms: LabelledFigure::OldestKeyAgeMs.of(status, keyspace)?,
            expired_bytes: LabelledFigure::CacheExpiredBytes.of(status, keyspace)?,
        })
    }

    /// The figures of all caches, with their names.
    pub fn all(status: &NodeStatus) -> impl Iterator<Item = (&str, CacheFigures)> {
        let caches = LabelledFigure::CacheBytesMax.all(status);
        caches.filter_map(|(name, _)| Some((name, CacheFigures::of(status, name)?)))
    }

    /// Its entries in a status.
    pub fn counters(self, keyspace: &str) -> [(String, u64); 6] {
        [
            LabelledFigure::CacheBytesMax.entry(keyspace, self.bytes_max),
            LabelledFigure::KeyspaceHits.entry(keyspace, self.hits),
            LabelledFigure::KeyspaceMisses.entry(keyspace, self.misses),
            LabelledFigure::EvictedKeys.entry(keyspace, self.evicted_keys),
            LabelledFigure::OldestKeyAgeMs.entry(keyspace, self.oldest_age_ms),
            LabelledFigure::CacheExpiredBytes.entry(keyspace, self.expired_bytes),
        ]
    }

    /// Adds the figures of another shard.
    pub fn add(&mut self, other: CacheFigures) {
        self.hits += other.hits;
        self.misses += other.misses;
        self.evicted_keys += other.evicted_keys;
        self.expired_bytes += other.expired_bytes;
        self.oldest_age_ms = self.oldest_age_ms.max(other.oldest_age_ms);
    }
}
