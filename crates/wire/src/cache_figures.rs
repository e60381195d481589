//! What a node reports of a cache. [`NodeStatus`] can't get new fields, so the figures are among its counters.

use crate::NodeStatus;

/// The counters are called `NAME:KEYSPACE`.
const NAMES: [&str; 5] =
    ["cache_bytes_max", "keyspace_hits", "keyspace_misses", "evicted_keys", "oldest_key_age_ms"];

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
}

impl CacheFigures {
    /// `None` if the keyspace is no cache.
    pub fn of(status: &NodeStatus, keyspace: &str) -> Option<CacheFigures> {
        let figure = |name| {
            let is_wanted = |known: &str| known.split_once(':') == Some((name, keyspace));
            status.counters.iter().find(|(known, _)| is_wanted(known)).map(|(_, value)| *value)
        };
        let [bytes_max, hits, misses, evicted_keys, oldest_age_ms] = NAMES;
        Some(CacheFigures {
            bytes_max: figure(bytes_max)?,
            hits: figure(hits)?,
            misses: figure(misses)?,
            evicted_keys: figure(evicted_keys)?,
            oldest_age_ms: figure(oldest_age_ms)?,
        })
    }

    /// The figures of all caches, with their names.
    pub fn all(status: &NodeStatus) -> impl Iterator<Item = (&str, CacheFigures)> {
        let names =
            status.counters.iter().filter_map(|(name, _)| name.strip_prefix(NAMES[0])?.strip_prefix(':'));
        names.filter_map(|name| Some((name, CacheFigures::of(status, name)?)))
    }

    /// Its counters in a status.
    pub fn counters(self, keyspace: &str) -> impl Iterator<Item = (String, u64)> {
        let names = NAMES.map(|name| format!("{name}:{keyspace}"));
        names.into_iter().zip([self.bytes_max, self.hits, self.misses, self.evicted_keys, self.oldest_age_ms])
    }

    /// Adds the figures of another shard.
    pub fn add(&mut self, other: CacheFigures) {
        self.hits += other.hits;
        self.misses += other.misses;
        self.evicted_keys += other.evicted_keys;
        self.oldest_age_ms = self.oldest_age_ms.max(other.oldest_age_ms);
    }
}
