//! Opens the source of an import, finds out its format, and reads it on a thread of its own.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek as _};
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Instant;

use flate2::read::MultiGzDecoder;
use quorate_interchange::{Event, Sink, TextOptions, csv, json, rdb};
use tokio::sync::mpsc;

use super::redis::Url;
use crate::cli::interchange::{FileFormat, Import, Rate};
use crate::commands::storage::RateLimit;

const BATCH_EVENTS_MAX: usize = 512;
const BATCH_BYTES_MAX: usize = 256 << 10;
const BUFFER_BYTES: usize = 64 << 10;
/// Under a limit, the work of a second is spread over at least this many batches.
const BATCHES_PER_SECOND: u64 = 20;

/// Events with the numbers of their lines.
pub(super) struct Batch {
    pub(super) events: Vec<(u64, Event)>,
    /// How much of the source has been read, from 0 to 1, if its size is known.
    pub(super) part: Option<f64>,
}

/// Starts to read. The thread ends with the source, or when the receiver is dropped.
pub(super) fn start(args: Import) -> io::Result<(mpsc::Receiver<Batch>, JoinHandle<io::Result<()>>)> {
    let (sender, batches) = mpsc::channel(2);
    let thread =
        std::thread::Builder::new().name("source".to_owned()).spawn(move || send_batches(&args, &sender))?;
    Ok((batches, thread))
}

fn send_batches(args: &Import, sender: &mpsc::Sender<Batch>) -> io::Result<()> {
    let per_second =
        args.limit.filter(|_| !args.dry_run).map(|(Rate::Keys(amount) | Rate::Bytes(amount))| amount);
    let limit = per_second.map(RateLimit::new);
    let amount_max = per_second.map_or(u64::MAX, |amount| amount / BATCHES_PER_SECOND);
    let (part, mut events, mut bytes, mut began) = (Cell::new(None), Vec::new(), 0, Instant::now());
    let send = |events| {
        sender
            .blocking_send(Batch { events, part: part.get() })
            .map_err(|_| io::Error::other("the import has ended"))
    };
    let ended = read(args, &part, &mut |line, event| {
        bytes += match &event {
            Event::Entry(entry) => entry.bytes(),
            Event::Rejected { text, .. } => text.len(),
            _ => 0,
        };
        events.push((line, event));
        let amount = if matches!(args.limit, Some(Rate::Keys(_))) { events.len() } else { bytes };
        if events.len() >= BATCH_EVENTS_MAX || bytes >= BATCH_BYTES_MAX || amount as u64 >= amount_max {
            send(std::mem::replace(&mut events, Vec::with_capacity(BATCH_EVENTS_MAX)))?;
            if let Some(limit) = &limit {
                limit.wait(began, amount);
            }
            (bytes, began) = (0, Instant::now());
        }
        Ok(())
    });
    ended.and(send(events))
}

fn read(args: &Import, part: &Cell<Option<f64>>, sink: Sink<'_>) -> io::Result<()> {
    if let Some(url) = Url::of(&args.source) {
        check_flags(args, FileFormat::Rdb)?;
        return url.read(args.db, part, sink);
    }
    let file = (args.source != Path::new("-")).then(|| File::open(&args.source)).transpose()?;
    let (start, mut input) =
        file.as_ref().map_or_else(|| unpacked(io::stdin()), |file| followed(file, part))?;
    let format = args.format.or(FileFormat::of_path(&args.source)).unwrap_or_else(|| format_of(&start));
    check_flags(args, format)?;
    let mut options = TextOptions::default();
    (options.key, options.value) = (args.key.clone(), args.value.clone());
    (options.encoding, options.has_no_header) = (args.encoding, args.no_header);
    options.delimiter = args.delimiter.or((format == FileFormat::Tsv).then_some(b'\t'));
    match format {
        FileFormat::Jsonl => json::read(&mut input, &options, sink),
        FileFormat::Csv | FileFormat::Tsv => csv::read(&mut input, &options, sink),
        // The reader refuses this after its first bytes.
        FileFormat::Rdb if !rdb::is_snapshot(&start) => rdb::read(&mut input, args.db, sink),
        FileFormat::Rdb => {
            if let Some(file) = file.as_ref().filter(|file| size_of_file(file).is_some()) {
                return read_snapshot(file, args.db, part, sink);
            }
            let mut copy = tempfile::tempfile()?;
            io::copy(&mut input, &mut copy)?;
            read_snapshot(&copy, args.db, part, sink)
        }
    }
}

/// Reads the file twice, so that a damaged one is refused before its first key is reported.
fn read_snapshot(
    mut file: &File,
    database: Option<u64>,
    part: &Cell<Option<f64>>,
    sink: Sink<'_>,
) -> io::Result<()> {
    file.rewind()?;
    rdb::read(&mut unpacked(file)?.1, database, &mut |_, _| Ok(()))?;
    file.rewind()?;
    rdb::read(&mut followed(file, part)?.1, database, sink)
}

/// Refuses a flag that would have no effect.
fn check_flags(args: &Import, format: FileFormat) -> io::Result<()> {
    let why = match format {
        FileFormat::Jsonl | FileFormat::Rdb if args.no_header || args.delimiter.is_some() => {
            "--no-header and --delimiter are only for CSV and TSV"
        }
        FileFormat::Rdb if args.key.is_some() || args.encoding.is_some() => {
            "--key and --encoding are only for text files"
        }
        _ if format != FileFormat::Rdb && args.db.is_some() => "--db is only for Redis",
        _ => return Ok(()),
    };
    Err(io::Error::new(io::ErrorKind::InvalidInput, why))
}

fn format_of(start: &[u8]) -> FileFormat {
    match start.iter().find(|byte| byte.is_ascii_graphic()) {
        _ if rdb::is_snapshot(start) => FileFormat::Rdb,
        None | Some(b'{' | b'[') => FileFormat::Jsonl,
        Some(_) => FileFormat::Csv,
    }
}

/// The first bytes of a stream, and the whole stream including them.
type Peeked<'a> = (Vec<u8>, Box<dyn BufRead + 'a>);

fn peeked<'a>(mut input: impl Read + 'a) -> io::Result<Peeked<'a>> {
    let mut start = Vec::new();
    input.by_ref().take(64).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(BufReader::with_capacity(BUFFER_BYTES, Cursor::new(start).chain(input)))))
}

fn unpacked<'a>(input: impl Read + 'a) -> io::Result<Peeked<'a>> {
    match peeked(input)? {
        (start, input) if start.starts_with(b"\x1f\x8b") => peeked(MultiGzDecoder::new(input)),
        plain => Ok(plain),
    }
}

/// The content of `file`. `part` follows how much of it has been read.
fn followed<'a>(file: &'a File, part: &'a Cell<Option<f64>>) -> io::Result<Peeked<'a>> {
    let size = size_of_file(file);
    unpacked(crate::output::progress::Reading::new(file, move |read| {
        part.set(size.map(|size| read as f64 / size as f64));
    }))
}

/// `None` for a pipe or a device.
fn size_of_file(file: &File) -> Option<u64> {
    file.metadata().ok().filter(std::fs::Metadata::is_file).map(|found| found.len())
}
