//! Opens a backup or a snapshot for reading. Backups have this layout, in a directory or in a bucket:
//!
//! ```text
//! backup.json              the complete backups: their numbers and nodes      replaced as a whole, last
//! lock                     held by a backup alone; in a directory, shared by readers
//! node-NAME/runs/*.run     shared by all backups, and the next
//! node-NAME/NUMBER/        the small files of that node's snapshot
//! before-loss-NUMBER/      an earlier backup that may have values which the nodes have lost since
//! ```

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Problem;
use super::damage::Damage;
use super::index::{Index, no_backup, node_dir};
use super::location::{self, Location};
use super::source::Source;
use crate::output::exit::Exit;

/// Takes the lock file of `dir` for reading. `Ok(None)`: there is none, or the file system has no locks.
pub fn share_lock(dir: &Path) -> Result<Option<File>, InUse> {
    let Ok(file) = File::open(dir.join("lock")) else { return Ok(None) };
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Err(InUse),
        locked => Ok(locked.ok().map(|()| file)),
    }
}

/// Another process has the lock of a directory.
pub struct InUse;

pub fn in_use(dir: &Path) -> Problem {
    Problem::new(
        Exit::Files,
        format!("{} is in use by another process", dir.display()),
        "wait until that has ended",
    )
}

/// A backup or a snapshot directory, open for reading.
pub struct Archive {
    pub io: Arc<dyn Location>,
    dir: PathBuf,
    /// `None`: it is a snapshot.
    number: Option<u64>,
    /// Its nodes, at least one.
    pub nodes: Vec<String>,
    _lock: Option<File>,
}

impl Archive {
    /// The backup in `dir` that has the number `wanted`, or else the newest.
    pub fn open(dir: &Path, wanted: Option<u64>) -> Result<Archive, Problem> {
        let (io, shown) = (location::open(dir)?, dir.display());
        let has = |name| io.is_local() && dir.join(name).exists();
        if has("wal") {
            let advice = "copy it as it is while its node is stopped, or name a directory in its snapshots/";
            return Err(Problem::refused(format!("{shown} is a data directory, not a backup"), advice));
        }
        // A bucket is read without a lock, so that permission to read is enough.
        let lock = if io.is_local() { share_lock(dir).map_err(|InUse| in_use(dir))? } else { None };
        let (number, nodes) = match Index::read(&*io, dir)? {
            Some(index) => {
                let number = wanted.unwrap_or(index.newest.number);
                let entry = index.entries().find(|entry| entry.number == number).ok_or_else(|| {
                    let advice = format!("`kvctl backup list --from {shown}`");
                    Problem::refused(format!("{shown} has no backup {number}"), advice)
                })?;
                (Some(number), entry.nodes.clone())
            }
            None if has("MANIFEST") && wanted.is_none() => {
                (None, vec![Source::stored(&io, dir, dir)?.node().to_owned()])
            }
            None => return Err(no_backup(dir)),
        };
        Ok(Archive { io, dir: dir.to_owned(), number, nodes, _lock: lock })
    }

    /// Whether it is of a cluster, and not one node's snapshot.
    pub fn is_backup(&self) -> bool {
        self.number.is_some()
    }

    /// The snapshots of those `nodes` whose small files are intact, at least one, and the damage of the others.
    pub fn usable_sources(&self, nodes: &[String]) -> Result<(Vec<Source>, Damage), Problem> {
        let (mut sources, mut damage) = (Vec::new(), Damage::default());
        for node in nodes {
            let is_last_chance = sources.is_empty() && Some(node) == nodes.last();
            match self.source(node) {
                Err(problem) if problem.exit == Exit::Corrupt && !is_last_chance => {
                    damage.add(node, None, problem);
                }
                source => sources.push(source?),
            }
        }
        Ok((sources, damage))
    }

    /// The snapshot of one of its nodes; its runs are not verified yet.
    pub fn source(&self, node: &str) -> Result<Source, Problem> {
        let Some(number) = self.number else { return Source::stored(&self.io, &self.dir, &self.dir) };
        let dir = node_dir(&self.dir, node);
        let source = Source::stored(&self.io, &dir.join(number.to_string()), &dir)?;
        if source.node() == node {
            return Ok(source);
        }
        Err(Problem::new(
            Exit::Corrupt,
            format!("{} has the files of {}", dir.display(), source.node()),
            "another backup",
        ))
    }
}

/// The time before which `sources` have every acknowledged write.
pub fn created_ms(sources: &[Source]) -> u64 {
    sources.iter().map(|source| source.snapshot.created_ms).min().unwrap_or_default()
}
