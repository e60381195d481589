//! Repairs the small files without which a node can't start, while it runs and has their contents in memory.

use std::path::Path;

use quorate_wal::Io;
use quorate_wal::io::OpenMode;

use super::{Checkpoints, Identity, Manifest, publish_topology, read_topology, topology_path};
use crate::error::DiskError;

/// The error number of an unreadable sector.
const EIO: i32 = 5;

/// A small file, with the contents that were last written to it.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum SmallFile<'a> {
    /// The file `identity`.
    Identity(&'a Identity),
    /// The file `topology`.
    Topology(&'a [u8]),
    /// The manifest.
    Manifest(&'a Checkpoints),
}

impl SmallFile<'_> {
    /// Writes the file again if it is damaged or missing, and returns what was wrong. Nobody else may write it meanwhile.
    pub fn repair(self, io: &dyn Io, dir: &Path) -> Result<Option<DiskError>, DiskError> {
        let path = match self {
            SmallFile::Identity(_) => Identity::path(dir),
            SmallFile::Topology(_) => topology_path(dir),
            SmallFile::Manifest(_) => Manifest::path(dir),
        };
        // The page cache hides rot.
        let _ = io
            .open(&path, OpenMode::Read)
            .and_then(|file| file.len().map(|bytes| file.forget_cached(0, bytes)));
        let exists = match self {
            SmallFile::Identity(_) => Identity::read(io, dir).map(|found| found.is_some()),
            SmallFile::Topology(_) => read_topology(io, dir).map(|found| found.is_some()),
            SmallFile::Manifest(_) => Manifest::read(io, dir).map(|found| found.is_some()),
        };
        let damage = match exists {
            Ok(true) => return Ok(None),
            Ok(false) => DiskError::Lost { path, proof: dir.into() },
            Err(failure) if failure.is_damage() || is_unreadable(&failure) => failure,
            Err(failure) => return Err(failure),
        };
        match self {
            SmallFile::Identity(identity) => identity.publish(io, dir)?,
            SmallFile::Topology(payload) => publish_topology(io, dir, payload)?,
            SmallFile::Manifest(current) => current.catalog.publish(io, dir, &current.manifest)?,
        }
        Ok(Some(damage))
    }
}

fn is_unreadable(failure: &DiskError) -> bool {
    matches!(failure, DiskError::Io { source, .. } if source.raw_os_error() == Some(EIO))
}
