//! Reading records by their LSN.
//!
//! A read takes blocks from the [index](crate::index). If there are none, or they can't be read or fail their checksum, it
//! goes on with a [`Tail`]. That reads whole frames, and tells damage from a segment that was recycled meanwhile.

use std::ops::RangeInclusive;

use super::{Shared, Tail, Wal};
use crate::index::SegmentIndex;
use crate::mutants::mutant;
use crate::options::Durability;
use crate::{Error, Lsn, Record};

/// Blocks that begin within this distance are fetched by one call to the disk.
const FETCH_BYTES_MAX: usize = 256 << 10;
/// What a record counts towards the limit of a read besides its payload, so that empty records reach it too.
const RECORD_OVERHEAD_BYTES: usize = 40;

/// A [`Record`] that owns its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnedRecord {
    /// Its number.
    pub lsn: Lsn,
    /// The kind its writer gave it.
    pub kind: u8,
    /// Its bytes.
    pub payload: Vec<u8>,
}

impl OwnedRecord {
    /// The record in the form that a replay delivers.
    pub fn as_record(&self) -> Record<'_> {
        Record { lsn: self.lsn, kind: self.kind, payload: &self.payload }
    }
}

impl Wal {
    /// The record `lsn`, verified by checksum; `None` if it is not written yet. Blocks on the disk, while others append,
    /// checkpoint and read.
    ///
    /// A record can be read once its append has completed. If that did not wait for a sync, a power loss can still take the
    /// record back: compare with [`Wal::durable_lsn`].
    ///
    /// Cost: the first read in a segment scans it up to the record, and builds an index in memory. Later ones read 2 KiB, or the
    /// record if that is larger. The index has about a million such blocks at most, of 24 bytes each; beyond those, a read
    /// takes 64 KiB and the record's frame. It also has 24 bytes for each 64 KiB that were scanned, and up to 32 open files.
    /// Recycling a segment frees its share.
    ///
    /// # Errors
    /// [`Error::Recycled`]: it is gone, which [`Wal::retain`] prevents. [`Error::Corrupt`], [`Error::Io`]: it cannot be read.
    /// None of them stops the log.
    pub fn read(&self, lsn: Lsn) -> Result<Option<OwnedRecord>, Error> {
        Ok(self.read_range(lsn..=lsn, 0)?.pop())
    }

    /// The written records of `range`, in order, as far as they fit into `bytes_max`. Each counts as its payload plus 40 bytes.
    /// The first is returned whatever its size, so the result is empty only if none is written. Costs and errors are those
    /// of [`Wal::read`].
    pub fn read_range(
        &self,
        range: RangeInclusive<Lsn>,
        bytes_max: usize,
    ) -> Result<Vec<OwnedRecord>, Error> {
        let shared = self.shared();
        let written = shared.mark(Durability::Written);
        let (next, last) = (Lsn::new(1).max(*range.start()), written.min(*range.end()));
        let mut read = RangeRead { next, last, bytes_left: bytes_max, records: Vec::new() };
        while !read.is_done() && read.fetch_blocks(shared, written).is_some() {}
        if !read.is_done() {
            let mut tail = Tail::new(shared, read.next)?;
            while !read.is_done()
                && let Some(record) = tail.next_up_to(written)?
            {
                read.add(record);
            }
        }
        Ok(read.records)
    }
}

/// A read in progress.
struct RangeRead {
    next: Lsn,
    last: Lsn,
    bytes_left: usize,
    records: Vec<OwnedRecord>,
}

impl RangeRead {
    fn is_done(&self) -> bool {
        self.next > self.last
    }

    /// Takes the record if it comes next, or ends the read if it does not fit.
    fn add(&mut self, Record { lsn, kind, payload }: Record<'_>) {
        if lsn != self.next || self.is_done() {
            return;
        }
        let bytes = payload.len() + RECORD_OVERHEAD_BYTES;
        if bytes > self.bytes_left && !self.records.is_empty() {
            self.last = lsn.prev();
            return;
        }
        self.records.push(OwnedRecord { lsn, kind, payload: payload.to_vec() });
        (self.next, self.bytes_left) = (lsn.next(), self.bytes_left.saturating_sub(bytes));
    }

    /// Reads on through the index; `None` if that fails for any reason.
    fn fetch_blocks(&mut self, shared: &Shared, written: Lsn) -> Option<()> {
        let segment = shared.state().machine.segment_of(self.next).ok()?;
        // Intact frames can follow the end of a segment: a truncation leaves them, and gives their LSNs to new records.
        let mut last = segment.last_lsn.unwrap_or(written);
        mutant!(ReadPassesSegmentEnd => last = written);
        let (range, bytes) = (self.next..=self.last, self.bytes_left.min(FETCH_BYTES_MAX));
        let find = |index: &SegmentIndex| index.blocks(&range, bytes);
        let (file, blocks) = shared.read_cache.look_up(shared, segment, (self.next, last), find).ok()?;
        let offset = blocks.first()?.offset;
        let mut bytes = vec![0; (blocks.last()?.end - offset) as usize];
        file.read_exact_at(&mut bytes, offset.into()).ok()?;
        for block in &blocks {
            block.records(&bytes, offset)?.for_each(|record| self.add(record));
        }
        // Bytes that were crafted to match the checksum may lack the record.
        (self.next > *range.start()).then_some(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::Ordering::Relaxed;

    use crate::index::BLOCKS_MAX;
    use crate::testkit::SimIo;
    use crate::{Lsn, Maintenance, Options, Wal};

    #[test]
    fn a_full_index_stops_growing_and_recycling_frees_it() {
        let options = Options::new("/log").segment_bytes(128 << 10).maintenance(Maintenance::Inline);
        let (wal, _) = Wal::open(&options, Arc::new(SimIo::new(1))).unwrap();
        let blocks = &wal.shared().read_cache.blocks;
        blocks.store(BLOCKS_MAX - 5, Relaxed);
        let payloads: Vec<_> = (0..100).map(|byte| vec![byte; 2000]).collect();
        for payload in &payloads {
            let lsn = wal.append(1, &[payload]).unwrap().wait().unwrap();
            assert_eq!(&wal.read(lsn).unwrap().unwrap().payload, payload);
        }
        let all = wal.read_range(Lsn::ZERO..=wal.last_lsn(), usize::MAX).unwrap();
        assert!(all.iter().map(|record| &record.payload).eq(&payloads));
        assert_eq!(blocks.load(Relaxed), BLOCKS_MAX);
        wal.checkpoint(wal.last_lsn());
        assert_eq!(blocks.load(Relaxed), BLOCKS_MAX - 5);
    }
}
