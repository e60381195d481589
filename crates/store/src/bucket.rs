//! One bucket: the records of one partition of one keyspace, under one owner. They are in [`slices`].
//!
//! Invariants:
//! - no key is in the bucket twice: keys are compared whole, the hash only narrows the search;
//! - the seal never goes back while the bucket has records, because the notes of their slots refer to it.

mod displaced;
mod slice;
mod slices;
mod slicing;

use quorate_types::{
    KeyspaceId, Merge, PartitionId, Record, RecordRef, Timestamp, Token, TruncationMark, mutant,
};

pub(crate) use self::displaced::Displaced;
pub(crate) use self::slice::{Slice, Summary};
use self::slice::{summand, table_hash};
use self::slices::Slices;
pub(crate) use self::slicing::Slicing;
use crate::changes::Changes;
use crate::compression::Compressor;
use crate::counts::Counts;
use crate::digest::{BucketDigest, KeyDigest};
use crate::due::{self, Notes};
use crate::held::{self, Held, Residency, ValueNeeded};
use crate::slab::{Moved, Slab, Slot};

/// A key with its token, both from the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HashedKey<'a> {
    pub token: Token,
    pub key: &'a [u8],
}

/// Whether the counts of a keyspace include the records of a bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counted {
    Yes,
    No,
}

/// It is aligned so that it takes exactly two cache lines.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Bucket {
    pub slices: Slices,
    /// Keeps late writes from resurrecting purged records: see [`crate::Store::is_sealed`].
    pub sealed: Timestamp,
    /// Records dead by this time were dropped.
    pub purged: Timestamp,
}

const _: () = assert!(size_of::<Bucket>() == 128, "each lookup prefetches its bucket");

/// The state shared by a keyspace's buckets, and the seed of the token hash.
pub(crate) struct Shared<'a> {
    pub keyspace: KeyspaceId,
    pub records: &'a mut Slab,
    pub counts: &'a mut Counts,
    pub compressor: &'a mut Compressor,
    pub displaced: &'a mut Displaced,
    pub slicing: &'a Slicing,
    pub seed: u64,
    /// False for votes, whose digests no replica compares. Keeping them would take a tenth of the store's work for a counter.
    pub keeps_digests: bool,
}

impl Bucket {
    /// A bucket without records, which counts as swept up to this mark.
    pub fn empty(swept: Option<TruncationMark>) -> Bucket {
        Bucket { slices: Slices::empty(swept), ..Bucket::default() }
    }

    pub fn len(&self) -> usize {
        self.slices.summary().len as usize
    }

    /// Merges `incoming` into the record of a key, and adds the result to `changes`. Also returns the freed slot, if any.
    ///
    /// If `incoming` has a chain, its version must be above that of the key's record.
    pub fn apply(
        &mut self,
        hashed: HashedKey<'_>,
        incoming: Held<'_>,
        shared: &mut Shared<'_>,
        changes: &mut Changes,
    ) -> Result<(Merge, Option<Slot>), ValueNeeded> {
        let (slice, total) = self.slices.of_mut(hashed.token);
        // This is the last moment at which the notes can be cleared without reading a record.
        if slice.summary.newest <= self.sealed && slice.summary.has_many_recent() {
            slice.settle(self.sealed, shared);
        }
        let Shared { keyspace, records, counts, compressor, displaced, keeps_digests, .. } = shared;
        let (mut stored, mut chain): (&[u8], _) = (&[], incoming.chain);
        let is_key = |&slot: &Slot| {
            stored = records.get(slot);
            held::key_of(stored) == hashed.key
        };
        let Some(slot) = slice.table.find_mut(table_hash(hashed.token), is_key) else {
            let new = Held { chain, ..Held::new(incoming.record, incoming.residency, incoming.checkpoint) };
            let slot = self.insert(hashed, new, shared);
            match shared.records.large(slot).filter(|_| shared.compressor.is_shared(new)) {
                Some(large) => changes.share(shared.keyspace, hashed, &large.bytes),
                None => changes.put(shared.keyspace, hashed, new),
            }
            return Ok((Merge::Changed, None));
        };
        let ((_, held), held_len, mut owned) = (Held::unpack(stored), stored.len(), None);
        let mut merged = merged(held, incoming.record, compressor, &mut owned)?;
        mutant!(OverwrittenUncompared => merged = Some(incoming.record));
        let Some(merged) = merged else { return Ok((Merge::Unchanged, None)) };
        let (kept, stub);
        // An incoming chain has a higher ballot, so its vote includes the old one.
        if !held.chain.is_empty() && chain.is_empty() {
            kept = displaced.on_replaced(hashed.key, held, merged);
            chain = &kept;
        }
        let mut new = Held { chain, ..Held::new(merged, incoming.residency, incoming.checkpoint) };
        if held.is_cold() && new.residency == Residency::Cached && held.checkpoint != new.checkpoint {
            changes.put_cold(*keyspace, hashed, new);
            stub = new.stub();
            new = Held { chain, ..new.with(&stub, Residency::Cold) };
        } else if !compressor.is_shared(new) {
            changes.replace(*keyspace, hashed, new, held.checkpoint);
        }
        let mut compressed = Vec::new();
        let mut new = compressor.stored(new, &mut compressed);
        if held.residency == new.residency || (held.is_cached() && new.is_cached()) {
            new.heat = held.heat_at(records, *slot);
        }
        let mut change = Summary { len: 0, ..Summary::of(new, 0) };
        let mut hash = None;
        if *keeps_digests {
            hash = new.value_hash();
            let key_digest = KeyDigest::of(hashed.key);
            change.digest.subtract(summand(key_digest, held, held.value_hash_at(records, *slot)));
            change.digest.add(summand(key_digest, new, hash));
        }
        slice.summary.add(change);
        if let Some(total) = total {
            total.add(change);
        }
        counts.replace(hashed.key, held, new);
        if new.len(hashed.key) == held_len && new.pool() == slot.pool() && !slot.is_large() {
            new.write(records.get_mut(*slot), hashed.key);
            slot.set_note(due::note_of(new.record));
            return Ok((Merge::Changed, None));
        }
        let unused = std::mem::replace(slot, new.insert(records, hashed.key));
        if let Some(large) = records.large(*slot).filter(|_| compressor.is_shared(new)) {
            large.keep_hash(hash);
            changes.share(*keyspace, hashed, &large.bytes);
        }
        Ok((Merge::Changed, Some(unused)))
    }

    /// Adds the record of a key that has none.
    pub fn insert(&mut self, hashed: HashedKey<'_>, new: Held<'_>, shared: &mut Shared<'_>) -> Slot {
        if self.slices.is_full(1, shared) {
            self.slices.split_next(shared);
        }
        let mut compressed = Vec::new();
        let new = shared.compressor.stored(new, &mut compressed);
        let (slice, total) = self.slices.of_mut(hashed.token);
        if slice.table.len() == slice.table.capacity() {
            slice.begin_pass(Notes::ALL, shared);
        }
        let slot = new.insert(shared.records, hashed.key);
        slice.table.insert_unique(table_hash(hashed.token), slot, shared.hasher());
        let digest = || summand(KeyDigest::of(hashed.key), new, new.value_hash_at(shared.records, slot));
        let added = Summary::of(new, if shared.keeps_digests { digest() } else { 0 });
        slice.summary.add(added);
        if let Some(total) = total {
            total.add(added);
        }
        shared.counts.add(hashed.key, new);
        slot
    }

    /// Makes room for so many more records.
    pub fn reserve(&mut self, more: usize, shared: &Shared<'_>) {
        self.slices.reserve(more, shared);
    }

    /// Removes the record of a key, and returns its slot.
    pub fn remove(&mut self, hashed: HashedKey<'_>, shared: &mut Shared<'_>) -> Option<Slot> {
        let (slice, total) = self.slices.of_mut(hashed.token);
        let is_key = |&slot: &Slot| held::key_of(shared.records.get(slot)) == hashed.key;
        let (slot, _) = slice.table.find_entry(table_hash(hashed.token), is_key).ok()?.remove();
        let (key, held) = Held::unpack(shared.records.get(slot));
        let digest = shared.summand(key, held);
        slice.summary.subtract(digest);
        if let Some(total) = total {
            total.subtract(digest);
        }
        shared.counts.subtract(key, held);
        shared.displaced.add(key, held);
        Some(slot)
    }

    /// The same record is now at `to`, with or without its value.
    pub fn relocate(&mut self, token: Token, from: Slot, mut to: Slot) {
        to.set_note(from.note());
        let table = &mut self.slices.of_mut(token).0.table;
        *table.find_mut(table_hash(token), |&slot| slot == from).expect("it was just found") = to;
    }

    /// Whether something may be dead through `through`.
    pub fn is_due(&self, through: Timestamp) -> bool {
        self.slices.summary().due <= through
    }

    /// Removes the records that are dead at `through`, until it has read about `records_max`. It skips the slices in which none is due.
    /// Returns their slots, and whether none is left.
    pub fn purge(
        &mut self,
        through: Timestamp,
        records_max: usize,
        shared: &mut Shared<'_>,
        changes: &mut Changes,
    ) -> (Vec<Slot>, bool) {
        let (mut dead, mut is_done, before) = (Vec::new(), true, shared.slicing.examined());
        if self.is_due(through) {
            self.slices.change_all(shared, |slice, shared| {
                if slice.summary.due <= through {
                    is_done = shared.slicing.examined() - before < records_max as u64;
                    if is_done {
                        slice.purge(through, shared, changes, &mut dead);
                    }
                }
            });
        }
        (dead, is_done)
    }

    /// Takes the note "recent" from the records below the seal, in the slices that have later ones and so must be read for a proof.
    pub fn settle(&mut self, shared: &mut Shared<'_>) {
        self.slices.change_all(shared, |slice, shared| {
            if slice.summary.newest > self.sealed && slice.summary.has_many_recent() {
                slice.settle(self.sealed, shared);
            }
        });
    }

    /// Removes about `records_max`, and with the last record the seal and the purge mark. Returns the slots, and whether it is empty.
    pub fn clear(&mut self, records_max: usize, shared: &mut Shared<'_>) -> (Vec<Slot>, bool) {
        let mut unused = Vec::new();
        self.slices.change_all(shared, |slice, shared| {
            if unused.len() < records_max {
                slice.begin_pass(Notes::ALL, shared);
                for (key, held) in slice.stored(Notes::ALL, shared.records).map(Held::unpack) {
                    shared.counts.subtract(key, held);
                }
                unused.extend(&slice.table);
                *slice = Slice { swept: slice.swept, ..Slice::default() };
            }
        });
        let is_empty = self.len() == 0;
        if is_empty {
            *self = Bucket::empty(self.slices.swept());
        }
        (unused, is_empty)
    }

    /// Updates the slot of a record that was moved within the slab.
    pub fn follow(&mut self, token: Token, moved: &Moved<'_>) {
        let slot = self.slices.of_mut(token).0.table.find_mut(table_hash(token), |&slot| moved.was_at(slot));
        moved.follow(slot.expect("every record of the slab is in a table"));
    }

    /// The slot of a key, and the bytes in it.
    #[inline]
    pub fn find<'a>(&self, hashed: HashedKey<'_>, records: &'a Slab) -> Option<(Slot, &'a [u8])> {
        let mut stored: &[u8] = &[];
        let is_key = |&slot: &Slot| {
            stored = records.get(slot);
            held::key_of(stored) == hashed.key
        };
        let slot = *self.slices.of(hashed.token).table.find(table_hash(hashed.token), is_key)?;
        Some((slot, stored))
    }

    /// The slots of all keys with this token, and of a few others.
    #[inline]
    pub fn similar(&self, token: Token) -> impl Iterator<Item = Slot> {
        self.slices.of(token).table.iter_hash(table_hash(token)).copied()
    }

    /// The slot at which the table begins its search for `token`.
    #[inline]
    pub fn first_slot(&self, token: Token) -> Option<&Slot> {
        let table = &self.slices.of(token).table;
        table.get_bucket(table_hash(token) as usize & (table.num_buckets() - 1))
    }

    /// The first slot with the table's bits of `token`; no key is compared.
    #[inline]
    pub fn probable_slot(&self, token: Token) -> Option<Slot> {
        self.slices.of(token).table.find(table_hash(token), |_| true).copied()
    }

    /// Removes what `mark` hides in the slice of `token`, and makes the counts include exactly the rest of that. Returns the freed
    /// slots. This is no change for a checkpoint: the mark is applied to runs whenever they are loaded.
    pub fn sweep(
        &mut self,
        token: Token,
        mark: TruncationMark,
        counted: Counted,
        shared: &mut Shared<'_>,
    ) -> Vec<Slot> {
        let unused = self.slices.of_mut(token).0.sweep(mark, counted, shared);
        self.slices.sum_up(shared);
        unused
    }

    /// Its digest, without what `mark` hides.
    pub fn digest(&self, records: &Slab, mark: Option<TruncationMark>) -> BucketDigest {
        if self.slices.swept() == mark {
            return self.slices.summary().digest;
        }
        let of_slice = |slice: &Slice| {
            if slice.swept == mark { slice.summary.digest.0 } else { slice.recomputed_digest(records, mark) }
        };
        BucketDigest(self.slices.all().iter().map(of_slice).fold(0, u128::wrapping_add))
    }

    pub fn recomputed_digest(&self, records: &Slab, mark: Option<TruncationMark>) -> BucketDigest {
        let digests = self.slices.all().iter().map(|slice| slice.recomputed_digest(records, mark));
        BucketDigest(digests.fold(0, u128::wrapping_add))
    }

    /// All records that are visible under `mark`, with their keys, unordered.
    pub fn visible<'a>(
        &self,
        records: &'a Slab,
        mark: Option<TruncationMark>,
    ) -> impl Iterator<Item = (&'a [u8], Held<'a>)> {
        self.slices.all().iter().flat_map(move |slice| slice.visible(records, mark))
    }

    /// Reads all records of this bucket of `partition`, and returns the invariant that does not hold, if any.
    pub fn check(&self, partition: PartitionId, records: &Slab, seed: u64) -> Result<(), &'static str> {
        let mut sum = Summary::default();
        for (tokens, slice) in self.slices.starting_at(partition.first_token()) {
            slice.check(self.sealed, records)?;
            let mut digest = BucketDigest::default();
            for (key, held) in slice.stored(Notes::ALL, records).map(Held::unpack) {
                if !tokens.contains(&Token::of(key, seed)) {
                    return Err("a record is in the wrong slice");
                }
                digest.add(held.digest(key));
            }
            if digest != slice.summary.digest {
                return Err("the digest of a slice is not that of its records");
            }
            sum.add(slice.summary);
        }
        let total = self.slices.summary();
        let is_sum = (total.digest, total.len) == (sum.digest, sum.len);
        let is_bound = total.due <= sum.due && total.newest >= sum.newest;
        (is_sum && is_bound).then_some(()).ok_or("the slices do not add up to their bucket")
    }
}

/// The merge of both; `None` if that is `held`. It borrows from `incoming`, or else from `owned`.
#[inline]
fn merged<'a>(
    held: Held<'_>,
    incoming: RecordRef<'a>,
    compressor: &Compressor,
    owned: &'a mut Option<Record>,
) -> Result<Option<RecordRef<'a>>, ValueNeeded> {
    let Some(held) = held.resident() else {
        return held.merge_cold(incoming).or_else(|needed| {
            let plain = compressor.record(held).ok_or(needed)?;
            let merged: &Record = owned.insert(plain.merged(&incoming.to_record()));
            Ok(Some(merged.view()).filter(|merged| !held.is(*merged)))
        });
    };
    if let Some(all) = held.combined(incoming) {
        let all: &Record = owned.insert(all);
        return Ok(Some(all.view()).filter(|all| *all != held));
    }
    let mut merged = held;
    if merged.merge(incoming) == Merge::Unchanged {
        return Ok(None);
    }
    // A write of only the expiry repeats the value, and comparing that is cheaper than copying it.
    if merged.value.map(<[u8]>::as_ptr) == incoming.value.map(<[u8]>::as_ptr)
        || merged.value == incoming.value
    {
        return Ok(Some(RecordRef { version: merged.version, value: incoming.value, expiry: merged.expiry }));
    }
    Ok(Some(owned.insert(merged.to_record()).view()))
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, Version};

    use super::*;
    use crate::{Store, StoreConfig};

    #[test]
    fn the_tables_shrink_when_most_of_a_bucket_was_purged() {
        let mut store = Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 });
        let version = Version::new(Timestamp(5), NodeId(1));
        let keys =
            (0u32..).map(u32::to_be_bytes).filter(|key| Token::of(key, 0).partition() == PartitionId(3));
        for (i, key) in keys.take(2_000).enumerate() {
            let record = if i < 100 { Record::put(version, "v", None) } else { Record::tombstone(version) };
            let _ = store.apply(KeyspaceId(1), Token::of(&key, 0), &key, &record);
        }
        let capacity = |store: &Store| -> usize {
            let slices = store.bucket(KeyspaceId(1), PartitionId(3)).unwrap().0.slices.all();
            slices.iter().map(|slice| slice.table.capacity()).sum()
        };
        assert!(capacity(&store) >= 2_000);
        assert_eq!(store.purge(KeyspaceId(1), PartitionId(3), Timestamp(5)), 1_900);
        assert!((100..400).contains(&capacity(&store)), "{}", capacity(&store));
    }
}
