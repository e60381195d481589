//! `restore`: makes the data directories of stopped nodes.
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

use quorate_client::Credentials;
use quorate_server::config::{Config, Origin};
use quorate_store::DiskError;
use quorate_store::disk::snapshot::{self, Restore, Snapshot};
use quorate_store::disk::{Identity, new_disk_id};
use quorate_types::NodeId;
use quorate_wal::{Io as _, StdIo};
use rustix::fs::Access;
use serde_json::{Value, json};

use super::archive::{Archive, created_ms, share_lock};
use super::problem::{notes, of_io, partition};
use super::source::{Source, has_data};
use super::{Link, Problem, all, each};
use crate::cli::{self, Global, storage};
use crate::cluster::endpoints::config_file;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::{Side, Table};
use crate::output::text::{bytes, counted, time};

const VERB: &str = "restore";
const UNCHANGED: &str = "no data was changed";
const OTHER_COPIES: &str = "another backup; or restore the other nodes with --node and start this one empty, if they have copies of its \
                            keys; or --into CLUSTER, which uses all copies that are intact";

/// One node to restore.
struct Target {
    node: String,
    /// `None`: unknown, which only a dry run allows.
    dir: Option<PathBuf>,
}

/// What is restored, and where.
struct Plan<'a> {
    args: &'a storage::Restore,
    config: Option<Config>,
    targets: Vec<Target>,
    /// Of the targets that the backup has; of one other node if it has none of them.
    sources: Vec<Source>,
    archive: Archive,
}

/// Restores the nodes that `args` select.
pub fn restore(args: &storage::Restore, global: &Global, here: &Path) -> Result<Answer, Answer> {
    let config = config_file(global, here).map(|file| Config::load(&file)).transpose()?;
    let unchanged = |problem: Problem| problem.answer(VERB, UNCHANGED);
    let plan = Plan::new(args, config).map_err(unchanged)?;
    // A dry run that says nothing about its targets verifies a backup, which must work beside running nodes.
    if !args.dry_run || args.replace || args.data_dir.is_some() || !args.nodes.is_empty() {
        all(&plan.targets, |target| plan.check(target)).map_err(unchanged)?;
    }
    let unusable = |problem: Problem| unchanged(problem.if_damaged(OTHER_COPIES));
    // From a bucket, this would download everything twice.
    if args.dry_run || plan.archive.io.is_local() {
        all(&plan.sources, Source::verify).map_err(unusable)?;
    }
    let outcomes = if args.dry_run {
        let planned =
            |target| plan.check(target).map_or_else(|why| format!("not now: {why}"), |()| "ready".to_owned());
        plan.targets.iter().map(planned).collect()
    } else {
        plan.finish(plan.prepare().map_err(unusable)?)?
    };
    let mut answer = plan.render(&outcomes);
    answer.note.insert_str(0, &notes(&plan.archive.rebuilt));
    Ok(answer)
}

impl<'a> Plan<'a> {
    fn new(args: &'a storage::Restore, config: Option<Config>) -> Result<Plan<'a>, Problem> {
        let archive = Archive::open(&args.from, args.backup)?;
        let local =
            config.as_ref().and_then(|config| config.local_node().ok()).map(|(node, _)| node.id.clone());
        let mut nodes =
            if args.nodes.is_empty() && !args.dry_run { Vec::from_iter(local) } else { args.nodes.clone() };
        let is_wanted = |node: &&String| nodes.is_empty() || nodes.contains(node);
        let sources = archive.nodes.iter().filter(is_wanted).map(|node| archive.source(node));
        let mut sources = sources.collect::<Result<Vec<_>, _>>()?;
        if sources.is_empty() {
            sources.push(archive.source(&archive.nodes[0])?);
        }
        check_cluster(&sources[0].snapshot.identity, config.as_ref())?;
        // A member that the backup has left out starts empty. A snapshot is of one node only.
        let topology = &sources[0].saved.topology;
        let members =
            topology.members().iter().filter(|member| archive.is_backup() && has_data(topology, member.node));
        let mut known: Vec<String> =
            members.map(|member| member.name.clone()).chain(archive.nodes.clone()).collect();
        known.sort();
        known.dedup();
        if let Some(unknown) = nodes.iter().find(|node| !known.contains(node)) {
            let error = format!("{} has no node {unknown}, only {}", args.from.display(), known.join(", "));
            return Err(Problem::refused(error, "--node with one of these; for other nodes, --into CLUSTER"));
        }
        nodes = known.into_iter().filter(|node| is_wanted(&node)).collect();
        if args.data_dir.is_some() && nodes.len() > 1 {
            return Err(Problem::refused(
                "--data-dir is for one node",
                format!("--node with one of {}", nodes.join(", ")),
            ));
        }
        let dir = |node: &str| {
            args.data_dir.clone().or_else(|| Some(config.as_ref()?.node(node)?.data_dir.clone()))
        };
        let targets = nodes.into_iter().map(|node| Target { dir: dir(&node), node }).collect();
        Ok(Plan { args, config, targets, sources, archive })
    }

    fn source(&self, target: &Target) -> Option<&Source> {
        self.sources.iter().find(|source| source.node() == target.node)
    }

    fn identity(&self, target: &Target) -> Identity {
        Identity {
            node: NodeId::of_name(&target.node),
            node_name: target.node.clone(),
            ..self.sources[0].snapshot.identity.clone()
        }
    }

    /// Refuses a directory that is in use, has data, or can't take the files, with all these reasons.
    fn check(&self, target: &Target) -> Result<(), Problem> {
        let dir = target.dir()?;
        let is_free = share_lock(dir).map(drop).map_err(|_| running(dir));
        let (_, problem) = partition(vec![is_free, self.check_data(target), self.check_writable(dir)]);
        problem.map_or(Ok(()), Err)
    }

    /// Checks the permissions of `dir`, and that its file system has room for all targets that are on it.
    fn check_writable(&self, dir: &Path) -> Result<(), Problem> {
        let (existing, found) = nearest_existing(dir).map_err(of_io("resolve", dir))?;
        rustix::fs::access(&existing, Access::WRITE_OK)
            .map_err(|error| of_io("write", &existing)(error.into()))?;
        let is_here = |dir: &Path| nearest_existing(dir).is_ok_and(|(_, other)| other.dev() == found.dev());
        let here = self.targets.iter().filter(|target| target.dir.as_deref().is_some_and(is_here));
        // The files of an interrupted restore are removed first, so its need of room is not known here.
        let new =
            here.filter(|target| !target.dir.as_ref().is_some_and(|dir| dir.join("restoring").exists()));
        let needed = new.filter_map(|target| self.source(target)).map(|source| source.snapshot.bytes()).sum();
        StdIo.check_room(&existing, needed).map_err(of_io("write", dir))
    }

    fn check_data(&self, target: &Target) -> Result<(), Problem> {
        let (io, dir, ours) = (StdIo::shared(), target.dir()?, self.identity(target));
        let owner = Identity::read(&*io, dir).ok().flatten();
        if let Some(owner) = owner.filter(|owner| (owner.cluster, owner.node) != (ours.cluster, ours.node)) {
            let error = format!(
                "{} belongs to node {} of cluster {}",
                dir.display(),
                owner.node_name,
                owner.cluster_name
            );
            return Err(Problem::refused(error, "another directory, or move this one aside"));
        }
        if dir.join("backup.json").exists() || dir.join("created").exists() {
            return Err(Problem::refused(
                format!("{} is a backup or snapshot", dir.display()),
                "another directory",
            ));
        }
        if let Some(path) =
            snapshot::NODE_FILES.iter().map(|name| dir.join(name)).find(|path| is_elsewhere(path, dir))
        {
            return Err(Problem::refused(
                format!(
                    "{} is a symbolic link or a mount point, and a restore would replace it",
                    path.display()
                ),
                "remove the link or unmount it; after the restore, move the new files there",
            ));
        }
        if !self.args.replace && snapshot::has_data(&*io, dir)? {
            return Err(Problem::refused(format!("{} has data", dir.display()), "--replace moves it aside"));
        }
        Ok(())
    }

    fn prepare(&self) -> Result<Vec<Restore>, Problem> {
        let mut restores = Vec::new();
        for target in &self.targets {
            let dir = target.dir()?;
            let begun = as_owner(dir, || Restore::begin(StdIo::shared(), dir))?;
            restores.push(begun.map_err(|why| {
                if matches!(why, DiskError::Locked { .. }) { running(dir) } else { why.into() }
            })?);
            self.check_data(target)?;
        }
        let prepared = self
            .targets
            .iter()
            .zip(&mut restores)
            .try_for_each(|(target, restore)| self.prepare_one(target, restore));
        match prepared {
            Ok(()) => Ok(restores),
            Err(problem) => {
                restores.into_iter().for_each(Restore::cancel);
                Err(problem)
            }
        }
    }

    fn prepare_one(&self, target: &Target, restore: &mut Restore) -> Result<(), Problem> {
        let (identity, source) = (self.identity(target), self.source(target));
        let list = self.config.as_ref().filter(|config| config.has_member_list());
        let is_listed = |node| list.is_some_and(|list| list.node_by_number(node).is_some());
        let saved = source.unwrap_or(&self.sources[0]).saved.clone();
        let saved = saved.restored(new_disk_id(&*StdIo::shared())?, identity.node, is_listed);
        let topology = saved.encode().expect("memory suffices for a topology");
        Ok(match source {
            Some(source) => restore
                .prepare_from(&Snapshot { topology, ..source.snapshot.clone() }, (&*source.io, &source.dir)),
            None => restore.prepare_empty(&identity, &topology),
        }?)
    }

    /// What became of each target.
    fn finish(&self, restores: Vec<Restore>) -> Result<Vec<String>, Answer> {
        let finish = |(target, restore): (&Target, Restore)| {
            let replaced = as_owner(target.dir()?, || restore.finish())??;
            Ok(replaced.map_or("restored".to_owned(), |old| {
                format!("restored; the old data is in {}", old.display())
            }))
        };
        let outcomes: Result<_, Problem> = self.targets.iter().zip(restores).map(finish).collect();
        let state =
            "the restore is incomplete: start no node until it has succeeded; no old data was deleted";
        outcomes.map_err(|problem| problem.answer(VERB, state))
    }

    fn render(&self, outcomes: &[String]) -> Answer {
        let mut table = Table::new(&[
            ("NODE", Side::Left),
            ("SIZE", Side::Right),
            ("DIRECTORY", Side::Left),
            ("STATE", Side::Left),
        ]);
        let mut rows: Vec<Value> = Vec::new();
        for (target, outcome) in self.targets.iter().zip(outcomes) {
            let size = self.source(target).map(|source| source.snapshot.bytes());
            let dir = target.dir.as_ref().map(|dir| dir.display().to_string());
            let cells = [
                size.map_or("skipped".to_owned(), bytes),
                dir.clone().unwrap_or("-".to_owned()),
                outcome.clone(),
            ];
            table.row([target.node.clone()].into_iter().chain(cells));
            rows.push(json!({ "node": target.node, "bytes": size, "data_dir": dir, "detail": outcome }));
        }
        let (cluster, created) =
            (&self.sources[0].snapshot.identity.cluster_name, time(created_ms(&self.sources)));
        let size: u64 = self.sources.iter().map(|source| source.snapshot.bytes()).sum();
        let (result, end) =
            if self.args.dry_run { ("verified", ", nothing written") } else { ("restored", " and restored") };
        let nodes = counted(self.targets.len() as u64, "node");
        let text = format!(
            "{}cluster {cluster}, {nodes}, {created}: {} verified{end}\n",
            table.render(),
            bytes(size)
        );
        let fields = json!({ "verb": VERB, "result": result, "cluster": cluster, "created": created, "bytes": size, "nodes": rows });
        Answer::new(Exit::Ok, text, fields).with_note(if self.args.dry_run {
            String::new()
        } else {
            self.next_steps()
        })
    }

    /// Whether the cluster goes back in time depends on the other members of the backup: on whether they are restored too.
    fn next_steps(&self) -> String {
        let topology = &self.sources[0].saved.topology;
        let is_target = |node| self.targets.iter().any(|target| NodeId::of_name(&target.node) == node);
        if topology.voters().iter().copied().all(is_target) {
            return "next:  start the nodes; they begin a new lineage, and refuse any other node until its data directory is emptied\n".to_owned();
        }
        let listed = self.config.iter().flat_map(|config| &config.nodes);
        let others: Vec<_> = listed
            .filter(|node| topology.voters().contains(&node.number()) && !is_target(node.number()))
            .collect();
        let is_up = each(&others, |node| {
            Link::new(&node.id, &node.addr, &Credentials::default(), Some(cli::TIMEOUT)).is_up()
        });
        let up: Vec<&str> =
            others.iter().zip(is_up).filter(|(_, is_up)| *is_up).map(|(node, _)| &*node.id).collect();
        if up.is_empty() {
            "next:  start it; to go back to the backup, first restore all other nodes that the backup has\n"
                .to_owned()
        } else {
            format!(
                "next:  start it; it takes all later writes and deletions from the running nodes ({})\n",
                up.join(", ")
            )
        }
    }
}

impl Target {
    fn dir(&self) -> Result<&Path, Problem> {
        self.dir.as_deref().ok_or_else(|| {
            let advice = format!("--config FILE, or --node {} --data-dir DIR", self.node);
            Problem::refused(format!("no data directory is configured for {}", self.node), advice)
        })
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

fn running(dir: &Path) -> Problem {
    Problem::refused(format!("a node is running on {}", dir.display()), "stop it first")
}

/// Another name gives other tokens, so the files are of no use in another cluster.
fn check_cluster(backup: &Identity, config: Option<&Config>) -> Result<(), Problem> {
    let named =
        config.filter(|config| config.has_member_list() || config.origin("cluster.name") != Origin::Default);
    let Some(name) = named.map(|config| &config.cluster.name).filter(|name| **name != backup.cluster_name)
    else {
        return Ok(());
    };
    Err(Problem::refused(
        format!("the backup is of cluster {}, the configuration of cluster {name}", backup.cluster_name),
        format!("another --config; or start cluster {name} and add --into {name}"),
    ))
}

/// Runs `write`. If this process is root, then gives `dir` to the user who owns it, or else its nearest ancestor: the service
/// could not open files of root.
fn as_owner<T>(dir: &Path, write: impl FnOnce() -> T) -> Result<T, Problem> {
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
