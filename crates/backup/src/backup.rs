//! Copies a snapshot of each node over the network.
//!
//! Invariants:
//! - all snapshots have one topology, so no partition is missed because it moved between two of them;
//! - every run of a complete backup in a directory was verified there by that backup, also those that were there before;
//! - a run in a bucket was verified on its node before it was uploaded. Later backups check only its size, unless they are asked to verify it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_store::disk::snapshot::sync_dir;
use quorate_store::disk::{RunFile, runs_dir, verify_run};
use quorate_wal::io::OpenMode;
use quorate_wire::{SnapshotSummary, StorageRequest};

use crate::coverage::Coverage;
use crate::damage::Damage;
use crate::error::{Damaged, Error, of_io};
use crate::examples::Examples;
use crate::link::Link;
use crate::location::Location;
use crate::next_backup::NextBackup;
use crate::parallel::all;
use crate::pause::Pause;
use crate::rate::RateLimit;
use crate::records::{Records, keyspaces};
use crate::snapshot;
use crate::source::{Source, Summary, created_ms};
use crate::warning::Warning;

/// How often a backup is attempted while a node writes a damaged run again, and the pause in between.
const ATTEMPTS: usize = 20;
const PAUSE: Duration = Duration::from_secs(2);

/// How a backup is made.
#[derive(Default)]
pub struct BackupOptions {
    /// The snapshot to copy. `None`: the current data.
    pub snapshot: Option<String>,
    /// How many backups are kept. `None`: as many as last time, else one.
    pub keep: Option<u16>,
    /// The most bytes that are copied each second from all nodes together.
    pub bytes_per_second_max: Option<u64>,
    /// Whether the runs in a bucket are read back. Those in a directory always are.
    pub verify: bool,
    /// Whether it may continue the backups of another cluster of the same name.
    pub take_over: bool,
}

/// A backup that has been published.
pub struct BackupReport {
    /// Its number among the backups of its directory or bucket.
    pub number: u64,
    /// Its cluster, time and size.
    pub summary: Summary,
    /// One for each node, in the order of their links.
    pub copied: Vec<Copied>,
    /// The values that it lacks because the nodes had lost them.
    pub lost_values: u64,
    /// What an operator should know, although the backup is usable.
    pub warnings: Vec<Warning>,
}

/// What was copied of one node.
#[derive(Default)]
pub struct Copied {
    /// The name of the node.
    pub node: String,
    /// The runs of its snapshot.
    pub snapshot_runs: u64,
    /// Their size.
    pub snapshot_bytes: u64,
    /// Those of them that were copied, because no earlier backup had them intact.
    pub runs: u64,
    /// Their size.
    pub bytes: u64,
    /// Runs that were there, but damaged.
    pub replaced: u64,
    /// Whether all its runs were read back.
    pub is_verified: bool,
    /// Whether the node may have had lost values when its snapshot was taken.
    may_lack_values: bool,
    /// Whether only the owner can read the copy.
    is_private: bool,
}

/// Makes the data of the nodes of `coverage` the `next` backup.
///
/// After an error the earlier backups are unchanged, and the runs that were copied are kept for the next attempt. Only after
/// [`Error::MayBePublished`] may there be a new backup.
pub fn back_up(
    mut next: NextBackup,
    coverage: &Coverage,
    pause: Option<&Pause>,
    args: &BackupOptions,
) -> Result<BackupReport, Error> {
    let (sources, copied) = copy_when_intact(coverage, pause, args, &next)?;
    let may_lack_values = args.snapshot.is_some() || copied.iter().any(|copied| copied.may_lack_values);
    let (lost, lost_hash) = if may_lack_values { lost_keys(&sources, &next)? } else { Default::default() };
    let kept = next.set_aside(&sources, lost_hash)?;
    // Of a write to a bucket, only the response may be lost.
    let number = next
        .publish(&sources, lost_hash, args.keep)
        .map_err(|error| if next.io.is_local() { error } else { Error::MayBePublished(Box::new(error)) })?;

    let mut warnings =
        Vec::from_iter(lost.if_any().map(|keys| Warning::Partial(Damaged::LostValues { keys })));
    warnings.extend(kept);
    warnings.extend(pause.and_then(Pause::warning));
    warnings.extend((!coverage.down.is_empty()).then(|| Warning::NodesDown(coverage.down.clone())));
    warnings.extend(next.io.has_skipped_sync().then(|| Warning::NotSynced(next.dir.clone())));
    let is_open = copied.iter().any(|copied| !copied.is_private);
    warnings.extend(is_open.then(|| Warning::NotPrivate(next.dir.clone())));
    if lost.count == 0 {
        let noted = all(&coverage.links, |link| link.note_backup(created_ms(&sources)));
        warnings.extend(noted.err().map(Warning::NotNoted));
    }
    warnings.extend(next.finish(&sources));
    Ok(BackupReport { number, summary: Summary::of(&sources), copied, lost_values: lost.count, warnings })
}

/// Copies the named snapshot, or else temporary ones until no node has a damaged run in its own.
fn copy_when_intact(
    coverage: &Coverage,
    pause: Option<&Pause>,
    args: &BackupOptions,
    next: &NextBackup,
) -> Result<(Vec<Source>, Vec<Copied>), Error> {
    let links = &coverage.links;
    if let Some(name) = &args.snapshot {
        return copy_all(coverage, &vec![name.clone(); links.len()], args, next);
    }
    let names_of =
        |created: &[SnapshotSummary]| created.iter().map(|one| one.name.clone()).collect::<Vec<_>>();
    let check = |created: &[SnapshotSummary]| open_all(coverage, &names_of(created), args, next).map(drop);
    let mut attempts = 1;
    loop {
        let names = names_of(&snapshot::create_on_all(links, pause, None, check)?);
        match copy_all(coverage, &names, args, next) {
            Err(problem) if problem.is_damage_on_node() && attempts < ATTEMPTS => attempts += 1,
            result => return result,
        }
        for (link, name) in links.iter().zip(names) {
            link.execute(&StorageRequest::Delete { name })?;
        }
        std::thread::sleep(PAUSE);
    }
}

/// Opens the snapshots `names`, if they can become the next backup.
fn open_all(
    coverage: &Coverage,
    names: &[String],
    args: &BackupOptions,
    next: &NextBackup,
) -> Result<Vec<Source>, Error> {
    let limit = args.bytes_per_second_max.map(RateLimit::new).map(Arc::new);
    let named: Vec<_> = coverage.links.iter().zip(names).collect();
    let sources = all(&named, |(link, name)| {
        Source::on_node(link, name, limit.clone()).map_err(|error| match error {
            Error::Damaged(damage) => Damaged::OnNode(Box::new(damage)).into(),
            other => other,
        })
    })?;
    next.check_cluster(&sources[0])?;
    if !args.take_over {
        next.check_founding(&sources[0])?;
        next.check_lineage(&sources[0], || coverage.links.iter().filter_map(|link| link.started_ms()).min())?;
    }
    coverage.check(&sources)?;
    Ok(sources)
}

fn copy_all(
    coverage: &Coverage,
    names: &[String],
    args: &BackupOptions,
    next: &NextBackup,
) -> Result<(Vec<Source>, Vec<Copied>), Error> {
    let sources = open_all(coverage, names, args, next)?;
    next.prepare(&sources)?;
    let work: Vec<_> = coverage.links.iter().zip(names).zip(&sources).collect();
    let copied = all(&work, |((link, name), source)| copy(link, name, source, next, args))?;
    Ok((sources, copied))
}

/// The keys whose values are in none of the copies of `sources`, and a hash of them, which is 0 if there are none.
fn lost_keys(sources: &[Source], next: &NextBackup) -> Result<(Examples, u64), Error> {
    let copies = all(sources, |source| {
        let (dir, small) = next.dirs(source.node());
        Source::stored(&next.io, &small, &dir).map(Arc::new)
    })?;
    let (keyspaces, mut lost, mut hasher) =
        (keyspaces(&sources[0], None)?, Examples::default(), DefaultHasher::new());
    let mut records = Records::of(&copies, &keyspaces, Damage::default())?;
    while let Some(entry) = records.next()? {
        if entry.is_lost {
            lost.add(entry.name(&keyspaces));
            (entry.keyspace, entry.key).hash(&mut hasher);
        }
    }
    let hash = if lost.count == 0 { 0 } else { hasher.finish() };
    Ok((lost, hash))
}

fn copy(
    link: &Link,
    name: &str,
    source: &Source,
    next: &NextBackup,
    args: &BackupOptions,
) -> Result<Copied, Error> {
    let (io, (dir, small)) = (&*next.io, next.dirs(source.node()));
    let mut copied = Copied {
        node: source.node().to_owned(),
        snapshot_runs: source.snapshot.catalog.runs.len() as u64,
        snapshot_bytes: source.snapshot.bytes(),
        ..Copied::default()
    };
    io.ensure_dir(&runs_dir(&dir)).map_err(of_io("create", &dir))?;
    copied.is_private = !io.is_local() || next.make_private(source.node());
    copied.is_verified = io.is_local() || args.verify;
    copied.may_lack_values = link.lost_values() != Some(0);
    for (index, run) in (0..).zip(&source.snapshot.catalog.runs) {
        let found = inspect(io, &dir, run, args)?;
        if found == Found::Intact && io.may_share(&run.path(&dir))? {
            continue;
        }
        let verify_on_node = || link.execute(&StorageRequest::Verify { name: name.to_owned(), run: index });
        if !io.is_local() {
            verify_on_node()?;
        }
        let put = io.put_run((&*source.io, &source.dir), &dir, run);
        let put =
            put.and_then(|()| if args.verify && !io.is_local() { verify_run(io, &dir, run) } else { Ok(()) });
        if let Err(problem) = put.map_err(Error::from) {
            if !problem.is_damage() {
                return Err(problem);
            }
            verify_on_node()?;
            return Err(Damaged::ReadBack { path: run.path(&dir) }.into());
        }
        copied.runs += 1;
        copied.bytes += run.bytes;
        copied.replaced += u64::from(found == Found::Damaged);
    }
    sync_dir(io, &runs_dir(&dir))?;
    source.snapshot.write(io, &small)?;
    Ok(copied)
}

/// The state of a run in the backup.
#[derive(PartialEq, Eq)]
enum Found {
    Missing,
    Damaged,
    Intact,
}

fn inspect(io: &dyn Location, dir: &Path, run: &RunFile, args: &BackupOptions) -> Result<Found, Error> {
    let path = run.path(dir);
    let checked = match io.open(&path, OpenMode::Read).and_then(|file| file.len()) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Found::Missing),
        Err(error) => Err(of_io("read", &path)(error)),
        Ok(bytes) if bytes != run.bytes => return Ok(Found::Damaged),
        Ok(_) if io.is_local() || args.verify => verify_run(io, dir, run).map_err(Error::from),
        Ok(_) => Ok(()),
    };
    match checked {
        Ok(()) => Ok(Found::Intact),
        // A local file that can't be read may be on a bad sector, but a server that fails says nothing about its objects.
        Err(problem) if io.is_local() || problem.is_damage() => Ok(Found::Damaged),
        Err(problem) => Err(problem),
    }
}
