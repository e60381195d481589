//! Reads and removes full images. An image has one part for each shard, and a manifest of version 1 names the parts.

use std::path::{Path, PathBuf};

use quorate_wal::Io;

use super::part::{self, PartId, PartSummary};
use crate::error::DiskError;
use crate::log::LogEntry;

/// Where the parts of the data directory `dir` are.
pub(crate) fn parts_dir(dir: &Path) -> PathBuf {
    dir.join("checkpoints")
}

/// Reads the image of `checkpoint`, which must have these `parts`.
pub(crate) fn load(
    io: &dyn Io,
    dir: &Path,
    checkpoint: u64,
    parts: &[PartSummary],
    apply: &mut dyn FnMut(LogEntry<'_>),
) -> Result<(), DiskError> {
    (0..).zip(parts).try_for_each(|(shard, &expected)| {
        part::load(io, &parts_dir(dir), PartId { checkpoint, shard }, expected, apply)
    })
}

/// Removes all parts. A manifest that names runs must be durable.
pub(crate) fn remove_parts(io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
    let dir = parts_dir(dir);
    for name in crate::disk::names(io, &dir)? {
        if PartId::checkpoint_of(&name).is_some() {
            let path = dir.join(&name);
            io.remove(&path).map_err(DiskError::io("remove", &path))?;
        }
    }
    Ok(())
}
