//! Opens a backup or a snapshot for reading.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_membership::Topology;

use crate::damage::Damage;
use crate::error::{Damaged, Error, Files, Refused, of_io};
use crate::index::{Index, node_dir, successor_file};
use crate::inventory;
use crate::location::{self, Location};
use crate::source::Source;
use crate::warning::Warning;

/// Takes the lock file of `dir` for reading. `Ok(None)`: there is none, or the file system has no locks.
pub(crate) fn share_lock(dir: &Path) -> Result<Option<File>, Files> {
    let Ok(file) = File::open(dir.join("lock")) else { return Ok(None) };
    match file.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Err(Files::InUse { dir: dir.to_owned() }),
        locked => Ok(locked.ok().map(|()| file)),
    }
}

/// A backup or a snapshot directory, open for reading.
pub struct Archive {
    pub(crate) io: Arc<dyn Location>,
    pub(crate) dir: PathBuf,
    /// `None`: it is a snapshot.
    number: Option<u64>,
    /// Its nodes, at least one.
    pub(crate) nodes: Vec<String>,
    /// A warning if `backup.json` is lost, damaged or out of date.
    pub rebuilt: Option<Warning>,
    index: Option<Index>,
    _lock: Option<File>,
}

impl Archive {
    /// The backup in `dir` that has the number `wanted`, or else the newest.
    pub fn open(dir: &Path, wanted: Option<u64>) -> Result<Archive, Error> {
        let io = location::open(dir)?;
        let has = |name| io.is_local() && dir.join(name).exists();
        if has("wal") {
            return Err(Refused::DataDirectory { dir: dir.to_owned() }.into());
        }
        // A bucket is read without a lock, so that permission to read is enough.
        let lock = if io.is_local() { share_lock(dir)? } else { None };
        let (index, rebuilt) = inventory::backups(&io, dir)?;
        let (number, nodes) = match &index {
            Some(index) => {
                let number = wanted.unwrap_or(index.newest.number);
                let entry = index.entries().find(|entry| entry.number == number);
                let entry = entry.ok_or_else(|| Refused::NoSuchBackup { dir: dir.to_owned(), number })?;
                (Some(number), entry.nodes.clone())
            }
            None if has("MANIFEST") && wanted.is_none() => {
                (None, vec![Source::stored(&io, dir, dir)?.node().to_owned()])
            }
            None => return Err(Refused::NoBackup { dir: dir.to_owned() }.into()),
        };
        Ok(Archive { io, dir: dir.to_owned(), number, nodes, rebuilt, index, _lock: lock })
    }

    /// Lets the `cluster` with `topology` make its backups here, if it has replaced the one that made these.
    pub(crate) fn admit_successor(&self, cluster: &str, topology: &Topology) -> Result<(), Error> {
        let is_earlier = |index: &Index| index.cluster == cluster && index.is_of_other_founding(topology);
        if !self.index.as_ref().is_some_and(is_earlier) {
            return Ok(());
        }
        // The lock of a directory is held already.
        let lease = (!self.io.is_local()).then(|| self.io.lock(&self.dir.join("lock")));
        let _lease = lease.transpose().map_err(of_io("lock", &self.dir))?;
        let path = self.dir.join(successor_file(topology));
        self.io.replace(&path, b"").map_err(of_io("write", &path))
    }

    /// Whether it is of a cluster, and not one node's snapshot.
    pub(crate) fn is_backup(&self) -> bool {
        self.number.is_some()
    }

    /// The snapshots of those `nodes` whose small files are intact, at least one, and the damage of the others.
    pub(crate) fn usable_sources(&self, nodes: &[String]) -> Result<(Vec<Source>, Damage), Error> {
        let (mut sources, mut damage) = (Vec::new(), Damage::default());
        for node in nodes {
            let is_last_chance = sources.is_empty() && Some(node) == nodes.last();
            match self.source(node) {
                Err(problem) if problem.is_damage() && !is_last_chance => {
                    damage.add(node, None, problem);
                }
                source => sources.push(source?),
            }
        }
        Ok((sources, damage))
    }

    /// The snapshot of one of its nodes; its runs are not verified yet.
    pub(crate) fn source(&self, node: &str) -> Result<Source, Error> {
        let Some(number) = self.number else { return Source::stored(&self.io, &self.dir, &self.dir) };
        let dir = node_dir(&self.dir, node);
        let source = Source::stored(&self.io, &dir.join(number.to_string()), &dir)?;
        if source.node() == node {
            return Ok(source);
        }
        Err(Damaged::OtherNode { dir, node: source.node().to_owned() }.into())
    }
}
