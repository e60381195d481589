//! Turns the full image of a manifest of version 1 into runs, in bounded memory.
//!
//! The runs count only when a new manifest names them. Until then the image and its manifest are unchanged.

use std::path::Path;
use std::sync::Arc;

use quorate_types::{RecordRef, Token};
use quorate_wal::Io;

use super::image;
use super::part::PartSummary;
use crate::changes::Changes;
use crate::disk::catalog::{Catalog, RunFile};
use crate::disk::checkpoints::{remove_unnamed_runs, write_changes};
use crate::disk::manifest::Manifest;
use crate::disk::run::RunOptions;
use crate::disk::runs::Runs;
use crate::error::DiskError;
use crate::log::LogEntry;
use crate::memory::{Store, StoreConfig};

/// The bytes of records that become one run.
const RUN_BYTES: usize = 32 << 20;

/// Writes the runs, and returns their catalog; `manifest`, which names `parts`, gets the number of the last one.
pub(crate) fn migrate(
    io: &Arc<dyn Io>,
    dir: &Path,
    manifest: &mut Manifest,
    parts: &[PartSummary],
    hash_seed: u64,
) -> Result<Catalog, DiskError> {
    remove_runs(&**io, dir)?;
    let new_store = || Store::over(StoreConfig { hash_seed, shard: 0, shards: 1 }, Runs::default(), &[]);
    let (mut catalog, mut checkpoint) = (Catalog { hash_seed, ..Catalog::default() }, manifest.checkpoint);
    let mut write = |store: &mut Store| {
        while store.sweep(usize::MAX) {}
        let mut changes = std::mem::replace(store, new_store()).take_changes(Changes::default());
        catalog.add(&changes.keyspaces);
        if let Some(run) =
            write_changes(io, dir, &mut [&mut changes], checkpoint + 1, &RunOptions::default())?
        {
            catalog.runs.push(RunFile { verified_ms: io.unix_ms(), ..run.file });
            checkpoint += 1;
        }
        Ok(())
    };
    let (mut store, mut written) = (new_store(), Ok(()));
    let loaded = image::load(&**io, dir, manifest.checkpoint, parts, &mut |entry| {
        if written.is_ok() {
            match entry {
                LogEntry::Mutation { keyspace, key, record } if may_be_vote(record) => {
                    store.apply_vote(keyspace.for_votes(), Token::of(key, hash_seed), key, record);
                }
                _ => drop(store.apply_entry(entry)),
            }
            // Not between the purge and the seal of a bucket, which are one entry of a run.
            if matches!(entry, LogEntry::Mutation { .. }) && store.changes().bytes() >= RUN_BYTES {
                written = write(&mut store);
            }
        }
    });
    loaded.and(written).and_then(|()| write(&mut store))?;
    manifest.checkpoint = checkpoint;
    Ok(catalog)
}

/// Removes the runs of a migration that has not ended. The next one may need their space.
pub(crate) fn remove_runs(io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
    // The manifest must be durable before it says what is not needed.
    io.sync_dir(dir).map_err(DiskError::io("sync", dir))?;
    if Catalog::read(io, dir)?.is_none() { remove_unnamed_runs(io, dir, &[]).map(drop) } else { Ok(()) }
}

/// Votes must stay in memory, and an image does not say which keyspaces have votes. So all records of their shape stay, until
/// they are written again: a [closed](quorate_types::KeyVote) one has expired at 0, an open one has a later promise.
fn may_be_vote(RecordRef { version, expiry, .. }: RecordRef<'_>) -> bool {
    expiry.at_ms == Some(0) || (expiry.at_ms.is_none() && expiry.version != version)
}
