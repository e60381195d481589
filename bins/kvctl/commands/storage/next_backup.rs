//! Adds a backup to a directory or bucket, and removes those that are no longer kept. [`super::archive`] has the layout.
//!
//! Invariant: no file of a backup is removed or changed while `backup.json` names that backup.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_membership::Topology;
use quorate_store::disk::snapshot::sync_dir;
use quorate_store::disk::{Catalog, runs_dir};
use quorate_wal::io::LockGuard;

use super::Problem;
use super::archive::{created_ms, in_use};
use super::index::{Entry, INDEX, Index, NODE_PREFIX, node_dir};
use super::location::{self, Location};
use super::problem::of_io;
use super::source::Source;
use crate::output::exit::Exit;
use crate::output::text::time;

/// A directory or bucket that gets a new backup.
pub struct NextBackup {
    pub io: Arc<dyn Location>,
    dir: PathBuf,
    current: Option<Index>,
    _lock: Box<dyn LockGuard>,
}

impl NextBackup {
    /// Creates and locks `dir`. Refuses one that has other files and no backup.
    pub fn begin(dir: &Path) -> Result<NextBackup, Problem> {
        let io = location::open(dir)?;
        io.ensure_dir(dir).map_err(of_io("create", dir))?;
        let names = io.list(dir).map_err(of_io("list", dir))?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let is_ours = |name: &str| {
            name.starts_with(INDEX) || name == "lock" || (has("lock") && name.starts_with(NODE_PREFIX))
        };
        let other =
            names.iter().find(|name| !is_ours(name) && !name.starts_with('.') && *name != "lost+found");
        if let Some(other) = other.filter(|_| !has(INDEX)) {
            let error = format!("{} has other files, such as {other}, and no backup", dir.display());
            return Err(Problem::refused(error, "a new or empty directory"));
        }
        let lock = io.lock(&dir.join("lock")).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => in_use(dir),
            _ => of_io("lock", dir)(error),
        })?;
        let current = Index::read(&*io, dir)?;
        // To begin with number 1 again would remove all backups.
        if current.is_none() && has(INDEX) {
            let error = format!("{} lists {INDEX}, but does not return it", dir.display());
            return Err(Problem::new(Exit::Files, error, "check its server or disk, then again"));
        }
        Ok(NextBackup { current, io, dir: dir.to_owned(), _lock: lock })
    }

    /// When the newest backup was made, if there is one.
    pub fn previous(&self) -> Option<&str> {
        self.current.as_ref().map(|index| &*index.newest.created)
    }

    /// Refuses to replace the backup of another cluster, also of one that was lost and started anew under its name.
    pub fn check_cluster(&self, source: &Source) -> Result<(), Problem> {
        let Some(Index { cluster, founding: theirs, .. }) = &self.current else { return Ok(()) };
        let which = if *cluster != source.snapshot.identity.cluster_name {
            "cluster"
        } else if !theirs.is_empty() && *theirs != founding(&source.saved.topology) {
            "an earlier cluster named"
        } else {
            return Ok(());
        };
        Err(Problem::refused(
            format!("{} has a backup of {which} {cluster}", self.dir.display()),
            "another directory",
        ))
    }

    fn number(&self) -> u64 {
        self.current.as_ref().map_or(1, |index| index.newest.number.wrapping_add(1))
    }

    /// The directory with the runs of `node`, and that of its next small files.
    pub fn dirs(&self, node: &str) -> (PathBuf, PathBuf) {
        let dir = node_dir(&self.dir, node);
        (dir.clone(), dir.join(self.number().to_string()))
    }

    /// Closes the directory of `node` to other users: it may have runs that an earlier release left readable. Returns whether
    /// it is closed; some shares have fixed permissions.
    pub fn make_private(&self, node: &str) -> bool {
        let dir = node_dir(&self.dir, node);
        let _ = std::fs::set_permissions(&dir, Permissions::from_mode(0o700));
        dir.metadata().is_ok_and(|found| found.permissions().mode() & 0o777 == 0o700)
    }

    /// Keeps the newest backup in a directory of its own if the next one lacks other values than it does: it may have the last
    /// copy of them. Returns that directory.
    pub fn keep_before_loss(&self, lost_keys_hash: u64) -> Result<Option<PathBuf>, Problem> {
        let current =
            self.current.as_ref().filter(|index| ![0, index.newest.lost_keys_hash].contains(&lost_keys_hash));
        let Some(index) = current else { return Ok(None) };
        let (io, number) = (&*self.io, index.newest.number.to_string());
        let kept = self.dir.join(format!("before-loss-{number}"));
        io.ensure_dir(&kept).map_err(of_io("create", &kept))?;
        let keep = |node: &String| -> Result<(), Problem> {
            let (from, to) = (node_dir(&self.dir, node), node_dir(&kept, node));
            let snapshot = Source::stored(&self.io, &from.join(&number), &from)?.snapshot;
            io.ensure_dir(&runs_dir(&to)).map_err(of_io("create", &to))?;
            for run in &snapshot.catalog.runs {
                io.link(&run.path(&from), &run.path(&to)).or_else(|_| io.put_run((io, &from), &to, run))?;
            }
            sync_dir(io, &runs_dir(&to))?;
            Ok(snapshot.write(io, &to.join(&number))?)
        };
        // Damage in the old backup must not prevent the new one.
        let mut problems = index.newest.nodes.iter().filter_map(|node| keep(node).err());
        if let Some(problem) = problems.find(|problem| problem.exit != Exit::Corrupt) {
            return Err(problem);
        }
        Index { earlier: Vec::new(), keep: None, ..index.clone() }.write(io, &kept).map(|()| Some(kept))
    }

    /// Makes the copies of `sources`, which are durable, the newest backup, and returns its number. The same write drops the
    /// backups beyond `keep`. Without a `keep` the last one applies, so that a backup by hand does not drop those of a schedule.
    pub fn publish(
        &mut self,
        sources: &[Source],
        lost_keys_hash: u64,
        keep: Option<u16>,
    ) -> Result<u64, Problem> {
        let (number, keep) = (self.number(), keep.or_else(|| self.current.as_ref()?.keep));
        let earlier = self.entries().take(keep.map_or(0, |keep| keep.saturating_sub(1).into()));
        let index = Index {
            cluster: sources[0].snapshot.identity.cluster_name.clone(),
            founding: founding(&sources[0].saved.topology),
            newest: Entry {
                number,
                created: time(created_ms(sources)),
                nodes: sources.iter().map(|source| source.node().to_owned()).collect(),
                lost_keys_hash,
                bytes: Some(sources.iter().map(|source| source.snapshot.bytes()).sum()),
            },
            earlier: earlier.cloned().collect(),
            keep,
        };
        index.write(&*self.io, &self.dir)?;
        self.current = Some(index);
        Ok(number)
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.current.iter().flat_map(Index::entries)
    }

    /// Removes the files that neither a backup nor `next` needs, and the parts of unfinished uploads.
    pub fn prune(&self, next: &[Source]) -> Result<(), Problem> {
        for node in self.names(&self.dir)?.iter().filter_map(|name| name.strip_prefix(NODE_PREFIX)) {
            let dir = node_dir(&self.dir, node);
            if self.io.is_local() && !runs_dir(&dir).is_dir() {
                continue;
            }
            let Some(needed) = self.needed(node, next)? else { continue };
            if needed.is_empty() {
                self.io.remove_all(&dir)?;
                continue;
            }
            for parent in [runs_dir(&dir), dir] {
                let paths = self.names(&parent)?.into_iter().map(|name| parent.join(name));
                paths.filter(|path| !needed.contains(path)).try_for_each(|path| self.io.remove_all(&path))?;
            }
        }
        self.io.abort_uploads(&node_dir(&self.dir, ""))
    }

    /// The paths in the directory of `node` that a backup or `next` needs. `None`: unknown, because a manifest can't be read.
    fn needed(&self, node: &str, next: &[Source]) -> Result<Option<Vec<PathBuf>>, Problem> {
        let (dir, mut needed) = (node_dir(&self.dir, node), Vec::new());
        let mut add = |catalog: &Catalog, small: Option<PathBuf>| {
            needed.extend(catalog.runs.iter().map(|run| run.path(&dir)).chain([runs_dir(&dir)]).chain(small));
        };
        for entry in self.entries().filter(|entry| entry.nodes.iter().any(|one| one == node)) {
            let small = dir.join(entry.number.to_string());
            match Catalog::read(&*self.io, &small).map_err(Problem::from) {
                Ok(Some((_, catalog))) => add(&catalog, Some(small)),
                Err(problem) if problem.exit != Exit::Corrupt && !self.io.is_local() => return Err(problem),
                _ => return Ok(None),
            }
        }
        for source in next.iter().filter(|source| source.node() == node) {
            add(&source.snapshot.catalog, None);
        }
        Ok(Some(needed))
    }

    /// The names in `dir`. A local directory that can't be listed is left as it is.
    fn names(&self, dir: &Path) -> Result<Vec<String>, Problem> {
        match self.io.list(dir) {
            Err(_) if self.io.is_local() => Ok(Vec::new()),
            names => names.map_err(of_io("list", dir)),
        }
    }
}

fn founding(topology: &Topology) -> String {
    topology.founding().map(|hash| format!("{hash:016x}")).unwrap_or_default()
}
