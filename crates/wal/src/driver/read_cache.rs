//! The indexes and open files of the segments that were read by position.
//!
//! Invariants:
//! - a scan locks only the index of its segment, so it delays no writer and no reader of another segment;
//! - nothing of a retired segment is kept, because an open file would keep its disk space.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, PoisonError};

use super::Shared;
use crate::error::CorruptionProof;
use crate::index::SegmentIndex;
use crate::io::{IoFile, OpenMode};
use crate::layout::{corrupt, read_header};
use crate::machine::SegmentRange;
use crate::scan::Window;
use crate::segment::{FileRole, SegmentHeader};
use crate::sync::{Mutex, MutexGuard};
use crate::{Error, Lsn};

/// The files that stay open between reads.
const OPEN_FILES_MAX: usize = 32;

type CachedSegment = (Arc<dyn IoFile>, Arc<Mutex<SegmentIndex>>);

#[derive(Default)]
pub(super) struct ReadCache {
    segments: Mutex<Segments>,
    /// Counts the blocks of all indexes.
    pub(super) blocks: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Segments {
    indexes: BTreeMap<u64, Arc<Mutex<SegmentIndex>>>,
    files: BTreeMap<u64, Arc<dyn IoFile>>,
    last_retired: u64,
}

impl ReadCache {
    fn segments(&self) -> MutexGuard<'_, Segments> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn retire(&self, segment: u64) {
        let mut segments = self.segments();
        segments.last_retired = segment;
        segments.indexes.remove(&segment);
        segments.files.remove(&segment);
    }

    /// The file of `segment`, and what `find` takes from its index once that was extended to `lsn`. The segment's records up to
    /// `last` must be written.
    pub(super) fn look_up<T>(
        &self,
        shared: &Shared,
        segment: SegmentRange,
        (lsn, last): (Lsn, Lsn),
        find: impl FnOnce(&SegmentIndex) -> T,
    ) -> Result<(Arc<dyn IoFile>, T), Error> {
        let (file, index) = self.open(shared, segment, lsn)?;
        let mut index = index.lock().unwrap_or_else(PoisonError::into_inner);
        if !index.covers(lsn) {
            let path = FileRole::Segment(segment.index).path(&shared.dir);
            let window = Window::new(Arc::clone(&file), &path).map_err(Error::io("read", path))?;
            index.extend(window.following(), lsn, last)?;
        }
        Ok((file, find(&index)))
    }

    fn open(&self, shared: &Shared, segment: SegmentRange, lsn: Lsn) -> Result<CachedSegment, Error> {
        let segments = self.segments();
        let known = segments.indexes.get(&segment.index).cloned();
        if let Some((file, index)) = segments.files.get(&segment.index).zip(known.as_ref()) {
            return Ok((Arc::clone(file), Arc::clone(index)));
        }
        drop(segments);
        let path = FileRole::Segment(segment.index).path(&shared.dir);
        let file = shared.io.open(&path, OpenMode::Read).map_err(Error::io("open", path))?;
        let new = |header| Arc::new(Mutex::new(SegmentIndex::new(header, Arc::clone(&self.blocks))));
        let index = known.map_or_else(|| header_of(shared, segment, lsn).map(new), Ok)?;
        let mut segments = self.segments();
        if segment.index <= segments.last_retired {
            return Ok((file, index));
        }
        if segments.files.len() >= OPEN_FILES_MAX {
            segments.files.pop_first();
        }
        segments.files.insert(segment.index, Arc::clone(&file));
        Ok((file, Arc::clone(segments.indexes.entry(segment.index).or_insert(index))))
    }
}

/// Reads and checks the header of `segment`, for a reader of record `lsn`.
pub(super) fn header_of(shared: &Shared, segment: SegmentRange, lsn: Lsn) -> Result<SegmentHeader, Error> {
    let path = FileRole::Segment(segment.index).path(&shared.dir);
    let header = read_header(&*shared.io, &path)?.0.ok();
    header
        .filter(|header| header.index == segment.index && header.first_lsn == segment.first_lsn)
        .ok_or_else(|| corrupt(&path, 0, lsn.prev(), CorruptionProof::Header))
}
