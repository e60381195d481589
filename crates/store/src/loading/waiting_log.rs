//! The entries of the log that wait for their partitions.
//!
//! ```text
//! place of the partition's previous entry u64 | kind u8 | length u32 | payload
//! ```
//!
//! Page faults are most of a start, so the entries are in huge pages, and nothing here grows by a copy.

use std::num::NonZeroU64;

use bytes::BufMut;
use memmap2::MmapMut;

use crate::chunk::{self, CHUNK_BYTES, PageSize};
use crate::log::{self, LogEntry};
use crate::packed::{read_u32, read_u64};

const HEAD_BYTES: usize = 13;

#[derive(Debug, Default)]
pub(super) struct WaitingLog {
    chunks: Vec<MmapMut>,
    /// The bytes in use of the last chunk.
    used: usize,
}

/// Where an entry is: the number of its chunk, from 1, in the high half, and its offset in the low one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place(NonZeroU64);

impl WaitingLog {
    /// Appends the entry of a partition that follows `previous`.
    pub fn push(&mut self, previous: Option<Place>, kind: u8, payload: &[u8]) -> Place {
        let bytes = HEAD_BYTES + payload.len();
        if self.chunks.last().is_none_or(|chunk| chunk.len() - self.used < bytes) {
            let pages = if self.chunks.is_empty() { PageSize::Small } else { PageSize::Huge };
            self.chunks.push(chunk::allocate(bytes.max(CHUNK_BYTES), pages));
            self.used = 0;
        }
        let number = self.chunks.len();
        let mut out = &mut self.chunks[number - 1][self.used..];
        out.put_u64_le(previous.map_or(0, |place| place.0.get()));
        out.put_u8(kind);
        out.put_u32_le(payload.len() as u32);
        out.put_slice(payload);
        let place = NonZeroU64::new((number as u64) << 32 | self.used as u64).expect("chunks count from 1");
        self.used += bytes;
        Place(place)
    }

    /// The entries of the partition whose last one is at `last`, from the first on.
    pub fn entries(&self, last: Option<Place>) -> impl Iterator<Item = LogEntry<'_>> {
        let at = |Place(place)| &self.chunks[(place.get() >> 32) as usize - 1][place.get() as u32 as usize..];
        let previous = |bytes: &&[u8]| NonZeroU64::new(read_u64(bytes)).map(Place).map(at);
        let newest_first: Vec<&[u8]> = std::iter::successors(last.map(at), previous).collect();
        newest_first.into_iter().rev().map(|bytes| {
            let payload = &bytes[HEAD_BYTES..][..read_u32(&bytes[9..]) as usize];
            log::decode(bytes[8], payload).expect("it was decoded when the log was read")
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, NodeId, Record, Timestamp, Version};

    use super::*;

    #[test]
    fn each_partition_gets_its_entries_in_order_across_chunks_of_any_size() {
        let (mut waiting, mut last) = (WaitingLog::default(), [None; 2]);
        let sizes = [10, CHUNK_BYTES - 100, 0, 3 * CHUNK_BYTES, 20, 30];
        for (at, bytes) in sizes.into_iter().enumerate() {
            let record = Record::put(Version::new(Timestamp(1), NodeId(1)), vec![7; bytes], None);
            let mut payload = Vec::new();
            log::encode_mutation(&mut payload, KeyspaceId(1), b"k", &record);
            last[at % 2] = Some(waiting.push(last[at % 2], log::KIND_MUTATION, &payload));
        }
        let value_bytes = |entry| match entry {
            LogEntry::Mutation { record, .. } => record.value.unwrap().len(),
            other => panic!("{other:?}"),
        };
        let found = last.map(|last| waiting.entries(last).map(value_bytes).collect::<Vec<_>>());
        assert_eq!(found, [[10, 0, 20], [CHUNK_BYTES - 100, 3 * CHUNK_BYTES, 30]]);
    }
}
