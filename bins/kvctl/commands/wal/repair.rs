//! `wal salvage` and `wal truncate`: what is left for a log without backup and without other replicas.
//!
//! Invariant: a log is cut only after a person typed the LSN, or a command line says that one did; both name it twice.

use std::io::{self, IsTerminal};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;

use quorate_wal::inspect::segments;
use quorate_wal::repair::{Cut, Salvage, Salvaged, plan, salvage, truncate};
use quorate_wal::{Error, Io, Lsn, Options, STAGED_BYTES_MAX, StdIo, SyncPolicy, Wal};
use serde_json::json;

use super::no_log;
use super::record::{View, print_record};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::text::count;

/// Runs `wal salvage`, which reads the intact records of a damaged log.
pub fn salvaged(dir: &Path, into: Option<&Path>, view: &View, screen: &mut Screen<'_>) -> Ended {
    if !has_log(dir) {
        return Err(no_log(dir).into());
    }
    let found = salvage(StdIo::shared(), dir)?;
    match into {
        None => printed(found, view, screen),
        Some(into) => written(found, into, screen),
    }
}

fn has_log(dir: &Path) -> bool {
    segments(&StdIo, dir).is_ok_and(|files| !files.is_empty())
}

/// Prints a gap, and sets `exit` unless a log in use only recycled the records while it was read.
fn print_gap(gap: &Salvaged<'_>, exit: &mut Exit, screen: &mut Screen<'_>) -> io::Result<()> {
    if !matches!(gap, Salvaged::Gap(Error::Recycled { .. })) {
        *exit = Exit::Corrupt;
    }
    match gap {
        Salvaged::Gap(error) => writeln!(screen.err, "gap: {error}"),
        other => writeln!(screen.err, "gap: item unknown to this kvctl: {other:?}"),
    }
}

fn printed(mut found: Salvage, view: &View, screen: &mut Screen<'_>) -> Ended {
    let mut exit = Exit::Ok;
    while let Some(item) = found.next_item() {
        match &item {
            Salvaged::Record(record) => print_record(record, view, screen)?,
            gap => print_gap(gap, &mut exit, screen)?,
        }
    }
    screen.out.flush()?;
    Ok(exit)
}

/// Into a new log; it is synced as a whole, at the end.
fn written(mut found: Salvage, into: &Path, screen: &mut Screen<'_>) -> Ended {
    if StdIo.list(into).is_ok_and(|names| !names.is_empty()) {
        let note = format!(
            "error: {} is not empty\n  state: nothing was written\n  try:   name a new folder\n",
            into.display()
        );
        let fields = json!({ "verb": "wal salvage", "result": "not_empty" });
        return Err(Answer::failure(Exit::Usage, fields, note).into());
    }
    let (mut records, mut gaps, mut exit) = (0_u64, 0_u64, Exit::Ok);
    copy(&mut found, into, |item| match item {
        Salvaged::Record(_) => records += 1,
        gap => {
            gaps += 1;
            // A note that cannot be written must not end the salvage.
            print_gap(gap, &mut exit, screen).unwrap_or_default();
        }
    })?;
    let text =
        format!("{} records written to {}, numbered anew; gaps: {gaps}\n", count(records), into.display());
    let fields = json!({
        "verb": "wal salvage",
        "into": into.display().to_string(),
        "records": records,
        "gaps": gaps,
    });
    Ok(screen.show(&Answer::new(exit, text, fields))?)
}

fn copy(found: &mut Salvage, into: &Path, mut count: impl FnMut(&Salvaged<'_>)) -> Result<(), Error> {
    let (wal, _) = Wal::open(
        &Options::new(into).sync(SyncPolicy::Os).record_bytes_max(STAGED_BYTES_MAX),
        StdIo::shared(),
    )?;
    while let Some(item) = found.next_item() {
        if let Salvaged::Record(record) = &item
            && let Err(Error::Full { .. }) = wal.stage(record.kind, &[record.payload])
        {
            wal.commit_to(wal.last_lsn())?;
            wal.stage(record.kind, &[record.payload])?;
        }
        count(&item);
    }
    wal.close()
}

/// Runs `wal truncate`, which cuts off the end of a log.
pub fn truncated(dir: &Path, at: Lsn, consent: Option<Lsn>, screen: &mut Screen<'_>) -> Ended {
    if !has_log(dir) {
        return Err(no_log(dir).into());
    }
    let planned = plan(&StdIo, dir, at)?;
    screen.err.write_all(intent(dir, &planned).as_bytes())?;
    let typed = match consent {
        Some(lsn) => Some(lsn),
        None if io::stdin().is_terminal() => {
            screen.prompt("Type the LSN to go on: ")?.parse().ok().map(Lsn::new)
        }
        None => return Err(refused("standard input is no terminal: add --yes-i-typed LSN").into()),
    };
    if typed != Some(at) {
        return Err(refused("that is not the LSN").into());
    }
    let cut = truncate(&StdIo, dir, at);
    if let Err(error) = keep_owner(dir) {
        writeln!(
            screen.err,
            "warning: files in {} belong to root ({error}); give them to the node's user",
            dir.display()
        )?;
    }
    Ok(screen.show(&done(dir, &cut?))?)
}

/// Gives the files that `sudo kvctl` has created to the owner of the log, whose node could not write them.
fn keep_owner(dir: &Path) -> io::Result<()> {
    let owner = dir.metadata()?;
    if owner.uid() == 0 || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    for entry in dir.read_dir()? {
        let path = entry?.path();
        let file = path.symlink_metadata()?;
        // No links: they may lead to files that are no part of the log.
        if file.uid() == 0 && file.is_file() && file.nlink() == 1 {
            lchown(path, Some(owner.uid()), Some(owner.gid()))?;
        }
    }
    Ok(())
}

fn intent(dir: &Path, cut: &Cut) -> String {
    let what = format!(
        "The log in {} will end after LSN {}. Every later record is lost to it, acknowledged or not.\n",
        dir.display(),
        cut.last_lsn
    );
    let (path, offset) = &cut.at;
    let stays = format!("  {} counts up to byte {offset}; its bytes stay\n", path.display());
    let goes =
        cut.aside.iter().map(|(from, to)| format!("  {} is put aside as {}\n", from.display(), to.display()));
    [what, stays].into_iter().chain(goes).collect()
}

fn refused(why: &str) -> Answer {
    let note = format!("error: not confirmed: {why}\n  state: nothing was changed\n");
    Answer::failure(Exit::Usage, json!({ "verb": "wal truncate", "result": "not_confirmed" }), note)
}

fn done(dir: &Path, cut: &Cut) -> Answer {
    let aside: Vec<_> = cut.aside.iter().map(|(_, to)| to.display().to_string()).collect();
    let text = format!("ok  the log ends after LSN {}; put aside: {}\n", cut.last_lsn, aside.len());
    let fields = json!({
        "verb": "wal truncate",
        "dir": dir.display().to_string(),
        "result": "truncated",
        "last_lsn": cut.last_lsn.get(),
        "aside": aside,
    });
    Answer::new(Exit::Ok, text, fields)
}
