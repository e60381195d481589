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
/// An entry is dropped by this many calls of [`ReadCache::sweep`] without a read.
const IDLE_SWEEPS_MAX: u8 = 3;

/// The large collections that the clients of one shard have read lately. It keeps none before its first [sweep](ReadCache::sweep).
#[derive(Debug, Default)]
pub struct ReadCache {
    /// By the token of the key, so that a new value replaces the old one.
    entries: BTreeMap<u64, Entry>,
    free_bytes: usize,
}

#[derive(Debug)]
struct Entry {
    value: Bytes,
    flat: Option<Flat>,
    /// The most that it takes. That includes the value, which the store may drop at any time.
    bytes: usize,
    idle_sweeps: u8,
}

impl ReadCache {
    /// The reply to `read` on `key`, whose name has this `token`.
    pub fn reply(&mut self, read: &Read, token: u64, mut key: KeyState) -> Result<Reply, Error> {
        key.is_validated = true;
        let Some(entry) = key.value.as_ref().and_then(|value| self.entry(token, value)) else {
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

    /// The entry of `value`, if that is a large collection and there is room for it.
    fn entry(&mut self, token: u64, value: &Bytes) -> Option<&mut Entry> {
        let len = Collection::parse_header(value).ok()?.filter(|found| found.len() >= ELEMENTS_MIN)?.len();
        if !self
            .entries
            .get(&token)
            .is_some_and(|entry| std::ptr::eq::<[u8]>(entry.value.as_ref(), value.as_ref()))
        {
            self.free_bytes += self.entries.remove(&token).map_or(0, |old| old.bytes);
            // The list of the chunks takes up to half as much as the value.
            let bytes = value.len() + value.len() / 2 + len * INDEX_ELEMENT_BYTES;
            self.free_bytes = self.free_bytes.checked_sub(bytes)?;
            self.entries.insert(token, Entry { value: value.clone(), flat: None, bytes, idle_sweeps: 0 });
        }
        self.entries.get_mut(&token)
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
