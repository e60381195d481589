//! Range digests and key listings, which replicas compare when their bucket digests differ.
//!
//! Both cover the records up to a timestamp, so that writes in flight are not differences. Such a digest is that of each slice, less
//! its *exceptions*: the records that are later or purged. The slice's summary and the notes of its slots find these, so an
//! outline reads about as many records as were written or have died lately.
//!
//! Invariant: an outline equals the one that is computed from all records.

use bytes::Bytes;
use quorate_types::{AsOf, BucketId, ListedKey, RangeCount, RecordRef, Token};

use crate::bucket::{Bucket, HashedKey, Slice};
use crate::digest::{BucketDigest, record_digest};
use crate::due::Notes;
use crate::held::{Held, Residency};
use crate::keyspace::Keyspace;
use crate::memory::Store;

/// A pass over so many slots of a slice, with the dying records among them, costs about as much as the digest of one record.
const SLOTS_PER_RECORD: u32 = 8;

/// The keys of one range with the digests of their records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// In (token, key) order.
    pub entries: Vec<ListedKey>,
    /// Whether the range ends here.
    pub done: bool,
}

/// [`ListedKey::digest`] of a record.
pub fn key_digest(key: &[u8], record: RecordRef<'_>) -> u64 {
    record_digest(key, record) as u64
}

fn has_later_sibling(held: Held<'_>, as_of: AsOf) -> bool {
    held.has_siblings() && as_of.is_later(held.version().timestamp)
}

/// What a record adds to a digest; `None` if it is left out. A later write does not replace all siblings, so the earlier ones count.
fn digest_as_of(key: &[u8], held: Held<'_>, as_of: AsOf) -> Option<u128> {
    if !has_later_sibling(held, as_of) {
        return as_of.includes(held.record).then(|| held.digest(key));
    }
    let earlier = held.older_siblings().filter(|sibling| as_of.includes(sibling.record));
    let digest = earlier.map(|sibling| sibling.digest(key)).reduce(u128::wrapping_add);
    digest.or(as_of.includes(held.record).then_some(0))
}

/// The records of two sorted sequences that have no key in common.
fn in_order<'a>(
    first: impl Iterator<Item = (HashedKey<'a>, Held<'a>)>,
    second: impl Iterator<Item = (HashedKey<'a>, Held<'a>)>,
) -> impl Iterator<Item = (HashedKey<'a>, Held<'a>)> {
    let (mut first, mut second) = (first.peekable(), second.peekable());
    std::iter::from_fn(move || {
        second
            .next_if(|(hashed, _)| first.peek().is_none_or(|(other, _)| hashed < other))
            .or_else(|| first.next())
    })
}

impl Keyspace {
    /// The notes of all exceptions among the records of a slice; `None` if its digest is not kept or includes hidden records.
    fn exceptions(&self, bucket: &Bucket, slice: &Slice, as_of: AsOf) -> Option<Notes> {
        let summary = &slice.summary;
        let later = if summary.newest <= as_of.written {
            Notes::NONE
        } else if bucket.sealed <= as_of.written {
            Notes::RECENT
        } else {
            Notes::ALL
        };
        let is_kept = self.keeps_digests && slice.swept == self.mark;
        is_kept.then(|| later.or(Notes::dying(summary.due, as_of.purged)))
    }

    /// About how many records the digest of a slice takes to compute.
    fn digest_cost(&self, bucket: &Bucket, slice: &Slice, as_of: AsOf) -> u32 {
        let summary = &slice.summary;
        match self.exceptions(bucket, slice, as_of) {
            _ if summary.is_hidden_by(self.mark) => 0,
            Some(Notes::NONE) => 0,
            Some(Notes::ALL) | None => summary.len,
            Some(_) if summary.newest <= as_of.written => summary.len.div_ceil(SLOTS_PER_RECORD),
            Some(_) => summary.len.min(summary.recent.saturating_add(summary.len / SLOTS_PER_RECORD)),
        }
    }
}

impl Store {
    /// The digest of each range of a bucket, over the records that `as_of` includes.
    ///
    /// Reads the records that were written or have died lately, and all records of a slice that spans several ranges.
    pub fn outline(&self, id: BucketId, as_of: AsOf, cut: RangeCount) -> Vec<BucketDigest> {
        let mut digests = vec![BucketDigest::default(); cut.ranges()];
        let Some((keyspace, bucket)) = self.keyspace_and_bucket(id) else { return digests };
        for (tokens, slice) in bucket.slices.starting_at(id.partition.first_token()) {
            let range = cut.range_of(*tokens.start());
            let is_in_one_range = range == cut.range_of(*tokens.end());
            let Some(notes) = keyspace.exceptions(bucket, slice, as_of).filter(|_| is_in_one_range) else {
                self.add_digests(&mut digests, keyspace.read_slice(slice, Notes::ALL), as_of, cut);
                continue;
            };
            let digest = &mut digests[usize::from(range)];
            digest.add(slice.summary.digest.0);
            for (key, held) in keyspace.read_slice(slice, notes) {
                if !as_of.includes(held.record) || has_later_sibling(held, as_of) {
                    digest.subtract(held.digest(key));
                    digest.add(digest_as_of(key, held, as_of).unwrap_or(0));
                }
            }
        }
        debug_assert_eq!(digests, self.recomputed_outline(id, as_of, cut), "{id:?} as of {as_of:?}");
        digests
    }

    /// The same outline, computed from all records.
    pub fn recomputed_outline(&self, id: BucketId, as_of: AsOf, cut: RangeCount) -> Vec<BucketDigest> {
        let mut digests = vec![BucketDigest::default(); cut.ranges()];
        self.add_digests(&mut digests, self.records_of(id.keyspace, id.partition), as_of, cut);
        digests
    }

    fn add_digests<'a>(
        &self,
        digests: &mut [BucketDigest],
        records: impl Iterator<Item = (&'a [u8], Held<'a>)>,
        as_of: AsOf,
        cut: RangeCount,
    ) {
        for (key, held) in records {
            let range = cut.range_of(Token::of(key, self.config.hash_seed));
            digests[usize::from(range)].add(digest_as_of(key, held, as_of).unwrap_or(0));
        }
    }

    /// About how many records the outline of a whole bucket reads. It reads none itself.
    pub fn outline_cost(&self, id: BucketId, as_of: AsOf) -> usize {
        let Some((keyspace, bucket)) = self.keyspace_and_bucket(id) else { return 0 };
        let cost = |slice| keyspace.digest_cost(bucket, slice, as_of) as usize;
        if cost(bucket.slices.whole()) == 0 {
            return 0;
        }
        bucket.slices.all().iter().map(cost).sum()
    }

    /// The finest cut whose outline is cheap, here and on a replica with about as many records.
    pub fn finest_cheap_cut(&self, id: BucketId) -> RangeCount {
        let (records, slice_records) = (self.records_in(id), self.keyspaces.slicing.records());
        if records <= 2 * slice_records {
            return RangeCount::FINEST;
        }
        // A bucket has at least 2^k slices once each of them would have 55 % of their size. The rest is room for missed writes.
        RangeCount::of_at_least(1 << (records * 5 / (slice_records * 3)).ilog2())
    }

    /// The next keys of a bucket's `range`, following `after`, at most `limit` and one at least; over the same records.
    ///
    /// Reads the slices that have these keys. A bucket of votes also lists those that are embedded in records.
    pub fn listing(
        &self,
        id: BucketId,
        as_of: AsOf,
        (cut, range): (RangeCount, u8),
        after: Option<&[u8]>,
        limit: usize,
    ) -> Listing {
        let first = HashedKey::before(cut.first_token(id.partition, range));
        let after = after.map(|key| HashedKey { token: Token::of(key, self.config.hash_seed), key });
        let after = after.map_or(first, |after| after.max(first));
        // A peer may name any range and any key.
        let is_within = |token: Token| token.partition() == id.partition && cut.range_of(token) == range;
        let Some((keyspace, bucket)) = self.keyspace_and_bucket(id).filter(|_| is_within(after.token)) else {
            return Listing { entries: Vec::new(), done: true };
        };
        let slices = bucket.slices.starting_at(after.token);
        let slices = slices.take_while(|(tokens, _)| is_within(after.token.max(*tokens.start())));
        let records = slices.flat_map(|(_, slice)| keyspace.sorted(slice, after, &[]));
        let embedded = self.embedded_votes(id.keyspace, after);
        let embedded = embedded.map(|(hashed, vote)| (hashed, Held::new(vote, Residency::Pinned, 0)));
        let mut listed = in_order(records, embedded)
            .take_while(|(hashed, _)| is_within(hashed.token))
            .filter_map(|(hashed, held)| {
                let digest = digest_as_of(hashed.key, held, as_of)? as u64;
                Some(ListedKey {
                    key: Bytes::copy_from_slice(hashed.key),
                    newest: held.newest().timestamp,
                    digest,
                })
            })
            .fuse();
        let entries = listed.by_ref().take(limit.max(1)).collect();
        Listing { entries, done: listed.next().is_none() }
    }

    /// Reads all records of a bucket, and returns the invariant of its slices that does not hold, if any. It does not check votes.
    pub fn check_slices(&self, id: BucketId) -> Result<(), &'static str> {
        let found = self.keyspace_and_bucket(id).filter(|(keyspace, _)| keyspace.keeps_digests);
        found.map_or(Ok(()), |(keyspace, bucket)| {
            bucket.check(id.partition, &keyspace.records, self.config.hash_seed)
        })
    }

    fn keyspace_and_bucket(&self, id: BucketId) -> Option<(&Keyspace, &Bucket)> {
        let (slot, keyspace) = (self.slot(id.partition), self.keyspaces.get(&id.keyspace)?);
        Some((keyspace, &keyspace.buckets[slot]))
    }
}
