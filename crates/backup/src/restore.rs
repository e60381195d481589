//! Makes the data directories of stopped nodes.
//!
//! Each gets a new disk id and counts as behind in all its partitions, as after a lost disk. So one procedure serves both cases.
//! Among running nodes it pulls what it lacks and drops what they have purged. If all nodes are restored, they register their
//! disks together and pull from each other, which also evens out the moments of their snapshots.
//! That also begins a new lineage, which refuses the disks that were not restored.
//!
//! Invariant: no directory is changed before all are locked; none is replaced before all are prepared, which verifies their files.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_store::DiskError;
use quorate_store::disk::snapshot::{self, Restore, Snapshot};
use quorate_store::disk::{Identity, new_disk_id};
use quorate_types::NodeId;
use quorate_wal::{Io as _, StdIo};
use quorate_wire::UserRecords;
use rustix::fs::Access;

use crate::archive::{Archive, share_lock};
use crate::error::{Error, Refused, of_io};
use crate::parallel::all;
use crate::source::{Source, Summary, has_data};

/// Which nodes are restored, and what their configuration says.
#[derive(Default)]
pub struct RestoreOptions {
    /// The names of the nodes. If there are none, all members of the backup.
    pub nodes: Vec<String>,
    /// Whether the data that a directory has is moved aside. Otherwise such a directory is refused.
    pub replace: bool,
    /// The name of the cluster, if the configuration has one.
    pub cluster: Option<String>,
    /// The members whose addresses the configuration has. A restored node forgets the addresses that the backup has of them.
    pub listed: Vec<NodeId>,
    /// The users whose secrets replace those in the backup. One that the backup has as removed stays removed.
    pub secrets: UserRecords,
}

/// One node to restore.
pub struct RestoreTarget {
    /// Its name.
    pub node: String,
    /// Its data directory. `None`: unknown, so that its files can only be verified.
    pub dir: Option<PathBuf>,
    /// The size of its runs. `None`: the backup has left it out, and it starts empty.
    pub bytes: Option<u64>,
}

/// What is restored, and where.
pub struct RestorePlan<'a> {
    args: RestoreOptions,
    targets: Vec<RestoreTarget>,
    /// Of the targets that the backup has; of one other node if it has none of them.
    sources: Vec<Source>,
    archive: &'a Archive,
}

/// Locked data directories, each with its new files beside the old ones.
pub struct PreparedRestore<'a>(Vec<(&'a Path, Restore)>);

impl<'a> RestorePlan<'a> {
    /// Selects the nodes, each with the directory that `data_dir` returns for its name. Changes nothing.
    pub fn new(
        archive: &'a Archive,
        args: RestoreOptions,
        data_dir: impl Fn(&str) -> Option<PathBuf>,
    ) -> Result<RestorePlan<'a>, Error> {
        let nodes = &args.nodes;
        let is_wanted = |node: &&String| nodes.is_empty() || nodes.contains(node);
        let sources = archive.nodes.iter().filter(is_wanted).map(|node| archive.source(node));
        let mut sources = sources.collect::<Result<Vec<_>, _>>()?;
        if sources.is_empty() {
            sources.push(archive.source(&archive.nodes[0])?);
        }
        check_cluster(&sources[0].snapshot.identity, args.cluster.as_deref())?;
        // A member that the backup has left out starts empty. A snapshot is of one node only.
        let topology = &sources[0].saved.topology;
        let members =
            topology.members().iter().filter(|member| archive.is_backup() && has_data(topology, member.node));
        let mut known: Vec<String> =
            members.map(|member| member.name.clone()).chain(archive.nodes.clone()).collect();
        known.sort();
        known.dedup();
        if let Some(unknown) = nodes.iter().find(|node| !known.contains(node)) {
            return Err(Refused::NoSuchNode { dir: archive.dir.clone(), node: unknown.clone(), known }.into());
        }
        let target = |node: &String| RestoreTarget {
            node: node.clone(),
            dir: data_dir(node),
            bytes: sources.iter().find(|source| source.node() == node).map(|source| source.snapshot.bytes()),
        };
        let targets = known.iter().filter(is_wanted).map(target).collect();
        Ok(RestorePlan { args, targets, sources, archive })
    }

    /// The nodes to restore, by name.
    pub fn targets(&self) -> &[RestoreTarget] {
        &self.targets
    }

    /// The snapshots that it reads.
    pub fn summary(&self) -> Summary {
        Summary::of(&self.sources)
    }

    /// The voting members of the backup that are not restored here. The cluster goes back in time only if they are restored too.
    pub fn other_voters(&self) -> Vec<NodeId> {
        let is_other =
            |node: &NodeId| self.targets.iter().all(|target| NodeId::of_name(&target.node) != *node);
        self.sources[0].saved.topology.voters().iter().copied().filter(is_other).collect()
    }

    /// The users that the restored cluster keeps (`auth.shared`).
    pub fn users(&self) -> UserRecords {
        self.users_of(&self.sources[0])
    }

    fn users_of(&self, source: &Source) -> UserRecords {
        let mut users = source.saved.topology.users();
        for (name, user) in users.iter_mut().filter(|(_, user)| !user.secrets.is_empty()) {
            if let Some(current) = self.args.secrets.get(name) {
                user.secrets.clone_from(&current.secrets);
            }
        }
        users
    }

    /// Checks every byte of the snapshots. Changes nothing.
    pub fn verify(&self) -> Result<(), Error> {
        all(&self.sources, Source::verify).map(drop)
    }

    /// As [`RestorePlan::check`] for all targets.
    pub fn check_all(&self) -> Result<(), Error> {
        all(&self.targets, |target| self.check(target)).map(drop)
    }

    fn source(&self, target: &RestoreTarget) -> Option<&Source> {
        self.sources.iter().find(|source| source.node() == target.node)
    }

    fn identity(&self, target: &RestoreTarget) -> Identity {
        Identity {
            node: NodeId::of_name(&target.node),
            node_name: target.node.clone(),
            ..self.sources[0].snapshot.identity.clone()
        }
    }

    /// Refuses a directory that is in use, has data, or can't take the files, with all these reasons. Changes nothing.
    pub fn check(&self, target: &RestoreTarget) -> Result<(), Error> {
        let dir = target.dir()?;
        let is_free = share_lock(dir).map(drop).map_err(|_| running(dir));
        let checks = [is_free, self.check_data(target), self.check_writable(dir)];
        Error::merge(checks.into_iter().filter_map(Result::err)).map_or(Ok(()), Err)
    }

    /// Checks the permissions of `dir`, and that its file system has room for all targets that are on it.
    fn check_writable(&self, dir: &Path) -> Result<(), Error> {
        let (existing, found) = nearest_existing(dir).map_err(of_io("resolve", dir))?;
        rustix::fs::access(&existing, Access::WRITE_OK)
            .map_err(|error| of_io("write", &existing)(error.into()))?;
        let is_here = |dir: &Path| nearest_existing(dir).is_ok_and(|(_, other)| other.dev() == found.dev());
        let here = self.targets.iter().filter(|target| target.dir.as_deref().is_some_and(is_here));
        // The files of an interrupted restore are removed first, so its need of room is not known here.
        let new =
            here.filter(|target| !target.dir.as_ref().is_some_and(|dir| dir.join("restoring").exists()));
        let needed = new.filter_map(|target| target.bytes).sum();
        StdIo.check_room(&existing, needed).map_err(of_io("write", dir))
    }

    fn check_data(&self, target: &RestoreTarget) -> Result<(), Error> {
        let (io, dir, ours) = (StdIo::shared(), target.dir()?, self.identity(target));
        let owner = Identity::read(&*io, dir).ok().flatten();
        if let Some(owner) = owner.filter(|owner| (owner.cluster, owner.node) != (ours.cluster, ours.node)) {
            let Identity { node_name: node, cluster_name: cluster, .. } = owner;
            return Err(Refused::OtherOwner { dir: dir.to_owned(), node, cluster }.into());
        }
        if dir.join("backup.json").exists() || dir.join("created").exists() {
            return Err(Refused::IsBackup { dir: dir.to_owned() }.into());
        }
        if let Some(path) =
            snapshot::NODE_FILES.iter().map(|name| dir.join(name)).find(|path| is_elsewhere(path, dir))
        {
            return Err(Refused::LinkOrMount { path }.into());
        }
        if !self.args.replace && snapshot::has_data(&*io, dir)? {
            return Err(Refused::HasData { dir: dir.to_owned() }.into());
        }
        Ok(())
    }

    /// Locks all directories, and copies and verifies their new files. The old data is unchanged, also after an error.
    pub fn prepare(&self) -> Result<PreparedRestore<'_>, Error> {
        // From a bucket, this would download everything twice.
        if self.archive.io.is_local() {
            self.verify()?;
        }
        let mut restores = Vec::new();
        for target in &self.targets {
            let dir = target.dir()?;
            let begun = as_owner(dir, || Restore::begin(StdIo::shared(), dir))?;
            let restore = begun.map_err(|why| {
                if matches!(why, DiskError::Locked { .. }) { running(dir) } else { why.into() }
            })?;
            restores.push((dir, restore));
            self.check_data(target)?;
        }
        let mut begun = self.targets.iter().zip(&mut restores);
        if let Err(problem) = begun.try_for_each(|(target, (_, restore))| self.prepare_one(target, restore)) {
            for (_, restore) in restores {
                restore.cancel();
            }
            return Err(problem);
        }
        Ok(PreparedRestore(restores))
    }

    fn prepare_one(&self, target: &RestoreTarget, restore: &mut Restore) -> Result<(), Error> {
        let (identity, source) = (self.identity(target), self.source(target));
        let is_listed = |node| self.args.listed.contains(&node);
        let described = source.unwrap_or(&self.sources[0]);
        let (mut saved, users) = (described.saved.clone(), self.users_of(described));
        if users != saved.topology.users() {
            saved.topology = Arc::new(Arc::unwrap_or_clone(saved.topology).with_users(&users));
        }
        let saved = saved.restored(new_disk_id(&*StdIo::shared())?, identity.node, is_listed);
        let topology = saved.encode().expect("memory suffices for a topology");
        Ok(match source {
            Some(source) => restore
                .prepare_from(&Snapshot { topology, ..source.snapshot.clone() }, (&*source.io, &source.dir)),
            None => restore.prepare_empty(&identity, &topology),
        }?)
    }
}

impl PreparedRestore<'_> {
    /// Puts the new files in place. Returns for each target where its old data is now, if it had any.
    ///
    /// After an error no old data is deleted, but no node may start until a restore has succeeded.
    pub fn finish(self) -> Result<Vec<Option<PathBuf>>, Error> {
        self.0.into_iter().map(|(dir, restore)| Ok(as_owner(dir, || restore.finish())??)).collect()
    }
}

impl RestoreTarget {
    fn dir(&self) -> Result<&Path, Error> {
        self.dir.as_deref().ok_or_else(|| Refused::NoDataDirectory { node: self.node.clone() }.into())
    }
}

/// `dir`, or the nearest directory above it that exists.
fn nearest_existing(dir: &Path) -> io::Result<(PathBuf, Metadata)> {
    for ancestor in std::path::absolute(dir)?.ancestors() {
        match ancestor.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            found => return Ok((ancestor.to_owned(), found?)),
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

/// Whether `path`, which is in `dir`, is a symbolic link or a mount point.
fn is_elsewhere(path: &Path, dir: &Path) -> bool {
    let is_on_other_device = |entry: &Metadata| dir.metadata().is_ok_and(|dir| dir.dev() != entry.dev());
    path.symlink_metadata()
        .is_ok_and(|entry| entry.is_symlink() || entry.is_dir() && is_on_other_device(&entry))
}

fn running(dir: &Path) -> Error {
    Refused::Running { dir: dir.to_owned() }.into()
}

/// Another name gives other tokens, so the files are of no use in another cluster.
fn check_cluster(backup: &Identity, configured: Option<&str>) -> Result<(), Error> {
    let Some(name) = configured.filter(|name| *name != backup.cluster_name) else { return Ok(()) };
    Err(Refused::OtherConfiguration { backup: backup.cluster_name.clone(), configured: name.to_owned() }
        .into())
}

/// Runs `write`. If this process is root, then gives `dir` to the user who owns it, or else its nearest ancestor: the service
/// could not open files of root.
fn as_owner<T>(dir: &Path, write: impl FnOnce() -> T) -> Result<T, Error> {
    let absolute = std::path::absolute(dir).map_err(of_io("resolve", dir))?;
    let existing = nearest_existing(dir).ok();
    let written = write();
    if let Some((ancestor, owner)) =
        existing.filter(|(_, owner)| owner.uid() != 0 && rustix::process::geteuid().is_root())
    {
        let owner = (owner.uid(), owner.gid());
        let mut created = absolute.ancestors().take_while(|path| *path != ancestor);
        let given = created.try_for_each(|path| lchown(path, Some(owner.0), Some(owner.1)));
        given.and_then(|()| give(&absolute, owner)).map_err(of_io("change the owner of", dir))?;
    }
    Ok(written)
}

/// Gives the files of root that a restore creates in `dir` to `owner`.
fn give(dir: &Path, owner: (u32, u32)) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let found = entry.metadata()?;
        // A file with a second name is not from a restore.
        let is_new = found.is_dir() || (found.is_file() && found.nlink() == 1);
        if found.uid() == 0 && is_new && entry.file_name() != "lost+found" {
            if found.is_dir() {
                give(&entry.path(), owner)?;
            }
            lchown(entry.path(), Some(owner.0), Some(owner.1))?;
        }
    }
    Ok(())
}
