//! One bucket: the records of one partition of one keyspace, under one owner.
//!
//! Invariants:
//! - the digest is the sum over exactly the records in the table, cold or not. A bucket of votes keeps none;
//! - each slot's note is its record's cell of the timing wheel, and no record is dead before `due`;
//! - no key is in the table twice: keys are compared whole, the hash only narrows the search.

use hashbrown::HashTable;
use quorate_types::{
    KeyspaceId, Merge, Record, RecordRef, Timestamp, Token, TruncationMark, mutant, prefetch,
};

use crate::changes::Changes;
use crate::compression::Compressor;
use crate::counts::Counts;
use crate::digest::{BucketDigest, KeyDigest};
use crate::due::{self, Cells};
use crate::held::{self, Held, Residency, ValueNeeded};
use crate::slab::{Moved, Slab, Slot};

/// Where a short key ends in a stored record.
const KEY_ENDS_NEAR: usize = 40;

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

pub(crate) struct Bucket {
    /// The records' slots in the keyspace's slab.
    table: HashTable<Slot>,
    digest: BucketDigest,
    /// No record in it is dead before this time.
    pub due: Timestamp,
    /// Keeps late writes from resurrecting purged records: see [`crate::Store::is_sealed`].
    pub sealed: Timestamp,
    /// Records dead by this time were dropped.
    pub purged: Timestamp,
    /// Nothing that this mark hides is left.
    pub swept: Option<TruncationMark>,
    /// How many keys were ever inserted.
    pub inserts: u64,
}

impl Default for Bucket {
    fn default() -> Bucket {
        let (table, digest, zero) = (HashTable::new(), BucketDigest::default(), Timestamp(0));
        Bucket { table, digest, due: due::NEVER, sealed: zero, purged: zero, swept: None, inserts: 0 }
    }
}

/// The state shared by a keyspace's buckets, and the seed of the token hash.
pub(crate) struct Shared<'a> {
    pub keyspace: KeyspaceId,
    pub records: &'a mut Slab,
    pub counts: &'a mut Counts,
    pub compressor: &'a mut Compressor,
    pub seed: u64,
    /// False for votes, whose digests no replica compares.
    pub keeps_digests: bool,
}

impl Bucket {
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Merges `incoming` into the record of a key, and adds the result to `changes`. Also returns the freed slot, if any.
    pub fn apply(
        &mut self,
        hashed: HashedKey<'_>,
        incoming: Held<'_>,
        shared: &mut Shared<'_>,
        changes: &mut Changes,
    ) -> Result<(Merge, Option<Slot>), ValueNeeded> {
        let Shared { keyspace, records, counts, compressor, keeps_digests, .. } = shared;
        let mut stored: &[u8] = &[];
        let is_key = |&slot: &Slot| {
            stored = records.get(slot);
            held::key_of(stored) == hashed.key
        };
        let Some(slot) = self.table.find_mut(table_hash(hashed.token), is_key) else {
            let new = Held::new(incoming.record, incoming.residency, incoming.checkpoint);
            changes.put(*keyspace, hashed, new);
            self.insert(hashed, new, shared);
            return Ok((Merge::Changed, None));
        };
        let ((_, held), held_len, mut owned) = (Held::unpack(stored), stored.len(), None);
        let mut merged = merged(held, incoming.record, compressor, &mut owned)?;
        mutant!(OverwrittenUncompared => merged = Some(incoming.record));
        let Some(merged) = merged else { return Ok((Merge::Unchanged, None)) };
        let mut new = Held::new(merged, incoming.residency, incoming.checkpoint);
        let stub;
        if held.is_cold() && new.residency == Residency::Cached && held.checkpoint != new.checkpoint {
            changes.put_cold(*keyspace, hashed, new);
            stub = new.stub();
            new = new.with(&stub, Residency::Cold);
        } else {
            changes.replace(*keyspace, hashed, new, held.checkpoint);
        }
        let mut compressed = Vec::new();
        let mut new = compressor.stored(new, &mut compressed);
        if held.residency == new.residency || (held.is_cached() && new.is_cached()) {
            new.heat = held.heat;
        }
        if *keeps_digests {
            let key_digest = KeyDigest::of(hashed.key);
            self.digest.subtract(summand(key_digest, held));
            self.digest.add(summand(key_digest, new));
        }
        counts.replace(hashed.key, held, new);
        self.due = self.due.min(new.dead_from().unwrap_or(due::NEVER));
        if new.len(hashed.key) == held_len && new.pool() == slot.pool() {
            new.write(records.get_mut(*slot), hashed.key);
            slot.set_note(due::cell_of(new.record));
            return Ok((Merge::Changed, None));
        }
        Ok((Merge::Changed, Some(std::mem::replace(slot, new.insert(records, hashed.key)))))
    }

    /// Adds the record of a key that has none.
    pub fn insert(&mut self, hashed: HashedKey<'_>, new: Held<'_>, shared: &mut Shared<'_>) {
        let Shared { records, counts, compressor, seed, keeps_digests, .. } = shared;
        let mut compressed = Vec::new();
        let new = compressor.stored(new, &mut compressed);
        if self.table.len() == self.table.capacity() {
            self.touch_keys(records);
        }
        self.inserts += 1;
        let slot = new.insert(records, hashed.key);
        self.table.insert_unique(table_hash(hashed.token), slot, |&other| hash_of(records.get(other), *seed));
        if *keeps_digests {
            self.digest.add(summand(KeyDigest::of(hashed.key), new));
        }
        counts.add(hashed.key, new);
        self.due = self.due.min(new.dead_from().unwrap_or(due::NEVER));
    }

    /// Makes room for so many more records.
    pub fn reserve(&mut self, more: usize, shared: &Shared<'_>) {
        self.table.reserve(more, |&slot| hash_of(shared.records.get(slot), shared.seed));
    }

    /// Removes the record of a key, and returns its slot.
    pub fn remove(&mut self, hashed: HashedKey<'_>, shared: &mut Shared<'_>) -> Option<Slot> {
        let is_key = |&slot: &Slot| held::key_of(shared.records.get(slot)) == hashed.key;
        let (slot, _) = self.table.find_entry(table_hash(hashed.token), is_key).ok()?.remove();
        let (key, held) = Held::unpack(shared.records.get(slot));
        self.digest.subtract(summand(KeyDigest::of(key), held));
        shared.counts.subtract(key, held);
        Some(slot)
    }

    /// The same record is now at `to`, with or without its value.
    pub fn relocate(&mut self, token: Token, from: Slot, to: Slot) {
        *self.table.find_mut(table_hash(token), |&slot| slot == from).expect("it was just found") = to;
    }

    /// Whether something may be dead through `through`.
    pub fn is_due(&self, through: Timestamp) -> bool {
        self.due <= through
    }

    /// Removes the records that are dead at `through` and returns their slots.
    ///
    /// Looks at every slot, but only at those records that may be dead.
    pub fn purge(&mut self, through: Timestamp, shared: &mut Shared<'_>, changes: &mut Changes) -> Vec<Slot> {
        if !self.is_due(through) {
            return Vec::new();
        }
        let Shared { keyspace, records, counts, seed, keeps_digests, .. } = shared;
        let (candidates, mut others) = (Cells::between(self.due, through), Cells::default());
        let (mut due, mut dead) = (due::NEVER, Vec::new());
        self.table.retain(|slot| {
            if !candidates.contains(slot.note()) {
                others.insert(slot.note());
                return true;
            }
            let (key, held) = Held::unpack(records.get(*slot));
            let from = held.dead_from().unwrap_or(due::NEVER);
            if from > through {
                due = due.min(from);
                return true;
            }
            if *keeps_digests {
                self.digest.subtract(summand(KeyDigest::of(key), held));
            }
            counts.subtract(key, held);
            changes.remove(*keyspace, HashedKey { token: Token::of(key, *seed), key });
            dead.push(*slot);
            false
        });
        self.due = due.min(others.next_after(through));
        self.shrink_if_sparse(records, *seed);
        dead
    }

    /// Removes all records, the seal and the purge mark. Returns the slots.
    pub fn clear(&mut self, shared: &mut Shared<'_>) -> Vec<Slot> {
        let old =
            std::mem::replace(self, Bucket { swept: self.swept, inserts: self.inserts, ..Bucket::default() });
        for &slot in &old.table {
            let (key, held) = Held::unpack(shared.records.get(slot));
            shared.counts.subtract(key, held);
        }
        old.table.into_iter().collect()
    }

    /// Updates the slot of a record that was moved within the slab.
    pub fn follow(&mut self, token: Token, moved: &Moved<'_>) {
        let slot = self.table.find_mut(table_hash(token), |&slot| moved.was_at(slot));
        moved.follow(slot.expect("every record of the slab is in a table"));
    }

    /// The slot of a key, and the bytes in it.
    #[inline]
    pub fn find<'a>(&self, hashed: HashedKey<'_>, records: &'a Slab) -> Option<(Slot, &'a [u8])> {
        let mut similar =
            self.table.iter_hash(table_hash(hashed.token)).map(|&slot| (slot, records.get(slot)));
        similar.find(|(_, stored)| held::key_of(stored) == hashed.key)
    }

    /// The slot at which the table begins its search for `token`.
    #[inline]
    pub fn first_slot(&self, token: Token) -> Option<&Slot> {
        self.table.get_bucket(table_hash(token) as usize & (self.table.num_buckets() - 1))
    }

    /// The first slot with the table's bits of `token`; no key is compared.
    #[inline]
    pub fn probable_slot(&self, token: Token) -> Option<Slot> {
        self.table.iter_hash(table_hash(token)).next().copied()
    }

    /// Prefetches all keys, before they are hashed or compared: in that loop the cache misses would not overlap.
    pub fn touch_keys(&self, records: &Slab) {
        for stored in self.table.iter().map(|&slot| records.get(slot)) {
            prefetch(&stored[..stored.len().min(KEY_ENDS_NEAR)]);
        }
    }

    /// Removes what `mark` hides, and makes the counts include exactly the rest. Returns the freed slots. This is no change for a
    /// checkpoint: the mark is applied to runs whenever they are loaded.
    pub fn sweep(&mut self, mark: TruncationMark, counted: Counted, shared: &mut Shared<'_>) -> Vec<Slot> {
        let Shared { records, counts, seed, .. } = shared;
        let mut unused = Vec::new();
        self.touch_keys(records);
        if counted == Counted::No {
            (self.digest, self.due) = (BucketDigest::default(), due::NEVER);
        }
        self.table.retain(|slot| {
            let (key, held) = Held::unpack(records.get(*slot));
            if counted == Counted::Yes {
                // An eviction leaves most records as they are.
                if held.version().min(held.expiry().version).timestamp > mark.0 {
                    return true;
                }
                self.digest.subtract(summand(KeyDigest::of(key), held));
                counts.subtract(key, held);
            }
            let Some(left) = held.over(Some(mark)) else {
                unused.push(*slot);
                return false;
            };
            let siblings = mark.over_siblings(left.record);
            let left = Held { record: siblings.as_ref().map_or(left.record, Record::view), ..left };
            self.digest.add(summand(KeyDigest::of(key), left));
            counts.add(key, left);
            self.due = self.due.min(left.dead_from().unwrap_or(due::NEVER));
            if left.record != held.record {
                let (key, record) = (key.to_vec(), left.record.to_record());
                let left = Held::new(record.view(), left.residency, left.checkpoint);
                unused.push(std::mem::replace(slot, left.insert(records, &key)));
            }
            true
        });
        self.shrink_if_sparse(records, *seed);
        self.swept = Some(mark);
        unused
    }

    fn shrink_if_sparse(&mut self, records: &Slab, seed: u64) {
        if self.table.len() <= self.table.capacity() / 4 {
            self.table.shrink_to(2 * self.table.len(), |&slot| hash_of(records.get(slot), seed));
        }
    }

    /// Its digest, without what `mark` hides.
    pub fn digest(&self, records: &Slab, mark: Option<TruncationMark>) -> BucketDigest {
        if self.swept == mark { self.digest } else { self.recomputed_digest(records, mark) }
    }

    pub fn recomputed_digest(&self, records: &Slab, mark: Option<TruncationMark>) -> BucketDigest {
        let digests = self.visible(records, mark).map(|(key, held)| held.digest(key));
        BucketDigest(digests.fold(0, u128::wrapping_add))
    }

    /// All records that are visible under `mark`, with their keys, unordered.
    pub fn visible<'a>(
        &self,
        records: &'a Slab,
        mark: Option<TruncationMark>,
    ) -> impl Iterator<Item = (&'a [u8], Held<'a>)> {
        let all = self.table.iter().map(|&slot| Held::unpack(records.get(slot)));
        all.filter_map(move |(key, held)| Some((key, held.over(mark)?)))
    }

    /// The tokens of all its keys, unordered.
    pub fn tokens(&self, records: &Slab, seed: u64) -> Vec<Token> {
        self.touch_keys(records);
        self.table.iter().map(|&slot| Token::of(held::key_of(records.get(slot)), seed)).collect()
    }

    /// The stored records whose keys have `token`, nearly always one at most; unordered.
    #[inline]
    pub fn with_token<'a>(
        &self,
        token: Token,
        records: &'a Slab,
        seed: u64,
    ) -> impl Iterator<Item = &'a [u8]> {
        let similar = self.table.iter_hash(table_hash(token)).map(|&slot| records.get(slot));
        similar.filter(move |stored| hash_of(stored, seed) == table_hash(token))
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
    if merged.value.map(<[u8]>::as_ptr) == incoming.value.map(<[u8]>::as_ptr) {
        return Ok(Some(RecordRef { version: merged.version, value: incoming.value, expiry: merged.expiry }));
    }
    Ok(Some(owned.insert(merged.to_record()).view()))
}

/// A hash for the table from the token's bits. All tokens of a bucket share their top 12 bits, and hashbrown
/// takes its tags from the top: so fold lower bits over them; the low bits stay as they are.
fn table_hash(token: Token) -> u64 {
    token.0 ^ (token.0 << 12)
}

fn hash_of(stored: &[u8], seed: u64) -> u64 {
    table_hash(Token::of(held::key_of(stored), seed))
}

/// A record's contribution to the incremental digest of its bucket.
#[inline]
fn summand(key: KeyDigest, held: Held<'_>) -> u128 {
    mutant!(DigestSkipsTombstones if held.record.value.is_none() => return 0);
    key.with(held.record, held.value_hash())
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, NodeId, PartitionId, Record, Version};

    use super::*;
    use crate::{Store, StoreConfig};

    #[test]
    fn the_table_shrinks_when_most_of_it_was_purged() {
        let mut store = Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 });
        let version = Version::new(Timestamp(5), NodeId(1));
        let keys =
            (0u32..).map(u32::to_be_bytes).filter(|key| Token::of(key, 0).partition() == PartitionId(3));
        for (i, key) in keys.take(2_000).enumerate() {
            let record = if i < 100 { Record::put(version, "v", None) } else { Record::tombstone(version) };
            let _ = store.apply(KeyspaceId(1), Token::of(&key, 0), &key, &record);
        }
        let capacity =
            |store: &Store| store.bucket(KeyspaceId(1), PartitionId(3)).unwrap().0.table.capacity();
        assert!(capacity(&store) >= 2_000);
        assert_eq!(store.purge(KeyspaceId(1), PartitionId(3), Timestamp(5)), 1_900);
        assert!((100..400).contains(&capacity(&store)), "{}", capacity(&store));
    }
}
