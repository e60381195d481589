//! A logbook in a directory: a small program that uses the log on its own.
//!
//! ```text
//! cargo run -p quorate-wal --example logbook -- DIR add "first entry"     # returns once it is on the disk
//! cargo run -p quorate-wal --example logbook -- DIR list                  # whatever happened, every line once added is there
//! cargo run -p quorate-wal --example logbook -- DIR forget 10             # entries up to 10 may go
//! cargo run -p quorate-wal --example logbook -- DIR import < lines        # many at once; another thread follows, line by line
//! ```
//!
//! Kill it at any moment: what it printed as written is written.

use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::thread;

use quorate_wal::repair::{Salvaged, salvage};
use quorate_wal::{Error, Lsn, Options, Recovery, StdIo, TailState, Wal};

/// The kind of our records; another would be another type of entry.
const ENTRY: u8 = 1;

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn main() -> ExitCode {
    let Err(error) = run() else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

fn run() -> Result<(), Failure> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let [dir, verb, rest @ ..] = &args[..] else {
        return Err("logbook DIR add|list|forget|import …".into());
    };
    let dir = PathBuf::from(dir);
    let (wal, recovery) = match Wal::open(&Options::new(&dir).segment_bytes(1 << 20), StdIo::shared()) {
        Ok(opened) => opened,
        Err(error @ (Error::Corrupt(_) | Error::Missing { .. })) => return Err(report(&dir, error).into()),
        Err(error) => return Err(error.into()),
    };
    if let TailState::Torn { offset } = recovery.tail() {
        eprintln!(
            "note: an entry was being written when the last run ended; it was never confirmed (byte {offset})"
        );
    }
    match (*verb, rest) {
        ("add", [text]) => {
            let lsn = wal.stage(ENTRY, &[text.as_bytes()])?;
            sync(&wal)?;
            println!("written as entry {lsn}");
        }
        ("list", []) => list(&recovery)?,
        ("forget", [lsn]) => forget(&wal, Lsn::new(lsn.parse()?))?,
        ("import", []) => eprintln!("{} entries", import(&wal, io::stdin().lock(), io::stdout())?),
        _ => return Err("logbook DIR add TEXT | list | forget LSN | import".into()),
    }
    wal.close()?;
    Ok(())
}

fn list(recovery: &Recovery) -> Result<(), Error> {
    recovery.replay(recovery.oldest_lsn())?.for_each(|record| {
        println!("{:>6}  {}", record.lsn, String::from_utf8_lossy(record.payload));
        Ok(())
    })
}

/// Frees the segments that have no entry after `lsn`. Older entries that share a segment with a later one stay.
pub(crate) fn forget(wal: &Wal, lsn: Lsn) -> Result<(), Error> {
    wal.checkpoint(lsn);
    wal.recycle()
}

/// Appends every line and closes the log, while a second thread prints what is already safe. Returns the number of entries.
pub(crate) fn import(wal: &Wal, input: impl BufRead, mut output: impl Write + Send) -> Result<u64, Failure> {
    let mut tail = wal.tail(wal.last_lsn().next())?;
    // Keeps the records that the tail has not printed yet, even after `forget`.
    let mut pin = wal.retain("import", tail.next_lsn())?;
    thread::scope(|scope| {
        let follower = scope.spawn(move || -> Result<u64, Failure> {
            let mut printed = 0;
            while let Some(record) = tail.wait_next()? {
                writeln!(output, "{:>6}  {}", record.lsn, String::from_utf8_lossy(record.payload))?;
                pin.advance(record.lsn.next());
                printed += 1;
            }
            Ok(printed)
        });
        let staged = input.lines().zip(1_u64..).try_for_each(|(line, number)| {
            stage(wal, line)
                .map_err(|error| format!("line {number} and those after it were not imported: {error}"))
        });
        // The lines before a rejected one are kept.
        sync(wal)?;
        wal.close()?;
        let printed = follower.join().map_err(|_| "the follower panicked")?;
        staged?;
        printed
    })
}

fn stage(wal: &Wal, line: io::Result<String>) -> Result<(), Failure> {
    // This waits for the disk only when the staging area is full, which bounds the memory.
    drop(wal.append_blocking(ENTRY, &[line?.as_bytes()])?);
    wal.request_sync();
    Ok(())
}

/// Waits until all entries are durable. On a full disk they are still staged, so it goes on waiting.
fn sync(wal: &Wal) -> Result<(), Error> {
    match wal.sync_to(wal.last_lsn()) {
        Err(error @ Error::NoRoom { .. }) => {
            eprintln!("{error}");
            wal.request_sync();
            wal.subscribe().wait_reached(wal.last_lsn()).map(drop)
        }
        result => result,
    }
}

/// Prints the readable entries of a damaged logbook, and the damage.
fn report(dir: &Path, error: Error) -> Error {
    let Ok(mut found) = salvage(StdIo::shared(), dir) else { return error };
    while let Some(item) = found.next_item() {
        match item {
            Salvaged::Record(record) => {
                println!("{:>6}  {}", record.lsn, String::from_utf8_lossy(record.payload));
            }
            Salvaged::Gap(gap) => eprintln!("gap: {gap}"),
            other => eprintln!("not known to this program: {other:?}"),
        }
    }
    error
}
