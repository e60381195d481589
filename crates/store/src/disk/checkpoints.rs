//! Checkpoints: what has changed becomes a run, which allows the log to be truncated.
//!
//! The order that makes every crash safe:
//! 1. each shard hands over its changes, with the LSN up to which it has applied everything;
//! 2. the run is written and synced, then its directory; the log is synced up to the replay point, the least of those LSNs;
//! 3. the manifest is replaced: the run counts now;
//! 4. the log is truncated up to the replay point, and files that the manifest no longer names are removed.
//!
//! A crash before 3 leaves the old runs and a log that reaches back to them, one after it the new runs and at worst a log longer
//! than needed. A [merge](super::Merger) publishes its run in the same way.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_types::{KeyspaceId, PartitionId, Timestamp, TruncationMark, crash_point, mutant};
use quorate_wal::io::{LockGuard, OpenMode};
use quorate_wal::{Io, IoFile, Lsn, Wal};

use super::catalog::{Catalog, KeyspaceSummary, RunFile, runs_dir};
use super::log_ends::LogEnds;
use super::manifest::Manifest;
use super::merge::lock_checkpoints;
use super::run::{Run, RunOptions, RunWriter};
use super::runs::Runs;
use crate::changes::Changes;
use crate::error::DiskError;

/// The checkpoints of one data directory, and its lock.
pub struct Checkpoints {
    pub(super) io: Arc<dyn Io>,
    pub(super) dir: PathBuf,
    pub(super) manifest: Manifest,
    pub(super) catalog: Catalog,
    pub(super) runs: Runs,
    pub(super) options: RunOptions,
    /// The truncations that every shard has applied. A shard that has not applied a newer one may still read the values it hides.
    pub(super) truncations: Truncations,
    /// The changes that the shards have added to the next checkpoint, in the order of the shards.
    taken: Vec<Taken>,
    /// Runs that are removed when the next manifest is durable.
    pub(super) retired: Vec<PathBuf>,
    /// Removed runs that are still open. Closing one frees its space, which may take seconds: the merges do that.
    pub(super) unlinked: Vec<Arc<dyn IoFile>>,
    bytes_written: u64,
    pub(super) skipped_damage: Vec<DiskError>,
    pub(super) log_ends: LogEnds,
    _lock: Arc<dyn LockGuard>,
}

/// Up to where merges may drop the records of a keyspace.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Droppable {
    /// Its truncation.
    pub mark: Option<TruncationMark>,
    /// The part of it that also holds for records with an embedded vote.
    pub with_votes: Option<TruncationMark>,
}

/// The marks of each keyspace.
pub(super) type Truncations = BTreeMap<KeyspaceId, Droppable>;

/// The oldest marks of each keyspace among the shards.
fn oldest_marks(taken: &[Taken]) -> Truncations {
    let mut marks = Truncations::new();
    for Taken { changes, .. } in taken {
        for &KeyspaceSummary { id, mark, .. } in &changes.keyspaces {
            let with_votes = changes.hidden_votes.get(&id).copied().unwrap_or(mark);
            let oldest = marks.entry(id).or_insert(Droppable { mark, with_votes });
            *oldest =
                Droppable { mark: mark.min(oldest.mark), with_votes: with_votes.min(oldest.with_votes) };
        }
    }
    marks
}

/// The marks at a start. The manifest does not say whether the votes of truncated records have become separate.
fn marks_at_start(catalog: &Catalog) -> Truncations {
    catalog
        .keyspaces
        .iter()
        .map(|summary| (summary.id, Droppable { mark: summary.mark, with_votes: None }))
        .collect()
}

struct Taken {
    changes: Changes,
    applied: Lsn,
    ceiling: Timestamp,
}

/// The changes of all shards, while they are written.
struct PendingRun {
    io: Arc<dyn Io>,
    dir: PathBuf,
    options: RunOptions,
    checkpoint: u64,
    taken: Vec<Taken>,
}

impl PendingRun {
    fn write(&mut self) -> Result<Option<Run>, DiskError> {
        let mut changes: Vec<_> = self.taken.iter_mut().map(|taken| &mut taken.changes).collect();
        write_changes(&self.io, &self.dir, &mut changes, self.checkpoint, &self.options)
    }
}

impl Checkpoints {
    pub(super) fn new(
        io: Arc<dyn Io>,
        dir: &Path,
        (manifest, catalog, runs): (Manifest, Catalog, Runs),
        lock: Arc<dyn LockGuard>,
    ) -> Checkpoints {
        Checkpoints {
            io,
            dir: dir.into(),
            truncations: marks_at_start(&catalog),
            manifest,
            catalog,
            runs,
            options: RunOptions::default(),
            taken: Vec::new(),
            retired: Vec::new(),
            unlinked: Vec::new(),
            bytes_written: 0,
            skipped_damage: Vec::new(),
            log_ends: LogEnds::default(),
            _lock: lock,
        }
    }

    /// The damage that the start has passed over, because it needed none of those bytes.
    pub fn skipped_damage(&self) -> &[DiskError] {
        &self.skipped_damage
    }

    /// Where the log has ended at this start and at earlier ones.
    pub fn log_ends(&self) -> &LogEnds {
        &self.log_ends
    }

    /// The current manifest.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The runs and keyspaces that the current manifest names.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The open runs. Pass them to [`Store::set_runs`](crate::Store::set_runs) after each checkpoint and merge.
    pub fn runs(&self) -> &Runs {
        &self.runs
    }

    /// The bytes of all runs that were published since the start.
    pub fn bytes_written(&self) -> u64 {
        self.bytes_written
    }

    /// Sets how further runs are written.
    pub fn set_options(&mut self, options: RunOptions) {
        self.options = options;
    }

    /// How many shards have added their changes to the next checkpoint.
    pub fn added(&self) -> usize {
        self.taken.len()
    }

    /// Adds the changes of the next shard. When they were taken, the shard had applied all its records up to `applied`, and had
    /// logged no clock ceiling above `ceiling`.
    pub fn add(&mut self, changes: Changes, applied: Lsn, ceiling: Timestamp) {
        assert_eq!(changes.checkpoint, self.manifest.checkpoint + 1, "the changes of another checkpoint");
        self.taken.push(Taken { changes, applied, ceiling });
    }

    /// The next [`Catalog::applied`]: one for each shard, or for each partition while some are not loaded.
    fn applied(&self) -> Vec<Lsn> {
        let mut is_loading = self.taken.iter().any(|taken| !taken.changes.unloaded.is_empty());
        mutant!(LogCutWhileLoading => is_loading = false);
        if !is_loading {
            return self.taken.iter().map(|taken| taken.applied).collect();
        }
        let of = |partition: PartitionId| {
            let Taken { changes, applied, .. } = &self.taken[partition.shard(self.taken.len())];
            let is_loaded = changes.unloaded.binary_search(&partition).is_err();
            if is_loaded { *applied } else { self.catalog.applied_of(partition) }
        };
        PartitionId::all().map(of).collect()
    }

    /// Writes and publishes the changes that all shards have added, then truncates `wal`. Returns them, as spare memory.
    ///
    /// After an error, the old checkpoint or the new one is current, the log reaches back to both, and the changes are kept:
    /// call it again.
    pub fn write(&mut self, wal: &Wal) -> Result<Vec<Changes>, DiskError> {
        let mut pending = self.begin_run();
        let run = pending.write();
        self.end_run(pending, run, wal)
    }

    /// [`Checkpoints::write`] that locks `shared` only before and after it writes the run, so that merges go on meanwhile.
    pub fn write_shared(shared: &Mutex<Checkpoints>, wal: &Wal) -> Result<Vec<Changes>, DiskError> {
        let mut pending = lock_checkpoints(shared).begin_run();
        let run = pending.write();
        lock_checkpoints(shared).end_run(pending, run, wal)
    }

    fn begin_run(&mut self) -> PendingRun {
        crash_point!("checkpoint.begun");
        PendingRun {
            io: Arc::clone(&self.io),
            dir: self.dir.clone(),
            options: self.options.clone(),
            checkpoint: self.manifest.checkpoint + 1,
            taken: std::mem::take(&mut self.taken),
        }
    }

    fn end_run(
        &mut self,
        PendingRun { checkpoint, taken, .. }: PendingRun,
        run: Result<Option<Run>, DiskError>,
        wal: &Wal,
    ) -> Result<Vec<Changes>, DiskError> {
        self.taken = taken;
        let run = run?;
        let applied = self.applied();
        let least = *applied.iter().min().expect("all shards have added changes");
        let ceilings = self.taken.iter().map(|taken| taken.ceiling);
        let mut manifest = Manifest {
            replay_point: least.max(self.manifest.replay_point),
            clock_ceiling: ceilings.fold(self.manifest.clock_ceiling, Timestamp::max),
            checkpoint,
            ..self.manifest.clone()
        };
        mutant!(LogCutTooEarly => manifest.replay_point = wal.durable_lsn());
        // The run has what each shard has applied. Without the earlier records of the others, that could be a part of a transaction.
        // No shard has applied a record that is not committed, and such a record may be waiting for the room that this checkpoint frees.
        let highest = applied.iter().copied().fold(least, Lsn::max).min(wal.committed_lsn());
        let mut synced = highest.max(manifest.replay_point);
        mutant!(alone::CheckpointSyncsLowest => synced = manifest.replay_point);
        if let Err(error) = wal.sync_to(synced) {
            self.discard(run);
            return Err(error.into());
        }
        crash_point!("checkpoint.log_synced");
        let mut catalog = Catalog { keyspaces: Vec::new(), applied, ..self.catalog.clone() };
        self.taken.iter().for_each(|taken| catalog.add(&taken.changes.keyspaces));
        let end = self.runs.all.len();
        self.publish_runs(manifest, catalog, end..end, run)?;
        self.truncations = oldest_marks(&self.taken);
        crash_point!("checkpoint.published");
        wal.checkpoint(self.manifest.replay_point);
        crash_point!("checkpoint.log_cut");
        self.remove_retired();
        Ok(self.taken.drain(..).map(|taken| taken.changes).collect())
    }

    /// Replaces the manifest by one that has `run` instead of the runs at `replaced`.
    pub(super) fn publish_runs(
        &mut self,
        manifest: Manifest,
        mut catalog: Catalog,
        replaced: Range<usize>,
        run: Option<Run>,
    ) -> Result<(), DiskError> {
        let file = run.as_ref().map(|run| RunFile { verified_ms: self.io.unix_ms(), ..run.file });
        catalog.runs.splice(replaced.clone(), file);
        if let Err(error) = catalog.publish(&*self.io, &self.dir, &manifest) {
            self.discard(run);
            return Err(error);
        }
        let mut all = self.runs.all.to_vec();
        for old in all.splice(replaced, run.map(Arc::new)) {
            self.retired.push(old.path.clone());
            self.unlinked.push(Arc::clone(&old.handle));
        }
        self.runs = Runs::of(all.into(), &catalog, &manifest);
        self.bytes_written += file.map_or(0, |file| file.bytes);
        (self.manifest, self.catalog) = (manifest, catalog);
        Ok(())
    }

    /// Removes a run whose manifest has failed, so that a retry has its space; later, if that manifest is in place all the same.
    fn discard(&mut self, run: Option<Run>) {
        let Some(run) = run else { return };
        let is_unnamed = |(_, catalog): (_, Catalog)| catalog.runs.iter().all(|file| file.id != run.file.id);
        let is_unnamed = Catalog::read(&*self.io, &self.dir).is_ok_and(|found| found.is_some_and(is_unnamed));
        if !is_unnamed || self.io.remove(&run.path).is_err() {
            self.retired.push(run.path);
        }
    }

    /// Removes the files of replaced runs. This is safe only after a manifest without them was published.
    pub(super) fn remove_retired(&mut self) {
        let is_left = |error: std::io::Error| error.kind() != std::io::ErrorKind::NotFound;
        self.retired.retain(|path| self.io.remove(path).is_err_and(is_left));
        crash_point!("checkpoint.swept");
    }

    /// The removed runs that nobody else has open.
    pub(super) fn take_unused(&mut self) -> Vec<Arc<dyn IoFile>> {
        self.unlinked.extract_if(.., |handle| Arc::strong_count(handle) == 1).collect()
    }
}

/// Removes all runs but those that the manifest, which is durable, has `named`. No run may be being written.
///
/// Their space is freed when the result is dropped.
pub(super) fn remove_unnamed_runs(
    io: &dyn Io,
    dir: &Path,
    named: &[RunFile],
) -> Result<Vec<Arc<dyn IoFile>>, DiskError> {
    let (dir, named) = (runs_dir(dir), named.iter().map(RunFile::name).collect::<Vec<_>>());
    let mut unlinked = Vec::new();
    for name in super::names(io, &dir)? {
        let path = dir.join(&name);
        if path.extension().is_some_and(|it| it == "run") && !named.contains(&name) {
            unlinked.extend(io.open(&path, OpenMode::Read));
            io.remove(&path).map_err(DiskError::io("remove", &path))?;
        }
    }
    Ok(unlinked)
}

/// Writes the changes of all shards, in the order of the shards, as the run of `checkpoint`; none if nothing has changed.
pub(super) fn write_changes(
    io: &Arc<dyn Io>,
    dir: &Path,
    changes: &mut [&mut Changes],
    checkpoint: u64,
    options: &RunOptions,
) -> Result<Option<Run>, DiskError> {
    let mut buckets: Vec<_> = changes.iter_mut().flat_map(|changes| changes.sort()).collect();
    if buckets.is_empty() {
        return Ok(None);
    }
    buckets.sort();
    let mut writer = RunWriter::create(io, dir, checkpoint..=checkpoint, options)?;
    let mut entries = Vec::new();
    for bucket in buckets {
        let is_floor = changes[bucket.partition.shard(changes.len())].entries(bucket, &mut entries);
        writer.add(bucket, is_floor, &entries)?;
    }
    writer.finish()
}
