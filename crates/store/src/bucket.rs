//! One bucket: the records of one partition of one keyspace, under one owner.
//!
//! Invariants:
//! - the digest is the sum over exactly the records in the table;
//! - each slot's note is its record's cell of the timing wheel, and no record is dead before `due`;
//! - no key is in the table twice: keys are compared whole, the hash only narrows the search;
//! - order (by token, then key) is made when asked for, never kept.

use hashbrown::HashTable;
use quorate_types::{
    Merge, PageStart, Record, RecordRef, Siblings, Timestamp, Token, TruncationMark, mutant,
};

use crate::digest::{BucketDigest, KeyDigest, record_digest};
use crate::due::{self, Cells};
use crate::expiries::Expiries;
use crate::packed;
use crate::slab::{Moved, Slab, Slot};

/// The overhead of a record in a page or slice, bytes.
pub(crate) const RECORD_FRAMING_BYTES: usize = 8;

/// A key with its token, both from the caller.
#[derive(Clone, Copy)]
pub(crate) struct HashedKey<'a> {
    pub token: Token,
    pub key: &'a [u8],
}

/// Counts over the records of one keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Records with a value, expired ones included.
    pub keys: u64,
    /// Records that are tombstones.
    pub tombstones: u64,
    /// Bytes of all keys and values.
    pub bytes: u64,
}

/// All counts over the records of one keyspace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    pub totals: Totals,
    /// Records with a value that expire, or have.
    pub expiring: u64,
    /// When they do.
    pub expiries: Expiries,
}

impl Counts {
    fn add(&mut self, key: &[u8], record: RecordRef<'_>) {
        *self.count(record) += 1;
        self.totals.bytes += bytes_of(key, record);
        if expires(record) {
            self.expiring += 1;
            self.expiries.add(record.expiry);
        }
    }

    fn subtract(&mut self, key: &[u8], record: RecordRef<'_>) {
        *self.count(record) -= 1;
        self.totals.bytes -= bytes_of(key, record);
        if expires(record) {
            self.expiring -= 1;
            self.expiries.subtract(record.expiry);
        }
    }

    fn count(&mut self, record: RecordRef<'_>) -> &mut u64 {
        if has_value(record) { &mut self.totals.keys } else { &mut self.totals.tombstones }
    }
}

/// Deleted siblings count as a tombstone, though their context is stored as a value.
fn has_value(record: RecordRef<'_>) -> bool {
    record.value.is_some() && !(record.expiry.at_ms == Some(0) && record.has_siblings())
}

fn expires(record: RecordRef<'_>) -> bool {
    has_value(record) && record.expiry.at_ms.is_some()
}

fn bytes_of(key: &[u8], record: RecordRef<'_>) -> u64 {
    (key.len() + record.value.map_or(0, <[u8]>::len)) as u64
}

/// The bounds of an ordered walk over a bucket.
#[derive(Clone, Copy)]
pub(crate) struct Bounds<'a> {
    pub start: PageStart<&'a [u8]>,
    pub limit: usize,
    pub bytes_max: usize,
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
    swept: Option<TruncationMark>,
}

impl Default for Bucket {
    fn default() -> Bucket {
        let (table, digest) = (HashTable::new(), BucketDigest::default());
        Bucket { table, digest, due: due::NEVER, sealed: Timestamp(0), purged: Timestamp(0), swept: None }
    }
}

/// The state shared by a keyspace's buckets, and the seed of the token hash.
pub(crate) struct Shared<'a> {
    pub records: &'a mut Slab,
    pub counts: &'a mut Counts,
    pub seed: u64,
}

impl Bucket {
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Merges `incoming` into the record of a key. Also returns the freed slot, if any.
    pub fn apply(
        &mut self,
        hashed: HashedKey<'_>,
        incoming: RecordRef<'_>,
        shared: &mut Shared<'_>,
    ) -> (Merge, Option<Slot>) {
        let Shared { records, counts, seed } = shared;
        let hash = table_hash(hashed.token);
        let Some(slot) = self.table.find_mut(hash, |&slot| packed::key_of(records.get(slot)) == hashed.key)
        else {
            let slot = packed::insert(records, hashed.key, incoming);
            self.table.insert_unique(hash, slot, |&other| hash_of(records.get(other), *seed));
            self.digest.add(summand(KeyDigest::of(hashed.key), incoming));
            counts.add(hashed.key, incoming);
            self.due = self.due.min(incoming.dead_from().unwrap_or(due::NEVER));
            return (Merge::Changed, None);
        };
        let packed = records.get(*slot);
        let (held, held_len) = (packed::record_of(packed), packed.len());
        let siblings =
            (held.has_siblings() || incoming.has_siblings()).then(|| Siblings::merged(held, incoming));
        let (mut merged, mut incoming) = (held, incoming);
        let mut merge = match &siblings {
            None => merged.merge(incoming),
            Some(all) if all.view() == held => Merge::Unchanged,
            Some(all) => {
                (merged, incoming) = (all.view(), all.view());
                Merge::Changed
            }
        };
        mutant!(OverwrittenUncompared => (merged, merge) = (incoming, Merge::Changed));
        if merge == Merge::Unchanged {
            return (Merge::Unchanged, None);
        }
        let key_digest = KeyDigest::of(hashed.key);
        self.digest.subtract(summand(key_digest, held));
        self.digest.add(summand(key_digest, merged));
        counts.subtract(hashed.key, held);
        counts.add(hashed.key, merged);
        self.due = self.due.min(merged.dead_from().unwrap_or(due::NEVER));
        let new = match overwriting(merged, incoming) {
            Some(new) if packed::len(hashed.key, new) == held_len => {
                packed::write(&mut records.get_mut(*slot), hashed.key, new);
                slot.set_note(due::cell_of(new));
                return (Merge::Changed, None);
            }
            Some(new) => packed::insert(records, hashed.key, new),
            None => {
                let kept = merged.to_record();
                packed::insert(records, hashed.key, kept.view())
            }
        };
        (Merge::Changed, Some(std::mem::replace(slot, new)))
    }

    /// Whether something may be dead through `through`.
    pub fn is_due(&self, through: Timestamp) -> bool {
        self.due <= through
    }

    /// Removes the records that are dead at `through` and returns their slots.
    ///
    /// Looks at every slot, but only at those records that may be dead.
    pub fn purge(&mut self, through: Timestamp, shared: &mut Shared<'_>) -> Vec<Slot> {
        if !self.is_due(through) {
            return Vec::new();
        }
        let Shared { records, counts, seed } = shared;
        let (candidates, mut others) = (Cells::between(self.due, through), Cells::default());
        let (mut due, mut dead) = (due::NEVER, Vec::new());
        self.table.retain(|slot| {
            if !candidates.contains(slot.note()) {
                others.insert(slot.note());
                return true;
            }
            let (key, record) = packed::unpack(records.get(*slot));
            let from = record.dead_from().unwrap_or(due::NEVER);
            if from > through {
                due = due.min(from);
                return true;
            }
            self.digest.subtract(summand(KeyDigest::of(key), record));
            counts.subtract(key, record);
            dead.push(*slot);
            false
        });
        self.due = due.min(others.next_after(through));
        if self.table.len() < self.table.capacity() / 4 {
            self.table.shrink_to(2 * self.table.len(), |&slot| hash_of(records.get(slot), *seed));
        }
        dead
    }

    /// Removes all records, the seal and the purge mark. Returns the slots.
    pub fn clear(&mut self, records: &Slab, counts: &mut Counts) -> Vec<Slot> {
        let old = std::mem::replace(self, Bucket { swept: self.swept, ..Bucket::default() });
        for &slot in &old.table {
            let (key, record) = packed::unpack(records.get(slot));
            counts.subtract(key, record);
        }
        old.table.into_iter().collect()
    }

    /// Updates the slot of a record that was moved within the slab.
    pub fn follow(&mut self, token: Token, moved: &Moved<'_>) {
        let slot = self.table.find_mut(table_hash(token), |&slot| moved.was_at(slot));
        moved.follow(slot.expect("every record of the slab is in a table"));
    }

    pub fn read<'a>(&self, hashed: HashedKey<'_>, records: &'a Slab) -> Option<RecordRef<'a>> {
        let mut candidates = self.table.iter_hash(table_hash(hashed.token)).map(|&slot| records.get(slot));
        candidates.find(|packed| packed::key_of(packed) == hashed.key).map(packed::record_of)
    }

    /// Prefetches the table's header; the result is meaningless.
    pub fn touch_table(&self, _: Token, _: &Slab) -> usize {
        self.table.len()
    }

    /// Prefetches the slots of `token`.
    pub fn touch_slot(&self, token: Token, _: &Slab) -> usize {
        self.touch(token, Slot::index)
    }

    /// Reads one byte in each of the first cache lines of such a record, and its last.
    pub fn touch_record(&self, token: Token, records: &Slab) -> usize {
        self.touch(token, |slot| {
            let packed = records.get(slot);
            let byte = |at: usize| packed.get(at).copied().map_or(0, usize::from);
            byte(0) ^ byte(64) ^ byte(packed.len() - 1)
        })
    }

    fn touch(&self, token: Token, read: impl Fn(Slot) -> usize) -> usize {
        self.table.iter_hash(table_hash(token)).fold(0, |sum, &slot| sum ^ read(slot))
    }

    /// Whether nothing that `mark` hides is left.
    pub fn is_swept(&self, mark: TruncationMark) -> bool {
        self.swept == Some(mark)
    }

    /// Removes the records that `mark` hides and adds the rest to the counts. Returns the previous number of records and
    /// the freed slots.
    pub fn sweep(&mut self, mark: TruncationMark, shared: &mut Shared<'_>) -> (usize, Vec<Slot>) {
        let Shared { records, counts, seed } = shared;
        let (held, mut unused) = (self.table.len(), Vec::new());
        (self.digest, self.due) = (BucketDigest::default(), due::NEVER);
        self.table.retain(|slot| {
            let (key, record) = packed::unpack(records.get(*slot));
            let Some(left) = mark.over(record) else {
                unused.push(*slot);
                return false;
            };
            let siblings = mark.over_siblings(left);
            let left = siblings.as_ref().map_or(left, Record::view);
            self.digest.add(summand(KeyDigest::of(key), left));
            counts.add(key, left);
            self.due = self.due.min(left.dead_from().unwrap_or(due::NEVER));
            if left != record {
                let (key, left) = (key.to_vec(), left.to_record());
                unused.push(std::mem::replace(slot, packed::insert(records, &key, left.view())));
            }
            true
        });
        self.table.shrink_to_fit(|&slot| hash_of(records.get(slot), *seed));
        self.swept = Some(mark);
        (held, unused)
    }

    /// Its digest, without what `mark` hides.
    pub fn digest(&self, records: &Slab, mark: Option<TruncationMark>) -> BucketDigest {
        if self.swept == mark { self.digest } else { self.recomputed_digest(records, mark) }
    }

    pub fn recomputed_digest(&self, records: &Slab, mark: Option<TruncationMark>) -> BucketDigest {
        let digests = self.visible(records, mark).map(|(key, record)| record_digest(key, record));
        BucketDigest(digests.fold(0, u128::wrapping_add))
    }

    /// All records that are visible under `mark`, with their keys, unordered.
    pub fn visible<'a>(
        &self,
        records: &'a Slab,
        mark: Option<TruncationMark>,
    ) -> impl Iterator<Item = (&'a [u8], RecordRef<'a>)> {
        let all = self.table.iter().map(|&slot| packed::unpack(records.get(slot)));
        all.filter_map(move |(key, record)| Some((key, mark.map_or(Some(record), |mark| mark.over(record))?)))
    }

    /// Packed records in (token, key) order within `bounds`, at least one if any is left, and whether that was
    /// all of them, without those that the mark hides. O(records in the bucket).
    pub fn ordered<'a>(
        &self,
        bounds: Bounds<'_>,
        records: &'a Slab,
        mark: Option<TruncationMark>,
        seed: u64,
    ) -> (Vec<&'a [u8]>, bool) {
        // No key is empty, so the empty key sorts before all keys of its token.
        let after = match bounds.start {
            PageStart::First => None,
            PageStart::After(key) => Some((Token::of(key, seed), key)),
            PageStart::At(token) => Some((token, &[][..])),
        };
        let all = self.table.iter().map(|&slot| {
            let packed = records.get(slot);
            let key = packed::key_of(packed);
            (Token::of(key, seed), key, packed)
        });
        let mut found: Vec<_> = all.filter(|&(token, key, _)| Some((token, key)) > after).collect();
        if let Some(mark) = mark.filter(|mark| !self.is_swept(*mark)) {
            found.retain(|(_, _, packed)| mark.over(packed::record_of(packed)).is_some());
        }
        let total = found.len();
        if total > bounds.limit {
            found.select_nth_unstable(bounds.limit);
            found.truncate(bounds.limit);
        }
        found.sort_unstable();
        let fitting = fitting(&found, bounds.bytes_max);
        (found[..fitting].iter().map(|&(_, _, packed)| packed).collect(), fitting == total)
    }
}

/// `merged` borrowing only from `incoming`, if the incoming value won.
fn overwriting<'a>(merged: RecordRef<'_>, incoming: RecordRef<'a>) -> Option<RecordRef<'a>> {
    let is_incoming = merged.value.map(<[u8]>::as_ptr) == incoming.value.map(<[u8]>::as_ptr);
    is_incoming.then_some(RecordRef { version: merged.version, value: incoming.value, expiry: merged.expiry })
}

/// How many of `found` fit into `bytes_max`; one at least, so that a walk always goes on.
fn fitting(found: &[(Token, &[u8], &[u8])], bytes_max: usize) -> usize {
    let mut bytes = 0;
    let over = found.iter().position(|(_, _, packed)| {
        bytes += packed.len() + RECORD_FRAMING_BYTES;
        bytes > bytes_max
    });
    over.map_or(found.len(), |count| count.max(1))
}

/// A hash for the table from the token's bits. All tokens of a bucket share their top 12 bits, and hashbrown
/// takes its tags from the top: so fold lower bits over them; the low bits stay as they are.
fn table_hash(token: Token) -> u64 {
    token.0 ^ (token.0 << 12)
}

fn hash_of(packed: &[u8], seed: u64) -> u64 {
    table_hash(Token::of(packed::key_of(packed), seed))
}

/// A record's contribution to the incremental digest of its bucket.
fn summand(key: KeyDigest, record: RecordRef<'_>) -> u128 {
    mutant!(DigestSkipsTombstones if record.value.is_none() => return 0);
    key.with(record)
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
