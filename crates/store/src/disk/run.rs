//! A run: an immutable file with what a range of checkpoints has changed, by keyspace, partition, token and key.
//!
//! Each bucket is a *section*: blocks of entries with their values, and an index of the same entries without them. The bytes are
//! in docs/internals/formats.md.
//!
//! Invariants:
//! - the keys and versions of a section are there twice, apart from each other, and so is the directory of sections;
//! - a read that finds damage records it in the run, and returns none of the damaged bytes.

mod block;
mod block_reader;
mod directory;
mod table;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::BufMut;
use quorate_types::BucketId;
use quorate_wal::io::OpenMode;
use quorate_wal::{Io, IoFile};

use super::catalog::RunFile;
use super::manifest::Manifest;
use crate::entry::Entry;
use crate::error::{Damage, DiskError};
use crate::packed::read_u32;
use block::BlockId;
pub(crate) use block_reader::BlockReader;
pub(crate) use directory::Section;
use table::BlockTable;
pub use writer::RunOptions;
pub(crate) use writer::RunWriter;

const MAGIC: [u8; 8] = *b"QRRUN\r\n\0";
const VERSION: u32 = 1;
const HEADER_BYTES: u64 = 24;
const READ_AHEAD_BYTES: u64 = 64 << 10;
const PAGE_BYTES: u64 = 4_096;

/// The two forms of a section's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    /// Without values that can be evicted.
    Index,
    /// With all values.
    Blocks,
}

/// Damage in a run.
#[derive(Clone, Debug)]
pub struct RunDamage {
    /// The bucket whose section has it; `None`: it is in the header or in one copy of the directory.
    pub bucket: Option<BucketId>,
    /// File, offset and kind.
    pub error: DiskError,
}

/// The bytes of a run that were read last, for reads in order.
#[derive(Clone, Default)]
pub(crate) struct ReadAhead {
    start: u64,
    bytes: Vec<u8>,
}

impl ReadAhead {
    /// The bytes of `run` in `range`. If it lacks them, it also reads those that follow, up to `limit` at most.
    fn read(&mut self, run: &Run, Range { start, end }: Range<u64>, limit: u64) -> Result<&[u8], DiskError> {
        if start < self.start || end > self.start + self.bytes.len() as u64 {
            let bytes = run.read_range(start..limit.min(start + READ_AHEAD_BYTES).max(end))?;
            *self = ReadAhead { start, bytes };
        }
        Ok(&self.bytes[(start - self.start) as usize..(end - self.start) as usize])
    }

    /// Frees the copy of a large block.
    fn release_if_large(&mut self) {
        if self.bytes.len() as u64 > READ_AHEAD_BYTES {
            *self = ReadAhead::default();
        }
    }
}

/// An open run.
pub(crate) struct Run {
    pub file: RunFile,
    pub path: PathBuf,
    pub handle: Arc<dyn IoFile>,
    /// By bucket.
    pub sections: Box<[Section]>,
    /// Those of the sections, which are searched with fewer cache misses than these.
    buckets: Box<[BucketId]>,
    /// Where the last search in `buckets` ended. Merges, scans and loading ask for the buckets in order.
    last_found: AtomicUsize,
    /// Whether any section is a floor, which is rare.
    pub has_floors: bool,
    /// Each with whether [`Run::take_damage`] has returned it.
    damage: Mutex<BTreeMap<Option<BucketId>, (DiskError, bool)>>,
    /// The damaged buckets of which newer runs have all records. A restart forgets them, as it forgets the damage.
    replaced: Mutex<BTreeSet<BucketId>>,
}

fn header(id: u64, version: u32) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.put_u32_le(version);
    bytes.put_u64_le(id);
    bytes.put_u32_le(crc32fast::hash(&bytes));
    bytes
}

impl Run {
    /// Opens a run of the data directory `dir`, and reads its directory.
    pub fn open(io: &dyn Io, dir: &Path, file: RunFile) -> Result<Run, DiskError> {
        let path = file.path(dir);
        let handle = io.open(&path, OpenMode::Read).map_err(|error| match error.kind() {
            ErrorKind::NotFound => DiskError::Lost { path: path.clone(), proof: Manifest::path(dir) },
            _ => DiskError::io("open", &path)(error),
        })?;
        let run = Run::new(file, path, handle);
        if let Err(error @ DiskError::UnknownVersion { .. }) = run.check_header() {
            return Err(error);
        }
        let sections = run.read_directory(0).or_else(|error| run.read_directory(1).map_err(|_| error))?;
        Ok(run.with_sections(sections))
    }

    fn new(file: RunFile, path: PathBuf, handle: Arc<dyn IoFile>) -> Run {
        Run {
            file,
            path,
            handle,
            sections: Box::default(),
            buckets: Box::default(),
            last_found: AtomicUsize::new(0),
            has_floors: false,
            damage: Mutex::default(),
            replaced: Mutex::default(),
        }
    }

    fn with_sections(self, sections: Box<[Section]>) -> Run {
        let has_floors = sections.iter().any(|section| section.is_floor);
        Run { buckets: sections.iter().map(|section| section.bucket).collect(), sections, has_floors, ..self }
    }

    pub fn section(&self, bucket: BucketId) -> Option<&Section> {
        let last = self.last_found.load(Ordering::Relaxed);
        let found = match self.buckets[last..] {
            [before, next, ..] if before < bucket && bucket < next => return None,
            [_, next, ..] if next == bucket => Ok(last + 1),
            _ => self.buckets.binary_search(&bucket),
        };
        self.last_found.store(found.unwrap_or_else(|next| next.saturating_sub(1)), Ordering::Relaxed);
        Some(&self.sections[found.ok()?])
    }

    /// The entries of a section's index.
    pub fn read_index(&self, section: &Section) -> Result<Vec<u8>, DiskError> {
        let mut entries = Vec::new();
        self.read_blocks(Some(section.bucket), block::INDEX, section.index.clone(), &mut entries)?;
        let rows = table::rows(&entries).ok_or_else(|| self.invalid(section, Damage::Fields))?;
        section.keep_table(&entries);
        entries.drain(..4 + rows.len());
        Ok(entries)
    }

    /// The blocks of a section. Unless they are known, they are read from its index.
    pub fn blocks<'a>(&self, section: &'a Section) -> Result<&'a BlockTable, DiskError> {
        if let Some(table) = section.table.get() {
            return Ok(table);
        }
        let mut index = Vec::new();
        self.read_blocks(Some(section.bucket), block::INDEX, section.index.clone(), &mut index)?;
        let table =
            BlockTable::decode(&index, section).ok_or_else(|| self.invalid(section, Damage::Fields))?;
        Ok(section.table.get_or_init(|| table))
    }

    /// The entries of a section's `number`-th block, which is at `range`. With `ahead`, the next blocks are read along.
    pub fn read_block(
        &self,
        section: &Section,
        (number, range): (usize, Range<u64>),
        ahead: Option<&mut ReadAhead>,
    ) -> Result<Vec<u8>, DiskError> {
        let mut entries = Vec::new();
        if let Some(ahead) = ahead.filter(|_| range.end - range.start <= READ_AHEAD_BYTES / 4) {
            let id = self.block_id(Some(section.bucket), number as u32);
            let stored = ahead.read(self, range.clone(), section.blocks.end);
            if stored.is_ok_and(|stored| self.take_blocks(stored, range.end, id, &mut entries).is_ok()) {
                return Ok(entries);
            }
            entries.clear();
        }
        self.read_blocks(Some(section.bucket), number as u32, range, &mut entries).map(|()| entries)
    }

    /// Checks the header, the length and both directories.
    pub fn verify_frame(&self) -> Result<(), DiskError> {
        self.check_header()?;
        let bytes = self.handle.len().map_err(DiskError::io("read", &self.path))?;
        if let Some(extra @ 1..) = bytes.checked_sub(self.file.bytes) {
            return Err(self.note(None, self.corrupt(self.file.bytes, Damage::Long { extra })));
        }
        self.read_directory(0).and(self.read_directory(1)).map(drop)
    }

    /// Checks the blocks and the index of a section.
    pub fn verify_section(&self, section: &Section) -> Result<(), DiskError> {
        self.verify_part(section, &mut BlockReader::new(section), u64::MAX).map(drop)
    }

    /// Checks about `bytes_max` of a section's next `blocks`, and its index after the last one. Returns the bytes read.
    pub fn verify_part(
        &self,
        section: &Section,
        blocks: &mut BlockReader,
        bytes_max: u64,
    ) -> Result<u64, DiskError> {
        let check = |mut entries: &[u8]| {
            while !entries.is_empty() {
                Entry::split(&mut entries).map_err(|damage| self.invalid(section, damage))?;
            }
            Ok::<(), DiskError>(())
        };
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while !blocks.is_done() {
            if bytes > bytes_max {
                return Ok(bytes);
            }
            entries.clear();
            bytes += blocks.read(self, &mut entries)?;
            check(&entries)?;
        }
        check(&self.read_index(section)?).map(|()| bytes + section.index_bytes())
    }

    /// Makes the next read of a section come from the device: the page cache hides rot.
    pub fn forget_cached(&self, section: &Section) {
        for range in [&section.blocks, &section.index] {
            // Only whole pages are dropped.
            let start = range.start / PAGE_BYTES * PAGE_BYTES;
            self.handle.forget_cached(start, (range.end + 1).next_multiple_of(PAGE_BYTES) - start);
        }
    }

    /// The places with damage: buckets, and `None` for header and directory.
    pub fn damaged(&self) -> Vec<Option<BucketId>> {
        self.damage().keys().copied().collect()
    }

    pub fn replaced(&self) -> MutexGuard<'_, BTreeSet<BucketId>> {
        self.replaced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The damage that was found since the last call.
    pub fn take_damage(&self) -> Vec<RunDamage> {
        let mut all = self.damage();
        let new = all.iter_mut().filter_map(|(bucket, (error, is_taken))| {
            (!std::mem::replace(is_taken, true)).then(|| RunDamage { bucket: *bucket, error: error.clone() })
        });
        new.collect()
    }

    /// Notes that a section's checksums are right, but its contents are not.
    pub fn invalid(&self, section: &Section, damage: Damage) -> DiskError {
        self.note(Some(section.bucket), self.corrupt(section.blocks.start, damage))
    }

    fn damage(&self) -> MutexGuard<'_, BTreeMap<Option<BucketId>, (DiskError, bool)>> {
        self.damage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, bucket: Option<BucketId>, error: DiskError) -> DiskError {
        self.damage().entry(bucket).or_insert_with(|| (error.clone(), false));
        error
    }

    fn corrupt(&self, offset: u64, damage: Damage) -> DiskError {
        DiskError::Corrupt { path: self.path.clone(), offset, damage }
    }

    fn check_header(&self) -> Result<(), DiskError> {
        let check = || {
            let found = self.read_range(0..HEADER_BYTES)?;
            match read_u32(&found[8..]) {
                version if found != header(self.file.id, version) => Err(self.corrupt(0, Damage::NotTheOne)),
                VERSION => Ok(()),
                version => {
                    Err(DiskError::UnknownVersion { path: self.path.clone(), version, known: VERSION })
                }
            }
        };
        check().or_else(|_| check()).map_err(|error| self.note(None, error))
    }

    fn read_directory(&self, copy: u32) -> Result<Box<[Section]>, DiskError> {
        let RunFile { bytes, directory_at, .. } = self.file;
        let copy_bytes = bytes.saturating_sub(directory_at) / 2;
        let (start, mut encoded) = (directory_at + u64::from(copy) * copy_bytes, Vec::new());
        self.read_blocks(None, copy, start..start + copy_bytes, &mut encoded)?;
        directory::decode(&encoded, directory_at)
            .ok_or_else(|| self.note(None, self.corrupt(start, Damage::Fields)))
    }

    /// Appends the contents of the blocks in `range`, which are numbered from `first`. Only a failure that repeats is damage.
    fn read_blocks(
        &self,
        bucket: Option<BucketId>,
        first: u32,
        range: Range<u64>,
        out: &mut Vec<u8>,
    ) -> Result<(), DiskError> {
        let before = out.len();
        let mut attempt = || {
            out.truncate(before);
            self.take_blocks(&self.read_range(range.clone())?, range.end, self.block_id(bucket, first), out)
        };
        attempt().or_else(|_| attempt()).map_err(|error| self.note(bucket, error))
    }

    /// Appends the contents of the blocks in `rest`, which end at `end` in the file; the first one is `id`.
    fn take_blocks(
        &self,
        mut rest: &[u8],
        end: u64,
        mut id: BlockId,
        out: &mut Vec<u8>,
    ) -> Result<(), DiskError> {
        while !rest.is_empty() {
            let offset = end - rest.len() as u64;
            block::take(&mut rest, id, out).map_err(|damage| self.corrupt(offset, damage))?;
            id.number = id.number.wrapping_add(1);
        }
        Ok(())
    }

    fn block_id(&self, bucket: Option<BucketId>, number: u32) -> BlockId {
        BlockId { run: self.file.id, bucket, number }
    }

    fn read_range(&self, range: Range<u64>) -> Result<Vec<u8>, DiskError> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        let filled = match self.handle.read_at_most(&mut bytes, range.start) {
            Ok(filled) => filled,
            Err(error) => return Err(DiskError::io("read", &self.path)(error)),
        };
        match (bytes.len() - filled) as u64 {
            0 => Ok(bytes),
            missing => Err(self.corrupt(range.start + filled as u64, Damage::Short { missing })),
        }
    }
}

/// Checks every byte of a run of the data directory or snapshot `dir`.
pub fn verify_run(io: &dyn Io, dir: &Path, file: &RunFile) -> Result<(), DiskError> {
    let run = Run::open(io, dir, *file)?;
    run.verify_frame()?;
    run.sections.iter().try_for_each(|section| run.verify_section(section))
}
