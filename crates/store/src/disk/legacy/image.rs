//! Reads and writes full images. The walk of each shard becomes one part, and a manifest of version 1 names the parts. They are
//! published in the same order of steps as [any checkpoint](crate::disk::checkpoints).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::Timestamp;
use quorate_wal::{Io, Lsn, Wal};

use super::part::{self, PartDone, PartId, PartWriter};
use super::preamble::Preamble;
use crate::disk::catalog::Catalog;
use crate::disk::checkpoints::{Checkpoints, remove_unnamed_runs};
use crate::disk::manifest::Manifest;
use crate::disk::runs::Runs;
use crate::error::DiskError;
use crate::log::LogEntry;

/// The numbers of unpublished images.
#[derive(Default)]
pub(crate) struct Images {
    begun: u64,
    /// One whose manifest may or may not have reached the disk.
    in_doubt: Option<u64>,
}

/// A full image in progress. Dropped without [`Checkpoints::publish`], it leaves files that the next one removes.
pub struct CheckpointRun {
    io: Arc<dyn Io>,
    parts_dir: PathBuf,
    number: u64,
    shards: usize,
}

/// Where the parts of the data directory `dir` are.
pub(crate) fn parts_dir(dir: &Path) -> PathBuf {
    dir.join("checkpoints")
}

impl CheckpointRun {
    /// [`Self::part_with`] of a store that was never truncated.
    pub fn part(&self, shard: usize, applied: Lsn) -> Result<PartWriter, DiskError> {
        self.part_with(shard, applied, &Preamble::default())
    }

    /// The file for one shard's walk. `applied`: the shard has applied all its records up to this LSN (nothing
    /// outstanding: the log's durable LSN), and its preamble is taken and its walk begins *after* this was noted.
    pub fn part_with(
        &self,
        shard: usize,
        applied: Lsn,
        preamble: &Preamble,
    ) -> Result<PartWriter, DiskError> {
        assert!(shard < self.shards, "shard {shard} of {}", self.shards);
        let id = PartId { checkpoint: self.number, shard: shard as u16 };
        PartWriter::create(&*self.io, &self.parts_dir, id, applied, preamble)
    }

    /// The checkpoint's number.
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl Checkpoints {
    /// Begins a full image of `shards` shards, and removes the files of unfinished ones.
    pub fn begin(&mut self, shards: usize) -> Result<CheckpointRun, DiskError> {
        self.sweep()?;
        self.images.begun = self.images.begun.max(self.manifest.checkpoint) + 1;
        let (io, parts_dir) = (Arc::clone(&self.io), parts_dir(&self.dir));
        crate::disk::ensure_dir(&*io, &parts_dir)?;
        Ok(CheckpointRun { io, parts_dir, number: self.images.begun, shards })
    }

    /// Makes `run` the current checkpoint, then truncates `wal` up to its replay point and removes the old parts or runs.
    ///
    /// `ceiling`: at least every clock ceiling that the log holds up to the replay point. On an error the
    /// old checkpoint or the new one is current, both are valid, and the log still reaches back to both.
    pub fn publish(
        &mut self,
        run: CheckpointRun,
        mut parts: Vec<PartDone>,
        wal: &Wal,
        ceiling: Timestamp,
    ) -> Result<&Manifest, DiskError> {
        let CheckpointRun { parts_dir, number, shards, .. } = run;
        check_parts(&mut parts, number, shards);
        let manifest = self.next_manifest(number, &parts, ceiling);
        wal.sync_to(manifest.replay_point)?;
        self.io.sync_dir(&parts_dir).map_err(DiskError::io("sync", &parts_dir))?;
        self.images.in_doubt = Some(number);
        manifest.publish(&*self.io, &self.dir, None)?;
        (self.manifest, self.catalog, self.runs) = (manifest, Catalog::default(), Runs::default());
        self.images.in_doubt = None;
        wal.checkpoint(self.manifest.replay_point);
        self.sweep()?;
        remove_unnamed_runs(&*self.io, &self.dir, &[])?;
        Ok(&self.manifest)
    }

    fn next_manifest(&self, checkpoint: u64, parts: &[PartDone], ceiling: Timestamp) -> Manifest {
        let least = parts.iter().map(|part| part.applied).min().unwrap_or_default();
        Manifest {
            log_id: self.manifest.log_id,
            // Every walk began after recovery had applied all up to the old replay point.
            replay_point: least.max(self.manifest.replay_point),
            clock_ceiling: ceiling.max(self.manifest.clock_ceiling),
            generation: self.manifest.generation,
            checkpoint,
            parts: parts.iter().map(|part| part.part).collect(),
        }
    }

    /// Removes the parts that no manifest on disk can name.
    pub fn sweep(&self) -> Result<(), DiskError> {
        let dir = parts_dir(&self.dir);
        for name in crate::disk::names(&*self.io, &dir)? {
            let number = PartId::checkpoint_of(&name);
            let current = Some(self.manifest.checkpoint).filter(|_| !self.manifest.parts.is_empty());
            if number.is_some() && number != current && number != self.images.in_doubt {
                let path = dir.join(&name);
                self.io.remove(&path).map_err(DiskError::io("remove", &path))?;
            }
        }
        Ok(())
    }
}

/// Reads the image that `manifest` names.
pub(crate) fn load(
    io: &dyn Io,
    dir: &Path,
    manifest: &Manifest,
    apply: &mut dyn FnMut(LogEntry<'_>),
) -> Result<(), DiskError> {
    (0..).zip(&manifest.parts).try_for_each(|(shard, &expected)| {
        part::load(io, &parts_dir(dir), PartId { checkpoint: manifest.checkpoint, shard }, expected, apply)
    })
}

/// Sorts the parts by shard; they must be one of each shard, all of this checkpoint.
fn check_parts(parts: &mut [PartDone], checkpoint: u64, shards: usize) {
    parts.sort_unstable_by_key(|part| part.id.shard);
    let found: Vec<usize> = parts.iter().map(|part| usize::from(part.id.shard)).collect();
    assert!(found.iter().copied().eq(0..shards), "parts of shards {found:?}, want each of {shards}");
    assert!(parts.iter().all(|part| part.id.checkpoint == checkpoint), "a part of another checkpoint");
}
