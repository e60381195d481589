//! Evaluates plain reads, and keeps the chunks and the index of the large collections that are read often.
//!
//! Reads of one unchanged value are treated like the commands of one script: the first ones scan it, and later ones find a member
//! or a position through its [chunks](crate::chunks). The elements are not copied, and nothing is stored or sent.
//!
//! A plain read does not validate the elements, because a collection is checked when it enters a node and before each write.
//! On an invalid one it may give any reply, but it ends and does not panic.
//!
//! Invariant: an entry serves only a value with the address and the length of its own, which it keeps allocated. So it is
//! never outdated, and writes need not know of it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::KeyspaceId;
use quorate_types::collection::Collection;
use quorate_wire::Reply;

use crate::chunks::{Chunks, Flat};
use crate::error::Error;
use crate::spec::Access;
use crate::state::KeyState;
use crate::statement::Read;

/// Scanning fewer elements takes about as long as using an entry.
const ELEMENTS_MIN: usize = 256;
/// The most that an element takes in an index.
const INDEX_ELEMENT_BYTES: usize = 24;
/// A value is kept only after this many reads at one address. One that is decompressed or comes from a peer is a new copy each
/// time, which has the same address only by chance.
const READS_WITHOUT_VALUE: u8 = 4;
/// An entry in a map whose nodes are half full.
const ENTRY_BYTES: usize = 2 * size_of::<(KeyId, Entry)>();
/// An entry is dropped by this many calls of [`ReadCache::sweep`] without a read.
const IDLE_SWEEPS_MAX: u8 = 3;

/// The keyspace and the token of a key.
type KeyId = (KeyspaceId, u64);

/// The large collections that the clients of one shard have read lately. It keeps none before its first [sweep](ReadCache::sweep).
#[derive(Debug, Default)]
pub struct ReadCache {
    /// By key, so that a new value replaces the old one.
    entries: BTreeMap<KeyId, Entry>,
    free_bytes: usize,
}

#[derive(Debug, Default)]
struct Entry {
    /// The address and the length of the value.
    place: (usize, usize),
    reads: u8,
    value: Option<Bytes>,
    flat: Option<Flat>,
    /// The most that it takes. That includes the value, which the store may drop at any time.
    bytes: usize,
    idle_sweeps: u8,
}

impl ReadCache {
    /// The reply to `read` on `key`, whose keyspace and token are `id`.
    pub fn reply(&mut self, read: &Read, id: KeyId, mut key: KeyState) -> Result<Reply, Error> {
        key.is_validated = true;
        let Some(entry) = key.value.as_ref().and_then(|value| self.entry(id, value)) else {
            return read.reply(&key);
        };
        if let Some(flat) = entry.flat.take() {
            key.chunks = Box::new(Chunks::Flat(flat)).into();
            key.prepare_for(Access::Read);
        }
        let reply = read.reply(&key);
        if let Some(Chunks::Flat(flat)) = key.chunks.take().map(|chunks| *chunks) {
            (entry.flat, entry.idle_sweeps) = (Some(flat), 0);
        }
        reply
    }

    /// The entry of `value`, if that is a large collection which is read repeatedly, and there is room for it.
    fn entry(&mut self, id: KeyId, value: &Bytes) -> Option<&mut Entry> {
        let len = Collection::parse_header(value).ok()?.filter(|found| found.len() >= ELEMENTS_MIN)?.len();
        let place = (value.as_ptr().addr(), value.len());
        if self.entries.get(&id).is_none_or(|entry| entry.place != place) {
            self.free_bytes += self.entries.remove(&id).map_or(0, |old| old.bytes);
            self.free_bytes = self.free_bytes.checked_sub(ENTRY_BYTES)?;
            self.entries.insert(id, Entry { place, bytes: ENTRY_BYTES, ..Entry::default() });
        }
        let entry = self.entries.get_mut(&id)?;
        if entry.reads < READS_WITHOUT_VALUE {
            entry.reads += 1;
            return None;
        }
        if entry.value.is_none() {
            // The list of the chunks takes up to half as much as the value.
            let bytes = value.len() + value.len() / 2 + len * INDEX_ELEMENT_BYTES;
            self.free_bytes = self.free_bytes.checked_sub(bytes)?;
            (entry.value, entry.bytes) = (Some(value.clone()), ENTRY_BYTES + bytes);
        }
        Some(entry)
    }

    /// Drops the entries that are no longer read, and limits the others to `bytes_max`. Call it about once a second.
    pub fn sweep(&mut self, bytes_max: usize) {
        self.free_bytes = bytes_max;
        self.entries.retain(|_, entry| {
            entry.idle_sweeps += 1;
            let is_kept = entry.idle_sweeps < IDLE_SWEEPS_MAX && entry.bytes <= self.free_bytes;
            self.free_bytes -= if is_kept { entry.bytes } else { 0 };
            is_kept
        });
    }
}

#[cfg(test)]
mod tests;
