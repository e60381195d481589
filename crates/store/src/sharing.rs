//! Reads of [large](Large) records, which neither copy nor hash their values.
//!
//! Whoever holds a value counts its length, as for a copy. So it is still counted after the store has replaced or evicted it.

use quorate_types::{KeyspaceId, Record, RecordRef, Token, value_hash};

use crate::bucket::HashedKey;
use crate::digest::KeyDigest;
use crate::held::{self, Held};
use crate::keyspace::Keyspace;
use crate::memory::Store;
use crate::slab::{Large, SMALL_BYTES_MAX, Slot};

impl Large {
    /// `held`, which borrows its plain value from this record, with a reference to that.
    pub fn share(&self, held: Held<'_>) -> Record {
        let value = held.record.value.map(|value| self.bytes.slice_ref(value));
        Record { version: held.version(), value, expiry: held.expiry() }
    }
}

impl Keyspace {
    /// The large record at `slot`, or `None` if its value is on disk. The read counts for the cache.
    #[inline(never)]
    pub fn read_large(&mut self, slot: Slot) -> Option<Record> {
        let large = self.records.large(slot)?;
        let held = self.visible(Some(&large.bytes))?;
        let record =
            if held.large_value().is_some() { large.share(held) } else { self.compressor.record(held)? };
        if held.is_cached() {
            let heat = held.heat_at(&self.records, slot).after_read();
            held::set_heat(self.records.get_mut(slot), heat);
        }
        Some(record)
    }
}

impl Store {
    /// The [`value_hash`] of `value`. It takes constant time for a large value that this store has just returned for `key`.
    #[inline]
    pub fn hash_of(&self, keyspace: KeyspaceId, token: Token, key: &[u8], value: &[u8]) -> u64 {
        if value.len() > SMALL_BYTES_MAX
            && let Some(large) = self.owner_of(value, keyspace, HashedKey { token, key })
        {
            return large.hash_of(value);
        }
        value_hash(value)
    }

    /// The [`record_digest`](crate::record_digest) of `record`, at the cost of [`Store::hash_of`].
    pub fn digest_of(&self, keyspace: KeyspaceId, token: Token, key: &[u8], record: RecordRef<'_>) -> u128 {
        KeyDigest::of(key).with(record, record.value.map(|value| self.hash_of(keyspace, token, key, value)))
    }

    /// The [`Held::digest`] of `key`'s record, at the same cost.
    #[inline]
    pub fn held_digest(&self, keyspace: KeyspaceId, token: Token, key: &[u8], held: Held<'_>) -> u128 {
        held.resident()
            .map_or_else(|| held.digest(key), |record| self.digest_of(keyspace, token, key, record))
    }

    /// The record of a key, if its value has the address and the length of `value`.
    #[inline(never)]
    pub(crate) fn owner_of(
        &self,
        value: &[u8],
        keyspace: KeyspaceId,
        hashed: HashedKey<'_>,
    ) -> Option<&Large> {
        let (bucket, records) = self.bucket(keyspace, hashed.token.partition())?;
        let (slot, stored) = bucket.find(hashed, records)?;
        std::ptr::eq(Held::unpack(stored).1.large_value()?, value).then_some(records.large(slot)?)
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{BucketId, NodeId, Timestamp, TruncationMark, Version};

    use super::*;
    use crate::cache::Heat;
    use crate::{Changes, StoreConfig, record_digest};

    const ID: KeyspaceId = KeyspaceId(1);

    fn new_store() -> (Store, Token) {
        (Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 }), Token::of(b"k", 0))
    }

    fn put(time: u8, bytes: usize) -> Record {
        Record::put(Version::new(Timestamp(time.into()), NodeId(1)), vec![time; bytes], None)
    }

    #[test]
    fn readers_share_a_large_value_which_later_writes_leave_unchanged() {
        let ((mut store, token), mut read) = (new_store(), Vec::new());
        for time in 1..=3 {
            let _ = store.apply(ID, token, b"k", &put(time, 5_000));
            let both = [store.get_cached(ID, token, b"k"), store.read(ID, token, b"k").ready()];
            let [first, second] = both.map(|record| record.flatten().unwrap());
            assert!(std::ptr::eq(first.view().value.unwrap(), second.view().value.unwrap()));
            let held = store.held(ID, token, b"k").unwrap();
            assert_eq!(store.held_digest(ID, token, b"k", held), record_digest(b"k", first.view()));
            assert_eq!(store.digest(ID, token.partition()), store.recomputed_digest(ID, token.partition()));
            read.push(first);
        }
        for (record, time) in read.iter().zip(1..) {
            assert_eq!(*record, put(time, 5_000));
            assert_eq!(store.digest_of(ID, token, b"k", record.view()), record_digest(b"k", record.view()));
        }
        let slab = &mut store.keyspace(ID).records;
        let slot = slab.next_cached(&mut crate::slab::Position::default()).unwrap();
        assert_eq!(held::heat_of(slab.get_mut(slot)), Heat(3), "the reads count across writes");
        let _ = store.truncate(ID, TruncationMark(Timestamp(9)));
        assert_eq!(store.get_cached(ID, token, b"k").flatten().unwrap().value, None);
    }

    #[test]
    fn a_checkpoint_gets_both_of_two_large_records_with_one_token() {
        let ((mut store, token), record) = (new_store(), put(1, 5_000));
        store.changes.checkpoint = 1;
        for key in [b"a", b"b", b"a"] {
            let mut stored = Vec::new();
            Held::new(record.view(), held::Residency::Cached, 1).write(&mut stored, key);
            store.changes.share(ID, HashedKey { token, key }, &stored.into());
        }
        let (mut changes, mut entries) = (store.take_changes(Changes::default()), Vec::new());
        let buckets = changes.sort();
        changes.entries(buckets[0], &mut entries);
        assert_eq!(entries.iter().map(|entry| entry.hashed.key).collect::<Vec<_>>(), [b"a", b"b"]);
    }

    #[test]
    fn a_checkpoint_gets_the_last_state_after_any_order_of_small_writes_large_writes_and_drops() {
        for steps in 0..3_usize.pow(4) {
            let ((mut store, token), mut expected) = (new_store(), None);
            let bucket = BucketId { keyspace: ID, partition: token.partition() };
            store.changes.checkpoint = 1;
            for time in 0..4 {
                let bytes = [None, Some(100), Some(5_000)][steps / 3_usize.pow(time.into()) % 3];
                expected = bytes.map(|bytes| put(time + 1, bytes));
                if let Some(record) = &expected {
                    let before = store.changes.bytes();
                    let _ = store.apply(ID, token, b"k", record);
                    assert!(Some(store.changes.bytes() - before) > bytes && !store.changes.is_empty());
                } else {
                    store.drop_bucket(bucket);
                }
            }
            let (mut changes, mut entries) = (store.take_changes(Changes::default()), Vec::new());
            let _ = store.apply(ID, token, b"k", &put(9, 5_000));
            changes.sort();
            changes.entries(bucket, &mut entries);
            let found: Vec<_> =
                entries.iter().map(|entry| entry.held().unwrap().record.to_record()).collect();
            assert_eq!(found, expected.as_slice(), "steps {steps}");
        }
    }
}
