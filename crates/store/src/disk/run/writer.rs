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
    /// Reused: the entries of a block, and the table and entries of an index.
    scratch: [Vec<u8>; 3],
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
            scratch: Default::default(),
        })
    }

    /// Adds the section of a bucket after the last one; `entries` are in order and have their values.
    #[allow(clippy::fn_params_excessive_bools)] // a field of the section, never a literal
    #[expect(clippy::fn_params_excessive_bools, reason = "the flag of a section")]
    pub fn add(&mut self, bucket: BucketId, is_floor: bool, entries: &[Entry<'_>]) -> Result<(), DiskError> {
        if entries.is_empty() && !is_floor {
            return Ok(());
        }
        let block_bytes = if rarely!("checkpoint.small_slice") { 0 } else { BLOCK_BYTES };
        let mut compressor =
            Some(&mut self.compressor).filter(|_| !self.uncompressed.contains(&bucket.keyspace));
        let (start, mut id) =
            (self.output.position(), BlockId { run: self.file.id, bucket: Some(bucket), number: 0 });
        self.scratch.iter_mut().for_each(Vec::clear);
        let [block, table, index] = &mut self.scratch;
        table.put_u32_le(0);
        for (at, entry) in entries.iter().enumerate() {
            block.extend_from_slice(entry.bytes);
            entry.write_to_index(index);
            if entries.get(at + 1).is_none_or(|next| block.len() + next.bytes.len() > block_bytes) {
                let before = self.output.buffer.len();
                block::write(&mut self.output.buffer, id, block, compressor.as_deref_mut());
                table.put_u32_le(token_bits(entry.hashed.token));
                table.put_u32_le((self.output.buffer.len() - before) as u32);
                block.clear();
                id.number += 1;
                self.output.write_if_full()?;
            }
        }
        table[..4].copy_from_slice(&id.number.to_le_bytes());
        table.extend_from_slice(index);
        let (before, indexes) = (self.indexes.0.len() as u64, &mut self.indexes.0);
        block::write(indexes, BlockId { number: block::INDEX, ..id }, table, compressor);
        let (blocks, index) = (start..self.output.position(), before..indexes.len() as u64);
        let section = Section { bucket, is_floor, blocks, index, table: OnceLock::new() };
        section.keep_table(table);
        self.sections.push(section);
        self.file.entries += entries.len() as u64;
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
