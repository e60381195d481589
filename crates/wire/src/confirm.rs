//! Reads that the coordinator has answered from its own copy, and that a second replica only has to confirm.

use bytes::Bytes;
use quorate_types::KeyspaceId;
use serde::Serialize;

use crate::ReadResult;

/// Asks a replica whether it has the same records as the sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ConfirmReads {
    /// Identifies the reply.
    pub id: u64,
    /// The tag of the sender's topology.
    pub tag: u64,
    /// The keyspace of all keys.
    pub keyspace: KeyspaceId,
    /// The entries stay encoded, so that a key costs neither an allocation nor a reference count.
    pub(crate) entries: Bytes,
}

/// The position of a read that is not confirmed, and the replica's own result. Without one, the key must be read separately.
pub type UnconfirmedRead = (u8, Option<ReadResult>);

impl ConfirmReads {
    /// The most keys of one message.
    pub const KEYS_MAX: usize = 255;

    /// A message with the `entries` that [`ConfirmReads::append`] has written.
    pub fn new(id: u64, tag: u64, keyspace: KeyspaceId, entries: Vec<u8>) -> ConfirmReads {
        ConfirmReads { id, tag, keyspace, entries: entries.into() }
    }

    /// Appends a key and the digest of its record, which is 0 if there is none.
    #[inline]
    pub fn append(entries: &mut Vec<u8>, key: &[u8], digest: u64) {
        entries.extend_from_slice(&digest.to_le_bytes());
        entries.extend_from_slice(&(key.len() as u32).to_le_bytes());
        entries.extend_from_slice(key);
    }

    /// The keys and their digests.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], u64)> {
        let mut rest = &self.entries[..];
        std::iter::from_fn(move || take_entry(&mut rest))
    }

    /// Whether all entries are whole, and there are not too many.
    pub(crate) fn is_valid(&self) -> bool {
        let mut rest = &self.entries[..];
        std::iter::from_fn(|| take_entry(&mut rest)).take(Self::KEYS_MAX).for_each(drop);
        rest.is_empty()
    }
}

#[inline]
fn take_entry<'a>(entries: &mut &'a [u8]) -> Option<(&'a [u8], u64)> {
    let (digest, rest) = entries.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *entries = rest;
    Some((key, u64::from_le_bytes(*digest)))
}
