//! Evicts expired values before live ones.
//!
//! An expired value stays in its bucket until its purge, which can take long while a replica is down. When memory is over its limit,
//! a hand of its own passes over the cached values and evicts only the expired ones. The counts say whether that is worth it.

use quorate_types::{KeyspaceId, Token};

use super::Heat;
use crate::bucket::HashedKey;
use crate::held::Held;
use crate::keyspace::Keyspace;
use crate::memory::Store;
use crate::slab::Position;

/// The search runs while at least one byte in this many of the cache has expired, which bounds its work for each eviction.
const EXPIRED_ONE_IN: u64 = 16;
/// While it passes over live values, memory may grow by one byte in this many of its limit. Then live values are evicted.
const GROWTH_ONE_IN: usize = 64;
/// The number of times that the hand wraps around without a find before it has certainly seen every value.
const WRAPS_MAX: u8 = 2;

/// The state of the search for expired values.
#[derive(Debug, Default)]
pub(super) struct ExpiredSearch {
    hand: (u32, Position),
    /// The excess of the first step since [`ExpiredSearch::end`].
    first_excess: Option<usize>,
    /// The published checkpoint, and how often the hand has wrapped around since that or since its last find. Values that no run
    /// has yet can't be evicted, so a search without a find is repeated only after the next checkpoint.
    wraps: (u64, u8),
}

impl ExpiredSearch {
    /// Nothing more must or can be evicted now.
    pub fn end(&mut self) {
        self.first_excess = None;
    }

    /// The keyspace under the hand, or the next one with expired values. After the last one, the hand wraps around.
    fn next_keyspace<'a>(
        &mut self,
        mut rest: impl Iterator<Item = (&'a KeyspaceId, &'a Keyspace)>,
    ) -> Option<KeyspaceId> {
        let found = rest.find(|(_, it)| it.counts.expiries.passed().cached_bytes > 0).map(|(id, _)| *id);
        match found {
            Some(id) if id.0 == self.hand.0 => {}
            Some(id) => self.hand = (id.0, Position::default()),
            None => self.move_to(None),
        }
        found
    }

    fn move_to(&mut self, keyspace: Option<u32>) {
        self.hand = (keyspace.unwrap_or(0), Position::default());
        self.wraps.1 += u8::from(keyspace.is_none());
    }
}

impl Store {
    /// Sets the time by which values count as expired for evictions. No record depends on it. O(keyspaces).
    pub fn set_time(&mut self, wall_ms: u64) {
        // What had expired before the start does not count.
        let is_first = std::mem::replace(&mut self.cache.wall_ms, wall_ms) == 0;
        for keyspace in self.keyspaces.those_mut(|_, keyspace| keyspace.counts.expiring > 0) {
            let expiries = &mut keyspace.counts.expiries;
            let before = expiries.passed().values;
            expiries.pass_to(wall_ms);
            self.cache.values_expired +=
                if is_first { 0 } else { expiries.passed().values.saturating_sub(before) };
        }
    }

    /// How many values have expired since the start, by the times of [`Store::set_time`].
    pub fn values_expired(&self) -> u64 {
        self.cache.values_expired
    }

    /// Evicts expired values and lowers `excess` by what that frees, looking at `records_max` at most. Returns whether live
    /// values should stay because the search goes on.
    pub(super) fn evict_expired(&mut self, excess: &mut usize, records_max: usize) -> bool {
        let (cache, published, usage) = (&mut self.cache, self.runs.checkpoint(), self.keyspaces.usage());
        let (search, mut expired, mut key) = (&mut cache.search, usage.expired_cached_bytes, Vec::new());
        let first_excess = *search.first_excess.get_or_insert(*excess);
        if excess.saturating_sub(first_excess) > cache.limits.bytes_max / GROWTH_ONE_IN {
            return false;
        }
        if search.wraps.0 != published {
            search.wraps = (published, 0);
        }
        for _ in 0..records_max {
            if *excess == 0 || expired <= usage.cache_bytes / EXPIRED_ONE_IN || search.wraps.1 >= WRAPS_MAX {
                return false;
            }
            let id = search.next_keyspace(self.keyspaces.range(KeyspaceId(search.hand.0)..));
            let Some(keyspace) = id.and_then(|id| self.keyspaces.get_mut(&id)) else { continue };
            let Some(slot) = keyspace.records.next_cached(&mut search.hand.1) else {
                search.move_to(search.hand.0.checked_add(1));
                continue;
            };
            let (found, held) = Held::unpack(keyspace.records.get(slot));
            if held.checkpoint <= published && held.expiry().at_ms.is_some_and(|at| at <= cache.wall_ms) {
                expired = expired.saturating_sub(held.record.value.map_or(0, <[u8]>::len) as u64);
                found.clone_into(&mut key);
                let hashed = HashedKey { token: Token::of(&key, self.config.hash_seed), key: &key };
                *excess = excess.saturating_sub(keyspace.evict(hashed, Heat::default()));
                cache.evictions += 1;
                search.wraps.1 = 0;
            }
        }
        true
    }
}
