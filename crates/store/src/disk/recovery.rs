//! Recovery opens the runs that the manifest names, and replays the log on top of them.
//!
//! Shards add their changes to a checkpoint at different moments. If one had applied the log up to LSN 100 and another up to 120,
//! the replay starts at 101 and skips the entries of the second up to 120. Applying those again would not be harmless: an old
//! write could bring back a key whose tombstone has been purged since.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::{Generation, PartitionId, Timestamp, Token, crash_point, mutant};
use quorate_wal::io::LockGuard;
use quorate_wal::{Io, Lsn, Options, Recovery, TailState, Wal};

use super::catalog::{Catalog, runs_dir};
use super::checkpoints::{Checkpoints, remove_unnamed_runs};
use super::identity::Identity;
use super::legacy::image::{self, parts_dir};
use super::legacy::migration::{self, migrate};
use super::log_ends::{LogEnds, Start};
use super::manifest::{self, Files, Manifest};
use super::runs::Runs;
use super::snapshot::refill::check_not_interrupted;
use super::starts::Starts;
use super::topology::{FirstTopology, ensure_topology};
use super::{ensure_dir, lock, names};
use crate::error::DiskError;
use crate::log::{self, LogEntry};
use crate::memory::{Store, StoreConfig};

/// How a data directory is opened.
#[derive(Clone, Debug)]
pub struct OpenOptions {
    /// The expected owner; written to a new directory.
    pub identity: Identity,
    /// Shards to spread the records over, 1 at least.
    pub shards: usize,
    /// Seed of the cluster's token hash.
    pub hash_seed: u64,
    /// The log's settings, made with [`Options::new`] of [`wal_dir`].
    pub wal: Options,
}

/// A data directory in use.
pub struct Opened {
    /// The recovered data, one store per shard.
    pub stores: Vec<Store>,
    /// The log; everything in it is applied, or will be when its partition is loaded.
    pub wal: Wal,
    /// Takes the next checkpoint; holds the manifest and the directory's lock: keep it.
    pub checkpoints: Checkpoints,
    /// The new generation, already durable.
    pub generation: Generation,
    /// No stamp at or above this was issued before: the clock's start.
    pub clock_start: Timestamp,
    /// The payload of the file `topology`, if [`open_lazily`] was asked for it.
    pub topology: Option<Vec<u8>>,
    /// Recovery statistics.
    pub report: RecoveryReport,
}

/// Statistics of one recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The checkpoint's number; 0 if there was none.
    pub checkpoint: u64,
    /// The number of records in that checkpoint.
    pub checkpoint_records: u64,
    /// Records of the log replayed on top.
    pub log_records: u64,
    /// The last record of the log.
    pub last_lsn: Lsn,
    /// How the log had ended.
    pub tail: TailState,
}

/// Where the log of the data directory `dir` is.
pub fn wal_dir(dir: &Path) -> PathBuf {
    dir.join("wal")
}

/// Opens or creates the data directory `dir`. The stores load their partitions through [`Store::take_fetches`], and their
/// checkpoints are [incremental](Checkpoints::add).
///
/// Reads the directories of the runs, and the log after the replay point. A full image is first turned into runs, and the
/// manifest gets the newest version. With `topology`, it reads that file too, and creates it if it is missing.
pub fn open_lazily(
    io: Arc<dyn Io>,
    dir: &Path,
    options: OpenOptions,
    topology: Option<FirstTopology>,
    wall_ms: u64,
) -> Result<Opened, DiskError> {
    assert_eq!(options.wal.dir(), wal_dir(dir), "the log lies in the data directory");
    ensure_dir(&*io, dir)?;
    let lock: Arc<dyn LockGuard> = lock(&*io, dir)?.into();
    let stored = check_directory(&*io, dir, &options.identity, topology.as_ref())?;
    let migrating = matches!(stored, Some((_, Files::Image(_)))).then(|| Arc::clone(&io));
    crash_point!("start.surveyed");
    let found = Found { lock: Arc::clone(&lock), stored };
    recover(io, dir, found, options, topology, wall_ms).inspect_err(|_| {
        let _ = migrating.map(|io| migration::remove_runs(&*io, dir));
    })
}

/// A directory that is locked, and has the right identity.
struct Found {
    lock: Arc<dyn LockGuard>,
    /// `None` at its first start.
    stored: Option<(Manifest, Files)>,
}

fn recover(
    io: Arc<dyn Io>,
    dir: &Path,
    Found { lock, stored }: Found,
    OpenOptions { shards, hash_seed, wal, .. }: OpenOptions,
    topology: Option<FirstTopology>,
    wall_ms: u64,
) -> Result<Opened, DiskError> {
    ensure_dir(&*io, &wal_dir(dir))?;
    let (old, mut catalog) = ensure_catalog(&io, dir, stored, hash_seed)?;
    let mut replay = Replay::new(&*io, dir, (old.as_ref(), &catalog), hash_seed, shards)?;
    crash_point!("start.checkpoint_loaded");
    let replay_point = old.as_ref().map_or(Lsn::ZERO, |manifest| manifest.replay_point);
    // Checked before the log is opened, because opening starts a new segment and seals the old end.
    let wal = wal.at_least(replay_point).spent_through(replay_point);
    let (wal, recovery) = Wal::open(&wal, Arc::clone(&io)).map_err(behind)?;
    let mut skipped = Vec::from_iter(recovery.skipped_damage().cloned().map(DiskError::Wal));
    crash_point!("start.log_opened");
    check_log(dir, old.as_ref(), &recovery)?;
    // The log may have lost entries that the runs have. New ones will get their LSNs.
    for applied in &mut catalog.applied {
        *applied = recovery.last_lsn().min(*applied);
    }
    replay.log(&*io, dir, &recovery, replay_point.next(), &catalog)?;
    crash_point!("start.log_replayed");
    let topology = topology.map(|first| ensure_topology(&*io, dir, &first.beside_data)).transpose()?;
    let manifest = replay.manifest(old.as_ref(), &recovery, wall_ms);
    let log_ends = old.as_ref().map(|old| {
        let start = Start {
            previous: old.generation,
            generation: manifest.generation,
            log_end: recovery.last_lsn().get(),
        };
        LogEnds::record(&*io, dir, start, &mut skipped)
    });
    let log_ends = log_ends.transpose()?.unwrap_or_default();
    let starts =
        old.map(|old| Starts::begin(&*io, dir, &old, manifest.generation, &mut skipped)).transpose()?;
    let starts = Arc::new(starts.unwrap_or_default());
    // The replay may have embedded votes, but only in memory. No file of the directory has them before this is durable.
    manifest.publish(&*io, dir, &catalog)?;
    crash_point!("start.published");
    let Replay { mut stores, runs, log_records, .. } = replay;
    let Manifest { checkpoint, generation, clock_ceiling: clock_start, .. } = manifest;
    let (last_lsn, tail) = (recovery.last_lsn(), recovery.tail());
    let report =
        RecoveryReport { checkpoint, checkpoint_records: catalog.records(), log_records, last_lsn, tail };
    for store in &mut stores {
        while store.sweep(usize::MAX) {}
        store.starts = Arc::clone(&starts);
    }
    let mut checkpoints = Checkpoints::new(io, dir, (manifest, catalog, runs), lock);
    (checkpoints.skipped_damage, checkpoints.log_ends) = (skipped, log_ends);
    image::remove_parts(&*checkpoints.io, dir)?;
    checkpoints.unlinked = remove_unnamed_runs(&*checkpoints.io, dir, &checkpoints.catalog.runs)?;
    Ok(Opened { stores, wal, checkpoints, generation, clock_start, topology, report })
}

/// The manifest, if there is one, and the runs of the directory. A full image is turned into runs.
fn ensure_catalog(
    io: &Arc<dyn Io>,
    dir: &Path,
    stored: Option<(Manifest, Files)>,
    hash_seed: u64,
) -> Result<(Option<Manifest>, Catalog), DiskError> {
    match stored {
        Some((manifest, Files::Runs(catalog))) => Ok((Some(manifest), catalog)),
        Some((mut manifest, Files::Image(parts))) => {
            ensure_dir(&**io, &runs_dir(dir))?;
            let catalog = migrate(io, dir, &mut manifest, &parts, hash_seed)?;
            Ok((Some(manifest), catalog))
        }
        None => {
            ensure_dir(&**io, &runs_dir(dir))?;
            Ok((None, Catalog { hash_seed, ..Catalog::default() }))
        }
    }
}

/// Checks the directory's identity (or writes it, if new), and reads the manifest.
fn check_directory(
    io: &dyn Io,
    dir: &Path,
    identity: &Identity,
    topology: Option<&FirstTopology>,
) -> Result<Option<(Manifest, Files)>, DiskError> {
    let found = Identity::read(io, dir)?;
    if let Some(found) = &found {
        identity.check(dir, found)?;
    }
    check_not_interrupted(io, dir)?;
    let manifest = manifest::read(io, dir)?;
    let segment = first_with(io, &wal_dir(dir), ".seg")?;
    let part = first_with(io, &parts_dir(dir), ".part")?.or(first_with(io, &runs_dir(dir), ".run")?);
    if found.is_none() {
        let manifest = manifest.as_ref().map(|_| Manifest::path(dir));
        if let Some(proof) = manifest.or(segment).or(part) {
            return Err(DiskError::Lost { path: Identity::path(dir), proof });
        }
        if let Some(first) = topology {
            ensure_topology(io, dir, &first.in_empty)?;
        }
        identity.publish(io, dir)?;
        return Ok(None);
    }
    match (&manifest, segment, part) {
        (Some(_), None, _) => Err(DiskError::Lost { path: wal_dir(dir), proof: Manifest::path(dir) }),
        (None, _, Some(proof)) => Err(DiskError::Lost { path: Manifest::path(dir), proof }),
        _ => Ok(manifest),
    }
}

fn first_with(io: &dyn Io, dir: &Path, suffix: &str) -> Result<Option<PathBuf>, DiskError> {
    Ok(names(io, dir)?.iter().find(|name| name.ends_with(suffix)).map(|name| dir.join(name)))
}

/// Refuses a log that is not the manifest's; without a manifest, one that ever had a record.
fn check_log(dir: &Path, manifest: Option<&Manifest>, recovery: &Recovery) -> Result<(), DiskError> {
    let (found, last) = (recovery.log_id(), recovery.last_lsn());
    let dir_of_log = || wal_dir(dir);
    match manifest {
        None if last > Lsn::ZERO => Err(DiskError::Lost { path: Manifest::path(dir), proof: dir_of_log() }),
        Some(manifest) if manifest.log_id != found => {
            Err(DiskError::OtherLog { dir: dir_of_log(), expected: manifest.log_id, found })
        }
        _ => Ok(()),
    }
}

fn behind(error: quorate_wal::Error) -> DiskError {
    match error {
        quorate_wal::Error::Behind { dir, last, at_least } => {
            DiskError::LogBehind { dir, last, replay_point: at_least }
        }
        other => other.into(),
    }
}

/// The stores during recovery.
struct Replay {
    stores: Vec<Store>,
    runs: Runs,
    hash_seed: u64,
    ceiling: Timestamp,
    log_records: u64,
}

impl Replay {
    /// The stores as of the checkpoint.
    fn new(
        io: &dyn Io,
        dir: &Path,
        (manifest, catalog): (Option<&Manifest>, &Catalog),
        hash_seed: u64,
        shards: usize,
    ) -> Result<Replay, DiskError> {
        if catalog.hash_seed != hash_seed {
            return Err(DiskError::OtherSeed {
                dir: dir.into(),
                found: catalog.hash_seed,
                expected: hash_seed,
            });
        }
        let ceiling = manifest.map_or(Timestamp(0), |it| it.clock_ceiling);
        let runs = manifest.map(|manifest| Runs::open(io, dir, catalog, manifest)).transpose()?;
        let runs = runs.unwrap_or(Runs { hash_seed, ..Runs::default() });
        let configs = (0..shards).map(|shard| StoreConfig { hash_seed, shard, shards });
        let stores = configs.map(|config| Store::over(config, runs.clone(), &catalog.keyspaces)).collect();
        Ok(Replay { stores, runs, hash_seed, ceiling, log_records: 0 })
    }

    fn log(
        &mut self,
        io: &dyn Io,
        dir: &Path,
        recovery: &Recovery,
        from: Lsn,
        catalog: &Catalog,
    ) -> Result<(), DiskError> {
        let dir = wal_dir(dir);
        let apply = |record: quorate_wal::Record<'_>| {
            let entry =
                log::decode(record.kind, record.payload).map_err(DiskError::entry(&dir, record.lsn))?;
            self.log_records += 1;
            mutant!(TombstonesNotReplayed if is_tombstone(&entry) => return Ok(()));
            let is_in_runs = |partition| record.lsn <= catalog.applied_of(partition);
            self.entry(entry, (record.kind, record.payload), is_in_runs);
            Ok(())
        };
        // Without a thread to read ahead, the log is read by this one.
        match io.is_concurrent().then(|| recovery.replay_ahead(from)) {
            Some(Ok(records)) => records.for_each(apply),
            Some(Err(_)) | None => recovery.replay(from)?.for_each(apply),
        }
    }

    /// `encoded`: its kind and payload, which a partition that is not loaded keeps.
    fn entry(&mut self, entry: LogEntry<'_>, encoded: (u8, &[u8]), is_in_runs: impl Fn(PartitionId) -> bool) {
        let partition = match entry {
            LogEntry::Mutation { key, .. } | LogEntry::Vote { key, .. } => {
                Token::of(key, self.hash_seed).partition()
            }
            LogEntry::Seal(mark) | LogEntry::Purge(mark) => mark.partition,
            LogEntry::Drop(bucket) => bucket.partition,
            LogEntry::ClockCeiling(ceiling) => return self.ceiling = self.ceiling.max(ceiling),
            // Whichever shard logged it: a mark holds for the whole keyspace.
            LogEntry::Truncation { keyspace, mark } => {
                for store in &mut self.stores {
                    let _ = store.truncate(keyspace, mark);
                }
                return;
            }
        };
        if !is_in_runs(partition) {
            let shard = partition.shard(self.stores.len());
            self.stores[shard].replay(partition, entry, encoded);
        }
    }

    /// The manifest of this start: as `old`, with the newest version, the next generation and all ceilings.
    fn manifest(&self, old: Option<&Manifest>, recovery: &Recovery, wall_ms: u64) -> Manifest {
        Manifest {
            version: manifest::VERSION,
            log_id: recovery.log_id(),
            replay_point: old.map_or(Lsn::ZERO, |old| old.replay_point),
            clock_ceiling: self.ceiling,
            generation: Generation::next(old.map(|old| old.generation), wall_ms),
            checkpoint: old.map_or(0, |old| old.checkpoint),
        }
    }
}

fn is_tombstone(entry: &LogEntry<'_>) -> bool {
    matches!(entry, LogEntry::Mutation { record, .. } if record.value.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_results_of_open_are_send() {
        fn send<T: Send>() {}
        send::<Opened>();
        send::<crate::hints::HintLogs>();
    }
}
