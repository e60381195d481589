//! The storage format of release 0.1.0, in which each checkpoint is a full image of all records.
//!
//! A node only reads such an image, once, to [turn it into runs](migration). No program of this project calls [`open`] or writes
//! an image. Both remain because they are part of the released interface of this crate.

pub(super) mod image;
pub(super) mod migration;
pub(super) mod part;
pub(super) mod preamble;
pub(crate) mod walk;

use std::path::Path;
use std::sync::Arc;

use quorate_wal::Io;

use super::recovery::{Format, OpenOptions, Opened, open_files};
use super::runs::Runs;
use crate::changes::Changes;
use crate::error::DiskError;

/// Opens or creates the data directory `dir`, and reads all durable data into memory. Its checkpoints are
/// [full images](super::Checkpoints::begin).
///
/// O(records). On a [`DiskError`], nothing is overwritten. `wall_ms` only seeds the generation.
pub fn open(io: Arc<dyn Io>, dir: &Path, options: OpenOptions, wall_ms: u64) -> Result<Opened, DiskError> {
    let mut opened = open_files(io, dir, options, &Format::AsFound, wall_ms)?;
    opened.checkpoints.unlinked.clear();
    for store in &mut opened.stores {
        store.finish_fetches()?;
        store.separate_all_votes();
        // Open runs would keep their space after the next full image.
        (store.changes, store.runs) = (Changes::default(), Runs::default());
        if let Some(lost) = store.lost_values().keys().next() {
            return Err(DiskError::value_lost(dir, &lost.key));
        }
    }
    if let Some(damage) = opened.checkpoints.runs.take_damage().into_iter().find(|it| it.bucket.is_some()) {
        return Err(damage.error);
    }
    Ok(opened)
}
