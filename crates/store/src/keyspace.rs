//! The records of one keyspace on one shard: its buckets, the slab that they share, and its truncation.
//!
//! Invariants:
//! - once a mark is set, a key reads as the merge of its record with the mark's tombstone;
//! - a bucket is *swept* when nothing that the mark hides is left in it; a record is merged only into a swept one;
//! - the counts cover swept buckets only: records newer than a truncation are counted when their bucket is swept.

use std::cmp::Reverse;

use quorate_types::{Merge, PARTITIONS, RecordRef, Timestamp, Token, TruncationMark};

use crate::bucket::{Bucket, Counts, HashedKey, Shared};
use crate::memory::StoreConfig;
use crate::packed;
use crate::slab::{Slab, Slot};

#[derive(Default)]
pub(crate) struct Keyspace {
    pub buckets: Box<[Bucket]>,
    pub records: Slab,
    pub counts: Counts,
    pub mark: Option<TruncationMark>,
    /// The newest stamp that was ever merged into it, its marks included.
    pub newest: Timestamp,
    /// The latest seal of any bucket.
    pub sealed: Timestamp,
    /// For each bucket, the [`filter_bit`] of each of its keys and of some former ones. Unlike the buckets, it stays in the
    /// processor's cache.
    filter: Box<[u8]>,
    /// The buckets before this one are swept.
    swept: usize,
}

fn filter_bit(token: Token) -> u8 {
    1 << (token.0 % 8)
}

impl Keyspace {
    pub fn new(shards: usize) -> Keyspace {
        let buckets = (0..PARTITIONS.div_ceil(shards)).map(|_| Bucket::default()).collect();
        Keyspace { buckets, filter: vec![0; PARTITIONS.div_ceil(shards)].into(), ..Keyspace::default() }
    }

    /// Merges `incoming` into a key's record in the `bucket`-th bucket.
    pub fn apply(
        &mut self,
        bucket: usize,
        hashed: HashedKey<'_>,
        mut incoming: RecordRef<'_>,
        config: StoreConfig,
    ) -> Merge {
        self.newest = self.newest.max(incoming.version.timestamp).max(incoming.expiry.version.timestamp);
        if let Some(mark) = self.mark {
            let Some(left) = mark.over(incoming) else { return Merge::Unchanged };
            if let Some(newer) = mark.over_siblings(left) {
                return self.apply(bucket, hashed, newer.view(), config);
            }
            incoming = left;
            self.sweep_bucket(bucket, config);
        }
        self.filter[bucket] |= filter_bit(hashed.token);
        let Keyspace { buckets, records, counts, .. } = self;
        let mut shared = Shared { records, counts, seed: config.hash_seed };
        let (merge, unused) = buckets[bucket].apply(hashed, incoming, &mut shared);
        if let Some(slot) = unused {
            self.remove(slot, config);
        }
        merge
    }

    /// False for most absent keys if the keyspace is small.
    pub fn may_contain(&self, bucket: usize, token: Token) -> bool {
        self.filter[bucket] & filter_bit(token) != 0
    }

    /// The visible record of a key.
    pub fn read(&self, bucket: usize, hashed: HashedKey<'_>) -> Option<RecordRef<'_>> {
        let held = self.buckets[bucket].read(hashed, &self.records);
        let Some(mark) = self.mark else { return held };
        Some(held.and_then(|held| mark.over(held)).unwrap_or(RecordRef::tombstone(mark.version())))
    }

    /// Drops the `bucket`-th bucket's records that are dead at `through`; returns their number.
    pub fn purge(&mut self, bucket: usize, through: Timestamp, config: StoreConfig) -> usize {
        self.sweep_bucket(bucket, config);
        let Keyspace { buckets, records, counts, .. } = self;
        let mut shared = Shared { records, counts, seed: config.hash_seed };
        let unused = buckets[bucket].purge(through, &mut shared);
        if buckets[bucket].len() == 0 {
            self.filter[bucket] = 0;
        }
        self.remove_all(unused, config)
    }

    /// Empties the `bucket`-th bucket; returns the number of its records.
    pub fn clear(&mut self, bucket: usize, config: StoreConfig) -> usize {
        self.sweep_bucket(bucket, config);
        let unused = self.buckets[bucket].clear(&self.records, &mut self.counts);
        self.remove_all(unused, config)
    }

    /// Hides everything up to `mark`, at once; unchanged if it is hidden already.
    pub fn truncate(&mut self, mark: TruncationMark) -> Merge {
        if self.mark >= Some(mark) {
            return Merge::Unchanged;
        }
        self.mark = Some(mark);
        self.newest = self.newest.max(mark.0);
        self.swept = 0;
        self.counts = Counts::default();
        Merge::Changed
    }

    /// Frees hidden records in the next buckets, visiting about `records_max`; returns the number visited.
    pub fn sweep(&mut self, records_max: usize, config: StoreConfig) -> usize {
        let mut looked_at = 0;
        while self.is_sweeping() && looked_at < records_max {
            // An empty bucket has a cost, too.
            looked_at += 1 + self.sweep_bucket(self.swept, config);
            self.swept += 1;
        }
        looked_at
    }

    /// Whether hidden records may be left.
    pub fn is_sweeping(&self) -> bool {
        self.mark.is_some() && self.swept < self.buckets.len()
    }

    /// Frees the hidden records of one bucket; returns the number visited.
    fn sweep_bucket(&mut self, bucket: usize, config: StoreConfig) -> usize {
        let Some(mark) = self.mark.filter(|mark| !self.buckets[bucket].is_swept(*mark)) else { return 0 };
        let Keyspace { buckets, records, counts, .. } = self;
        let mut shared = Shared { records, counts, seed: config.hash_seed };
        let (looked_at, unused) = buckets[bucket].sweep(mark, &mut shared);
        self.remove_all(unused, config);
        looked_at
    }

    /// Frees slots that no bucket refers to; returns their number.
    fn remove_all(&mut self, mut unused: Vec<Slot>, config: StoreConfig) -> usize {
        // Removal moves the last record of a size class. In descending order, no slot in `unused` is moved.
        unused.sort_unstable_by_key(|slot| Reverse(slot.index()));
        for &slot in &unused {
            self.remove(slot, config);
        }
        unused.len()
    }

    /// Frees a slot that no bucket refers to.
    fn remove(&mut self, unused: Slot, config: StoreConfig) {
        if let Some(moved) = self.records.remove(unused) {
            let token = Token::of(packed::key_of(moved.bytes), config.hash_seed);
            self.buckets[usize::from(token.partition().0) / config.shards].follow(token, &moved);
        }
    }
}
