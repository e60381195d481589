//! Range digests and key listings, which replicas compare when their bucket digests differ.
//!
//! Both are computed on demand, over the records up to a timestamp, so that writes in flight are not differences.

use bytes::Bytes;
use quorate_types::{AsOf, BucketId, ListedKey, RangeCount, RecordRef, Siblings, Token};

use crate::digest::{BucketDigest, record_digest};
use crate::held::Held;
use crate::memory::Store;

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

fn has_later_sibling(record: RecordRef<'_>, as_of: AsOf) -> bool {
    record.has_siblings() && as_of.is_later(record.version.timestamp)
}

/// A later write does not replace all siblings, so the earlier ones are still compared; 0 if there are none.
fn digest_as_of(key: &[u8], held: Held<'_>, as_of: AsOf) -> u128 {
    if !has_later_sibling(held.record, as_of) {
        return held.digest(key);
    }
    let siblings = Siblings::of(held.record).values.into_iter().map(|sibling| sibling.to_record());
    let earlier = siblings.filter(|sibling| as_of.includes(sibling.view()));
    earlier.fold(0, |sum, sibling| sum.wrapping_add(record_digest(key, sibling.view())))
}

impl Store {
    /// The digest of each range of a bucket, over the records that `as_of` includes.
    ///
    /// Reads every record of the bucket, from memory.
    pub fn outline(&self, bucket: BucketId, as_of: AsOf, cut: RangeCount) -> Vec<BucketDigest> {
        let mut digests = vec![BucketDigest::default(); cut.ranges()];
        for (token, key, record) in self.records_as_of(bucket, as_of) {
            digests[usize::from(cut.range_of(token))].add(digest_as_of(key, record, as_of));
        }
        digests
    }

    /// The next keys of a bucket's `range`, following `after`, at most `limit` and one at least; over the same records.
    ///
    /// Reads every record of the bucket, from memory.
    pub fn listing(
        &self,
        bucket: BucketId,
        as_of: AsOf,
        (cut, range): (RangeCount, u8),
        after: Option<&[u8]>,
        limit: usize,
    ) -> Listing {
        let after = after.map(|key| (Token::of(key, self.config().hash_seed), key));
        let in_range = self.records_as_of(bucket, as_of).filter(|&(token, ..)| cut.range_of(token) == range);
        let mut found: Vec<_> = in_range.filter(|&(token, key, _)| Some((token, key)) > after).collect();
        found.sort_unstable_by_key(|&(token, key, _)| (token, key));
        let done = found.len() <= limit.max(1);
        found.truncate(limit.max(1));
        let listed = found.into_iter().map(|(_, key, record)| ListedKey {
            key: Bytes::copy_from_slice(key),
            newest: record.newest().timestamp,
            digest: digest_as_of(key, record, as_of) as u64,
        });
        Listing { entries: listed.collect(), done }
    }

    fn records_as_of(
        &self,
        BucketId { keyspace, partition }: BucketId,
        as_of: AsOf,
    ) -> impl Iterator<Item = (Token, &[u8], Held<'_>)> {
        let mark = self.truncation(keyspace);
        let held = self.bucket(keyspace, partition).into_iter();
        let records = held.flat_map(move |(bucket, records)| bucket.visible(records, mark));
        let included = records.filter(move |&(key, held)| {
            as_of.includes(held.record)
                || (has_later_sibling(held.record, as_of) && digest_as_of(key, held, as_of) != 0)
        });
        included.map(|(key, record)| (Token::of(key, self.config().hash_seed), key, record))
    }
}
