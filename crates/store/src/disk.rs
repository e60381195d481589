//! A node's data directory: layout, opening and recovery.
//!
//! ```text
//! identity               node and cluster id                           written once
//! MANIFEST               log id, replay point, ceiling, generation     replaced as a whole
//! topology               disk id, agreed topology, own vote            replaced as a whole
//! lock                   held while a process has the directory
//! wal/                   the log (quorate-wal)
//! checkpoints/N-S.part   checkpoint N's records of shard S
//! hints/NODE/            hints kept for another node, each a log
//! reserve                space freed when the disk is full
//! ```
//!
//! Invariants:
//! - [`open`] returns after identity, manifest and log agree and a new generation is durable, or changes nothing
//!   that was there;
//! - the number of shards may differ from start to start: records are placed by their keys;
//! - a first start makes identity, log, manifest in this order, and a start that finds the first of them goes on; a
//!   log with records, or a checkpoint, without a manifest is a loss, never a first start.

mod checkpoints;
mod envelope;
mod identity;
mod manifest;
mod part;
mod preamble;
mod recovery;
mod reserve;
mod topology;

pub use checkpoints::{CheckpointRun, Checkpoints};
pub use identity::Identity;
pub use manifest::{Manifest, PartSummary};
pub use part::{BLOCK_BYTES_MAX, PartDone, PartWriter, SLICE_BYTES_MAX};
pub use preamble::Preamble;
pub use recovery::{OpenOptions, Opened, RecoveryReport, open, open_with_topology, wal_dir};
pub use reserve::{RESERVE_BYTES, Reserve};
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

/// The former name of [`PartSummary`].
#[deprecated = "renamed to `PartSummary`"]
pub type Part = PartSummary;
