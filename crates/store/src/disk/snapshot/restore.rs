//! Makes a data directory of a snapshot.
//!
//! The new files are prepared in `restoring/` inside the data directory, which may be a mount point. Old files are moved to
//! `replaced-TIME/`, never deleted.
//!
//! Invariant: after a crash the directory has its old data, or the snapshot's, or a manifest without an identity, with which no
//! node starts. A directory without data is in that state from the beginning: an interrupted restore must not look like a new node.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::{Generation, Timestamp};
use quorate_wal::io::LockGuard;
use quorate_wal::{Io, Lsn, Options, Wal};

use super::refill::{REPLACED, REPLACING};
use super::{Snapshot, copy_file, copy_run, remove_tree, rename, runs_dir, sync_dir};
use crate::disk::{Identity, Manifest, ensure_dir, lock, names, publish_topology, wal_dir};
use crate::error::DiskError;

const RESTORING: &str = "restoring";
/// What a restore replaces beside identity, manifest and starts. The node's snapshots stay where they are.
pub const NODE_FILES: [&str; 5] = ["topology", "wal", "runs", "checkpoints", "hints"];
/// The first segment of the new log stays empty.
const SEGMENT_BYTES: u64 = 64 << 10;

/// Whether `dir` has files of a node, other than those of an interrupted restore.
pub fn has_data(io: &dyn Io, dir: &Path) -> Result<bool, DiskError> {
    let names = names(io, dir)?;
    let has = |name: &str| names.iter().any(|found| found == name);
    Ok(has("identity") || (!has(RESTORING) && (has("MANIFEST") || NODE_FILES.into_iter().any(has))))
}

/// A restore into one data directory, which it keeps locked.
pub struct Restore {
    io: Arc<dyn Io>,
    dir: PathBuf,
    /// Whether the manifest in `dir` is only there to keep a node from starting.
    has_placeholder: bool,
    _lock: Box<dyn LockGuard>,
}

impl Restore {
    /// Creates and locks `dir`. [`DiskError::Locked`] if a node runs on it.
    pub fn begin(io: Arc<dyn Io>, dir: &Path) -> Result<Restore, DiskError> {
        ensure_dir(&*io, dir)?;
        Ok(Restore { _lock: lock(&*io, dir)?, io, dir: dir.into(), has_placeholder: false })
    }

    /// Copies and verifies the runs of `snapshot`, which are in `from`, and writes the other files, with a new log and
    /// a higher generation. The data in the directory is unchanged.
    pub fn prepare(&mut self, snapshot: &Snapshot, from: &Path) -> Result<(), DiskError> {
        self.prepare_from(snapshot, (&*Arc::clone(&self.io), from))
    }

    /// As [`Restore::prepare`], for runs on another file system.
    pub fn prepare_from(&mut self, snapshot: &Snapshot, from: (&dyn Io, &Path)) -> Result<(), DiskError> {
        let (io, dir, staged) = (&*self.io, &self.dir, self.dir.join(RESTORING));
        ensure_dir(io, &staged)?;
        if !names(io, dir)?.iter().any(|name| name == "MANIFEST" || name == "identity") {
            self.has_placeholder = true;
            snapshot.catalog.publish(io, dir, &snapshot.manifest)?;
        }
        names(io, &staged)?.iter().try_for_each(|name| remove_tree(io, &staged.join(name)))?;
        io.check_room(dir, snapshot.bytes()).map_err(DiskError::io("write", &staged))?;
        ensure_dir(io, &runs_dir(&staged))?;
        snapshot.catalog.runs.iter().try_for_each(|run| copy_run(from, (io, &staged), run))?;
        sync_dir(io, &runs_dir(&staged))?;
        snapshot.identity.publish(io, &staged)?;
        publish_topology(io, &staged, &snapshot.topology)?;
        snapshot.catalog.publish(io, &staged, &self.with_new_log(&snapshot.manifest, &staged)?)
    }

    /// As [`Restore::prepare`], for a member without data.
    pub fn prepare_empty(&mut self, identity: &Identity, topology: &[u8]) -> Result<(), DiskError> {
        let (io, staged) = (&*self.io, self.dir.join(RESTORING));
        ensure_dir(io, &staged)?;
        names(io, &staged)?.iter().try_for_each(|name| remove_tree(io, &staged.join(name)))?;
        identity.publish(io, &staged)?;
        publish_topology(io, &staged, topology)
    }

    /// Generation and clock ceiling are also above those of the data that is replaced, if its manifest can be read.
    fn with_new_log(&self, manifest: &Manifest, staged: &Path) -> Result<Manifest, DiskError> {
        ensure_dir(&*self.io, &wal_dir(staged))?;
        let options = Options::new(wal_dir(staged)).segment_bytes(SEGMENT_BYTES).record_bytes_max(1);
        let (wal, recovery) = Wal::open(&options, Arc::clone(&self.io))?;
        wal.close()?;
        let old = Manifest::read(&*self.io, &self.dir).ok().flatten();
        let (generation, ceiling) =
            old.map_or((Generation(0), Timestamp(0)), |old| (old.generation, old.clock_ceiling));
        Ok(Manifest {
            log_id: recovery.log_id(),
            replay_point: Lsn::ZERO,
            generation: Generation::next(Some(manifest.generation.max(generation)), self.io.unix_ms()),
            clock_ceiling: manifest.clock_ceiling.max(ceiling),
            ..manifest.clone()
        })
    }

    /// Removes what [`Restore::prepare`] wrote, as far as possible.
    pub fn cancel(self) {
        let (io, staged) = (&*self.io, self.dir.join(RESTORING));
        let was_interrupted = !self.has_placeholder && !has_data(io, &self.dir).unwrap_or(true);
        let _ = remove_tree(io, &staged);
        if self.has_placeholder {
            let _ = io.remove(&Manifest::path(&self.dir));
        } else if was_interrupted
            && names(io, &self.dir).is_ok_and(|all| all.iter().any(|one| one == "MANIFEST"))
        {
            let _ = io.create_dir(&staged);
        }
    }

    /// Replaces the data by what was prepared. Returns where the old files are, if there were any.
    ///
    /// # Errors
    /// No node may be able to start on the directory until it is restored again.
    pub fn finish(self) -> Result<Option<PathBuf>, DiskError> {
        let (io, dir, staged) = (&*self.io, &self.dir, self.dir.join(RESTORING));
        let replaced = self.move_aside()?;
        let prepared = names(io, &staged)?;
        if !prepared.iter().any(|name| name == "MANIFEST") {
            remove_tree(io, &Manifest::path(dir))?;
        }
        for name in prepared.iter().filter(|name| *name != "identity") {
            rename(io, &staged.join(name), &dir.join(name))?;
        }
        sync_dir(io, dir)?;
        rename(io, &Identity::path(&staged), &Identity::path(dir))?;
        sync_dir(io, dir)?;
        remove_tree(io, &staged)?;
        Ok(replaced)
    }

    fn move_aside(&self) -> Result<Option<PathBuf>, DiskError> {
        let (io, dir) = (&*self.io, &self.dir);
        let found = names(io, dir)?;
        let has = |name: &&str| found.iter().any(|found| found == name);
        let old: Vec<&str> =
            ["identity", "starts", "log-ends", REPLACING].into_iter().chain(NODE_FILES).filter(has).collect();
        if old.is_empty() {
            return Ok(None);
        }
        let mut free = (io.unix_ms() / 1_000..)
            .map(|time| format!("{REPLACED}{time}"))
            .filter(|name| !found.contains(name));
        let replaced = dir.join(free.next().expect("a directory has finitely many names"));
        ensure_dir(io, &replaced)?;
        if has(&"MANIFEST") {
            copy_file((io, &Manifest::path(dir)), (io, &Manifest::path(&replaced)))?;
        }
        for name in old {
            rename(io, &dir.join(name), &replaced.join(name))?;
            sync_dir(io, &replaced)?;
            sync_dir(io, dir)?;
        }
        Ok(Some(replaced))
    }
}
