//! The keys of a mirror, and the order in which their values expire.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_types::Record;

/// Keys with their values. Reads skip a value that has expired, even if it is not removed yet.
#[derive(Debug, Default)]
pub(super) struct Entries {
    /// Each key has at least one value, and the newest comes first.
    values: BTreeMap<Bytes, Vec<Record>>,
    /// The earliest expiry of each key that has one.
    expiries: BTreeSet<(u64, Bytes)>,
}

impl Entries {
    pub(super) fn get(&self, key: &[u8], now_ms: u64) -> impl Iterator<Item = &Record> + use<'_> {
        live(self.values.get(key).map_or(&[], Vec::as_slice), now_ms)
    }

    pub(super) fn snapshot(&self, now_ms: u64) -> BTreeMap<Bytes, Bytes> {
        let newest = |values| live(values, now_ms).next()?.value.clone();
        self.values.iter().filter_map(|(key, values)| Some((key.clone(), newest(values)?))).collect()
    }

    /// Replaces the values of `key`, and returns whether they differ from the old ones.
    pub(super) fn set(&mut self, key: Bytes, mut values: Vec<Record>, now_ms: u64) -> bool {
        values.retain(|record| !record.is_expired(now_ms));
        let old = self.values.remove(&key).unwrap_or_default();
        if let Some(at_ms) = first_expiry_ms(&old) {
            self.expiries.remove(&(at_ms, key.clone()));
        }
        self.expiries.extend(first_expiry_ms(&values).map(|at_ms| (at_ms, key.clone())));
        let is_changed = values != old;
        if !values.is_empty() {
            self.values.insert(key, values);
        }
        is_changed
    }

    pub(super) fn next_expiry_ms(&self) -> Option<u64> {
        self.expiries.first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes the expired values, and returns whether there were any.
    pub(super) fn expire(&mut self, now_ms: u64) -> bool {
        let mut is_changed = false;
        while let Some((_, key)) = self.expiries.first().filter(|(at_ms, _)| *at_ms <= now_ms) {
            is_changed |= self.set(key.clone(), self.values[key].clone(), now_ms);
        }
        is_changed
    }
}

fn live(values: &[Record], now_ms: u64) -> impl Iterator<Item = &Record> {
    values.iter().filter(move |record| !record.is_expired(now_ms))
}

fn first_expiry_ms(values: &[Record]) -> Option<u64> {
    values.iter().filter_map(|record| record.expiry.at_ms).min()
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, Timestamp, Version};

    use super::*;

    fn expiring(value: &'static str, at_ms: u64) -> Record {
        Record::put(Version::new(Timestamp(1), NodeId(1)), value, Some(at_ms))
    }

    #[test]
    fn each_sibling_is_hidden_at_its_latest_expiry_and_then_frees_its_memory() {
        let mut entries = Entries::default();
        entries.set("k".into(), vec![expiring("new", 5)], 0);
        entries.set("k".into(), vec![expiring("new", 10), expiring("old", 20)], 0);
        assert_eq!((entries.expire(9), entries.next_expiry_ms()), (false, Some(10)));
        assert_eq!([9, 10, 20].map(|now_ms| entries.get(b"k", now_ms).count()), [2, 1, 0]);
        assert_eq!(entries.snapshot(10), [("k".into(), "old".into())].into());
        assert_eq!((entries.expire(10), entries.next_expiry_ms()), (true, Some(20)));
        assert!(entries.expire(20) && entries.values.is_empty() && entries.expiries.is_empty());
    }
}
