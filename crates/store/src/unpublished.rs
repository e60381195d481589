//! The values that were written to cold keys, until a published run has them.
//!
//! Such a write does not bring its key into the cache (*write-around*): the record is updated in place, nothing is evicted for it,
//! and its value is only in the buffer of [`Changes`]. Reads find it there, also while a checkpoint writes that buffer.
//!
//! Invariant: a buffer has at most one such value of a key. A second write before the next checkpoint is cached.

use std::sync::Arc;

use hashbrown::HashTable;
use quorate_types::KeyspaceId;

use crate::bucket::HashedKey;
use crate::changes::Changes;
use crate::entry::Entry;
use crate::held::Held;

/// Where the values of cold records are in one buffer.
#[derive(Debug, Default)]
pub(crate) struct ColdEntries(HashTable<Place>);

#[derive(Clone, Copy, Debug)]
struct Place {
    keyspace: KeyspaceId,
    /// The low bits of the token.
    hash: u32,
    offset: u32,
}

/// The table takes bits from both ends.
fn table_hash(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl ColdEntries {
    /// One with room for as many as `self` has.
    pub fn successor(&self) -> ColdEntries {
        ColdEntries(HashTable::with_capacity(self.0.len()))
    }

    /// The memory that these values take, in bytes.
    pub fn bytes(&self) -> usize {
        self.0.len() * size_of::<Place>()
    }

    #[inline]
    pub fn insert(&mut self, keyspace: KeyspaceId, hashed: HashedKey<'_>, offset: usize) {
        let place = Place { keyspace, hash: hashed.token.0 as u32, offset: offset as u32 };
        self.0.insert_unique(table_hash(place.hash), place, |other| table_hash(other.hash));
    }

    /// The value of a key in `buffer`.
    pub fn value<'a>(
        &self,
        buffer: &'a [u8],
        keyspace: KeyspaceId,
        hashed: HashedKey<'_>,
    ) -> Option<&'a [u8]> {
        let mut places = self.0.iter_hash(table_hash(hashed.token.0 as u32));
        places.find_map(|place| {
            let (kind, key, bytes) =
                Entry::split(&mut &buffer[place.offset as usize..]).expect("this store wrote it");
            let entry = Entry::new(HashedKey { token: hashed.token, key }, kind, bytes, 0);
            (place.keyspace == keyspace && key == hashed.key).then_some(entry)?.held()?.record.value
        })
    }
}

/// The buffers that checkpoints have taken and not published yet, each with the number of its checkpoint.
#[derive(Debug, Default)]
pub(crate) struct Unpublished(Vec<(u64, Arc<Vec<u8>>, ColdEntries)>);

impl Unpublished {
    pub fn add(&mut self, checkpoint: u64, buffer: &Arc<Vec<u8>>, cold: ColdEntries) {
        if !cold.0.is_empty() {
            self.0.push((checkpoint, Arc::clone(buffer), cold));
        }
    }

    /// The runs have all checkpoints through `published`.
    pub fn release(&mut self, published: u64) {
        self.0.retain(|(checkpoint, ..)| *checkpoint > published);
    }

    /// The value of a cold record, if it is in `current` or in one of these buffers.
    #[inline]
    pub fn value<'a>(
        &'a self,
        current: &'a Changes,
        keyspace: KeyspaceId,
        hashed: HashedKey<'_>,
        held: Held<'_>,
    ) -> Option<&'a [u8]> {
        if held.checkpoint == current.checkpoint {
            return current.cold_value(keyspace, hashed);
        }
        let (_, buffer, cold) = self.0.iter().find(|(checkpoint, ..)| *checkpoint == held.checkpoint)?;
        cold.value(buffer, keyspace, hashed)
    }
}
