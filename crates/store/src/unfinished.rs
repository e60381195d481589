//! Lists the records of unfinished transactions, so that they are found without reading any other record.

use std::collections::BTreeMap;

use quorate_types::{KeyspaceId, RecordRef, Timestamp, Token, TruncationMark};

use crate::held::Held;
use crate::memory::Store;

/// Those of one keyspace, each with the lowest mark that hides its value or its expiry.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unfinished(BTreeMap<Box<[u8]>, Timestamp>);

impl Unfinished {
    pub fn add(&mut self, key: &[u8], record: RecordRef<'_>) {
        self.0.insert(key.into(), record.version.min(record.expiry.version).timestamp);
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.0.remove(key);
    }

    /// Removes what `mark` hides. Unlike the counts, the rest does not wait for the sweep, which adds it a second time.
    pub fn above(mut self, mark: TruncationMark) -> Unfinished {
        self.0.retain(|_, written| *written > mark.0);
        self
    }
}

impl Store {
    /// The [unfinished](Held::is_unfinished) values of a keyspace, in the order of their keys: intents, commits, and
    /// values that have kept the expiry of an intent. Those of partitions that are not loaded yet are missing.
    pub fn unfinished(&self, keyspace: KeyspaceId) -> impl Iterator<Item = (Token, &[u8], Held<'_>)> {
        let keys = self.keyspaces.get(&keyspace).into_iter().flat_map(|it| it.counts.unfinished.0.keys());
        keys.filter_map(move |key| {
            let token =
                Some(Token::of(key, self.config.hash_seed)).filter(|it| self.is_loaded(it.partition()))?;
            Some((token, &key[..], self.held(keyspace, token, key)?))
        })
    }

    /// How many such records were applied since the start, in any keyspace.
    pub fn unfinished_applied(&self) -> u64 {
        self.unfinished_applied
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::intent::{Intent, NewState, TransactionId, UNFINISHED_AT_MS};
    use quorate_types::{BucketId, Expiry, NodeId, Record, Version};

    use super::*;
    use crate::StoreConfig;

    const KEYSPACE: KeyspaceId = KeyspaceId(1);

    fn version(at: u64) -> Version {
        Version::new(Timestamp(at), NodeId(1))
    }

    fn unfinished(at: u64) -> Record {
        Record::put(version(at), "v", Some(UNFINISHED_AT_MS))
    }

    fn store_with(records: &[(&[u8], Record)]) -> Store {
        let mut store = Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 });
        for (key, record) in records {
            apply(&mut store, key, record);
        }
        store
    }

    fn apply(store: &mut Store, key: &[u8], record: &Record) {
        store.apply(KEYSPACE, Token::of(key, 0), key, record);
    }

    fn listed(store: &Store) -> Vec<u8> {
        store.unfinished(KEYSPACE).map(|(_, key, _)| key[0]).collect()
    }

    #[test]
    fn a_value_is_listed_exactly_while_it_has_the_reserved_expiry() {
        let mut store = store_with(&[]);
        let later_expiry = Record { expiry: Expiry { version: version(4), at_ms: Some(9) }, ..unfinished(3) };
        let steps = [
            (Record::put(version(1), "v", Some(9)), false),
            (unfinished(2), true),
            (unfinished(3), true),
            (later_expiry, false),
            (unfinished(5), true),
            (Record::put(version(6), "v", None), false),
            (unfinished(7), true),
            (Record::tombstone(version(8)), false),
            (unfinished(7), false),
        ];
        for (record, is_listed) in steps {
            apply(&mut store, b"k", &record);
            assert_eq!(listed(&store) == b"k", is_listed, "{record:?}");
        }
        assert_eq!((store.unfinished_applied(), store.live_keys(KEYSPACE, 0)), (4, [0, 0, 0]));
    }

    #[test]
    fn an_intent_stays_listed_and_in_memory_whatever_its_expiry() {
        let id = TransactionId { version: version(1), decision: version(1) };
        let value = Intent { id, old: None, old_since: None, new: NewState::default() }.encode();
        let intent = Record::put(version(2), value.clone(), Some(UNFINISHED_AT_MS));
        let persist = Record { expiry: Expiry { version: version(3), at_ms: None }, ..unfinished(1) };
        for records in [[intent.clone(), persist.clone()], [persist, intent]] {
            let mut store = store_with(&records.map(|record| (&b"k"[..], record)));
            let (.., held) = store.unfinished(KEYSPACE).next().unwrap();
            assert_eq!((held.is_cached(), held.without_value(), held.expiry().at_ms), (false, None, None));
            apply(&mut store, b"k", &Record::put(version(4), vec![0; value.len()], None));
            assert_eq!(listed(&store), b"");
        }
    }

    #[test]
    fn a_truncation_or_a_dropped_bucket_unlists_only_its_own_records_and_a_purge_none() {
        let mut store = store_with(&[(b"a", unfinished(1)), (b"b", unfinished(3)), (b"c", unfinished(3))]);
        store.truncate(KEYSPACE, TruncationMark(Timestamp(2)));
        assert_eq!(listed(&store), b"bc");
        let partition = Token::of(b"b", 0).partition();
        assert_eq!(store.purge(KEYSPACE, partition, Timestamp::from_parts(u64::MAX >> 17, 0)), 0);
        assert_eq!(listed(&store), b"bc");
        store.drop_bucket(BucketId { keyspace: KEYSPACE, partition });
        while store.sweep(usize::MAX) {}
        assert_eq!((listed(&store), store.totals(KEYSPACE).keys), (b"c".to_vec(), 1));
    }

    #[test]
    fn a_commit_is_no_key_and_an_intent_does_not_expire() {
        let decision = TransactionId { version: version(1), decision: version(1) }.decision_key();
        let mut store = store_with(&[(&decision, unfinished(1)), (b"k", unfinished(1))]);
        for record in [unfinished(2), Record::tombstone(version(3)), unfinished(4)] {
            apply(&mut store, &decision, &record);
            assert_eq!((store.live_keys(KEYSPACE, 0), store.live_counts(KEYSPACE)), ([1, 0, 0], [2, 1, 0]));
        }
        assert_eq!(listed(&store).len(), 2);
    }
}
