//! The directory of a run: where each bucket's section is.
//!
//! ```text
//! keyspace u32 | partition u16 | floor u8 | blocks at u64 | their bytes u64 | index at u64 | its bytes u32
//! ```

use std::ops::Range;
use std::sync::OnceLock;

use bytes::{Buf, BufMut};
use quorate_types::{BucketId, KeyspaceId, PARTITIONS, PartitionId};

use super::BlockTable;

const ROW_BYTES: usize = 35;

/// The entries of one bucket in one run.
#[derive(Debug)]
pub(crate) struct Section {
    pub bucket: BucketId,
    /// Whether older runs don't count for this bucket.
    pub is_floor: bool,
    pub(super) blocks: Range<u64>,
    pub(super) index: Range<u64>,
    pub(super) table: OnceLock<BlockTable>,
}

impl Section {
    /// The size of the section in the file.
    pub fn bytes(&self) -> u64 {
        self.blocks.end - self.blocks.start + self.index_bytes()
    }

    /// The size of the section's index in the file.
    pub fn index_bytes(&self) -> u64 {
        self.index.end - self.index.start
    }
}

pub(super) fn encode(sections: &[Section]) -> Vec<u8> {
    let mut out = Vec::with_capacity(sections.len() * ROW_BYTES);
    for section in sections {
        out.put_u32_le(section.bucket.keyspace.0);
        out.put_u16_le(section.bucket.partition.0);
        out.put_u8(section.is_floor.into());
        out.put_u64_le(section.blocks.start);
        out.put_u64_le(section.blocks.end - section.blocks.start);
        out.put_u64_le(section.index.start);
        out.put_u32_le(section.index_bytes() as u32);
    }
    out
}

/// `None` unless the sections are in order, and all before `end`.
pub(super) fn decode(bytes: &[u8], end: u64) -> Option<Box<[Section]>> {
    let range =
        |at: u64, bytes: u64| at.checked_add(bytes).filter(|until| *until <= end).map(|until| at..until);
    let mut sections = Vec::with_capacity(bytes.len() / ROW_BYTES);
    for mut row in bytes.chunks_exact(ROW_BYTES) {
        let bucket =
            BucketId { keyspace: KeyspaceId(row.get_u32_le()), partition: PartitionId(row.get_u16_le()) };
        let is_floor = row.get_u8() == 1;
        let blocks = range(row.get_u64_le(), row.get_u64_le())?;
        let index = range(row.get_u64_le(), row.get_u32_le().into())?;
        sections.push(Section { bucket, is_floor, blocks, index, table: OnceLock::new() });
    }
    let is_valid = bytes.len().is_multiple_of(ROW_BYTES)
        && sections.iter().all(|section| usize::from(section.bucket.partition.0) < PARTITIONS)
        && sections.is_sorted_by(|a, b| a.bucket < b.bucket);
    is_valid.then(|| sections.into())
}
