//! Recovery: loads the checkpoint, then replays the log.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::{Generation, PartitionId, Timestamp, Token, crash_point, mutant};
use quorate_wal::{Io, Lsn, Options, Recovery, TailState, Wal};

use super::checkpoints::{Checkpoints, parts_dir};
use super::identity::Identity;
use super::manifest::Manifest;
use super::part::{self, PartId};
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
    /// The log; everything in it is applied.
    pub wal: Wal,
    /// Takes the next checkpoint; holds the manifest and the directory's lock: keep it.
    pub checkpoints: Checkpoints,
    /// The new generation, already durable.
    pub generation: Generation,
    /// No stamp at or above this was issued before: the clock's start.
    pub clock_start: Timestamp,
    /// The payload of the file `topology`, after [`open_with_topology`].
    pub topology: Option<Vec<u8>>,
    /// Recovery statistics.
    pub report: RecoveryReport,
}

/// Statistics of one recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The checkpoint's number; 0 if there was none.
    pub checkpoint: u64,
    /// Records read from it.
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

/// Opens or creates the data directory `dir`, and recovers all durable data.
///
/// Reads the checkpoint and the log after it: O(records). On a [`DiskError`], nothing is overwritten. `wall_ms` only seeds
/// the generation.
pub fn open(io: Arc<dyn Io>, dir: &Path, options: OpenOptions, wall_ms: u64) -> Result<Opened, DiskError> {
    open_files(io, dir, options, None, wall_ms)
}

/// As [`open`], and reads the file `topology`, which is created from `first` if missing.
pub fn open_with_topology(
    io: Arc<dyn Io>,
    dir: &Path,
    options: OpenOptions,
    first: FirstTopology,
    wall_ms: u64,
) -> Result<Opened, DiskError> {
    open_files(io, dir, options, Some(first), wall_ms)
}

fn open_files(
    io: Arc<dyn Io>,
    dir: &Path,
    options: OpenOptions,
    topology: Option<FirstTopology>,
    wall_ms: u64,
) -> Result<Opened, DiskError> {
    let OpenOptions { identity, shards, hash_seed, wal } = options;
    assert_eq!(wal.dir(), wal_dir(dir), "the log lies in the data directory");
    ensure_dir(&*io, dir)?;
    let lock = lock(&*io, dir)?;
    let old = check_directory(&*io, dir, &identity, topology.as_ref())?;
    crash_point!("start.surveyed");
    ensure_dir(&*io, &parts_dir(dir))?;
    ensure_dir(&*io, &wal_dir(dir))?;
    let mut replay = Replay::new(hash_seed, shards);
    if let Some(manifest) = &old {
        replay.checkpoint(&*io, dir, manifest)?;
    }
    crash_point!("start.checkpoint_loaded");
    let replay_point = old.as_ref().map_or(Lsn::ZERO, |manifest| manifest.replay_point);
    // Checked before the log is opened, because opening starts a new segment and seals the old end.
    let (wal, recovery) = Wal::open(&wal.at_least(replay_point), Arc::clone(&io)).map_err(behind)?;
    crash_point!("start.log_opened");
    check_log(dir, old.as_ref(), &recovery)?;
    replay.log(&*io, dir, &recovery, replay_point.next())?;
    crash_point!("start.log_replayed");
    let topology = topology.map(|first| ensure_topology(&*io, dir, &first.beside_data)).transpose()?;
    let manifest = replay.manifest(old, &recovery, wall_ms);
    manifest.publish(&*io, dir)?;
    crash_point!("start.published");
    let Replay { mut stores, checkpoint_records, log_records, .. } = replay;
    let Manifest { checkpoint, generation, clock_ceiling: clock_start, .. } = manifest;
    let (last_lsn, tail) = (recovery.last_lsn(), recovery.tail());
    let report = RecoveryReport { checkpoint, checkpoint_records, log_records, last_lsn, tail };
    for store in &mut stores {
        while store.sweep(usize::MAX) {}
    }
    let checkpoints = Checkpoints::new(io, dir, manifest, lock);
    checkpoints.sweep()?;
    Ok(Opened { stores, wal, checkpoints, generation, clock_start, topology, report })
}

/// Checks the directory's identity (or writes it, if new), and reads the manifest.
fn check_directory(
    io: &dyn Io,
    dir: &Path,
    identity: &Identity,
    topology: Option<&FirstTopology>,
) -> Result<Option<Manifest>, DiskError> {
    let found = Identity::read(io, dir)?;
    if let Some(found) = &found {
        identity.check(dir, found)?;
    }
    let manifest = Manifest::read(io, dir)?;
    let segment = first_with(io, &wal_dir(dir), ".seg")?;
    let part = first_with(io, &parts_dir(dir), ".part")?;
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
    hash_seed: u64,
    ceiling: Timestamp,
    checkpoint_records: u64,
    log_records: u64,
}

impl Replay {
    fn new(hash_seed: u64, shards: usize) -> Replay {
        let stores = (0..shards).map(|shard| Store::new(StoreConfig { hash_seed, shard, shards })).collect();
        Replay { stores, hash_seed, ceiling: Timestamp(0), checkpoint_records: 0, log_records: 0 }
    }

    fn checkpoint(&mut self, io: &dyn Io, dir: &Path, manifest: &Manifest) -> Result<(), DiskError> {
        self.ceiling = manifest.clock_ceiling;
        for (shard, &expected) in (0..).zip(&manifest.parts) {
            let id = PartId { checkpoint: manifest.checkpoint, shard };
            let apply = &mut |entry: LogEntry<'_>| {
                mutant!(TombstonesNotInCheckpoint if is_tombstone(&entry) => return);
                self.entry(entry);
            };
            part::load(io, &parts_dir(dir), id, expected, apply)?;
            self.checkpoint_records += expected.records;
        }
        Ok(())
    }

    fn log(&mut self, io: &dyn Io, dir: &Path, recovery: &Recovery, from: Lsn) -> Result<(), DiskError> {
        let dir = wal_dir(dir);
        let apply = |record: quorate_wal::Record<'_>| {
            let entry =
                log::decode(record.kind, record.payload).map_err(DiskError::entry(&dir, record.lsn))?;
            self.log_records += 1;
            mutant!(TombstonesNotReplayed if is_tombstone(&entry) => return Ok(()));
            self.entry(entry);
            Ok(())
        };
        // Without a thread to read ahead, the log is read by this one.
        match io.is_concurrent().then(|| recovery.replay_ahead(from)) {
            Some(Ok(records)) => records.for_each(apply),
            Some(Err(_)) | None => recovery.replay(from)?.for_each(apply),
        }
    }

    fn entry(&mut self, entry: LogEntry<'_>) {
        match entry {
            LogEntry::Mutation { keyspace, key, record } => {
                let token = Token::of(key, self.hash_seed);
                // Memory answers at once; a cold tier would queue the merge.
                let _ = self.store_of(token.partition()).apply_view(keyspace, token, key, record);
            }
            LogEntry::Vote { keyspace, key, vote, record } => {
                mutant!(PromiseNotReplayed if record.is_none() => return);
                self.entry(LogEntry::Mutation { keyspace: keyspace.for_votes(), key, record: vote });
                if let Some(record) = record {
                    self.entry(LogEntry::Mutation { keyspace, key, record });
                }
            }
            LogEntry::ClockCeiling(ceiling) => self.ceiling = self.ceiling.max(ceiling),
            LogEntry::Seal(mark) => {
                self.store_of(mark.partition).seal(mark.keyspace, mark.partition, mark.through);
            }
            LogEntry::Purge(mark) => {
                self.store_of(mark.partition).purge(mark.keyspace, mark.partition, mark.through);
            }
            LogEntry::Drop(bucket) => {
                self.store_of(bucket.partition).drop_bucket(bucket);
            }
            // Whichever shard logged it: a mark holds for the whole keyspace.
            LogEntry::Truncation { keyspace, mark } => {
                for store in &mut self.stores {
                    let _ = store.truncate(keyspace, mark);
                }
            }
        }
    }

    fn store_of(&mut self, partition: PartitionId) -> &mut Store {
        let shard = partition.shard(self.stores.len());
        &mut self.stores[shard]
    }

    /// The manifest of this start: as `old`, with the next generation and all ceilings.
    fn manifest(&self, old: Option<Manifest>, recovery: &Recovery, wall_ms: u64) -> Manifest {
        let generation = Generation::next(old.as_ref().map(|manifest| manifest.generation), wall_ms);
        let fresh = Manifest {
            log_id: recovery.log_id(),
            replay_point: Lsn::ZERO,
            clock_ceiling: Timestamp(0),
            generation,
            checkpoint: 0,
            parts: Vec::new(),
        };
        Manifest { generation, clock_ceiling: self.ceiling, ..old.unwrap_or(fresh) }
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
        send::<super::super::PartWriter>();
        send::<crate::hints::HintLogs>();
        send::<crate::Walk>();
    }
}
