//! `backup`: copies a snapshot of each node over the network.
//!
//! Invariants:
//! - all snapshots have one topology, so no partition is missed because it moved between two of them;
//! - every run of a complete backup in a directory was verified there by that backup, also those that were there before;
//! - a run in a bucket was verified on its node before it was uploaded. Later backups check only its size, unless `--verify` is given.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_store::disk::snapshot::sync_dir;
use quorate_store::disk::{RunFile, runs_dir, verify_run};
use quorate_wal::io::OpenMode;
use quorate_wire::{SnapshotSummary, StorageRequest};
use serde_json::{Value, json};

use super::archive::created_ms;
use super::coverage::Coverage;
use super::damage::{Damage, Examples, lost_values};
use super::location::Location;
use super::next_backup::NextBackup;
use super::problem::{OTHER_REPLICAS, notes, of_io};
use super::rate::RateLimit;
use super::records::{Records, keyspaces};
use super::source::Source;
use super::{Link, Pause, Problem, all, snapshot};
use crate::cli::storage::Backup;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::{Side, Table};
use crate::output::text::{bytes, count, counted, elapsed, micros, time};

/// How often a backup is attempted while a node writes a damaged run again, and the pause in between.
const ATTEMPTS: usize = 20;
const PAUSE: Duration = Duration::from_secs(2);
/// The advice for damage on a node that can't be left out.
const AFTER_REPAIR: &str =
    "a backup of the current data in a few minutes: the node writes a damaged run again if its disk has room";
/// The state after a failed write of `backup.json` to a bucket, of which only the response may be lost.
const PERHAPS_PUBLISHED: &str =
    "`kvctl backup list` shows whether the new backup is complete; all that it lists are intact";

/// What was copied of one node.
#[derive(Default)]
struct Copied {
    runs: u64,
    bytes: u64,
    /// Runs that were there, but damaged.
    replaced: u64,
    /// Whether the node may have had lost values when its snapshot was taken.
    may_lack_values: bool,
    /// Whether only the owner can read the copy.
    is_private: bool,
    /// Whether all its runs were read back.
    is_verified: bool,
}

/// Backs up the nodes of `links` into `to`.
pub fn backup(
    links: &[Arc<Link>],
    pause: Option<&Pause>,
    to: &Path,
    args: &Backup,
) -> Result<Answer, Answer> {
    let started = Instant::now();
    let mut next =
        NextBackup::begin(to).map_err(|problem| problem.answer("backup", "nothing was written"))?;
    let state = match next.previous() {
        Some(created) => format!("no new backup; that of {created} is unchanged"),
        None => "no backup was made; runs that were copied are kept for the next attempt".to_owned(),
    };
    let coverage = Coverage::connect(links, args).map_err(|problem| problem.answer("backup", &state))?;
    let links = &coverage.links;
    let advice = if links.len() > 1 { OTHER_REPLICAS } else { AFTER_REPAIR };
    let failed = |mut problem: Problem| {
        if problem.advice == OTHER_REPLICAS {
            advice.clone_into(&mut problem.advice);
        }
        coverage.explain(problem).answer("backup", &state)
    };
    let (sources, copied) = copy_when_intact(&coverage, pause, args, &next).map_err(failed)?;
    let may_lack_values = args.snapshot.is_some() || copied.iter().any(|copied| copied.may_lack_values);
    let (lost, lost_hash) =
        if may_lack_values { lost_keys(&sources, &next).map_err(failed)? } else { Default::default() };
    let kept = next.set_aside(&sources, lost_hash).map_err(failed)?;
    let number = next.publish(&sources, lost_hash, args.keep).map_err(|problem| {
        if next.io.is_local() { failed(problem) } else { problem.answer("backup", PERHAPS_PUBLISHED) }
    })?;

    let mut warnings = Vec::from_iter(lost_values(&lost).map(|lacks| {
        format!("{lacks}; it has all other keys. See `kvctl lost list` and `kvctl lost give-up`")
    }));
    warnings.extend(kept);
    warnings.extend(coverage.warning());
    warnings.extend(destination_warnings(&next, &copied, to));
    if lost.count == 0 {
        let noted = all(links, |link| link.note_backup(created_ms(&sources)));
        warnings.extend(
            noted
                .err()
                .map(|problem| format!("some nodes still report the age of an earlier backup: {problem}")),
        );
    }
    warnings.extend(next.finish(&sources));
    let mut answer = render(&sources, &copied, &coverage.skipped, lost.count, micros(started.elapsed()));
    answer.note += &notes(&warnings);
    answer.json["number"] = json!(number);
    answer.json["snapshots_us"] = json!(pause.map(|pause| micros(pause.snapshots_took())));
    answer.json["warnings"] = json!(warnings);
    Ok(answer)
}

fn destination_warnings(next: &NextBackup, copied: &[Copied], to: &Path) -> impl Iterator<Item = String> {
    let dir = to.display();
    let unsynced = next.io.has_skipped_sync().then(|| {
        format!("the file system of {dir} can't sync directories; if its server loses power, check the backup with `kvctl restore --dry-run`")
    });
    let is_open = copied.iter().any(|copied| !copied.is_private);
    let open = is_open.then(|| {
        format!(
            "other users may be able to read {dir}: its permissions can't be changed; check its mount options"
        )
    });
    unsynced.into_iter().chain(open)
}

/// Copies the named snapshot, or else temporary ones until no node has a damaged run in its own.
fn copy_when_intact(
    coverage: &Coverage,
    pause: Option<&Pause>,
    args: &Backup,
    next: &NextBackup,
) -> Result<(Vec<Source>, Vec<Copied>), Problem> {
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
            Err(problem) if problem.advice == OTHER_REPLICAS && attempts < ATTEMPTS => attempts += 1,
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
    args: &Backup,
    next: &NextBackup,
) -> Result<Vec<Source>, Problem> {
    let limit = args.limit.map(RateLimit::new).map(Arc::new);
    let named: Vec<_> = coverage.links.iter().zip(names).collect();
    let sources = all(&named, |(link, name)| {
        Source::on_node(link, name, limit.clone()).map_err(|why| why.if_damaged(OTHER_REPLICAS))
    })?;
    next.check_cluster(&sources[0], args)?;
    coverage.check(&sources)?;
    Ok(sources)
}

fn copy_all(
    coverage: &Coverage,
    names: &[String],
    args: &Backup,
    next: &NextBackup,
) -> Result<(Vec<Source>, Vec<Copied>), Problem> {
    let sources = open_all(coverage, names, args, next)?;
    next.prepare(&sources)?;
    let work: Vec<_> = coverage.links.iter().zip(names).zip(&sources).collect();
    let copied = all(&work, |((link, name), source)| copy(link, name, source, next, args))?;
    Ok((sources, copied))
}

/// The keys whose values are in none of the copies of `sources`, and a hash of them, which is 0 if there are none.
fn lost_keys(sources: &[Source], next: &NextBackup) -> Result<(Examples, u64), Problem> {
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
    args: &Backup,
) -> Result<Copied, Problem> {
    let (io, (dir, small), mut copied) = (&*next.io, next.dirs(source.node()), Copied::default());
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
        if let Err(problem) = put.map_err(Problem::from) {
            if problem.exit != Exit::Corrupt {
                return Err(problem);
            }
            verify_on_node()?;
            let error = format!(
                "{} does not read back as it was written; the node's file is intact",
                run.path(&dir).display()
            );
            return Err(Problem::new(Exit::Corrupt, error, "check the disk and memory of this machine"));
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

fn inspect(io: &dyn Location, dir: &Path, run: &RunFile, args: &Backup) -> Result<Found, Problem> {
    let path = run.path(dir);
    let checked = match io.open(&path, OpenMode::Read).and_then(|file| file.len()) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Found::Missing),
        Err(error) => Err(of_io("read", &path)(error)),
        Ok(bytes) if bytes != run.bytes => return Ok(Found::Damaged),
        Ok(_) if io.is_local() || args.verify => verify_run(io, dir, run).map_err(Problem::from),
        Ok(_) => Ok(()),
    };
    match checked {
        Ok(()) => Ok(Found::Intact),
        // A local file that can't be read may be on a bad sector, but a server that fails says nothing about its objects.
        Err(problem) if io.is_local() || problem.exit == Exit::Corrupt => Ok(Found::Damaged),
        Err(problem) => Err(problem),
    }
}

fn render(sources: &[Source], copied: &[Copied], skipped: &[String], lost: u64, us: u64) -> Answer {
    let mut table = Table::new(&[
        ("NODE", Side::Left),
        ("RUNS", Side::Right),
        ("SIZE", Side::Right),
        ("COPIED", Side::Right),
    ]);
    let mut rows: Vec<Value> = Vec::new();
    for (source, copied) in sources.iter().zip(copied) {
        let (runs, size) = (source.snapshot.catalog.runs.len() as u64, source.snapshot.bytes());
        table.row([source.node().to_owned(), count(runs), bytes(size), bytes(copied.bytes)]);
        rows.push(json!({
            "node": source.node(), "runs": runs, "bytes": size,
            "copied_runs": copied.runs, "copied_bytes": copied.bytes, "replaced_runs": copied.replaced,
        }));
    }
    let (cluster, created) = (&sources[0].snapshot.identity.cluster_name, time(created_ms(sources)));
    let size: u64 = sources.iter().map(|source| source.snapshot.bytes()).sum();
    let (new, replaced) = copied.iter().fold((0, 0), |sum, one| (sum.0 + one.bytes, sum.1 + one.replaced));
    let checked = if copied.iter().all(|copied| copied.is_verified) { "verified" } else { "stored" };
    let (exit, verdict, result) =
        if lost == 0 { (Exit::Ok, "ok", "complete") } else { (Exit::Partial, "partial", "partial") };
    let text = format!(
        "{}{verdict}  cluster {cluster}, {}, {created}: {} {checked}, {} copied in {}\n",
        table.render(),
        counted(sources.len() as u64, "node"),
        bytes(size),
        bytes(new),
        elapsed(us)
    );
    let mut notes = Vec::new();
    if replaced > 0 {
        notes.push(format!(
            "kvctl: copied {} again that had become damaged in the backup; check its disk\n",
            counted(replaced, "run")
        ));
    }
    if !skipped.is_empty() {
        notes.push(format!("kvctl: writes that only {} had are not in the backup\n", skipped.join(", ")));
    }
    let fields = json!({
        "verb": "backup", "result": result, "cluster": cluster, "created": created, "bytes": size,
        "copied_bytes": new, "nodes": rows, "skipped": skipped, "lost_values": lost, "elapsed_us": us,
    });
    Answer::new(exit, text, fields).with_note(notes.concat())
}
