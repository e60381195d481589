//! Where the records of one segment are. Readers build this in memory as they need it; writers never touch it.
//!
//! The checksum on disk covers a whole frame, which can have hundreds of records. So the scan that verifies a frame also notes
//! a checksum for each *block* of its records, and a later read fetches and verifies only that block. The number of blocks is
//! limited. A record without one is found by reading frames from the nearest *position*.
//!
//! Invariant: only intact frames that were completely written before the scan began are indexed. These never change.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::frame::{FRAME_HEADER_BYTES, FrameHeader, Record, split_record};
use crate::layout::POSITION_STEP_BYTES;
use crate::mutants::mutant;
use crate::scan::{Position, Scanner, SearchResult, Window};
use crate::segment::SegmentHeader;
use crate::{Error, Lsn};

/// The size of a block, unless it is a single larger record.
const BLOCK_BYTES_MAX: usize = 2 << 10;
/// The blocks of all segments of a log, which take 24 bytes each.
pub(crate) const BLOCKS_MAX: usize = 1 << 20;

/// Consecutive records of one frame.
#[derive(Clone, Copy)]
pub(crate) struct Block {
    first_lsn: Lsn,
    count: u32,
    pub(crate) offset: u32,
    pub(crate) end: u32,
    crc: u32,
}

impl Block {
    fn next_lsn(&self) -> Lsn {
        Lsn::new(self.first_lsn.get() + u64::from(self.count))
    }

    /// Its records, from `bytes` that were read at `offset`; `None` if they fail the checksum.
    pub(crate) fn records<'a>(
        &self,
        bytes: &'a [u8],
        offset: u32,
    ) -> Option<impl Iterator<Item = Record<'a>>> {
        let mut rest = &bytes[(self.offset - offset) as usize..(self.end - offset) as usize];
        let mut is_intact = crc32fast::hash(rest) == self.crc;
        mutant!(BlockNotChecked => is_intact = true);
        is_intact.then_some((self.first_lsn.get()..).map_while(move |lsn| {
            let (record, bytes) = split_record(rest, Lsn::new(lsn))?;
            rest = &rest[bytes..];
            Some(record)
        }))
    }
}

/// The index of the part of a segment that was scanned.
pub(crate) struct SegmentIndex {
    header: SegmentHeader,
    scanned: Position,
    positions: Vec<Position>,
    blocks: Vec<Block>,
    /// Counts the blocks of all segments.
    log_blocks: Arc<AtomicUsize>,
}

impl SegmentIndex {
    pub(crate) fn new(header: SegmentHeader, log_blocks: Arc<AtomicUsize>) -> Self {
        Self {
            scanned: Position::first(&header),
            header,
            positions: Vec::new(),
            blocks: Vec::new(),
            log_blocks,
        }
    }

    pub(crate) fn covers(&self, lsn: Lsn) -> bool {
        lsn <= self.scanned.last_lsn
    }

    /// The nearest position before record `lsn`.
    pub(crate) fn position(&self, lsn: Lsn) -> Position {
        Position::at_most(lsn.prev(), &self.positions, &self.header)
    }

    /// The block with the first record of `range`, if there is one, and those of `range` that follow it within `bytes`.
    pub(crate) fn blocks(&self, range: &RangeInclusive<Lsn>, bytes: usize) -> Vec<Block> {
        let mut next = *range.start();
        let rest = &self.blocks[self.blocks.partition_point(|block| block.next_lsn() <= next)..];
        let wanted = rest.iter().take_while(|block| {
            let follows = block.first_lsn <= next.min(*range.end());
            next = block.next_lsn();
            follows && (block.offset - rest[0].offset) as usize <= bytes
        });
        wanted.copied().collect()
    }

    /// Scans up to record `lsn`, and on through the frames that were read with it, but not beyond record `last`. Damaged frames
    /// are left out: the reader that needs one reports it.
    pub(crate) fn extend(&mut self, window: Window, lsn: Lsn, last: Lsn) -> Result<(), Error> {
        let mut scanner = Scanner::new(window, &self.header);
        while !self.covers(lsn) || !self.covers(last) && scanner.holds_next() {
            scanner.offset = self.scanned.offset;
            match scanner.step_after(self.scanned.last_lsn) {
                Ok(Some(frame)) if frame.count > 0 => self.add(&frame, scanner.payload(&frame)?),
                Ok(None) if !self.covers(lsn.prev()) => {
                    let wanted = self.scanned.last_lsn.next().next()..=lsn;
                    let found = scanner.search(|head| head.count > 0 && wanted.contains(&head.first_lsn))?;
                    let SearchResult::Frame(offset, frame) = found else { break };
                    // Only a replay compares the checksum of the frame before a position.
                    self.scanned = Position { offset, last_lsn: frame.first_lsn.prev(), chain_crc: 0 };
                    self.positions.push(self.scanned);
                }
                Ok(_) | Err(Error::Corrupt(_)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn add(&mut self, frame: &FrameHeader, payload: &[u8]) {
        let offset = self.scanned.offset + frame.frame_bytes();
        // Only a crafted file is too large for the offsets of a block.
        if u32::try_from(offset).is_ok() {
            self.add_blocks(frame.first_lsn, self.scanned.offset as u32 + FRAME_HEADER_BYTES as u32, payload);
        }
        self.scanned = Position { offset, last_lsn: frame.last_lsn(), chain_crc: frame.crc };
        if offset >= self.positions.last().map_or(0, |last| last.offset) + POSITION_STEP_BYTES {
            self.positions.push(self.scanned);
        }
    }

    fn add_blocks(&mut self, mut first_lsn: Lsn, mut offset: u32, mut rest: &[u8]) {
        while !rest.is_empty() && self.log_blocks.load(Relaxed) < BLOCKS_MAX {
            let (mut count, mut bytes) = (0, 0);
            while let Some((_, more)) = split_record(&rest[bytes..], first_lsn)
                && (count == 0 || bytes + more <= BLOCK_BYTES_MAX)
            {
                (count, bytes) = (count + 1, bytes + more);
            }
            assert!(count > 0, "the scan passed a malformed record at LSN {first_lsn}");
            let crc = crc32fast::hash(&rest[..bytes]);
            let block = Block { first_lsn, count, offset, end: offset + bytes as u32, crc };
            (first_lsn, offset, rest) = (block.next_lsn(), block.end, &rest[bytes..]);
            self.blocks.push(block);
            self.log_blocks.fetch_add(1, Relaxed);
        }
    }
}

impl Drop for SegmentIndex {
    fn drop(&mut self) {
        self.log_blocks.fetch_sub(self.blocks.len(), Relaxed);
    }
}
