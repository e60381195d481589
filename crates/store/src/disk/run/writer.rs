//! Writes a run, bucket by bucket. Nothing is safe before [`RunWriter::finish`].

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::BufMut;
use quorate_types::{BucketId, KeyspaceId, crash_point, mutant, rarely};
use quorate_wal::io::OpenMode;
use quorate_wal::{Io, IoFile};

use super::block::{self, BlockId, Compressor};
use super::table::token_bits;
use super::{Run, Section, VERSION, directory, header};
use crate::disk::catalog::{RunFile, runs_dir};
use crate::entry::Entry;
use crate::error::DiskError;

/// A block ends before it would have more; a larger record has a block of its own.
const BLOCK_BYTES: usize = 4 << 10;
/// A smaller block saves less than it costs to prepare the compression. There is about one of them in a section.
const COMPRESSED_BYTES_MIN: usize = 1 << 10;
/// Bytes of one write, and of the indexes that are written together.
const BUFFER_BYTES: usize = 256 << 10;
/// A sync after so many bytes keeps syncs of the log from waiting for many more.
const SYNC_EVERY_BYTES: u64 = 8 << 20;

/// How runs are written.
#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// The keyspaces that are not compressed.
    pub uncompressed: BTreeSet<KeyspaceId>,
    /// A merge leaves so many bytes of the disk free, for the log and for checkpoints.
    pub free_bytes_min: u64,
}

/// A run that is being written. Dropped unfinished, it removes its file.
pub(crate) struct RunWriter {
    output: Output,
    file: RunFile,
    uncompressed: BTreeSet<KeyspaceId>,
    pub(super) compressor: Compressor,
    sections: Vec<Section>,
    /// The indexes that are not written yet, and the first section that they belong to.
    indexes: (Vec<u8>, usize),
    open: OpenSection,
}

/// What is not written yet of the section after the last one. Its memory is reused.
#[derive(Default)]
struct OpenSection {
    /// The entries of the next block, and the token bits of the last of them.
    block: Vec<u8>,
    last_bits: u32,
    block_bytes_max: usize,
    /// The number and the size of the blocks before it.
    blocks: u32,
    stored_bytes: u64,
    /// The rows and the entries of the index.
    table: Vec<u8>,
    index: Vec<u8>,
}

struct Output {
    io: Arc<dyn Io>,
    dir: PathBuf,
    path: PathBuf,
    handle: Arc<dyn IoFile>,
    buffer: Vec<u8>,
    written: u64,
    synced: u64,
    is_finished: bool,
}

impl RunWriter {
    /// Creates the run of `checkpoints` in the data directory `dir`.
    pub fn create(
        io: &Arc<dyn Io>,
        dir: &Path,
        checkpoints: RangeInclusive<u64>,
        options: &RunOptions,
    ) -> Result<RunWriter, DiskError> {
        let mut id = [0; 8];
        io.fill_random(&mut id).map_err(DiskError::io("draw a name in", dir))?;
        let (first, last) = checkpoints.into_inner();
        let file = RunFile { id: u64::from_le_bytes(id), first, last, ..RunFile::default() };
        let path = file.path(dir);
        let handle = io.open(&path, OpenMode::Create).map_err(DiskError::io("create", &path))?;
        crash_point!("checkpoint.part_begun");
        let (io, dir, buffer) = (Arc::clone(io), runs_dir(dir), header(file.id, VERSION));
        Ok(RunWriter {
            output: Output { io, dir, path, handle, buffer, written: 0, synced: 0, is_finished: false },
            file,
            uncompressed: options.uncompressed.clone(),
            compressor: Compressor::new(COMPRESSED_BYTES_MIN),
            sections: Vec::new(),
            indexes: (Vec::new(), 0),
            open: OpenSection::default(),
        })
    }

    /// Adds the section of a bucket after the last one; `entries` are in order and have their values.
    #[expect(clippy::fn_params_excessive_bools, reason = "the flag of a section")]
    pub fn add(&mut self, bucket: BucketId, is_floor: bool, entries: &[Entry<'_>]) -> Result<(), DiskError> {
        entries.iter().try_for_each(|entry| self.add_entry(bucket, *entry))?;
        self.end_section(bucket, is_floor)
    }

    /// Adds the next entry of the section after the last one.
    #[inline]
    pub fn add_entry(&mut self, bucket: BucketId, entry: Entry<'_>) -> Result<(), DiskError> {
        if self.open.index.is_empty() {
            self.open.block_bytes_max = if rarely!("checkpoint.small_slice") { 0 } else { BLOCK_BYTES };
        } else if self.open.block.len() + entry.len() > self.open.block_bytes_max {
            self.write_block(bucket)?;
        }
        entry.write(&mut self.open.block);
        self.open.last_bits = token_bits(entry.hashed.token);
        entry.write_to_index(&mut self.open.index);
        self.file.entries += 1;
        Ok(())
    }

    fn write_block(&mut self, bucket: BucketId) -> Result<(), DiskError> {
        let RunWriter { open, output, .. } = self;
        let compressor = Some(&mut self.compressor).filter(|_| !self.uncompressed.contains(&bucket.keyspace));
        let (id, before) =
            (BlockId { run: self.file.id, bucket: Some(bucket), number: open.blocks }, output.buffer.len());
        block::write(&mut output.buffer, id, &open.block, compressor);
        let bytes = output.buffer.len() - before;
        open.table.put_u32_le(open.last_bits);
        open.table.put_u32_le(bytes as u32);
        open.block.clear();
        (open.blocks, open.stored_bytes) = (open.blocks + 1, open.stored_bytes + bytes as u64);
        output.write_if_full()
    }

    /// Ends the section that has the entries since the last one. Without entries, only a floor gets a section.
    #[expect(clippy::fn_params_excessive_bools, reason = "the flag of a section")]
    pub fn end_section(&mut self, bucket: BucketId, is_floor: bool) -> Result<(), DiskError> {
        if !self.open.block.is_empty() {
            self.write_block(bucket)?;
        } else if !is_floor {
            return Ok(());
        }
        let OpenSection { blocks, stored_bytes, table, index, .. } = &mut self.open;
        index.splice(..0, std::mem::take(blocks).to_le_bytes().into_iter().chain(table.drain(..)));
        let compressor = Some(&mut self.compressor).filter(|_| !self.uncompressed.contains(&bucket.keyspace));
        let (id, before) =
            (BlockId { run: self.file.id, bucket: Some(bucket), number: block::INDEX }, self.indexes.0.len());
        block::write(&mut self.indexes.0, id, index, compressor);
        let end = self.output.position();
        let section = Section {
            bucket,
            is_floor,
            blocks: end - std::mem::take(stored_bytes)..end,
            index: before as u64..self.indexes.0.len() as u64,
            table: OnceLock::new(),
        };
        section.keep_table(index);
        index.clear();
        self.sections.push(section);
        if self.indexes.0.len() >= BUFFER_BYTES {
            self.write_indexes()?;
        }
        crash_point!("checkpoint.slice");
        Ok(())
    }

    /// Indexes are written in groups, so that one bad sector does not take both the blocks and the index of a small section.
    fn write_indexes(&mut self) -> Result<(), DiskError> {
        let start = self.output.position();
        for section in &mut self.sections[self.indexes.1..] {
            section.index = start + section.index.start..start + section.index.end;
        }
        self.output.buffer.append(&mut self.indexes.0);
        self.indexes.1 = self.sections.len();
        self.output.write_if_full()
    }

    /// Ends the file, and syncs it and its name. `None`: it would be empty, and is removed.
    pub fn finish(mut self) -> Result<Option<Run>, DiskError> {
        if self.sections.is_empty() {
            return Ok(None);
        }
        self.write_indexes()?;
        let RunWriter { mut output, mut file, sections, mut compressor, .. } = self;
        file.directory_at = output.position();
        let encoded = directory::encode(&sections);
        let stored = compressor.compress(&encoded).unwrap_or(&encoded);
        for number in 0..2 {
            let id = BlockId { run: file.id, bucket: None, number };
            block::write_stored(&mut output.buffer, id, &encoded, stored);
        }
        output.write()?;
        output.sync()?;
        crash_point!("checkpoint.part_synced");
        output.sync_name()?;
        crash_point!("checkpoint.parts_named");
        (file.bytes, output.is_finished) = (output.written, true);
        let (path, handle) = (output.path.clone(), Arc::clone(&output.handle));
        Ok(Some(Run::new(file, path, handle).with_sections(sections.into())))
    }
}

impl Output {
    fn position(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    fn write_if_full(&mut self) -> Result<(), DiskError> {
        if self.buffer.len() >= BUFFER_BYTES {
            self.write()?;
        }
        if self.written - self.synced >= SYNC_EVERY_BYTES { self.sync() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), DiskError> {
        self.handle.write_all_at(&self.buffer, self.written).map_err(DiskError::io("write", &self.path))?;
        self.written = self.position();
        self.buffer.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.synced = self.written;
        mutant!(PartNotSynced => return Ok(()));
        self.handle.sync_data().map_err(DiskError::io("sync", &self.path))
    }

    fn sync_name(&self) -> Result<(), DiskError> {
        mutant!(PartNameNotSynced => return Ok(()));
        self.io.sync_dir(&self.dir).map_err(DiskError::io("sync", &self.dir))
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        if !self.is_finished {
            // Otherwise the next start removes it.
            let _ = self.io.remove(&self.path);
        }
    }
}
