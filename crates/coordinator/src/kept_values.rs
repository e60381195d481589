//! Keeps the large values that this node reads again and again although it has no copy of them.
//!
//! A command such as `ZSCORE` needs a few bytes of a large value. With the value at hand, its read asks the replicas only for digests.
//! A kept value is used only if all answers equal its digest. So it can't be outdated, and writes need not know of it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Record, Token, Version};
use quorate_wire::ReadDigest;

use crate::head::Head;

/// A smaller value costs little more than its digest.
const VALUE_BYTES_MIN: usize = 16 << 10;
/// An entry in a map whose nodes are half full.
const ENTRY_BYTES: usize = 2 * size_of::<((KeyspaceId, Token), Entry)>();
/// An entry is dropped by this many sweeps without a read.
const IDLE_SWEEPS_MAX: u8 = 10;

/// A value with the digest of its record.
pub(crate) type KeptValue = Box<(ReadDigest, Bytes)>;

/// It keeps nothing before its first [sweep](KeptValues::sweep).
#[derive(Debug, Default)]
pub(crate) struct KeptValues {
    entries: BTreeMap<(KeyspaceId, Token), Entry>,
    free_bytes: usize,
}

#[derive(Debug)]
struct Entry {
    version: Version,
    /// Set by the second read of that version. A value that changes before each read would only cost a further round trip.
    kept: Option<KeptValue>,
    idle_sweeps: u8,
}

impl Entry {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.kept.as_ref().map_or(0, |kept| kept.1.len())
    }
}

impl KeptValues {
    #[inline]
    pub(crate) fn get(&mut self, read: &Head) -> Option<KeptValue> {
        let entry = self.entries.get_mut(&(read.keyspace, read.token))?;
        entry.idle_sweeps = 0;
        entry.kept.clone()
    }

    /// `read` has fetched `record` from another node.
    pub(crate) fn on_fetched(&mut self, read: &Head, record: Option<&Record>) -> Option<()> {
        let old = self.entries.remove(&(read.keyspace, read.token));
        self.free_bytes += old.as_ref().map_or(0, Entry::bytes);
        let (record, value) = record.and_then(|it| Some((it, it.value.as_ref()?)))?;
        let (version, is_large) = (record.newest(), value.len() >= VALUE_BYTES_MIN);
        self.free_bytes.checked_sub(ENTRY_BYTES + value.len()).filter(|_| is_large)?;
        // A slice would keep its whole frame in memory.
        let keep = |_| Box::new((ReadDigest::of(record), Bytes::copy_from_slice(value)));
        let entry =
            Entry { version, kept: old.filter(|old| old.version == version).map(keep), idle_sweeps: 0 };
        self.free_bytes -= entry.bytes();
        self.entries.insert((read.keyspace, read.token), entry).map(drop)
    }

    /// Drops the values that are no longer read, and limits the others to `bytes_max`.
    pub(crate) fn sweep(&mut self, bytes_max: usize) {
        self.free_bytes = bytes_max;
        self.entries.retain(|_, entry| {
            entry.idle_sweeps += 1;
            let is_kept = entry.idle_sweeps < IDLE_SWEEPS_MAX && entry.bytes() <= self.free_bytes;
            self.free_bytes -= if is_kept { entry.bytes() } else { 0 };
            is_kept
        });
    }
}
