//! A node's data directory: layout, opening and recovery.
//!
//! ```text
//! identity               node and cluster id                           written once
//! MANIFEST               replay point, ceiling, generation, runs       replaced as a whole
//! topology               disk id, agreed topology, own vote            replaced as a whole
//! starts                 ids and last checkpoints of earlier starts    replaced as a whole
//! lock                   held while a process has the directory
//! wal/                   the log (quorate-wal)
//! runs/N-ID.run          what checkpoints up to N have changed         immutable
//! checkpoints/N-S.part   a full image of release 0.1.0, until it is turned into runs
//! hints/NODE/            hints kept for another node, each a log
//! hints/NODE.damaged/    the last such log that could not be read
//! replaced-TIME/         the data from before a restore or a refill
//! reserve                space freed when the disk is full
//! ```
//!
//! Invariants:
//! - [`open_lazily`] returns after identity, manifest and log agree and a manifest of the newest version, with a new generation,
//!   is durable, or changes nothing that was there;
//! - the number of shards may differ from start to start: records are placed by their keys;
//! - a first start makes identity, log, manifest in this order, and a start that finds the first of them goes on; a
//!   log with records, or a checkpoint, without a manifest is a loss, never a first start.

mod bucket_reader;
mod catalog;
mod checkpoints;
mod envelope;
pub(crate) mod erasure;
mod identity;
mod legacy;
pub(crate) mod log_ends;
mod manifest;
mod merge;
pub(crate) mod protocols;
mod recovery;
mod reserve;
mod run;
mod runs;
mod scrub;
pub(crate) mod small_files;
pub mod snapshot;
mod space;
mod starts;
mod stored;
mod survivors;
mod topology;
mod waste;

pub(crate) use bucket_reader::{BucketReader, Reading};
pub use catalog::{Catalog, KeyspaceSummary, RunFile, runs_dir};
pub use checkpoints::Checkpoints;
pub use identity::Identity;
pub use manifest::Manifest;
pub use merge::{MergeStep, Merger, lock_checkpoints};
pub use recovery::{OpenOptions, Opened, RecoveryReport, open_lazily, wal_dir};
pub use reserve::{RESERVE_BYTES, Reserve};
pub(crate) use run::Contents;
pub use run::{RunDamage, RunOptions, verify_run};
pub use runs::Runs;
pub(crate) use runs::ValueReader;
pub use scrub::Scrub;
pub use space::{DiskRoom, DiskSpace, SpaceLevel, SpaceLimits};
pub(crate) use starts::Starts;
pub use stored::for_each_record;
pub use topology::{FirstTopology, new_disk_id, publish_topology, read_topology, topology_path};

use std::io::ErrorKind;
use std::path::Path;

use quorate_wal::Io;
use quorate_wal::io::LockGuard;

use crate::error::DiskError;

/// Creates `dir` and its parents, durably.
pub(crate) fn ensure_dir(io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
    io.ensure_dir(dir).map_err(DiskError::io("create, or sync the directory above,", dir))
}

/// The names in `dir`; none if it does not exist.
pub(crate) fn names(io: &dyn Io, dir: &Path) -> Result<Vec<String>, DiskError> {
    match io.list(dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.map_err(DiskError::io("list", dir)),
    }
}

fn lock(io: &dyn Io, dir: &Path) -> Result<Box<dyn LockGuard>, DiskError> {
    let path = dir.join("lock");
    io.lock(&path).map_err(|e| match e.kind() {
        ErrorKind::WouldBlock => DiskError::Locked { dir: dir.into() },
        _ => DiskError::io("lock", path)(e),
    })
}
