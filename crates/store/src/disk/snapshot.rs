//! Snapshots: checkpoints that are kept, as hard links to their runs.
//!
//! ```text
//! snapshots/NAME/runs/*.run                     hard links
//! snapshots/NAME/MANIFEST, identity, topology   copies
//! snapshots/NAME/created                        time and epoch
//! snapshots/.NAME/                              temporary, or incomplete: deleted at the next start
//! snapshots/.undelete-*/deletion                the truncation or drop before which this snapshot was taken
//! deletions                                     the truncations and drops without a snapshot
//! ```
//!
//! Invariants:
//! - a snapshot gets its name by one rename when it is durable, and loses it by one rename before a file is removed;
//! - it needs no log: a checkpoint has every write that was applied before it began;
//! - a copy of a run gets its name only after it was synced and verified.

pub(crate) mod refill;
mod restore;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bytes::Buf;
use quorate_wal::Io;
use quorate_wal::io::OpenMode;

pub use self::restore::{NODE_FILES, Restore, has_data};
use super::envelope::{self, Kind};
pub use super::stored::{Stored, for_each_selected, for_each_stored};
use super::{
    Catalog, Identity, Manifest, RunFile, ensure_dir, names, publish_topology, read_topology, runs_dir,
    topology_path, verify_run,
};
use crate::error::DiskError;

const CREATED: Kind = Kind { magic: *b"QRSNAPS\n", version: 1, bytes_max: envelope::SMALL };
const DELETION: Kind = Kind { magic: *b"QRUNDEL\n", version: 1, bytes_max: envelope::SMALL };
const UNKEPT: Kind = Kind { magic: *b"QRUNKEP\n", version: 1, bytes_max: 1 << 20 };
const COPY_BYTES: usize = 1 << 20;
/// How a hard link fails between two file systems, and on one that has none.
const NO_HARD_LINKS: [ErrorKind; 3] =
    [ErrorKind::CrossesDevices, ErrorKind::Unsupported, ErrorKind::PermissionDenied];

/// The files of a snapshot beside its runs.
pub const SMALL_FILES: [&str; 4] = ["MANIFEST", "identity", "topology", "created"];

/// The contents of [`SMALL_FILES`].
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Its node and cluster.
    pub identity: Identity,
    /// Its checkpoint.
    pub manifest: Manifest,
    /// Its runs.
    pub catalog: Catalog,
    /// The payload of the file `topology`.
    pub topology: Vec<u8>,
    /// When its checkpoint began, milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// The epoch of `topology`.
    pub epoch: u64,
}

/// The directory of the snapshots of the data directory `dir`.
pub fn snapshots_dir(dir: &Path) -> PathBuf {
    dir.join("snapshots")
}

impl Snapshot {
    /// Reads and checks the small files in `dir`. A missing one is an I/O error of kind `NotFound`.
    pub fn read(io: &dyn Io, dir: &Path) -> Result<Snapshot, DiskError> {
        let missing = |path: PathBuf| DiskError::io("read", path)(ErrorKind::NotFound.into());
        let decode = |mut rest: &[u8]| Some((rest.try_get_u64_le().ok()?, rest.try_get_u64_le().ok()?));
        let path = dir.join("created");
        let (created_ms, epoch) = envelope::read(io, &path, CREATED, decode)?.ok_or_else(|| missing(path))?;
        let (manifest, catalog) = Catalog::read(io, dir)?.ok_or_else(|| missing(Manifest::path(dir)))?;
        let identity = Identity::read(io, dir)?.ok_or_else(|| missing(Identity::path(dir)))?;
        let topology = read_topology(io, dir)?.ok_or_else(|| missing(topology_path(dir)))?;
        Ok(Snapshot { identity, manifest, catalog, topology, created_ms, epoch })
    }

    /// Writes the small files to `dir`, which is created, durably.
    pub fn write(&self, io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
        ensure_dir(io, dir)?;
        self.identity.publish(io, dir)?;
        publish_topology(io, dir, &self.topology)?;
        self.catalog.publish(io, dir, &self.manifest)?;
        let created = [self.created_ms.to_le_bytes(), self.epoch.to_le_bytes()].concat();
        envelope::publish(io, &dir.join("created"), CREATED, &created)
    }

    /// The size of its runs.
    pub fn bytes(&self) -> u64 {
        self.catalog.bytes()
    }

    /// Creates it as `name` in the data directory `dir`, whose runs must not be removed meanwhile. O(runs), nothing is
    /// copied. After an error there is no such snapshot.
    pub fn create(&self, io: &dyn Io, dir: &Path, name: &str) -> Result<(), DiskError> {
        let (parent, incomplete) = (snapshots_dir(dir), incomplete(dir, name));
        let create = || {
            remove_tree(io, &incomplete)?;
            ensure_dir(io, &runs_dir(&incomplete))?;
            for run in &self.catalog.runs {
                io.link(&run.path(dir), &run.path(&incomplete))
                    .map_err(DiskError::io("link", run.path(dir)))?;
            }
            sync_dir(io, &runs_dir(&incomplete))?;
            self.write(io, &incomplete)?;
            rename(io, &incomplete, &parent.join(name))?;
            sync_dir(io, &parent).inspect_err(|_| drop(rename(io, &parent.join(name), &incomplete)))
        };
        // What can't be removed now is removed by the next start.
        create().inspect_err(|_| drop(remove_tree(io, &incomplete)))
    }
}

fn incomplete(dir: &Path, name: &str) -> PathBuf {
    snapshots_dir(dir).join(format!(".{name}.tmp"))
}

/// The names of the snapshots in the data directory `dir` without the temporary ones, sorted.
pub fn list(io: &dyn Io, dir: &Path) -> Result<Vec<String>, DiskError> {
    Ok(names(io, &snapshots_dir(dir))?.into_iter().filter(|name| !name.starts_with('.')).collect())
}

/// Deletes the snapshot `name` of the data directory `dir`, also on a full disk.
pub fn delete(io: &dyn Io, dir: &Path, name: &str) -> Result<(), DiskError> {
    let (parent, incomplete) = (snapshots_dir(dir), incomplete(dir, name));
    remove_tree(io, &incomplete)?;
    match rename(io, &parent.join(name), &incomplete) {
        Err(failure) if failure.is_disk_full() => remove_tree(io, &parent.join(name))?,
        renamed => renamed?,
    }
    sync_dir(io, &parent)?;
    remove_tree(io, &incomplete)
}

/// Deletes the temporary and incomplete snapshots of the data directory `dir`.
pub fn sweep(io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
    sweep_undescribed::<()>(io, dir, |_| None).map(drop)
}

/// The same, but keeps those that have the description of a deletion, and returns these descriptions.
pub fn sweep_undescribed<T>(
    io: &dyn Io,
    dir: &Path,
    decode: fn(&[u8]) -> Option<T>,
) -> Result<Vec<T>, DiskError> {
    let (parent, mut kept) = (snapshots_dir(dir), Vec::new());
    for name in names(io, &parent)?.iter().filter(|name| name.starts_with('.')) {
        match envelope::read(io, &parent.join(name).join("deletion"), DELETION, decode) {
            // A second dot shows that its removal has begun.
            Ok(Some(description)) if !name.starts_with("..") => kept.push(description),
            _ => remove_tree(io, &parent.join(name))?,
        }
    }
    Ok(kept)
}

/// Adds the description of a deletion to the temporary snapshot `name`, durably.
pub fn describe(io: &dyn Io, dir: &Path, name: &str, description: &[u8]) -> Result<(), DiskError> {
    envelope::publish(io, &snapshots_dir(dir).join(name).join("deletion"), DELETION, description)
}

/// Replaces the list of the deletions without a snapshot in the data directory `dir`, durably.
pub fn publish_unkept(io: &dyn Io, dir: &Path, list: &[u8]) -> Result<(), DiskError> {
    envelope::publish(io, &dir.join("deletions"), UNKEPT, list)
}

/// That list, if there is one.
pub fn read_unkept<T>(
    io: &dyn Io,
    dir: &Path,
    decode: fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, DiskError> {
    envelope::read(io, &dir.join("deletions"), UNKEPT, decode)
}

/// Copies `run` from one directory to another, where it replaces a file of its name. The name is durable after a sync of
/// [`runs_dir`].
///
/// # Errors
/// [`DiskError::Corrupt`] if the copy is damaged. No part of it is left.
pub fn copy_run(from: (&dyn Io, &Path), (io, dir): (&dyn Io, &Path), run: &RunFile) -> Result<(), DiskError> {
    let incoming = dir.join("incoming");
    let copy = || {
        ensure_dir(io, &runs_dir(&incoming))?;
        io.check_room(dir, run.bytes).map_err(DiskError::io("write", run.path(dir)))?;
        copy_file((from.0, &run.path(from.1)), (io, &run.path(&incoming)))?;
        verify_run(io, &incoming, run).map_err(|failure| match failure {
            DiskError::Corrupt { offset, damage, .. } => {
                DiskError::Corrupt { path: run.path(from.1), offset, damage }
            }
            other => other,
        })?;
        rename(io, &run.path(&incoming), &run.path(dir))
    };
    copy().and(remove_tree(io, &incoming))
}

fn copy_file((from_io, from): (&dyn Io, &Path), (io, to): (&dyn Io, &Path)) -> Result<(), DiskError> {
    let source = from_io.open(from, OpenMode::Read).map_err(DiskError::io("read", from))?;
    let target = io.open(to, OpenMode::Create).map_err(DiskError::io("create", to))?;
    let (mut buffer, mut offset) = (vec![0; COPY_BYTES], 0);
    loop {
        let bytes = source.read_at_most(&mut buffer, offset).map_err(DiskError::io("read", from))?;
        if bytes == 0 {
            return target.sync_data().map_err(DiskError::io("sync", to));
        }
        target.write_all_at(&buffer[..bytes], offset).map_err(DiskError::io("write", to))?;
        offset += bytes as u64;
    }
}

/// Removes a file, or a directory with all that is in it. Symbolic links are not followed. It need not exist.
pub fn remove_tree(io: &dyn Io, path: &Path) -> Result<(), DiskError> {
    if io.remove(path).is_ok() {
        return Ok(());
    }
    for name in names(io, path)? {
        remove_tree(io, &path.join(name))?;
    }
    match io.remove_dir(path) {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(DiskError::io("remove", path)),
    }
}

/// Makes the names in `dir` durable.
pub fn sync_dir(io: &dyn Io, dir: &Path) -> Result<(), DiskError> {
    io.sync_dir(dir).map_err(DiskError::io("sync", dir))
}

fn rename(io: &dyn Io, from: &Path, to: &Path) -> Result<(), DiskError> {
    io.rename(from, to).map_err(DiskError::io("rename", from))
}

/// Whether a file of a snapshot is corrupt or missing.
pub fn is_damage(failure: &DiskError) -> bool {
    match failure {
        DiskError::Io { action, source, .. } => {
            matches!(*action, "read" | "open")
                && matches!(source.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof)
        }
        other => {
            matches!(other, DiskError::Corrupt { .. } | DiskError::Lost { .. } | DiskError::ValueLost { .. })
        }
    }
}

/// What is wrong, without what [`DiskError`] says about the state of a data directory.
pub fn problem(failure: &DiskError) -> String {
    match failure {
        DiskError::Corrupt { path, offset, damage } => {
            format!("{} is corrupt at byte {offset}: {damage}", path.display())
        }
        DiskError::Io { action: "link", path, source } if NO_HARD_LINKS.contains(&source.kind()) => format!(
            "could not link {}: {source}. Snapshots and backups need runs/ and snapshots/ of the data directory on one file \
             system that has hard links",
            path.display()
        ),
        DiskError::Io { action, path, source } => format!("could not {action} {}: {source}", path.display()),
        DiskError::Lost { path, .. } => format!("{} is missing", path.display()),
        // The node logs this text, so it must not name the key.
        DiskError::ValueLost { dir, .. } => {
            format!("{} lacks a value that was corrupt; see `kvctl lost list`", dir.display())
        }
        other => other.to_string(),
    }
}
