//! Reads the blocks of a section in order. It needs no index, because the head of each block has its length.

use std::ops::Range;

use quorate_types::BucketId;

use super::block::{self, HEAD_BYTES};
use super::{ReadAhead, Run, Section};
use crate::error::DiskError;

/// The position in the blocks of one section. The default has nothing to read.
#[derive(Clone, Default)]
pub(crate) struct BlockReader {
    bucket: Option<BucketId>,
    unread: Range<u64>,
    /// The number of the first unread block.
    number: u32,
    ahead: ReadAhead,
    /// Reads ahead stop at this offset.
    ahead_end: u64,
}

impl BlockReader {
    /// A reader at the first block of `section`.
    pub fn new(section: &Section) -> BlockReader {
        let mut reader = BlockReader::default();
        reader.open(section);
        reader
    }

    /// Moves to the first block of `section`.
    pub fn open(&mut self, section: &Section) {
        (self.bucket, self.unread, self.number) = (Some(section.bucket), section.blocks.clone(), 0);
        self.ahead_end = section.blocks.end;
    }

    /// Lets small sections of `run` that are opened in order share one read from the file.
    pub fn read_beyond_section(&mut self, run: &Run) {
        self.ahead_end = run.file.directory_at;
    }

    /// Skips the rest of the section.
    pub fn close(&mut self) {
        self.unread = 0..0;
    }

    pub fn is_done(&self) -> bool {
        self.unread.is_empty()
    }

    /// Appends the entries of the next block, and returns its size in the file. Only a failure that repeats is damage.
    pub fn read(&mut self, run: &Run, out: &mut Vec<u8>) -> Result<u64, DiskError> {
        let before = out.len();
        let end = self.try_read(run, self.ahead_end, out).or_else(|_| {
            out.truncate(before);
            self.ahead = ReadAhead::default();
            // The first attempt may have failed at a bad sector after this block.
            self.try_read(run, 0, out)
        });
        let end = end.map_err(|error| run.note(self.bucket, error))?;
        self.ahead.release_if_large();
        self.number += 1;
        Ok(end - std::mem::replace(&mut self.unread.start, end))
    }

    /// Returns the end of the block.
    fn try_read(&mut self, run: &Run, ahead_end: u64, out: &mut Vec<u8>) -> Result<u64, DiskError> {
        let Range { start, end } = self.unread;
        let head_end = end.min(start + HEAD_BYTES as u64);
        let bytes = block::stored_bytes(self.ahead.read(run, start..head_end, ahead_end)?);
        // With an impossible length only the head is decoded, which reports the damage.
        let end = bytes.map(|bytes| start + bytes).filter(|block_end| *block_end <= end).unwrap_or(head_end);
        let stored = self.ahead.read(run, start..end, ahead_end)?;
        run.take_blocks(stored, end, run.block_id(self.bucket, self.number), out).map(|()| end)
    }
}
