//! Purges drop tombstones and expired records without letting late writes bring their keys back.
//!
//! Suppose that a key was written at time 3 and deleted at 5. Once the tombstone is dropped, a delayed copy of the write would
//! look like a new key. A purge up to 7 therefore leaves a *seal* at 7 on the bucket, by which the owner recognises that write as
//! too old.
//!
//! Invariants:
//! - a purge depends only on the records and its timestamp, so equal replicas drop the same records;
//! - a purge first seals its partition, so that writes which may be older than a dropped record can be detected.

use quorate_types::{BucketId, KeyspaceId, PartitionId, Timestamp, Token, Version};

use crate::due::NEVER;
use crate::log::PartitionMark;
use crate::memory::{Store, StoreConfig};

impl Store {
    /// Seals a partition up to `through` and frees the records that are dead by then
    /// ([`quorate_types::RecordRef::dead_from`]); returns their number.
    ///
    /// Passes over the slots of the slices that are due, at about 1 ns each, and reads the records that may be dead.
    pub fn purge(&mut self, keyspace: KeyspaceId, partition: PartitionId, through: Timestamp) -> usize {
        self.purge_part(PartitionMark { keyspace, partition, through }, usize::MAX).0
    }

    /// The same, but it ends when it has read about `records_max`. Also returns whether that was all; if not, repeat it.
    pub fn purge_part(&mut self, mark: PartitionMark, records_max: usize) -> (usize, bool) {
        let PartitionMark { keyspace, partition, through } = mark;
        let (bucket, is_repeated) =
            (BucketId { keyspace, partition }, through <= self.purged(keyspace, partition));
        self.raise_marks(bucket, through, through);
        let slot = self.slot(partition);
        let records = self.keyspaces.or_new(keyspace, self.config);
        let (dropped, is_done) = records.purge(slot, through, records_max, &mut self.changes);
        self.separate_displaced(keyspace);
        if is_repeated && dropped > 0 {
            self.write_marks(bucket);
        }
        (dropped, is_done)
    }

    /// Seals a partition up to `through`: see [`Store::is_sealed`]. An earlier seal changes nothing.
    pub fn seal(&mut self, keyspace: KeyspaceId, partition: PartitionId, through: Timestamp) {
        self.raise_marks(BucketId { keyspace, partition }, through, Timestamp(0));
    }

    /// Makes the outlines of a bucket as of its seal cheap: from now on they read few records that are older.
    pub fn prepare_proof(&mut self, keyspace: KeyspaceId, partition: PartitionId) {
        let slot = self.slot(partition);
        let (bucket, mut shared) = self.keyspace(keyspace).split(slot);
        bucket.settle(&mut shared);
    }

    fn raise_marks(&mut self, id: BucketId, sealed: Timestamp, purged: Timestamp) {
        let slot = self.slot(id.partition);
        let keyspace = self.keyspace(id.keyspace);
        keyspace.sealed = sealed.max(keyspace.sealed);
        let bucket = &mut keyspace.buckets[slot];
        let marks = (sealed.max(bucket.sealed), purged.max(bucket.purged));
        if marks != (bucket.sealed, bucket.purged) {
            (bucket.sealed, bucket.purged) = marks;
            self.changes.mark(id, marks.0, marks.1);
        }
    }

    /// Puts the marks of a bucket into the next checkpoint although they are unchanged.
    pub(crate) fn write_marks(&mut self, id: BucketId) {
        self.changes.mark(id, self.sealed(id.keyspace, id.partition), self.purged(id.keyspace, id.partition));
    }

    /// No partition of any keyspace is sealed beyond this time. O(keyspaces).
    pub fn latest_seal(&self) -> Timestamp {
        self.keyspaces.values().map(|keyspace| keyspace.sealed).max().unwrap_or_default()
    }

    /// Up to when a partition is sealed; 0: it is not.
    #[inline]
    pub fn sealed(&self, keyspace: KeyspaceId, partition: PartitionId) -> Timestamp {
        self.bucket(keyspace, partition).map_or(Timestamp(0), |(bucket, _)| bucket.sealed)
    }

    /// Up to when a partition was purged; 0: it was not.
    pub fn purged(&self, keyspace: KeyspaceId, partition: PartitionId) -> Timestamp {
        self.bucket(keyspace, partition).map_or(Timestamp(0), |(bucket, _)| bucket.purged)
    }

    /// Whether a write of `version` is too late for `key`: it is at or below the seal, and the key has no record at least
    /// as new that survives the purge. The record that superseded it may be purged.
    ///
    /// For a newer expiry of an old value, pass the value's [`quorate_types::Record::version`].
    pub fn is_sealed(&self, keyspace: KeyspaceId, token: Token, key: &[u8], version: Version) -> bool {
        let sealed = self.sealed(keyspace, token.partition());
        // A truncation is permanent, so a write below its mark is accepted and changes nothing.
        let is_truncated = || self.truncation(keyspace).is_some_and(|mark| version.timestamp <= mark.0);
        version.timestamp <= sealed && !is_truncated() && {
            self.held(keyspace, token, key).is_none_or(|held| {
                held.version() < version || held.dead_from().is_some_and(|from| from <= sealed)
            })
        }
    }

    /// Whether something in a bucket may be dead through `through`. O(1); no record is read.
    pub fn is_due(&self, BucketId { keyspace, partition }: BucketId, through: Timestamp) -> bool {
        let slot = self.slot(partition);
        self.keyspaces.get(&keyspace).is_some_and(|keyspace| keyspace.is_due(slot, through))
    }

    /// The first partition from `from` on that may have dead records at `through`. O(partitions skipped). No record is
    /// read, so the purge may find nothing; the partition is then not returned until it is due again.
    pub fn next_due(
        &self,
        keyspace: KeyspaceId,
        from: PartitionId,
        through: Timestamp,
    ) -> Option<PartitionId> {
        let StoreConfig { shard, shards, .. } = self.config();
        let first = usize::from(from.0).saturating_sub(shard).div_ceil(shards);
        let keyspace = self.keyspaces.get(&keyspace)?;
        let due = (first..keyspace.buckets.len()).find(|&slot| keyspace.is_due(slot, through))?;
        Some(PartitionId((due * shards + shard) as u16))
    }

    /// No record of the keyspace is dead before this time; the largest [`Timestamp`] if none ever is. O(partitions).
    ///
    /// Approximate: it may be early by a minute or more.
    pub fn dead_since(&self, keyspace: KeyspaceId) -> Timestamp {
        let buckets =
            self.keyspaces.get(&keyspace).into_iter().flat_map(|keyspace| keyspace.buckets.allocated());
        buckets.map(|bucket| bucket.slices.summary().due).min().unwrap_or(NEVER)
    }

    /// How many values of each keyspace have expired at `wall_ms` and are held still, in the order of [`Store::stats`].
    ///
    /// A value counts from 1 s, or 1/32 of its TTL, after its expiry. O(distinct past expiry times).
    pub fn expired(&self, wall_ms: u64) -> impl Iterator<Item = (KeyspaceId, u64)> {
        self.keyspaces.iter().map(move |(&id, keyspace)| (id, keyspace.counts.expiries.expired(wall_ms)))
    }
}
