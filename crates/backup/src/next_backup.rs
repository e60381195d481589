//! Adds a backup to a directory or bucket, and removes those that are no longer kept.
//!
//! Invariant: no intact file of a backup is removed or changed while `backup.json` names that backup, and nothing is removed
//! before `backup.json` names all backups that [`Inventory`] has found.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_store::disk::runs_dir;
use quorate_store::disk::snapshot::sync_dir;
use quorate_wal::io::{LockGuard, OpenMode};

use crate::cleanup;
use crate::error::{Error, Files, Refused, of_io};
use crate::index::{
    DESCRIPTION, Entry, FIRST_ATTEMPT, INDEX, Index, NODE_PREFIX, node_dir, small_dir, successor_file,
};
use crate::inventory::{Inventory, description};
use crate::location::{self, Location};
use crate::source::Source;
use crate::warning::Warning;

/// A directory or bucket that gets a new backup.
pub struct NextBackup {
    pub(crate) io: Arc<dyn Location>,
    pub(crate) dir: PathBuf,
    /// The names that `dir` had at the start.
    names: Vec<String>,
    inventory: Inventory,
    _lock: Box<dyn LockGuard>,
}

impl NextBackup {
    /// Creates and locks `dir`. Refuses one that has other files and no backup.
    pub fn begin(dir: &Path) -> Result<NextBackup, Error> {
        let io = location::open(dir)?;
        io.ensure_dir(dir).map_err(of_io("create", dir))?;
        let names = io.list(dir).map_err(of_io("list", dir))?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let is_ours = |name: &str| {
            name.starts_with(INDEX) || name == "lock" || (has("lock") && name.starts_with(NODE_PREFIX))
        };
        let other =
            names.iter().find(|name| !is_ours(name) && !name.starts_with('.') && *name != "lost+found");
        if let Some(other) = other.filter(|_| !has(INDEX))
            && Inventory::take(&io, dir)?.index.is_none()
        {
            return Err(Refused::OtherFiles { dir: dir.to_owned(), example: other.clone() }.into());
        }
        let lock = io.lock(&dir.join("lock")).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => Files::InUse { dir: dir.to_owned() }.into(),
            _ => of_io("lock", dir)(error),
        })?;
        Ok(NextBackup { inventory: Inventory::take(&io, dir)?, io, dir: dir.to_owned(), names, _lock: lock })
    }

    /// When the newest backup was made, if there is one.
    pub fn previous(&self) -> Option<&str> {
        self.inventory.index.as_ref().map(|index| &*index.newest.created)
    }

    /// Repairs `backup.json`, and removes what earlier attempts have left, unless `sources` need it.
    pub(crate) fn prepare(&self, sources: &[Source]) -> Result<(), Error> {
        let io = &*self.io;
        if let Some(index) = &self.inventory.index {
            if self.inventory.rebuilt.is_some() {
                index.write(io, &self.dir.join(INDEX))?;
            }
        } else {
            let path = self.dir.join(FIRST_ATTEMPT);
            io.replace(&path, b"").map_err(of_io("write", &path))?;
        }
        // This makes room, which a bucket has anyway. There, an object that can't be deleted must not prevent all further backups.
        let pruned = cleanup::prune(io, &self.dir, &self.inventory, sources);
        if io.is_local() { pruned } else { Ok(()) }
    }

    /// Refuses to replace the backups of another cluster.
    pub(crate) fn check_cluster(&self, source: &Source) -> Result<(), Error> {
        match &self.inventory.index {
            Some(Index { cluster, .. }) if *cluster != source.snapshot.identity.cluster_name => {
                Err(Refused::OtherCluster { dir: self.dir.clone(), cluster: cluster.clone() }.into())
            }
            _ => Ok(()),
        }
    }

    /// Refuses to replace the backups of a cluster that was lost, by those of one that has started empty under its name.
    pub(crate) fn check_founding(&self, source: &Source) -> Result<(), Error> {
        let topology = &source.saved.topology;
        match &self.inventory.index {
            Some(index)
                if index.is_of_other_founding(topology)
                    && !self.names.contains(&successor_file(topology)) =>
            {
                Err(Refused::EarlierCluster { dir: self.dir.clone(), cluster: index.cluster.clone() }.into())
            }
            _ => Ok(()),
        }
    }

    /// Refuses to mix the backups of two clusters that a restore has made of one. `started_ms` returns since when this one runs.
    ///
    /// A restored cluster continues the backups, unless the other has made one while it ran. The original goes on after those of
    /// a copy only if it has run since its own last one: otherwise it is the cluster that was given up, and has come back.
    pub(crate) fn check_lineage(
        &self,
        source: &Source,
        started_ms: impl FnOnce() -> Option<u64>,
    ) -> Result<(), Error> {
        let (Some(index), ours) = (&self.inventory.index, &source.saved.topology) else { return Ok(()) };
        let stored = |entry: &Entry| {
            entry.nodes.iter().find_map(|node| {
                let small = small_dir(&self.dir, node, entry.number);
                Source::stored(&self.io, &small, &node_dir(&self.dir, node)).ok()
            })
        };
        let is_ours = |backup: &Source| backup.saved.topology.lineage() == ours.lineage();
        let mut backups = index.entries().filter_map(stored);
        let is_of_copy =
            |newest: &Source| !is_ours(newest) && newest.saved.topology.founding() == ours.founding();
        let Some(newest) = backups.next().filter(is_of_copy) else { return Ok(()) };
        let Some(started_ms) = started_ms() else { return Ok(()) };
        let is_original = ours.lineage().is_some_and(|id| newest.saved.topology.view().lineage.contains(&id));
        let may_continue = if is_original {
            backups.find(is_ours).is_some_and(|own| started_ms <= own.snapshot.created_ms)
        } else {
            newest.snapshot.created_ms < started_ms
        };
        let refused = Refused::OtherCopy { dir: self.dir.clone(), cluster: index.cluster.clone() };
        if may_continue { Ok(()) } else { Err(refused.into()) }
    }

    fn number(&self) -> u64 {
        self.inventory.index.as_ref().map_or(1, |index| index.newest.number.wrapping_add(1))
    }

    /// The directory with the runs of `node`, and that of its next small files.
    pub(crate) fn dirs(&self, node: &str) -> (PathBuf, PathBuf) {
        let dir = node_dir(&self.dir, node);
        (dir.clone(), dir.join(self.number().to_string()))
    }

    /// Closes the directory of `node` to other users: it may have runs that an earlier release left readable. Returns whether
    /// it is closed; some shares have fixed permissions.
    pub(crate) fn make_private(&self, node: &str) -> bool {
        let dir = node_dir(&self.dir, node);
        let _ = std::fs::set_permissions(&dir, Permissions::from_mode(0o700));
        dir.metadata().is_ok_and(|found| found.permissions().mode() & 0o777 == 0o700)
    }

    /// Keeps the newest backup in a directory of its own if it may have the last copy of some values: if `sources` are of a new
    /// cluster, or lack other values than it does. Returns a warning that says so.
    pub(crate) fn set_aside(
        &self,
        sources: &[Source],
        lost_keys_hash: u64,
    ) -> Result<Option<Warning>, Error> {
        let Some(index) = &self.inventory.index else { return Ok(None) };
        let last = index.entries().find(|entry| self.inventory.counts(entry)).unwrap_or(&index.newest);
        let (event, warning): (_, fn(PathBuf) -> Warning) =
            if index.is_of_other_founding(&sources[0].saved.topology) {
                ("restore", Warning::KeptBeforeRestore)
            } else if ![0, last.lost_keys_hash].contains(&lost_keys_hash) {
                ("loss", Warning::KeptBeforeLoss)
            } else {
                return Ok(None);
            };
        let (io, number) = (&*self.io, last.number.to_string());
        let kept = self.dir.join(format!("before-{event}-{number}"));
        io.ensure_dir(&kept).map_err(of_io("create", &kept))?;
        let keep = |node: &String| -> Result<(), Error> {
            let (from, to) = (node_dir(&self.dir, node), node_dir(&kept, node));
            let snapshot = Source::stored(&self.io, &from.join(&number), &from)?.snapshot;
            io.ensure_dir(&runs_dir(&to)).map_err(of_io("create", &to))?;
            for run in &snapshot.catalog.runs {
                // An earlier attempt may have copied it, and a run gets its name only when it is whole.
                if io.open(&run.path(&to), OpenMode::Read).is_err() {
                    io.link(&run.path(&from), &run.path(&to))
                        .or_else(|_| io.put_run((io, &from), &to, run))?;
                }
            }
            sync_dir(io, &runs_dir(&to))?;
            Ok(snapshot.write(io, &to.join(&number))?)
        };
        // Damage in the old backup must not prevent the new one.
        let mut problems = last.nodes.iter().filter_map(|node| keep(node).err());
        if let Some(problem) = problems.find(|problem| !problem.is_damage()) {
            return Err(problem);
        }
        Index { keep: None, ..index.only(last) }.write(io, &kept.join(INDEX))?;
        Ok(Some(warning(kept)))
    }

    /// Makes the copies of `sources`, which are durable, the newest backup, and returns its number. The same write drops the
    /// backups beyond `keep`. Without a `keep` the last one applies, so that a backup by hand does not drop those of a schedule.
    pub(crate) fn publish(
        &mut self,
        sources: &[Source],
        lost_keys_hash: u64,
        keep: Option<u16>,
    ) -> Result<u64, Error> {
        let (number, current) = (self.number(), self.inventory.index.as_ref());
        let mut index = Index { keep: keep.or_else(|| current?.keep), ..Index::of(sources, number) };
        index.newest.lost_keys_hash = lost_keys_hash;
        let mut counted = 1;
        for entry in current.into_iter().flat_map(Index::entries) {
            if counted < index.kept() {
                counted += usize::from(self.inventory.counts(entry));
                index.earlier.push(entry.clone());
            }
        }
        index.write(&*self.io, &self.dir.join(INDEX))?;
        for node in &index.newest.nodes {
            self.inventory.numbers.entry(node.clone()).or_default().insert(number);
        }
        self.inventory.index = Some(index);
        Ok(number)
    }

    /// Describes the published backup of `sources`, and removes what is no longer needed.
    pub(crate) fn finish(&self, sources: &[Source]) -> Vec<Warning> {
        let successor = successor_file(&sources[0].saved.topology);
        let remove = |name: &str| Ok(self.io.remove_all(&self.dir.join(name))?);
        let pruned = [FIRST_ATTEMPT, &successor].into_iter().try_for_each(remove);
        let described = self.describe();
        let pruned = cleanup::prune(&*self.io, &self.dir, &self.inventory, &[]).and(pruned);
        let warnings = [
            self.inventory.rebuilt.clone(),
            described.err().map(Warning::NotDescribed),
            pruned.err().map(Warning::NotPruned),
        ];
        warnings.into_iter().flatten().collect()
    }

    /// Describes each backup that has no intact description. It follows the write of the index, so a description proves that its
    /// backup was complete.
    fn describe(&self) -> Result<(), Error> {
        let (io, index) = (&*self.io, self.inventory.index.as_ref().expect("a backup was published"));
        for entry in index.entries() {
            let holders = self.inventory.holders(entry.number);
            if description(io, &self.dir, entry.number, &holders)?.is_none() {
                let mut paths =
                    holders.iter().map(|node| small_dir(&self.dir, node, entry.number).join(DESCRIPTION));
                paths.try_for_each(|path| index.only(entry).write(io, &path))?;
            }
        }
        Ok(())
    }
}
