//! The records of a bucket in order, by token and then key.
//!
//! The slices of a bucket are in the order of their tokens, but each is a hash table. So a walk sorts each slice when it gets there,
//! and a page costs its own records and at most two slices more.

use quorate_types::{PageStart, PartitionId, RecordRef, Token};

use crate::bucket::{HashedKey, Slice};
use crate::due::Notes;
use crate::held::{self, Held, Residency};
use crate::keys::ListedValues;
use crate::keyspace::Keyspace;
use crate::packed;

/// The overhead of a record in a page, bytes.
const RECORD_FRAMING_BYTES: usize = 8;
/// A page with a prefix ends after it has skipped the keys of about so many full slices.
const SKIPPED_SLICES_MAX: usize = 40;

/// The bounds of an ordered walk over a bucket.
#[derive(Clone, Copy, Debug)]
pub struct Bounds<'a> {
    pub(crate) start: PageStart<&'a [u8]>,
    limit: usize,
    bytes_max: usize,
    /// Keys that don't begin with it are skipped.
    pub prefix: &'a [u8],
    /// The values that are returned, and that count for the size.
    pub values: ListedValues,
}

impl<'a> Bounds<'a> {
    /// At most `limit` whole records from `start` on, and at most `bytes_max`. A walk returns at least one.
    pub fn new(start: PageStart<&'a [u8]>, limit: usize, bytes_max: usize) -> Bounds<'a> {
        Bounds { start, limit: limit.max(1), bytes_max, prefix: &[], values: ListedValues::All }
    }
}

impl HashedKey<'_> {
    /// What sorts before all keys with this token or a later one. No key is empty.
    pub fn before(token: Token) -> HashedKey<'static> {
        HashedKey { token, key: &[] }
    }
}

impl Keyspace {
    /// The visible records of the `at`-th bucket within `bounds`, at least one if any is left, and whether that was all of them.
    ///
    /// It ends early once it has skipped thousands of keys that lack the prefix. If it has found nothing by then, it returns the next
    /// of these keys as a tombstone, which the caller drops and continues after.
    pub fn ordered(&self, at: usize, bounds: Bounds<'_>) -> (Vec<(HashedKey<'_>, Held<'_>)>, bool) {
        let (bucket, seed) = (&self.buckets[at], self.config.hash_seed);
        let partition = PartitionId((at * self.config.shards + self.config.shard) as u16);
        let after = match bounds.start {
            PageStart::First => HashedKey::before(Token(0)),
            PageStart::After(key) => HashedKey { token: Token::of(key, seed), key },
            PageStart::At(token) => HashedKey::before(token),
        };
        let after = after.max(HashedKey::before(partition.first_token()));
        if after.token.partition() != partition {
            return (Vec::new(), true);
        }
        let (mut found, mut bytes, mut skipped) = (Vec::with_capacity(bucket.len().min(bounds.limit)), 0, 0);
        for (_, slice) in bucket.slices.starting_at(after.token) {
            if skipped >= SKIPPED_SLICES_MAX * self.slicing.records() && !bounds.prefix.is_empty() {
                if found.is_empty() {
                    let next = self.sorted(slice, after, &[]).next();
                    let other = next.filter(|(hashed, _)| !hashed.key.starts_with(bounds.prefix));
                    found.extend(other.map(|(hashed, held)| {
                        (hashed, Held::new(RecordRef::tombstone(held.version()), Residency::Pinned, 0))
                    }));
                }
                if !found.is_empty() {
                    return (found, false);
                }
            }
            skipped += slice.summary.len as usize;
            for (hashed, held) in self.sorted(slice, after, bounds.prefix) {
                let held = bounds.values.of(hashed.key, held);
                bytes += packed::len(hashed.key, RecordRef { value: None, ..held.record });
                bytes += held.value_bytes() + RECORD_FRAMING_BYTES;
                // One at least, so that a walk always goes on.
                if !found.is_empty() && (found.len() == bounds.limit || bytes > bounds.bytes_max) {
                    return (found, false);
                }
                found.push((hashed, held));
                skipped -= 1;
            }
        }
        (found, true)
    }

    /// The visible records of a slice that follow `after` and begin with `prefix`, in order.
    pub fn sorted<'a>(
        &'a self,
        slice: &'a Slice,
        after: HashedKey<'_>,
        prefix: &[u8],
    ) -> impl Iterator<Item = (HashedKey<'a>, Held<'a>)> + use<'a> {
        // Records are unpacked after the sort, which then moves a quarter of the bytes.
        let mut found = Vec::with_capacity(slice.summary.len as usize);
        found.extend(self.stored_in(slice, Notes::ALL).filter_map(|stored| {
            let key = Some(held::key_of(stored)).filter(|key| key.starts_with(prefix))?;
            let token = Token::of(key, self.config.hash_seed);
            (HashedKey { token, key } > after).then_some((token, stored))
        }));
        found.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| held::key_of(a.1).cmp(held::key_of(b.1))));
        found.into_iter().filter_map(|(token, stored)| {
            let (key, held) = Held::unpack(stored);
            Some((HashedKey { token, key }, held.over(self.mark)?))
        })
    }

    /// The visible records of a slice that have one of these `notes`, unordered.
    pub fn read_slice<'a>(
        &'a self,
        slice: &'a Slice,
        notes: Notes,
    ) -> impl Iterator<Item = (&'a [u8], Held<'a>)> {
        let records = self.stored_in(slice, notes).map(Held::unpack);
        records.filter_map(|(key, held)| Some((key, held.over(self.mark)?)))
    }

    fn stored_in<'a>(&'a self, slice: &'a Slice, notes: Notes) -> impl Iterator<Item = &'a [u8]> {
        let is_skipped = notes == Notes::NONE || slice.summary.is_hidden_by(self.mark);
        let count = if is_skipped { 0 } else { slice.prefetch(notes, &self.records) };
        self.slicing.count_examined(count);
        slice.stored(notes, &self.records).take(count)
    }
}
