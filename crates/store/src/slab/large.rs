//! A record with an allocation of its own, which reads and the next checkpoint share instead of copying it.
//!
//! Invariant: its bytes never change. A write makes a new record, and the old one is freed when its last reader drops it.

use std::sync::OnceLock;

use bytes::Bytes;
use quorate_types::value_hash;

/// About what a large record takes beside its bytes, including its reference count.
const OVERHEAD_BYTES: usize = size_of::<Large>() + 24;

pub(crate) struct Large {
    pub bytes: Bytes,
    /// Takes the place of the first byte, which each read may change.
    pub state: u8,
    hash: OnceLock<u64>,
}

impl Large {
    pub(super) fn new(bytes: Vec<u8>) -> Large {
        Large { state: bytes[0], bytes: bytes.into(), hash: OnceLock::new() }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len() + OVERHEAD_BYTES
    }

    /// The hash of `value`, which is its whole value. Only the first call reads that.
    pub fn hash_of(&self, value: &[u8]) -> u64 {
        *self.hash.get_or_init(|| value_hash(value))
    }

    /// Keeps the hash of its value, if the write has computed it.
    pub fn keep_hash(&self, hash: Option<u64>) {
        if let Some(hash) = hash {
            self.hash.get_or_init(|| hash);
        }
    }
}
