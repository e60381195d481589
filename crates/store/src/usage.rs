//! Which buckets of a store are in use, and how much memory and disk space its keyspaces need.

use quorate_types::{KeyspaceId, PartitionId, Timestamp};

use crate::cache::MemoryLimits;
use crate::counts::{Counts, Totals};
use crate::due::Notes;
use crate::held::Held;
use crate::keyspace::Keyspace;
use crate::memory::Store;
use crate::slab::Pool;

/// The memory of a record beside its key and value: its header, its version, and its entry in the bucket's table.
const RECORD_BYTES: u64 = 33;
const EXPIRY_BYTES: u64 = 8;
/// What a record takes in the table of its bucket, on average.
const TABLE_BYTES: u64 = 12;
/// This much overhead, that of a few keyspaces, is a fixed cost of the process and does not count for the index.
const FIXED_OVERHEAD_BYTES: u64 = 2 << 20;
/// A count of expired values gives up after about so many records, so that it takes a millisecond or two at most.
const EXAMINED_RECORDS_MAX: usize = 1 << 16;
/// Looking at so many slots takes about as long as reading one record.
const SLOTS_PER_RECORD: usize = 32;

/// The sizes of one keyspace, or their sums over several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The records that can't be evicted, and the entries of all records in the tables and in the ordered index.
    pub index_bytes: u64,
    /// The part of `index_bytes` for the ordered index.
    pub ordered_index_bytes: u64,
    /// What `index_bytes` is once all values are evicted, and the ordered index is built or freed.
    index_bytes_needed: u64,
    /// What buckets and size classes take however few records they have.
    overhead_bytes: u64,
    pub cache_bytes: u64,
    /// The part of `cache_bytes` for expired values.
    pub expired_cached_bytes: u64,
    pub saved_bytes: u64,
    records: u64,
    large_bytes: u64,
    above_small: u64,
}

impl Usage {
    #[inline]
    pub fn plus(self, other: Usage) -> Usage {
        self.combined(other, |ours, theirs| ours + theirs)
    }

    #[inline]
    pub fn minus(self, other: Usage) -> Usage {
        self.combined(other, |ours, theirs| ours - theirs)
    }

    /// The overhead that counts for the index of a store with these sums.
    pub fn counted_overhead_bytes(self) -> u64 {
        self.overhead_bytes.saturating_sub(FIXED_OVERHEAD_BYTES)
    }

    #[inline]
    fn combined(self, other: Usage, combine: impl Fn(u64, u64) -> u64) -> Usage {
        Usage {
            index_bytes: combine(self.index_bytes, other.index_bytes),
            ordered_index_bytes: combine(self.ordered_index_bytes, other.ordered_index_bytes),
            index_bytes_needed: combine(self.index_bytes_needed, other.index_bytes_needed),
            overhead_bytes: combine(self.overhead_bytes, other.overhead_bytes),
            cache_bytes: combine(self.cache_bytes, other.cache_bytes),
            expired_cached_bytes: combine(self.expired_cached_bytes, other.expired_cached_bytes),
            saved_bytes: combine(self.saved_bytes, other.saved_bytes),
            records: combine(self.records, other.records),
            large_bytes: combine(self.large_bytes, other.large_bytes),
            above_small: combine(self.above_small, other.above_small),
        }
    }
}

impl Keyspace {
    pub fn usage(&self) -> Usage {
        let Keyspace { buckets, records, counts, .. } = self;
        let table_bytes = (counts.totals.keys + counts.totals.tombstones) * TABLE_BYTES;
        let ordered_index_bytes = self.ordered_index.as_ref().map_or(0, |index| index.bytes() as u64);
        Usage {
            index_bytes: records.bytes(Pool::Index) as u64 + table_bytes + ordered_index_bytes,
            ordered_index_bytes,
            index_bytes_needed: self.index_bytes_needed(),
            overhead_bytes: (size_of::<Keyspace>() + buckets.bytes() + records.overhead_bytes()) as u64,
            cache_bytes: records.bytes(Pool::Cache) as u64,
            expired_cached_bytes: counts.expiries.passed().cached_bytes,
            saved_bytes: counts.saved_bytes as u64,
            records: counts.totals.keys + counts.totals.tombstones,
            large_bytes: counts.large_bytes,
            above_small: counts.above_small,
        }
    }

    /// Its part of [`Store::index_bytes_needed`]. An ordered index counts in full while it is built, so that no keys take its room.
    pub fn index_bytes_needed(&self) -> u64 {
        index_bytes(&self.counts)
            + if self.is_ordered() { ordered_index_bytes(self.counts.totals) } else { 0 }
    }

    /// The values that have expired at `wall_ms`, by their exact times. As a purge does, it reads only the records that may be dead.
    /// `None` if those are too many.
    fn count_expired(&self, wall_ms: u64) -> Option<u64> {
        let through = Timestamp::from_parts(wall_ms + 1, 0);
        let buckets = self.buckets.allocated().iter().filter(|bucket| bucket.is_due(through));
        let mut records_left = EXAMINED_RECORDS_MAX;
        let mut expired = 0;
        for slice in buckets.flat_map(|bucket| bucket.slices.all()).filter(|it| it.summary.due <= through) {
            records_left = records_left.checked_sub(slice.summary.len as usize / SLOTS_PER_RECORD)?;
            for (_, held) in
                slice.stored(Notes::dying(slice.summary.due, through), &self.records).map(Held::unpack)
            {
                records_left = records_left.checked_sub(1)?;
                expired += u64::from(
                    !held.record.is_deleted() && held.expiry().at_ms.is_some_and(|at| at <= wall_ms),
                );
            }
        }
        Some(expired)
    }

    /// About the part of [`Keyspace::index_bytes_needed`] which is neither deleted nor expired at `wall_ms`.
    fn live_index_bytes(&self, wall_ms: u64) -> u64 {
        let Counts { totals, expiries, .. } = &self.counts;
        let live = totals.keys.saturating_sub(expiries.expired(wall_ms));
        let share = live as f64 / (totals.keys + totals.tombstones).max(1) as f64;
        (self.index_bytes_needed() as f64 * share) as u64
    }
}

fn ordered_index_bytes(totals: Totals) -> u64 {
    (totals.keys + totals.tombstones) * Store::ORDERED_KEY_BYTES
}

fn index_bytes(Counts { totals, unevictable_bytes, expiring, .. }: &Counts) -> u64 {
    unevictable_bytes + (totals.keys + totals.tombstones) * RECORD_BYTES + expiring * EXPIRY_BYTES
}

impl Store {
    /// The keyspaces that have records or a seal in a partition, in order. O(keyspaces that ever had any in it).
    pub fn keyspaces_in(&self, partition: PartitionId) -> impl Iterator<Item = KeyspaceId> {
        self.keyspaces.using(self.slot(partition)).into_iter()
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

    /// The number of its keys and tombstones.
    pub fn records(&self) -> u64 {
        self.keyspaces.usage().records
    }

    /// The total size of its values above 1 MiB.
    pub fn large_value_bytes(&self) -> u64 {
        self.keyspaces.usage().large_bytes
    }

    /// Whether it has a value above 1 MiB in `keyspace`.
    pub fn has_large_values(&self, keyspace: KeyspaceId) -> bool {
        self.keyspaces.get(&keyspace).is_some_and(|it| it.counts.large_bytes > 0)
    }

    /// How many of its values exceed [`SMALL_VALUE_BYTES_MAX`](quorate_types::limits::SMALL_VALUE_BYTES_MAX).
    pub fn values_above_small(&self) -> u64 {
        self.keyspaces.usage().above_small
    }

    /// The limits of its memory.
    pub fn limits(&self) -> MemoryLimits {
        self.cache.limits
    }

    /// About the size that the index has once all values are evicted.
    ///
    /// Unlike [`MemoryUse::index_bytes`](crate::MemoryUse::index_bytes), it includes the keys of cached values.
    pub fn index_bytes_needed(&self) -> u64 {
        let usage = self.keyspaces.usage();
        usage.index_bytes_needed + usage.counted_overhead_bytes()
    }

    /// For each keyspace, about the part of [`Store::index_bytes_needed`] for keys that are neither deleted nor expired at `wall_ms`.
    /// It has the order and the cost of [`Store::expired`].
    pub fn live_index_bytes(&self, wall_ms: u64) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.keyspaces.iter().map(move |(id, keyspace)| (*id, keyspace.live_index_bytes(wall_ms)))
    }

    /// The same for the deleted and expired keys, which wait for their purge.
    pub fn dead_index_bytes(&self, wall_ms: u64) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.keyspaces.iter().map(move |(id, keyspace)| {
            (*id, keyspace.index_bytes_needed().saturating_sub(keyspace.live_index_bytes(wall_ms)))
        })
    }

    /// About the memory that an ordered index of each keyspace takes, or would take.
    pub fn ordered_index_bytes_needed(&self) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.stats().map(|(id, totals)| (id, ordered_index_bytes(totals)))
    }

    /// The number of tombstones and expired values of one keyspace.
    pub fn dead_records(&self, keyspace: KeyspaceId, wall_ms: u64) -> u64 {
        let expired = self.keyspaces.get(&keyspace).map_or(0, |it| it.counts.expiries.expired(wall_ms));
        self.totals(keyspace).tombstones + expired
    }

    /// The values of a keyspace that have not expired at `wall_ms`, how many of them have an expiry, and how many have reserved keys.
    /// If very many records are dead, the values that have just expired still count, as in [`Store::expired`].
    pub fn live_keys(&self, keyspace: KeyspaceId, wall_ms: u64) -> [u64; 3] {
        let Some(keyspace) = self.keyspaces.get(&keyspace) else { return [0; 3] };
        let counts = &keyspace.counts;
        // During a sweep, the slices have records that the counts lack.
        let is_read = counts.expiries.may_lag(wall_ms) && !keyspace.is_sweeping();
        let read = is_read.then(|| keyspace.count_expired(wall_ms)).flatten().unwrap_or(0);
        let expired = counts.expiries.expired(wall_ms).max(read);
        [counts.totals.keys - expired, counts.expiring - expired, counts.reserved]
    }

    /// The bytes and the number of the values of a keyspace that have not expired, and how many of them have reserved keys.
    pub fn live_counts(&self, keyspace: KeyspaceId) -> [u64; 3] {
        self.keyspaces.get(&keyspace).map_or([0; 3], |Keyspace { counts, .. }| {
            let (all, expired) = (counts.totals, counts.expiries.passed());
            [all.bytes - counts.deleted_bytes - expired.bytes, all.keys - expired.values, counts.reserved]
        })
    }

    /// The bytes and the number of those among them that have an expiry.
    pub fn expiring_counts(&self, keyspace: KeyspaceId) -> [u64; 2] {
        let pending =
            self.keyspaces.get(&keyspace).map(|it| it.counts.expiries.pending()).unwrap_or_default();
        [pending.bytes, pending.values]
    }

    /// The entry of one keyspace in [`Store::stats`]; all zero if it is unknown.
    pub fn totals(&self, keyspace: KeyspaceId) -> Totals {
        let counted = || Some(self.keyspaces.get(&keyspace)?.counts.totals);
        self.loading.estimate(keyspace).or_else(counted).unwrap_or_default()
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
            store.values_above_small() == 0
        });
        assert_eq!(are_small, [true, false, false, true]);
    }

    #[test]
    fn a_key_stops_counting_in_the_millisecond_of_its_expiry() {
        let mut store = store();
        let written = Version::new(Timestamp::from_parts(5, 0), NodeId(1));
        let expiries = [None, Some(1_500), Some(86_400_001), Some(86_400_002)];
        let puts = expiries.map(|at_ms| Record::put(written, "v", at_ms));
        for (key, record) in (0u8..).zip(puts.iter().chain([&Record::tombstone(written)])) {
            let _ = store.apply(KEYSPACE, Token::of(&[key], 0), &[key], record);
        }
        let counts = [1_499, 1_500, 86_400_000, 86_400_001, 86_400_002]
            .map(|wall_ms| store.live_keys(KEYSPACE, wall_ms));
        assert_eq!(counts, [[4, 3, 0], [3, 2, 0], [3, 2, 0], [2, 1, 0], [1, 0, 0]]);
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
