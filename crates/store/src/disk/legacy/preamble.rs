//! The preamble of a checkpoint part: log entries that apply to more than one key.
//!
//! Its blocks come first in a part of version 2 and end with an empty one. A part without a preamble has version 1.

use bytes::BufMut;

use crate::log::{self, EntryInvalid, KIND_PURGE, KIND_SEAL, KIND_TRUNCATION, LogEntry};
use crate::memory::Store;

/// A block that has reached this size takes no further entry.
const BLOCK_BYTES: usize = 64 << 10;

/// The encoded truncations, purges and seals of a store, in blocks: see [`Store::preamble`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preamble(pub(super) Vec<Vec<u8>>);

impl Store {
    /// The preamble for a walk that begins now.
    pub fn preamble(&self) -> Preamble {
        let mut preamble = Preamble::default();
        for (keyspace, mark) in self.truncations() {
            preamble.push(KIND_TRUNCATION, |out| log::encode_truncation(out, keyspace, mark));
        }
        for mark in self.purges() {
            preamble.push(KIND_PURGE, |out| log::encode_partition_mark(out, mark));
        }
        // A purge is a seal, too.
        for mark in self.seals().filter(|mark| mark.through > self.purged(mark.keyspace, mark.partition)) {
            preamble.push(KIND_SEAL, |out| log::encode_partition_mark(out, mark));
        }
        preamble
    }
}

impl Preamble {
    fn push(&mut self, kind: u8, encode: impl FnOnce(&mut Vec<u8>)) {
        let mut block = self.0.pop_if(|last| last.len() < BLOCK_BYTES).unwrap_or_default();
        let start = block.len();
        block.put_slice(&[0, 0, 0, 0, kind]);
        encode(&mut block);
        let len = (block.len() - start - 4) as u32;
        block[start..start + 4].copy_from_slice(&len.to_le_bytes());
        self.0.push(block);
    }
}

/// Takes the first entry off a preamble block.
pub(super) fn take_entry<'a>(rest: &mut &'a [u8]) -> Result<LogEntry<'a>, EntryInvalid> {
    let entry = super::part::take_prefixed(rest).ok_or(EntryInvalid::TooShort)?;
    let (&kind, payload) = entry.split_first().ok_or(EntryInvalid::TooShort)?;
    match log::decode(kind, payload)? {
        entry @ (LogEntry::Seal(_) | LogEntry::Purge(_) | LogEntry::Truncation { .. }) => Ok(entry),
        _ => Err(EntryInvalid::UnknownKind { kind }),
    }
}
