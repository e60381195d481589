//! One page of a range of keys, from all buckets of an ordered keyspace.
//!
//! Tombstones and expired records are returned too, because they may hide an older value of another replica. They don't count for
//! the limit of a page, so that a few live keys behind many dead ones need few pages. All keys count for the bound on its work.

use std::ops::Bound;

use bytes::Bytes;
use quorate_types::{Direction, KeyRange, KeyspaceId, PartitionId, Record, Token};

use crate::bucket::HashedKey;
use crate::damage::LostValue;
use crate::fetch::{Purpose, joined};
use crate::held::Held;
use crate::keys::ListedValues;
use crate::memory::{Access, Store};

/// The bytes of a record in a page apart from its key and value, approximately.
const RECORD_OVERHEAD_BYTES: usize = 24;

/// Where a page of a range ends. It always has examined one key, if there is any.
#[derive(Clone, Copy, Debug)]
pub struct RangeBounds {
    /// The most records that are neither deleted nor expired at `wall_ms`.
    pub live_max: usize,
    /// This time decides only the length of the page.
    pub wall_ms: u64,
    /// The most keys of any kind.
    pub examined_max: usize,
    /// The most bytes, unless the first record has more.
    pub bytes_max: usize,
    /// If the first record has more bytes than these, the page has only that record, without its value.
    pub first_bytes_max: usize,
    /// The values that are returned, and that count for the size.
    pub values: ListedValues,
}

/// A page of a range.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RangeRecords {
    /// The records in the order of the range.
    pub entries: Vec<(Bytes, Record)>,
    /// The last key that was examined, if the range has more.
    pub next: Option<Bytes>,
    /// Whether the only record has lost its value to [`RangeBounds::first_bytes_max`].
    pub is_value_omitted: bool,
    /// The number of keys that were examined.
    pub examined: usize,
}

impl Store {
    /// The first records of `parts`, which follow each other, in the partitions for which `is_held` is true. Values on disk are
    /// fetched as by [`Store::get_page`]. The keyspace must be indexed.
    pub fn get_page_of_range(
        &mut self,
        keyspace: KeyspaceId,
        parts: &[KeyRange],
        bounds: RangeBounds,
        is_held: impl Fn(PartitionId) -> bool,
    ) -> Access<Result<RangeRecords, LostValue>> {
        let keys = parts.iter().flat_map(|part| self.keys_of_range(keyspace, part));
        let (mut found, mut page) = select(keys, bounds, is_held);
        let mut keys = joined(found.iter().map(|(hashed, _)| hashed.key));
        page.entries.reserve_exact(found.len());
        for &(hashed, held) in &found {
            let key = keys.split_to(hashed.key.len());
            // The fetched values are in the order of their tokens, so each search starts anew.
            match self.available_values(keyspace).record(hashed, held) {
                Some(Ok(record)) => page.entries.push((key, record)),
                Some(Err(_)) => return Access::Ready(Err(LostValue { keyspace, token: hashed.token, key })),
                // It was evicted during the fetch. A shorter page is as good.
                None if self.has_fetched_values() && !page.entries.is_empty() => {
                    page.next = page.entries.last().map(|(key, _)| key.clone());
                    break;
                }
                None => {
                    found.sort_unstable_by_key(|(hashed, _)| *hashed);
                    let wanted = self.available_values(keyspace).wanted(&found);
                    let first = found[0].0.token.partition();
                    return Access::Pending(self.fetch_values(keyspace, first, wanted, Purpose::Once));
                }
            }
        }
        Access::Ready(Ok(page))
    }

    /// [`Store::keys_in_order`] within `range`, and in its direction.
    pub fn keys_of_range<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
    ) -> impl Iterator<Item = (Token, &'a [u8], Held<'a>)> {
        let end = range.end().map_or(Bound::Unbounded, Bound::Excluded);
        let mut keys = self.keys_in_order(keyspace, (Bound::Included(range.start()), end));
        std::iter::from_fn(move || match range.direction() {
            Direction::Ascending => keys.next(),
            Direction::Descending => keys.next_back(),
        })
    }
}

/// The records of the page, and the page without them.
fn select<'a>(
    keys: impl Iterator<Item = (Token, &'a [u8], Held<'a>)>,
    bounds: RangeBounds,
    is_held: impl Fn(PartitionId) -> bool,
) -> (Vec<(HashedKey<'a>, Held<'a>)>, RangeRecords) {
    let (mut found, mut page) = (Vec::new(), RangeRecords::default());
    let (mut last, mut live, mut bytes) = (None, 0, 0);
    for (token, key, held) in keys {
        let mut listed = is_held(token.partition()).then(|| bounds.values.of(key, held));
        bytes += listed.map_or(0, |held| key.len() + held.value_bytes() + RECORD_OVERHEAD_BYTES);
        let is_full = live >= bounds.live_max
            || page.examined >= bounds.examined_max
            || (bytes > bounds.bytes_max && !found.is_empty());
        if let Some(last) = last.filter(|_| is_full || page.is_value_omitted) {
            page.next = Some(Bytes::copy_from_slice(last));
            break;
        }
        if found.is_empty() && bytes > bounds.first_bytes_max {
            (listed, page.is_value_omitted) = (Some(ListedValues::None.of(key, held)), true);
        }
        (last, page.examined) = (Some(key), page.examined + 1);
        if let Some(held) = listed {
            let is_expired = held.expiry().at_ms.is_some_and(|at_ms| at_ms <= bounds.wall_ms);
            live += usize::from(!held.is_tombstone() && !is_expired);
            found.push((HashedKey { token, key }, held));
        }
    }
    (found, page)
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, Timestamp, Version};

    use super::*;
    use crate::StoreConfig;

    const KEYSPACE: KeyspaceId = KeyspaceId(1);
    const BOUNDS: RangeBounds = RangeBounds {
        live_max: 1,
        wall_ms: 10,
        examined_max: 4,
        bytes_max: 200,
        first_bytes_max: 200,
        values: ListedValues::All,
    };

    fn token(key: &[u8]) -> Token {
        Token::of(key, 7)
    }

    /// The keys a to c are deleted, d to f have expired, g and h are live, and i and j are large.
    fn store() -> Store {
        let mut store = Store::new(StoreConfig { shard: 0, shards: 1, hash_seed: 7 });
        store.set_ordered(&[KEYSPACE]);
        let version = Version::new(Timestamp(1), NodeId(1));
        for key in b'a'..=b'j' {
            let record = match key {
                b'a'..=b'c' => Record::tombstone(version),
                b'd'..=b'f' => Record::put(version, "v", Some(5)),
                b'g'..=b'h' => Record::put(version, "v", None),
                _ => Record::put(version, vec![1; 500], None),
            };
            store.apply(KEYSPACE, token(&[key]), &[key], &record);
        }
        while store.continue_indexing() {}
        store
    }

    /// The keys of each page, followed by a `!` if its value is omitted.
    fn pages(
        direction: Direction,
        bounds: RangeBounds,
        is_held: impl Fn(PartitionId) -> bool,
    ) -> Vec<String> {
        let (mut store, mut rest, mut pages) = (store(), Some(KeyRange::all(direction)), Vec::new());
        while let Some(range) = rest {
            let page = store.get_page_of_range(KEYSPACE, std::slice::from_ref(&range), bounds, &is_held);
            let page = page.ready().unwrap().unwrap();
            let keys = page.entries.iter().map(|(key, _)| char::from(key[0]));
            pages.push(keys.chain(page.is_value_omitted.then_some('!')).collect());
            rest = page.next.map(|next| range.after(&next));
        }
        pages
    }

    #[test]
    fn a_page_ends_at_its_live_keys_its_examined_keys_or_its_bytes() {
        assert_eq!(pages(Direction::Ascending, BOUNDS, |_| true), ["abcd", "efg", "h", "i!", "j!"]);
        let bounds = RangeBounds { live_max: 9, first_bytes_max: usize::MAX, ..BOUNDS };
        assert_eq!(pages(Direction::Descending, bounds, |_| true), ["j", "i", "hgfe", "dcba"]);
    }

    #[test]
    fn keys_of_other_partitions_are_left_out_but_advance_the_cursor() {
        let only = token(b"h").partition();
        assert_eq!(pages(Direction::Ascending, BOUNDS, |partition| partition == only), ["", "h", ""]);
    }
}
