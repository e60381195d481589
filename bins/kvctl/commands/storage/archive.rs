//! The directory of a backup.
//!
//! ```text
//! backup.json              the current backup: its number and its nodes      replaced as a whole, last
//! lock                     held by a backup alone, or shared by readers
//! node-NAME/runs/*.run     shared by the current backup and the next
//! node-NAME/NUMBER/        the small files of that node's snapshot
//! before-loss-NUMBER/      an earlier backup that may have values which the nodes have lost since
//! ```
//!
//! Invariant: no file of the current backup is removed or changed before `backup.json` names the next one.

use std::fs::{File, Permissions, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_membership::Topology;
use quorate_store::disk::runs_dir;
use quorate_store::disk::snapshot::{copy_run, remove_tree, sync_dir};
use quorate_wal::io::LockGuard;
use quorate_wal::{Io, StdIo};
use serde::{Deserialize, Serialize};

use super::Problem;
use super::damage::Damage;
use super::destination::Destination;
use super::problem::of_io;
use super::source::Source;
use crate::output::exit::Exit;
use crate::output::text::time;

const INDEX: &str = "backup.json";
const INDEX_BYTES_MAX: u64 = 1 << 20;
const FORMAT: u32 = 1;
const NODE_PREFIX: &str = "node-";

/// The contents of `backup.json`.
#[derive(Debug, Serialize, Deserialize)]
struct Index {
    format: u32,
    cluster: String,
    /// Tells clusters of one name apart; empty before the founding.
    founding: String,
    created: String,
    number: u64,
    nodes: Vec<String>,
    /// A hash of the keys whose values it lacks; 0 if it has all.
    #[serde(default)]
    lost_keys_hash: u64,
}

impl Index {
    fn write(&self, io: &dyn Io, dir: &Path) -> Result<(), Problem> {
        let (path, text) = (dir.join(INDEX), format!("{:#}\n", serde_json::json!(self)));
        io.replace(&path, text.as_bytes()).map_err(of_io("write", &path))
    }

    fn read(dir: &Path) -> Result<Option<Index>, Problem> {
        let path = dir.join(INDEX);
        let bytes = match StdIo::shared().read(&path, INDEX_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(of_io("read", &path))?,
        };
        let invalid = |why: String| {
            Problem::new(Exit::Corrupt, format!("{} is invalid: {why}", path.display()), "another directory")
        };
        let fields: serde_json::Value =
            serde_json::from_slice(&bytes).map_err(|why| invalid(why.to_string()))?;
        if let Some(format) = fields["format"].as_u64().filter(|format| *format > FORMAT.into()) {
            let error = format!("{} has format {format}, this release reads {FORMAT}", path.display());
            return Err(Problem::refused(error, "a newer kvctl"));
        }
        let index: Index = serde_json::from_value(fields).map_err(|why| invalid(why.to_string()))?;
        let has_nodes =
            !index.nodes.is_empty() && index.nodes.iter().all(|name| quorate_types::is_name(name));
        if has_nodes {
            Ok(Some(index))
        } else {
            Err(invalid("its list of nodes is empty or has an invalid name".to_owned()))
        }
    }
}

fn node_dir(dir: &Path, node: &str) -> PathBuf {
    dir.join(format!("{NODE_PREFIX}{node}"))
}

fn founding(topology: &Topology) -> String {
    topology.founding().map(|hash| format!("{hash:016x}")).unwrap_or_default()
}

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

fn in_use(dir: &Path) -> Problem {
    Problem::new(
        Exit::Files,
        format!("{} is in use by another process", dir.display()),
        "wait until that has ended",
    )
}

/// A backup or a snapshot directory, open for reading.
pub struct Archive {
    dir: PathBuf,
    /// `None`: it is a snapshot.
    number: Option<u64>,
    /// Its nodes, at least one.
    pub nodes: Vec<String>,
    _lock: Option<File>,
}

impl Archive {
    pub fn open(dir: &Path) -> Result<Archive, Problem> {
        let shown = dir.display();
        if dir.join("wal").exists() {
            let advice = "copy it as it is while its node is stopped, or name a directory in its snapshots/";
            return Err(Problem::refused(format!("{shown} is a data directory, not a backup"), advice));
        }
        let lock = share_lock(dir).map_err(|InUse| in_use(dir))?;
        let (number, nodes) = match Index::read(dir)? {
            Some(index) => (Some(index.number), index.nodes),
            None if dir.join("MANIFEST").exists() => {
                (None, vec![Source::on_disk(dir, dir)?.node().to_owned()])
            }
            None => {
                let advice = "name a directory for which `kvctl backup --to` has succeeded";
                return Err(Problem::refused(
                    format!("{shown} has no complete backup: {INDEX} is missing"),
                    advice,
                ));
            }
        };
        Ok(Archive { dir: dir.to_owned(), number, nodes, _lock: lock })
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
        let Some(number) = self.number else { return Source::on_disk(&self.dir, &self.dir) };
        let dir = node_dir(&self.dir, node);
        let source = Source::on_disk(&dir.join(number.to_string()), &dir)?;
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

/// A directory that gets a new backup.
pub struct NextBackup {
    pub io: Arc<Destination>,
    dir: PathBuf,
    current: Option<Index>,
    _lock: Box<dyn LockGuard>,
}

impl NextBackup {
    /// Creates and locks `dir`. Refuses one that has other files and no backup.
    pub fn begin(dir: &Path) -> Result<NextBackup, Problem> {
        let io = Arc::new(Destination::default());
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
        Ok(NextBackup { io, dir: dir.to_owned(), current: Index::read(dir)?, _lock: lock })
    }

    /// When the current backup was made, if there is one.
    pub fn previous(&self) -> Option<&str> {
        self.current.as_ref().map(|index| &*index.created)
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
        self.current.as_ref().map_or(1, |index| index.number.wrapping_add(1))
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

    /// Keeps the current backup in a directory of its own if the next one lacks other values than it does: it may have the last
    /// copy of them. Returns that directory.
    pub fn keep_before_loss(&self, lost_keys_hash: u64) -> Result<Option<PathBuf>, Problem> {
        let current =
            self.current.as_ref().filter(|index| ![0, index.lost_keys_hash].contains(&lost_keys_hash));
        let Some(index) = current else { return Ok(None) };
        let (io, number) = (&*self.io, index.number.to_string());
        let kept = self.dir.join(format!("before-loss-{number}"));
        io.ensure_dir(&kept).map_err(of_io("create", &kept))?;
        let keep = |node: &String| -> Result<(), Problem> {
            let (from, to) = (node_dir(&self.dir, node), node_dir(&kept, node));
            let snapshot = Source::on_disk(&from.join(&number), &from)?.snapshot;
            io.ensure_dir(&runs_dir(&to)).map_err(of_io("create", &to))?;
            for run in &snapshot.catalog.runs {
                io.link(&run.path(&from), &run.path(&to))
                    .or_else(|_| copy_run((io, &from), (io, &to), run))?;
            }
            sync_dir(io, &runs_dir(&to))?;
            Ok(snapshot.write(io, &to.join(&number))?)
        };
        // Damage in the old backup must not prevent the new one.
        match index
            .nodes
            .iter()
            .filter_map(|node| keep(node).err())
            .find(|problem| problem.exit != Exit::Corrupt)
        {
            Some(problem) => Err(problem),
            None => index.write(io, &kept).map(|()| Some(kept)),
        }
    }

    /// Makes the copies of `sources`, which are durable, the current backup.
    pub fn publish(&mut self, sources: &[Source], lost_keys_hash: u64) -> Result<(), Problem> {
        let index = Index {
            format: FORMAT,
            cluster: sources[0].snapshot.identity.cluster_name.clone(),
            founding: founding(&sources[0].saved.topology),
            created: time(created_ms(sources)),
            number: self.number(),
            lost_keys_hash,
            nodes: sources.iter().map(|source| source.node().to_owned()).collect(),
        };
        index.write(&*self.io, &self.dir)?;
        self.current = Some(index);
        Ok(())
    }

    /// Removes the files that neither the current backup nor `next` needs.
    pub fn prune(&self, next: &[Source]) -> Result<(), Problem> {
        let list = |dir: &Path| self.io.list(dir).unwrap_or_default();
        let number = self.current.as_ref().map(|index| index.number.to_string()).unwrap_or_default();
        for node in list(&self.dir).iter().filter_map(|name| name.strip_prefix(NODE_PREFIX)) {
            let dir = node_dir(&self.dir, node);
            if !dir.join("runs").is_dir() {
                continue;
            }
            let is_current =
                self.current.as_ref().is_some_and(|index| index.nodes.iter().any(|one| one == node));
            // If the current manifest can't be read, it is unknown which runs it needs.
            let Ok(current) = is_current.then(|| Source::on_disk(&dir.join(&number), &dir)).transpose()
            else {
                continue;
            };
            let sources: Vec<&Source> =
                next.iter().filter(|source| source.node() == node).chain(&current).collect();
            if sources.is_empty() {
                remove_tree(&*self.io, &dir)?;
                continue;
            }
            let runs =
                sources.iter().flat_map(|source| &source.snapshot.catalog.runs).map(|run| run.path(&dir));
            let needed: Vec<PathBuf> = runs.chain([runs_dir(&dir), dir.join(&number)]).collect();
            for parent in [runs_dir(&dir), dir] {
                let paths = list(&parent).into_iter().map(|name| parent.join(name));
                paths
                    .filter(|path| !needed.contains(path))
                    .try_for_each(|path| remove_tree(&*self.io, &path))?;
            }
        }
        Ok(())
    }
}

/// The time before which `sources` have every acknowledged write.
pub fn created_ms(sources: &[Source]) -> u64 {
    sources.iter().map(|source| source.snapshot.created_ms).min().unwrap_or_default()
}
