//! Reads the keys with a prefix: whole buckets, from memory and within a budget.

use bytes::Bytes;
use quorate_types::{BucketId, Record};

use crate::keys::ListedValues;
use crate::memory::Store;

/// What one request of a scan may still return and examine.
#[derive(Debug)]
pub struct ScanBudget {
    records: usize,
    bytes: usize,
    keys_examined: usize,
}

impl ScanBudget {
    /// What is left of so many `records` and `bytes` after a first `page`.
    pub fn after(page: &[(Bytes, Record)], records: usize, bytes: usize, keys_examined: usize) -> ScanBudget {
        let used = page.iter().map(|(key, record)| key.len() + record.value.as_ref().map_or(0, Bytes::len));
        let (records, bytes) = (records.saturating_sub(page.len()), bytes.saturating_sub(used.sum()));
        ScanBudget { records, bytes, keys_examined }
    }
}

impl Store {
    /// All records of a bucket whose keys begin with `prefix`, unordered, tombstones and expired ones included.
    ///
    /// `None` if they exceed the `budget`, or if one of the listed `values` is on disk. O(records in the bucket).
    pub fn scan_bucket(
        &self,
        id: BucketId,
        prefix: &[u8],
        budget: &mut ScanBudget,
        values: ListedValues,
    ) -> Option<Vec<(Bytes, Record)>> {
        let mut entries = Vec::new();
        let Some((bucket, records)) = self.bucket(id.keyspace, id.partition) else { return Some(entries) };
        budget.keys_examined = budget.keys_examined.checked_sub(bucket.len())?;
        self.keyspaces.slicing.count_examined(bucket.len());
        let visible = bucket.visible(records, self.truncation(id.keyspace));
        for (key, held) in visible.filter(|(key, _)| key.starts_with(prefix)) {
            budget.records = budget.records.checked_sub(1)?;
            let held = values.of(key, held);
            budget.bytes = budget.bytes.checked_sub(key.len() + held.value_bytes())?;
            entries.push((Bytes::copy_from_slice(key), self.record_of(id.keyspace, held)?));
        }
        Some(entries)
    }
}
