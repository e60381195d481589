//! What a manifest of version 2 has beyond version 1: the runs, and what a start must know of each keyspace before it has read them.

use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use quorate_types::{KeyspaceId, PartitionId, Timestamp, TruncationMark};
use quorate_wal::{Io, Lsn};

use super::manifest::{self, Files, Manifest};
use crate::counts::Totals;
use crate::error::DiskError;

/// The runs of a data directory or snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    /// The seed of the tokens by which the runs are sorted.
    pub hash_seed: u64,
    /// The summary of each keyspace, sorted by id.
    pub keyspaces: Vec<KeyspaceSummary>,
    /// The runs, from the oldest to the newest.
    pub runs: Vec<RunFile>,
    /// Up to where the runs have the log's entries of partition p, at p modulo the length; empty if that is not known.
    ///
    /// It may be beyond the replay point. Replay skips these entries: a late write would undo a deletion that was purged since.
    pub applied: Vec<Lsn>,
}

/// A keyspace as of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyspaceSummary {
    /// Its id.
    pub id: KeyspaceId,
    /// Its last truncation, which hides older entries of all runs.
    pub mark: Option<TruncationMark>,
    /// The newest stamp that was ever merged into it.
    pub newest: Timestamp,
    /// The latest seal of any partition.
    pub sealed: Timestamp,
    /// The counts of the keyspace's records.
    pub totals: Totals,
}

/// The file of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunFile {
    /// Random. It is in the name and in every checksum.
    pub id: u64,
    /// The first checkpoint that it covers.
    pub first: u64,
    /// The last one.
    pub last: u64,
    /// Its length.
    pub bytes: u64,
    /// Where its directory begins.
    pub directory_at: u64,
    /// The number of records, removals and marks in the run.
    pub entries: u64,
    /// When it was written or last scrubbed, wall milliseconds.
    pub verified_ms: u64,
}

/// Where the runs of the data directory or snapshot `dir` are.
pub fn runs_dir(dir: &Path) -> PathBuf {
    dir.join("runs")
}

impl RunFile {
    /// Its name, which no other run has.
    pub fn name(&self) -> String {
        format!("{:010}-{:016x}.run", self.last, self.id)
    }

    /// Its path in the data directory or snapshot `dir`.
    pub fn path(&self, dir: &Path) -> PathBuf {
        runs_dir(dir).join(self.name())
    }
}

impl Catalog {
    /// The manifest of `dir`; `None` if it has none, or one of version 1.
    pub fn read(io: &dyn Io, dir: &Path) -> Result<Option<(Manifest, Catalog)>, DiskError> {
        Ok(match manifest::read(io, dir)? {
            Some((manifest, Files::Runs(catalog))) => Some((manifest, catalog)),
            Some((_, Files::Image(_))) | None => None,
        })
    }

    /// Replaces the manifest of `dir`, atomically and durably. The runs must be durable.
    pub fn publish(&self, io: &dyn Io, dir: &Path, manifest: &Manifest) -> Result<(), DiskError> {
        manifest.publish(io, dir, self)
    }

    /// The bytes of all runs.
    pub fn bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.bytes).sum()
    }

    /// The records of all keyspaces.
    pub fn records(&self) -> u64 {
        self.keyspaces.iter().map(|keyspace| keyspace.totals.keys + keyspace.totals.tombstones).sum()
    }

    /// The LSN up to which the runs contain the log entries of `partition`.
    pub(super) fn applied_of(&self, partition: PartitionId) -> Lsn {
        self.applied.get(partition.shard(self.applied.len().max(1))).copied().unwrap_or(Lsn::ZERO)
    }

    pub(crate) fn truncation(&self, keyspace: KeyspaceId) -> Option<TruncationMark> {
        self.keyspaces.iter().find(|summary| summary.id == keyspace)?.mark
    }

    /// Adds the summaries of one more shard.
    pub(crate) fn add(&mut self, summaries: &[KeyspaceSummary]) {
        for &new in summaries {
            match self.keyspaces.binary_search_by_key(&new.id, |summary| summary.id) {
                Err(at) => self.keyspaces.insert(at, new),
                Ok(at) => {
                    let KeyspaceSummary { mark, newest, sealed, totals, .. } = &mut self.keyspaces[at];
                    (*mark, *newest, *sealed) =
                        (new.mark.max(*mark), new.newest.max(*newest), new.sealed.max(*sealed));
                    totals.keys += new.totals.keys;
                    totals.tombstones += new.totals.tombstones;
                    totals.bytes += new.totals.bytes;
                }
            }
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.hash_seed);
        out.put_u32_le(self.keyspaces.len() as u32);
        for KeyspaceSummary { id, mark, newest, sealed, totals } in &self.keyspaces {
            out.put_u32_le(id.0);
            out.put_u8(mark.is_some().into());
            let mark = mark.map_or(0, |mark| mark.0.0);
            for number in [mark, newest.0, sealed.0, totals.keys, totals.tombstones, totals.bytes] {
                out.put_u64_le(number);
            }
        }
        out.put_u32_le(self.runs.len() as u32);
        for &RunFile { id, first, last, bytes, directory_at, entries, verified_ms } in &self.runs {
            for number in [id, first, last, bytes, directory_at, entries, verified_ms] {
                out.put_u64_le(number);
            }
        }
        out.put_u32_le(self.applied.len() as u32);
        for lsn in &self.applied {
            out.put_u64_le(lsn.get());
        }
    }

    pub(super) fn decode(rest: &mut &[u8]) -> Option<Catalog> {
        let hash_seed = rest.try_get_u64_le().ok()?;
        let keyspaces = (0..rest.try_get_u32_le().ok()?).map(|_| {
            let (id, is_truncated) = (KeyspaceId(rest.try_get_u32_le().ok()?), rest.try_get_u8().ok()? == 1);
            let [mark, newest, sealed, keys, tombstones, bytes] = numbers(rest)?;
            let mark = is_truncated.then_some(TruncationMark(Timestamp(mark)));
            let totals = Totals { keys, tombstones, bytes };
            Some(KeyspaceSummary { id, mark, newest: Timestamp(newest), sealed: Timestamp(sealed), totals })
        });
        let keyspaces = keyspaces.collect::<Option<_>>()?;
        let runs = (0..rest.try_get_u32_le().ok()?).map(|_| {
            let [id, first, last, bytes, directory_at, entries, verified_ms] = numbers(rest)?;
            Some(RunFile { id, first, last, bytes, directory_at, entries, verified_ms })
        });
        let runs = runs.collect::<Option<_>>()?;
        let applied = (0..rest.try_get_u32_le().ok()?).map(|_| rest.try_get_u64_le().ok().map(Lsn::new));
        Some(Catalog { hash_seed, keyspaces, runs, applied: applied.collect::<Option<_>>()? })
    }
}

fn numbers<const N: usize>(rest: &mut &[u8]) -> Option<[u64; N]> {
    let mut bytes = rest.split_off(..N * 8)?;
    Some(std::array::from_fn(|_| bytes.get_u64_le()))
}
