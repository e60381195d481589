//! Which buckets of a store are in use, and how much memory and disk space its keyspaces need.

use quorate_types::{KeyspaceId, PartitionId};

use crate::cache::MemoryLimits;
use crate::counts::Counts;
use crate::memory::Store;

/// The memory of a record beside its key and value: its header, its version, and its entry in the bucket's table.
const RECORD_BYTES: u64 = 33;
const EXPIRY_BYTES: u64 = 8;

pub(crate) fn index_bytes(Counts { totals, unevictable_bytes, expiring, .. }: &Counts) -> u64 {
    unevictable_bytes + (totals.keys + totals.tombstones) * RECORD_BYTES + expiring * EXPIRY_BYTES
}

impl Store {
    /// The keyspaces that have records or a seal in a partition, in order. O(keyspaces that ever had any).
    pub fn keyspaces_in(&self, partition: PartitionId) -> impl Iterator<Item = KeyspaceId> {
        let slot = self.slot(partition);
        self.keyspaces.iter().filter(move |(_, keyspace)| keyspace.is_in_use(slot)).map(|(id, _)| *id)
    }

    /// The size of the runs, which all shards of the node share.
    pub fn run_bytes(&self) -> u64 {
        self.runs.bytes()
    }

    /// About the disk space that each keyspace of this shard needs, if it compresses as well as the whole node's data.
    pub fn disk_bytes(&self) -> impl Iterator<Item = (KeyspaceId, u64)> {
        // A run has keys and versions twice.
        let plain =
            self.keyspaces.iter().map(|(id, it)| (*id, it.counts.totals.bytes + index_bytes(&it.counts)));
        let stored = self.run_bytes() / self.config.shards as u64 + self.changes.bytes() as u64;
        let all: u64 = plain.clone().map(|(_, bytes)| bytes).sum();
        let ratio = stored.min(all) as f64 / all.max(1) as f64;
        plain.map(move |(id, bytes)| (id, (bytes as f64 * ratio) as u64))
    }

    /// The total size of its values above 1 MiB. O(keyspaces).
    #[doc(hidden)]
    pub fn large_value_bytes(&self) -> u64 {
        self.keyspaces.values().map(|keyspace| keyspace.counts.large_bytes).sum()
    }

    /// Whether it has a value above 1 MiB in `keyspace`.
    #[doc(hidden)]
    pub fn has_large_values(&self, keyspace: KeyspaceId) -> bool {
        self.keyspaces.get(&keyspace).is_some_and(|it| it.counts.large_bytes > 0)
    }

    /// Whether none of its values exceeds [`SMALL_VALUE_BYTES_MAX`](quorate_types::limits::SMALL_VALUE_BYTES_MAX). O(keyspaces).
    #[doc(hidden)]
    pub fn are_values_small(&self) -> bool {
        self.keyspaces.values().all(|keyspace| keyspace.counts.above_small == 0)
    }

    /// The limits of its memory.
    pub fn limits(&self) -> MemoryLimits {
        self.cache.limits
    }

    /// About the size that the index has once all values are evicted. O(keyspaces).
    ///
    /// Unlike [`MemoryUse::index_bytes`](crate::MemoryUse::index_bytes), it includes the keys of cached values.
    pub fn index_bytes_needed(&self) -> u64 {
        self.keyspaces.values().map(|keyspace| index_bytes(&keyspace.counts)).sum()
    }

    /// For each keyspace, about the part of [`Store::index_bytes_needed`] that is neither deleted nor expired at `wall_ms`.
    /// It has the order and the cost of [`Store::expired`].
    pub fn live_index_bytes(&self, wall_ms: u64) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.keyspaces.iter().map(move |(id, keyspace)| {
            let counts = &keyspace.counts;
            let live = counts.totals.keys.saturating_sub(counts.expiries.expired(wall_ms));
            let share = live as f64 / (counts.totals.keys + counts.totals.tombstones).max(1) as f64;
            (*id, (index_bytes(counts) as f64 * share) as u64)
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::limits::SMALL_VALUE_BYTES_MAX;
    use quorate_types::{KeyVote, NodeId, Record, Timestamp, Token, Version};

    use super::*;
    use crate::{BucketDigest, StoreConfig};

    const KEYSPACE: KeyspaceId = KeyspaceId(1);

    fn store() -> Store {
        Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 })
    }

    fn version(at: u64) -> Version {
        Version::new(Timestamp(at), NodeId(1))
    }

    #[test]
    fn the_values_are_small_again_once_the_only_larger_one_is_replaced() {
        let (mut store, larger) = (store(), SMALL_VALUE_BYTES_MAX + 1);
        let are_small = [(1, larger - 1), (2, larger), (3, larger), (4, 1)].map(|(at, bytes)| {
            let record = Record::put(version(at), vec![0; bytes], None);
            let _ = store.apply(KEYSPACE, Token::of(b"k", 0), b"k", &record);
            store.are_values_small()
        });
        assert_eq!(are_small, [true, false, false, true]);
    }

    #[test]
    fn a_replaced_vote_counts_once_and_has_a_digest_on_demand() {
        let (mut store, token) = (store(), Token::of(b"k", 0));
        let votes = [1, 2].map(|at| KeyVote::closed(version(at), None));
        for vote in &votes {
            store.apply_vote(KEYSPACE, token, b"k", vote.view());
        }
        assert_eq!(store.expiring().collect::<Vec<_>>(), [(KEYSPACE.for_votes(), 1)]);
        let digest = BucketDigest(crate::record_digest(b"k", votes[1].view()));
        assert_eq!(store.digest(KEYSPACE.for_votes(), token.partition()), digest);
    }
}
