//! Lists keys without their values. Keys and versions are always in memory, so a listing never waits for the disk.
//!
//! A record gets an empty value in place of its own, and a tombstone stays one. So the listings of several replicas merge to the
//! same versions and expiry as their records. Only siblings are listed whole, because their versions are in the value.

use bytes::Bytes;
use quorate_types::{BucketId, PageStart, Record};

use crate::held::Held;
use crate::memory::{Page, Store};
use crate::order::Bounds;
use crate::scan::ScanBudget;

fn without_value(held: Held<'_>) -> Record {
    match held.resident() {
        Some(record) if record.has_siblings() => record.to_record(),
        _ => {
            let value = (!held.is_tombstone()).then(Bytes::new);
            Record { version: held.version(), value, expiry: held.expiry() }
        }
    }
}

impl Store {
    /// [`Store::get_page_of_scan`] without the values, which do not count towards `bytes_max`.
    #[doc(hidden)]
    pub fn page_of_keys(
        &self,
        BucketId { keyspace, partition }: BucketId,
        start: PageStart<&[u8]>,
        prefix: &[u8],
        limit: usize,
        bytes_max: usize,
    ) -> Page {
        let bounds = Bounds { start, prefix, limit: limit.max(1), bytes_max: usize::MAX };
        let (found, done) = self.ordered(keyspace, partition, bounds);
        let (mut entries, mut bytes) = (Vec::with_capacity(found.len()), 0);
        for (hashed, held) in found {
            let record = without_value(held);
            bytes += hashed.key.len() + record.value.as_ref().map_or(0, Bytes::len);
            if bytes > bytes_max && !entries.is_empty() {
                return Page { entries, done: false };
            }
            entries.push((Bytes::copy_from_slice(hashed.key), record));
        }
        Page { entries, done }
    }

    /// [`Store::scan_bucket`] without the values, which may be on disk.
    #[doc(hidden)]
    pub fn scan_keys(
        &self,
        id: BucketId,
        prefix: &[u8],
        budget: &mut ScanBudget,
    ) -> Option<Vec<(Bytes, Record)>> {
        self.scan_bucket_with(id, prefix, budget, |held, _| Some(without_value(held)))
    }
}
