//! Opens a backup or a snapshot for reading. Backups have this layout, in a directory or in a bucket:
//!
//! ```text
//! backup.json              the complete backups: their numbers and nodes      replaced as a whole, last
//! lock                     held by a backup alone; in a directory, shared by readers
//! node-NAME/runs/*.run     shared by all backups, and the next
//! node-NAME/NUMBER/        the small files of that node's snapshot, and a description of the backup
//! before-loss-NUMBER/      an earlier backup that may have values which the nodes have lost since
//! before-restore-NUMBER/   the last backup of an earlier cluster of this name
//! ```

use std::borrow::Borrow;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_membership::Topology;

use super::damage::Damage;
use super::index::{Index, no_backup, node_dir, successor_file};
use super::location::{self, Location};
use super::problem::of_io;
use super::source::Source;
use super::{Problem, inventory};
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
    /// A warning if `backup.json` is lost, damaged or out of date.
    pub rebuilt: Option<String>,
    index: Option<Index>,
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
        let (index, rebuilt) = inventory::backups(&io, dir)?;
        let (number, nodes) = match &index {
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
        Ok(Archive { io, dir: dir.to_owned(), number, nodes, rebuilt, index, _lock: lock })
    }

    /// Lets the `cluster` with `topology` make its backups here, if it has replaced the one that made these.
    pub fn admit_successor(&self, cluster: &str, topology: &Topology) -> Result<(), Problem> {
        if !self
            .index
            .as_ref()
            .is_some_and(|index| index.cluster == cluster && index.is_of_other_founding(topology))
        {
            return Ok(());
        }
        // The lock of a directory is held already.
        let lease = (!self.io.is_local()).then(|| self.io.lock(&self.dir.join("lock")));
        let _lease = lease.transpose().map_err(of_io("lock", &self.dir))?;
        let path = self.dir.join(successor_file(topology));
        self.io.replace(&path, b"").map_err(of_io("write", &path))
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
pub fn created_ms(sources: &[impl Borrow<Source>]) -> u64 {
    sources.iter().map(|source| source.borrow().snapshot.created_ms).min().unwrap_or_default()
}
