//! One slice of a bucket: a hash table of the records in a range of tokens, and a summary that lets most passes skip it.
//!
//! Invariants:
//! - the digest is the sum over exactly the records in the table, cold or not. A slice of votes keeps none;
//! - the other fields of the summary are bounds: they follow each new record at once, but a removed one only later;
//! - each slot's [note](crate::due) has its record's cell, and is *recent* if the record is newer than the bucket's seal.

use hashbrown::HashTable;
use quorate_types::{Timestamp, Token, TruncationMark, mutant, prefetch};

use super::{Counted, HashedKey, Shared};
use crate::changes::Changes;
use crate::digest::{BucketDigest, KeyDigest};
use crate::due::{self, Notes};
use crate::held::{self, Held};
use crate::slab::{Slab, Slot};

/// Where a short key ends in a stored record.
const KEY_ENDS_NEAR: usize = 40;
/// A pass over so many slots takes about as long as reading one record.
const SLOTS_PER_RECORD: u32 = 32;

/// What is known about some records without reading them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    pub digest: BucketDigest,
    /// No record is dead before this time.
    pub due: Timestamp,
    /// No record is newer.
    pub newest: Timestamp,
    /// No record has changed after this checkpoint.
    pub checkpoint: u64,
    pub len: u32,
    /// At most so many slots are noted as recent.
    pub recent: u32,
}

impl Default for Summary {
    fn default() -> Summary {
        let digest = BucketDigest::default();
        Summary { digest, due: due::NEVER, newest: Timestamp(0), checkpoint: 0, len: 0, recent: 0 }
    }
}

impl Summary {
    /// The summary of one record, which adds `digest` to that of its slice.
    #[inline]
    pub fn of(held: Held<'_>, digest: u128) -> Summary {
        Summary {
            digest: BucketDigest(digest),
            due: held.dead_from().unwrap_or(due::NEVER),
            newest: held.newest().timestamp,
            checkpoint: held.checkpoint,
            len: 1,
            recent: 1,
        }
    }

    #[inline]
    pub fn add(&mut self, other: Summary) {
        self.digest.add(other.digest.0);
        self.due = self.due.min(other.due);
        self.newest = self.newest.max(other.newest);
        self.checkpoint = self.checkpoint.max(other.checkpoint);
        self.len += other.len;
        self.recent = self.recent.saturating_add(other.recent);
    }

    /// Takes out the record with this digest.
    pub fn subtract(&mut self, digest: u128) {
        self.digest.subtract(digest);
        self.len -= 1;
    }

    /// Whether `mark` hides all records.
    pub fn is_hidden_by(&self, mark: Option<TruncationMark>) -> bool {
        mark.is_some_and(|mark| self.newest <= mark.0)
    }

    /// Whether reading the recent records costs more than a pass over all slots.
    #[inline]
    pub fn has_many_recent(&self) -> bool {
        self.recent > self.len / SLOTS_PER_RECORD
    }
}

#[derive(Default)]
pub(crate) struct Slice {
    /// The records' slots in the keyspace's slab.
    pub(super) table: HashTable<Slot>,
    pub summary: Summary,
    /// Nothing that this mark hides is left.
    pub swept: Option<TruncationMark>,
}

impl Slice {
    /// Prefetches the keys of the records with one of these `notes`, and returns their number. In the loop that hashes or compares
    /// them, the cache misses would not overlap.
    pub fn prefetch(&self, notes: Notes, records: &Slab) -> usize {
        let heads = self.stored(notes, records).map(|stored| &stored[..stored.len().min(KEY_ENDS_NEAR)]);
        heads.fold(0, |count, head| {
            prefetch(head);
            count + 1
        })
    }

    /// The stored records with one of these `notes`, unordered.
    pub fn stored<'a>(&self, notes: Notes, records: &'a Slab) -> impl Iterator<Item = &'a [u8]> {
        self.table.iter().filter(move |slot| notes.contains(slot.note())).map(|&slot| records.get(slot))
    }

    /// The records that are visible under `mark`, with their keys, unordered.
    pub(super) fn visible<'a>(
        &self,
        records: &'a Slab,
        mark: Option<TruncationMark>,
    ) -> impl Iterator<Item = (&'a [u8], Held<'a>)> {
        let count = if self.summary.is_hidden_by(mark) { 0 } else { self.prefetch(Notes::ALL, records) };
        let all = self.stored(Notes::ALL, records).take(count).map(Held::unpack);
        all.filter_map(move |(key, held)| Some((key, held.over(mark)?)))
    }

    pub(super) fn recomputed_digest(&self, records: &Slab, mark: Option<TruncationMark>) -> u128 {
        self.visible(records, mark).map(|(key, held)| held.digest(key)).fold(0, u128::wrapping_add)
    }

    /// Begins a pass that reads the records with one of these `notes`.
    pub(super) fn begin_pass(&self, notes: Notes, shared: &Shared<'_>) {
        shared.slicing.count_examined(self.prefetch(notes, shared.records));
    }

    /// Takes the note "recent" from the records up to `sealed`. It reads none of them if all are that old.
    #[cold]
    pub(super) fn settle(&mut self, sealed: Timestamp, shared: &Shared<'_>) {
        let are_all_older = self.summary.newest <= sealed;
        if !are_all_older {
            self.begin_pass(Notes::RECENT, shared);
        }
        self.summary.recent = 0;
        for slot in self.table.iter_mut().filter(|slot| Notes::RECENT.contains(slot.note())) {
            if are_all_older || Held::unpack(shared.records.get(*slot)).1.newest().timestamp <= sealed {
                slot.set_note(due::settled(slot.note()));
            } else {
                self.summary.recent += 1;
            }
        }
    }

    /// Removes the records that are dead at `through`, and adds their slots to `dead`.
    ///
    /// Looks at every slot, but only at those records that may be dead.
    pub(super) fn purge(
        &mut self,
        through: Timestamp,
        shared: &mut Shared<'_>,
        changes: &mut Changes,
        dead: &mut Vec<Slot>,
    ) {
        let (candidates, mut others) = (Notes::dying(self.summary.due, through), Notes::NONE);
        let (mut due, dead_before, mut examined) = (due::NEVER, dead.len(), 0);
        self.table.retain(|slot| {
            if !candidates.contains(slot.note()) {
                others.insert(slot.note());
                return true;
            }
            examined += 1;
            let (key, held) = Held::unpack(shared.records.get(*slot));
            let from = held.dead_from().unwrap_or(due::NEVER);
            if from > through {
                due = due.min(from);
                return true;
            }
            self.summary.subtract(shared.summand(key, held));
            shared.counts.subtract(key, held);
            shared.displaced.add(key, held);
            changes.remove(shared.keyspace, HashedKey { token: Token::of(key, shared.seed), key });
            dead.push(*slot);
            false
        });
        shared.slicing.count_examined(examined);
        self.summary.due = due.min(others.next_after(through));
        // The wheel was wrong, and with long times to live it would be so every minute. Each time costs a proof, so find the exact time.
        if dead.len() == dead_before && self.summary.due < due {
            self.begin_pass(others.mortal(), shared);
            let ends =
                self.stored(others.mortal(), shared.records).filter_map(|it| Held::unpack(it).1.dead_from());
            self.summary.due = ends.fold(due, Timestamp::min);
        }
        self.shrink_if_sparse(shared);
    }

    /// Removes what `mark` hides, makes the counts include exactly the rest, and returns the freed slots.
    pub(super) fn sweep(
        &mut self,
        mark: TruncationMark,
        counted: Counted,
        shared: &mut Shared<'_>,
    ) -> Vec<Slot> {
        let mut unused = Vec::new();
        self.begin_pass(Notes::ALL, shared);
        if counted == Counted::No {
            self.summary = Summary::default();
        }
        self.table.retain(|slot| {
            let (key, held) = Held::unpack(shared.records.get(*slot));
            if counted == Counted::Yes {
                // An eviction leaves most records as they are.
                if held.version().min(held.expiry().version).timestamp > mark.0 {
                    return true;
                }
                self.summary.subtract(shared.summand(key, held));
                shared.counts.subtract(key, held);
            }
            let is_chain_hidden = !held.chain.is_empty() && held.version().timestamp <= mark.0;
            if is_chain_hidden {
                shared.displaced.add(key, held);
            }
            let Some(left) = held.over(Some(mark)) else {
                unused.push(*slot);
                return false;
            };
            let shortened = left.shortened_by(mark);
            let left = left.or_shortened(shortened.as_ref());
            self.summary.add(Summary::of(left, shared.summand(key, left)));
            shared.counts.add(key, left);
            if left.record != held.record || is_chain_hidden {
                let (key, record, chain) = (key.to_vec(), left.record.to_record(), left.chain.to_vec());
                let left =
                    Held { chain: &chain, ..Held::new(record.view(), left.residency, left.checkpoint) };
                unused.push(std::mem::replace(slot, left.insert(shared.records, &key)));
            }
            true
        });
        self.shrink_if_sparse(shared);
        self.swept = Some(mark);
        unused
    }

    /// The slices of the records whose tokens are not `is_upper`, and of those that are.
    pub(super) fn split(self, is_upper: impl Fn(Token) -> bool, shared: &Shared<'_>) -> [Slice; 2] {
        self.begin_pass(Notes::ALL, shared);
        let mut halves = [(); 2].map(|()| Slice {
            table: HashTable::with_capacity(shared.slicing.records()),
            swept: self.swept,
            ..Slice::default()
        });
        for slot in self.table {
            let (key, held) = Held::unpack(shared.records.get(slot));
            let token = Token::of(key, shared.seed);
            let (half, digest) = if is_upper(token) { (1, shared.summand(key, held)) } else { (0, 0) };
            let recent = u32::from(Notes::RECENT.contains(slot.note()));
            halves[half].summary.add(Summary { recent, ..Summary::of(held, digest) });
            halves[half].table.insert_unique(table_hash(token), slot, shared.hasher());
        }
        halves[0].summary.digest =
            BucketDigest(self.summary.digest.0.wrapping_sub(halves[1].summary.digest.0));
        halves
    }

    /// Takes over the records of a neighbour.
    pub(super) fn join(&mut self, other: Slice, shared: &Shared<'_>) {
        other.begin_pass(Notes::ALL, shared);
        self.summary.add(other.summary);
        for slot in other.table {
            self.table.insert_unique(shared.hasher()(&slot), slot, shared.hasher());
        }
    }

    fn shrink_if_sparse(&mut self, shared: &Shared<'_>) {
        if self.table.len() <= self.table.capacity() / 4 {
            self.table.shrink_to(2 * self.table.len(), shared.hasher());
        }
    }

    /// Reads all records, and returns the invariant that does not hold, if any.
    pub(super) fn check(&self, sealed: Timestamp, records: &Slab) -> Result<(), &'static str> {
        let mut exact = Summary::default();
        for slot in &self.table {
            let (held, is_recent) = (Held::unpack(records.get(*slot)).1, Notes::RECENT.contains(slot.note()));
            if due::settled(slot.note()) != due::settled(due::note_of(held.record)) {
                return Err("a slot has the wrong cell");
            }
            if held.newest().timestamp > sealed && !is_recent {
                return Err("a record above the seal is not noted as recent");
            }
            exact.add(Summary { recent: u32::from(is_recent), ..Summary::of(held, 0) });
        }
        let Summary { due, newest, checkpoint, len, recent, .. } = self.summary;
        let are_bounds = due <= exact.due
            && newest >= exact.newest
            && checkpoint >= exact.checkpoint
            && recent >= exact.recent;
        (len == exact.len && are_bounds).then_some(()).ok_or("a summary does not cover its slice")
    }
}

impl Shared<'_> {
    /// A record's contribution to the digest of its slice; 0 for a vote.
    #[inline]
    pub(super) fn summand(&self, key: &[u8], held: Held<'_>) -> u128 {
        if self.keeps_digests { summand(KeyDigest::of(key), held, held.value_hash()) } else { 0 }
    }

    /// The hash of a slot's key, by which a table moves it.
    pub(super) fn hasher(&self) -> impl Fn(&Slot) -> u64 {
        |&slot| table_hash(Token::of(held::key_of(self.records.get(slot)), self.seed))
    }
}

/// A hash for the table from the token's bits. The tokens of a slice share their top bits, and hashbrown takes its tags from the
/// top: so put lower bits there. The low bits, which select the slot, stay as they are.
#[inline]
pub(super) fn table_hash(token: Token) -> u64 {
    token.0 ^ (token.0 << 32)
}

#[inline]
pub(super) fn summand(key: KeyDigest, held: Held<'_>, value_hash: Option<u64>) -> u128 {
    mutant!(DigestSkipsTombstones if held.record.value.is_none() => return 0);
    key.with(held.record, value_hash)
}
