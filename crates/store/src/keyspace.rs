//! The records of one keyspace on one shard: its buckets, the slab that they share, and its truncation.
//!
//! Invariants:
//! - once a mark is set, a key reads as the merge of its record with the mark's tombstone;
//! - a slice of a bucket is *swept* when nothing that the mark hides is left in it;
//! - a truncation resets the counts, and the records that it leaves are counted again when their slice is swept. After an
//!   eviction the slices stay *counted*, with what the mark hides;
//! - a record is merged only into a counted slice. It has passed the mark, so it replaces any part that the mark hides.

mod buckets;

use std::cmp::Reverse;
use std::sync::Arc;

use quorate_types::{
    KeyspaceId, Merge, PARTITIONS, PartitionId, RecordRef, Timestamp, Token, TruncationMark, mutant,
};

pub(crate) use self::buckets::Buckets;
use self::buckets::filter_bit;
use crate::bucket::{Bucket, Counted, Displaced, HashedKey, Shared, Slicing};
use crate::changes::Changes;
use crate::compression::Compressor;
use crate::counts::{Counts, Totals};
use crate::held::{self, Held, Residency, ValueNeeded};
use crate::history::Horizons;
use crate::memory::StoreConfig;
use crate::ordered_index::OrderedIndex;
use crate::prefetch;
use crate::siblings::Rewrite;
use crate::slab::{Slab, Slot};

pub(crate) struct Keyspace {
    id: KeyspaceId,
    pub config: StoreConfig,
    pub buckets: Buckets,
    pub records: Slab,
    pub counts: Counts,
    pub mark: Option<TruncationMark>,
    /// The last mark that has reset the counts.
    counted_from: Option<TruncationMark>,
    /// What the sweeps of evictions have taken from the counts.
    pub evicted: Totals,
    /// The newest stamp that was ever merged into it, its marks included.
    pub newest: Timestamp,
    pub horizons: Horizons,
    /// The latest seal of any bucket.
    pub sealed: Timestamp,
    /// The buckets before this one are swept.
    swept: usize,
    pub slicing: Arc<Slicing>,
    pub compressor: Compressor,
    pub rewrite: Rewrite,
    pub displaced: Displaced,
    pub ordered_index: Option<Box<OrderedIndex>>,
    /// False from its first vote on. Its digests are then computed on demand.
    pub keeps_digests: bool,
    /// Whether it is missing from the store's sums over all keyspaces.
    pub has_changed: bool,
}

impl Keyspace {
    pub fn new(id: KeyspaceId, config: StoreConfig, slicing: Arc<Slicing>) -> Keyspace {
        Keyspace {
            id,
            config,
            buckets: Buckets::new(PARTITIONS.div_ceil(config.shards)),
            records: Slab::default(),
            counts: Counts::default(),
            mark: None,
            counted_from: None,
            evicted: Totals::default(),
            newest: Timestamp(0),
            horizons: Horizons::default(),
            sealed: Timestamp(0),
            swept: 0,
            slicing,
            compressor: Compressor::default(),
            rewrite: Rewrite::after(None),
            displaced: Displaced::default(),
            ordered_index: None,
            keeps_digests: true,
            has_changed: true,
        }
    }

    /// Merges `incoming` into a key's record in the `bucket`-th bucket.
    pub fn apply(
        &mut self,
        bucket: usize,
        hashed: HashedKey<'_>,
        mut incoming: Held<'_>,
        changes: &mut Changes,
    ) -> Result<Merge, ValueNeeded> {
        self.newest = self.newest.max(incoming.newest().timestamp);
        self.buckets.latest_mut(bucket).raise_to(incoming);
        if let Some(mark) = self.mark {
            let Some(left) = mark.over(incoming.record) else { return Ok(Merge::Unchanged) };
            incoming.record = left;
            if let Some(newer) = incoming.shortened_by(mark) {
                return self.apply(bucket, hashed, Held { record: newer.view(), ..incoming }, changes);
            }
            self.count_slice(bucket, hashed.token);
        }
        *self.buckets.filter_mut(bucket) |= filter_bit(hashed.token);
        let (bucket, mut shared) = self.split(bucket);
        let len = bucket.len();
        let (merge, unused) = bucket.apply(hashed, incoming, &mut shared, changes)?;
        if let Some(slot) = unused {
            self.free(slot);
        } else if bucket.len() > len && self.is_ordered() {
            self.index_new_keys(&[hashed]);
        }
        Ok(merge)
    }

    /// Adds what the mark leaves of records whose keys have none, all of one partition.
    pub fn insert<'a>(
        &mut self,
        partition: PartitionId,
        records: impl Iterator<Item = (HashedKey<'a>, Held<'a>)>,
    ) {
        let (at, mark) = (self.bucket_of(partition), self.mark);
        self.sweep_slices(at, usize::MAX);
        let (mut filter, mut latest) = (0, self.buckets.latest(at));
        let mut inserted = self.is_ordered().then(Vec::new);
        let (bucket, mut shared) = self.split(at);
        bucket.reserve(records.size_hint().1.filter(|_| mark.is_none()).unwrap_or(0), &shared);
        for (hashed, held) in records {
            if mark.is_some_and(|mark| held.version().timestamp <= mark.0) {
                shared.displaced.add(hashed.key, held);
            }
            let Some(left) = held.over(mark) else { continue };
            let shortened = mark.and_then(|mark| left.shortened_by(mark));
            let left = left.or_shortened(shortened.as_ref());
            bucket.insert(hashed, left, &mut shared);
            filter |= filter_bit(hashed.token);
            latest.raise_to(left);
            if let Some(inserted) = &mut inserted {
                inserted.push(hashed);
            }
        }
        self.index_new_keys(&inserted.unwrap_or_default());
        *self.buckets.filter_mut(at) |= filter;
        self.newest = self.newest.max(latest.stamp);
        *self.buckets.latest_mut(at) = latest;
    }

    /// No record of the `bucket`-th bucket is newer, and the mark is not either.
    #[inline]
    pub fn newest_in(&self, bucket: usize) -> Timestamp {
        self.buckets.latest(bucket).stamp.max(self.mark.map_or(Timestamp(0), |mark| mark.0))
    }

    /// No record of the `bucket`-th bucket has changed after this checkpoint.
    pub fn last_change_in(&self, bucket: usize) -> u64 {
        self.buckets.latest(bucket).checkpoint
    }

    /// Removes a key's record.
    pub fn remove(&mut self, hashed: HashedKey<'_>) {
        let at = self.bucket_of(hashed.token.partition());
        self.count_slice(at, hashed.token);
        let (bucket, mut shared) = self.split(at);
        if let Some(slot) = bucket.remove(hashed, &mut shared) {
            if bucket.len() == 0 {
                *self.buckets.filter_mut(at) = 0;
            }
            self.unindex_removed_keys(&[slot]);
            self.free(slot);
        }
    }

    /// Stores a key's record as `change` returns it: with the same versions and chain, but with or without its value.
    pub fn convert<'a>(
        &mut self,
        hashed: HashedKey<'_>,
        change: impl FnOnce(Held<'_>) -> Option<Held<'a>>,
    ) -> Option<()> {
        let bucket = self.bucket_of(hashed.token.partition());
        let (from, stored) = self.buckets[bucket].find(hashed, &self.records)?;
        let (mut old, mut compressed) = (Held::unpack(stored).1, Vec::new());
        old.heat = old.heat_at(&self.records, from);
        // The chain is copied because the slab changes below. Without a chain, that allocates nothing.
        let (changed, chain) = (change(old)?, old.chain.to_vec());
        let new = self.compressor.stored(Held { chain: &chain, ..changed }, &mut compressed);
        if self.is_counted(bucket, hashed.token) {
            self.counts.convert(hashed.key, old, new);
        }
        let to = new.insert(&mut self.records, hashed.key);
        self.buckets[bucket].relocate(hashed.token, from, to);
        self.free(from);
        Some(())
    }

    /// False for most absent keys if the keyspace is small.
    pub fn may_contain(&self, bucket: usize, token: Token) -> bool {
        self.buckets.filter(bucket) & filter_bit(token) != 0
    }

    /// Whether the `bucket`-th bucket has records or a seal. The filter spares most empty ones a cache miss.
    #[inline]
    pub fn is_in_use(&self, bucket: usize) -> bool {
        (self.buckets.filter(bucket) != 0 && self.buckets[bucket].len() > 0)
            || (self.sealed > Timestamp(0) && self.buckets[bucket].sealed > Timestamp(0))
    }

    /// Whether something in the `bucket`-th bucket may be dead through `through`. An embedded vote is dead from its ballot on.
    pub fn is_due(&self, bucket: usize, through: Timestamp) -> bool {
        self.buckets[bucket].is_due(through)
            || self.buckets.embedded(bucket).is_some_and(|ballots| *ballots.start() <= through)
    }

    /// Whether no bucket has records or a seal.
    pub fn is_unused(&self) -> bool {
        self.buckets.allocated().iter().all(|bucket| bucket.len() == 0 && bucket.sealed == Timestamp(0))
    }

    /// The visible record of a key.
    #[inline]
    pub fn read(&self, bucket: usize, hashed: HashedKey<'_>) -> Option<Held<'_>> {
        self.visible(self.buckets[bucket].find(hashed, &self.records).map(|(_, stored)| stored))
    }

    /// The visible record of a key for which these bytes are stored, or none.
    #[expect(clippy::inline_always, reason = "a call would return the record through memory")]
    #[inline(always)]
    pub fn visible<'a>(&self, stored: Option<&'a [u8]>) -> Option<Held<'a>> {
        let held = stored.and_then(|stored| Held::unpack(stored).1.over(self.mark));
        held.or_else(|| Some(Held::new(RecordRef::tombstone(self.mark?.version()), Residency::Pinned, 0)))
    }

    /// Drops the `bucket`-th bucket's records that are dead at `through`, until it has read about `records_max`. Returns their number,
    /// and whether none is left.
    pub fn purge(
        &mut self,
        bucket: usize,
        through: Timestamp,
        records_max: usize,
        changes: &mut Changes,
    ) -> (usize, bool) {
        if self.sweep_slices(bucket, records_max) >= records_max {
            return (0, false);
        }
        let (purged, mut shared) = self.split(bucket);
        let (unused, is_done) = purged.purge(through, records_max, &mut shared, changes);
        if purged.len() == 0 {
            *self.buckets.filter_mut(bucket) = 0;
        }
        mutant!(watches::PurgeKeepsFloor => return (self.free_all(unused), is_done));
        if let Some(last) = unused.iter().map(|slot| held::checkpoint_of(self.records.get(*slot))).max() {
            self.horizons.raise(bucket, last);
        }
        (self.free_all(unused), is_done)
    }

    /// Drops about `records_max` of the `bucket`-th bucket. Returns their number, and whether the bucket is empty.
    pub fn clear(&mut self, bucket: usize, records_max: usize) -> (usize, bool) {
        if !self.buckets.is_allocated(bucket) {
            return (0, true);
        }
        self.buckets.drop_embedded(bucket);
        if self.sweep_slices(bucket, records_max) >= records_max {
            return (0, false);
        }
        let (bucket, mut shared) = self.split(bucket);
        let (unused, is_done) = bucket.clear(records_max, &mut shared);
        (self.free_all(unused), is_done)
    }

    /// Hides everything up to `mark`, at once; unchanged if it is hidden already.
    pub fn truncate(&mut self, mark: TruncationMark) -> Merge {
        let merge = self.raise_mark(mark);
        if merge == Merge::Changed {
            let unfinished = std::mem::take(&mut self.counts.unfinished).above(mark);
            (self.counts, self.counted_from) = (Counts { unfinished, ..Counts::default() }, Some(mark));
        }
        merge
    }

    /// Hides everything up to `mark`, and leaves the counts to the sweep.
    pub fn raise_mark(&mut self, mark: TruncationMark) -> Merge {
        if self.mark >= Some(mark) {
            return Merge::Unchanged;
        }
        self.mark = Some(mark);
        self.buckets.sweep_unused(mark);
        self.newest = self.newest.max(mark.0);
        self.swept = 0;
        Merge::Changed
    }

    #[inline]
    fn is_counted(&self, bucket: usize, token: Token) -> bool {
        self.buckets[bucket].slices.of(token).swept >= self.counted_from
    }

    /// Frees hidden records in the next buckets, visiting about `records_max`.
    pub fn sweep(&mut self, records_max: usize) {
        let mut looked_at = 0;
        while self.is_sweeping() && looked_at < records_max {
            // An empty bucket has a cost, too.
            looked_at += 1 + self.sweep_slices(self.swept, records_max - looked_at);
            self.swept += usize::from(self.buckets[self.swept].slices.swept() == self.mark);
        }
    }

    /// Whether hidden records may be left.
    pub fn is_sweeping(&self) -> bool {
        self.mark.is_some() && self.swept < self.buckets.len()
    }

    /// Sweeps the slice of `token` if the counts lack its records.
    #[inline]
    fn count_slice(&mut self, bucket: usize, token: Token) {
        if let Some(mark) = self.mark.filter(|_| !self.is_counted(bucket, token)) {
            self.sweep_slice(bucket, token, mark);
        }
    }

    /// Sweeps the next slices of a bucket, until it has visited `records_max`; returns the number visited.
    fn sweep_slices(&mut self, bucket: usize, records_max: usize) -> usize {
        let mut looked_at = 0;
        while looked_at < records_max
            && let Some(mark) = self.mark
            && let Some(token) = self.buckets[bucket].slices.first_unswept(mark)
        {
            looked_at += self.sweep_slice(bucket, token, mark);
        }
        looked_at
    }

    fn sweep_slice(&mut self, bucket: usize, token: Token, mark: TruncationMark) -> usize {
        let (is_counted, before) = (self.is_counted(bucket, token), self.counts.totals);
        let (bucket, mut shared) = self.split(bucket);
        let looked_at = bucket.slices.of(token).summary.len as usize;
        let unused =
            bucket.sweep(token, mark, if is_counted { Counted::Yes } else { Counted::No }, &mut shared);
        self.free_all(unused);
        if is_counted {
            self.evicted.keys += before.keys - self.counts.totals.keys;
            self.evicted.bytes += before.bytes - self.counts.totals.bytes;
        }
        looked_at
    }

    pub fn bucket_of(&self, partition: PartitionId) -> usize {
        usize::from(partition.0) / self.config.shards
    }

    pub fn split(&mut self, bucket: usize) -> (&mut Bucket, Shared<'_>) {
        let (keyspace, seed, keeps_digests) = (self.id, self.config.hash_seed, self.keeps_digests);
        let Keyspace { buckets, records, counts, compressor, displaced, slicing, .. } = self;
        (
            &mut buckets[bucket],
            Shared { keyspace, records, counts, compressor, displaced, slicing, seed, keeps_digests },
        )
    }

    /// Frees slots that no bucket refers to; returns their number.
    fn free_all(&mut self, mut unused: Vec<Slot>) -> usize {
        self.unindex_removed_keys(&unused);
        // Removal moves the last record of a size class. In descending order, no slot in `unused` is moved.
        unused.sort_unstable_by_key(|slot| Reverse(slot.index()));
        for &slot in &unused {
            self.free(slot);
        }
        unused.len()
    }

    /// Frees a slot that no bucket refers to.
    fn free(&mut self, unused: Slot) {
        if let Some(moved) = self.records.remove(unused) {
            let token = Token::of(held::key_of(moved.bytes), self.config.hash_seed);
            self.buckets[usize::from(token.partition().0) / self.config.shards].follow(token, &moved);
            if moved.left().is_multiple_of(prefetch::LOOKUPS_MAX) {
                self.prefetch_tables(self.records.next_moved(unused));
            }
        }
    }

    /// The lookup of `token`. Prefetches what a write changes besides its bucket.
    #[inline]
    pub fn lookup_for_write(&self, token: Token) -> prefetch::Lookup<'_> {
        (self.buckets.for_write(self.bucket_of(token.partition())), token, &self.records)
    }

    /// Prefetches the table entries of the first `records`: those cache misses are most of the cost of moving or evicting them.
    pub fn prefetch_tables<'a>(&'a self, records: impl Iterator<Item = &'a [u8]>) {
        let lookups = records.map(|stored| {
            let token = Token::of(held::key_of(stored), self.config.hash_seed);
            (&self.buckets[self.bucket_of(token.partition())], token, &self.records)
        });
        prefetch::tables(lookups);
    }
}
