//! The keyspaces that evict: how full they are, and how well they serve.

use quorate_wire::RingKeyspace;
use serde::Serialize;

use crate::cluster::ClusterStatus;
use crate::details::CopiesReported;
use crate::text::{age, bound, bytes, count};

/// One cache, by the nodes that answered. Each key counts once, and each node counts since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CacheSummary {
    /// The bytes of its keys and values, without the expired ones.
    pub bytes: u64,
    /// Its `cache_bytes_max`.
    pub bytes_max: u64,
    /// Reads that found a value.
    pub hits: u64,
    /// Reads that found none.
    pub misses: u64,
    /// Keys that were evicted.
    pub evicted_keys: u64,
    /// The time since the oldest key of a sample was written.
    pub oldest_age_ms: u64,
    /// Whether the hits and misses of a node are missing.
    pub partial: bool,
}

impl ClusterStatus {
    /// `None` if the keyspace is no cache.
    pub fn cache(&self, keyspace: &RingKeyspace) -> Option<CacheSummary> {
        let bytes_max = self.placement(keyspace)?.spec().cache_bytes_max()?;
        let figures: Vec<_> = self.reports_of(keyspace.id).filter_map(|it| it.cache).collect();
        let bytes: u64 = self.reports_of(keyspace.id).map(|it| it.bytes).sum();
        let copies = CopiesReported::of(self, keyspace);
        let expired_bytes = figures.iter().map(|it| it.expired_bytes).sum();
        Some(CacheSummary {
            bytes: copies.once(bytes.saturating_sub(expired_bytes))?,
            bytes_max,
            hits: figures.iter().map(|it| it.hits).sum(),
            misses: figures.iter().map(|it| it.misses).sum(),
            evicted_keys: copies.once(self.reports_of(keyspace.id).filter_map(|it| it.evicted_keys).sum())?,
            oldest_age_ms: figures.iter().map(|it| it.oldest_age_ms).max()?,
            partial: self.silent() > 0,
        })
    }
}

impl CacheSummary {
    /// Such as `241.3 MiB of 256.0 MiB, hits 9,120, misses 880, evicted keys 3,002, oldest key 4m 10s`.
    pub fn text(&self) -> String {
        let [hits, misses] = [self.hits, self.misses].map(|sum| bound(self.partial).to_owned() + &count(sum));
        let evicted = count(self.evicted_keys);
        let (used, size, oldest) = (bytes(self.bytes), bytes(self.bytes_max), age(self.oldest_age_ms));
        format!("{used} of {size}, hits {hits}, misses {misses}, evicted keys {evicted}, oldest key {oldest}")
    }
}
