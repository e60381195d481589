//! Rewrites every run that has a deleted, overwritten or truncated record, however little space that frees.
//!
//! It goes from the oldest run to the newest, because the removal of a key can be dropped only after the records that it hides. A
//! run without a dead entry keeps its file, so the next backup need not copy it again.
//!
//! Invariant: no run that ends at or before `clean_through` has a record that was dead at the beginning. Other merges keep that
//! true, because they only copy entries, and their run ends where their last input does.

use std::io;
use std::sync::Mutex;

use quorate_types::BucketId;

use super::catalog::{RunFile, runs_dir};
use super::checkpoints::{Checkpoints, Truncations};
use super::merge::{Merger, lock_checkpoints};
use super::survivors::{Fate, Survivors};
use crate::entry::Kind;
use crate::error::DiskError;

/// One pass over the runs of a directory.
#[derive(Debug)]
pub struct RunErasure {
    /// The last checkpoint at its beginning.
    through: u64,
    /// The truncations at its beginning.
    truncations: Truncations,
    clean_through: u64,
    /// The id of the run that is being searched, and its next section.
    position: Option<(u64, usize)>,
    rewriting: Option<RunFile>,
}

/// What a step of an erasure has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErasureStep {
    /// The next step may follow at once.
    Continued,
    /// It waits for other work, such as a merge.
    Waiting,
    /// It can go on only after a further checkpoint.
    NeedsCheckpoint,
    /// The erasure is complete.
    Done,
}

impl RunErasure {
    /// An erasure of the records that are dead as of the current checkpoint.
    pub fn new(checkpoints: &Checkpoints) -> RunErasure {
        RunErasure {
            through: checkpoints.manifest.checkpoint,
            truncations: checkpoints.truncations.clone(),
            clean_through: 0,
            position: None,
            rewriting: None,
        }
    }

    /// Searches about `bytes_max` of a run's index, and has `merger` rewrite the run if it finds a dead entry. Call it after each
    /// [`Merger::step`], so that no other merge can pass for a rewrite that has failed.
    ///
    /// # Errors
    /// A run can't be read or rewritten. It is unchanged, and the erasure is incomplete.
    pub fn step(
        &mut self,
        merger: &mut Merger,
        checkpoints: &Mutex<Checkpoints>,
        bytes_max: u64,
    ) -> Result<ErasureStep, DiskError> {
        if self.rewriting.is_some_and(|run| merger.is_rewriting(run.id)) {
            return Ok(ErasureStep::Waiting);
        }
        let (runs, truncations) = {
            let checkpoints = lock_checkpoints(checkpoints);
            if let Some(run) = self.rewriting.take() {
                check_gone(&checkpoints, &run)?;
                self.clean_through = run.last;
            }
            (checkpoints.runs.clone(), checkpoints.truncations.clone())
        };
        // A rewrite would keep truncated records whose votes are not in a later checkpoint yet.
        if self
            .truncations
            .iter()
            .any(|(id, then)| truncations.get(id).is_some_and(|now| now.with_votes < then.mark))
        {
            return Ok(ErasureStep::NeedsCheckpoint);
        }
        let at = runs.all.partition_point(|run| run.file.last <= self.clean_through);
        let Some(run) = runs.all.get(at).filter(|run| run.file.first <= self.through) else {
            return sync_removals(checkpoints).map(|()| ErasureStep::Done);
        };
        let first = self.position.filter(|(id, _)| *id == run.file.id).map_or(0, |(_, next)| next);
        let (mut survivors, mut bytes) = (Survivors::of_index(&runs, &truncations, at), 0);
        for (next, section) in run.sections.iter().enumerate().skip(first) {
            self.position = Some((run.file.id, next));
            if bytes > bytes_max {
                return Ok(ErasureStep::Continued);
            }
            if has_dead_entry(&mut survivors, section.bucket)? {
                let has_begun = merger.begin_rewrite(&lock_checkpoints(checkpoints), run.file.id)?;
                self.rewriting = has_begun.then_some(run.file);
                return Ok(if has_begun { ErasureStep::Continued } else { ErasureStep::Waiting });
            }
            bytes += section.index_bytes();
        }
        self.clean_through = run.file.last;
        Ok(ErasureStep::Continued)
    }
}

/// Makes the removal of replaced runs durable. Otherwise a power cut could bring their files back until the next start.
fn sync_removals(checkpoints: &Mutex<Checkpoints>) -> Result<(), DiskError> {
    let (io, dir) = {
        let checkpoints = lock_checkpoints(checkpoints);
        (checkpoints.io.clone(), runs_dir(&checkpoints.dir))
    };
    match io.sync_dir(&dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        synced => synced.map_err(DiskError::io("sync", &dir)),
    }
}

/// Fails if the rewrite of `run` was given up, or could not remove its file.
fn check_gone(checkpoints: &Checkpoints, run: &RunFile) -> Result<(), DiskError> {
    let path = run.path(&checkpoints.dir);
    if checkpoints.catalog.runs.iter().any(|other| other.id == run.id) || checkpoints.retired.contains(&path)
    {
        return Err(DiskError::io("replace", path)(io::Error::other("its merge has failed")));
    }
    Ok(())
}

/// Whether a rewrite would drop a key of `bucket`.
fn has_dead_entry(survivors: &mut Survivors, bucket: BucketId) -> Result<bool, DiskError> {
    let mut is_found = false;
    survivors
        .visit_bucket(bucket, |entry, fate| is_found |= fate == Fate::Dropped && entry.kind != Kind::Marks)?;
    Ok(is_found)
}
