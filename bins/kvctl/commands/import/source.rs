//! Opens the source of an import, finds out its format, and reads it on a thread of its own.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek as _};
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Instant;

use flate2::read::MultiGzDecoder;
use quorate_backup::RateLimit;
use quorate_commands::{Context, Replay, is_log};
use quorate_interchange::json::Shape;
use quorate_interchange::{Collections, Event, Expiry, Sink, TextOptions, csv, json, rdb};
use tokio::sync::mpsc;

use super::manifest;
use super::redis::Url;
use crate::cli::interchange::{FileFormat, Import, Rate};
use crate::output::text::wall_ms;

const BATCH_EVENTS_MAX: usize = 512;
const BATCH_BYTES_MAX: usize = 256 << 10;
const BUFFER_BYTES: usize = 64 << 10;
/// The format is recognised within so many bytes.
const START_BYTES: u64 = 1024;
/// Under a limit, the work of a second is spread over at least this many batches.
const BATCHES_PER_SECOND: u64 = 20;

/// Events with the numbers of their lines.
pub(super) struct Batch {
    pub(super) events: Vec<(u64, Event)>,
    /// How much of the source has been read, from 0 to 1, if its size is known.
    pub(super) part: Option<f64>,
}

/// What the keyspace can take.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) value_bytes_max: usize,
    pub(super) collections: Collections,
}

/// Whether `source` can be read twice. On some systems, opening standard input by a path does not rewind it.
pub(super) fn is_repeatable(source: &Path) -> bool {
    let is_input = ["-", "/dev/stdin", "/dev/fd"].iter().any(|name| source.starts_with(name));
    !is_input && (source.is_file() || source.is_dir())
}

/// Starts to read. The thread ends with the source, or when the receiver is dropped.
pub(super) fn start(
    args: Import,
    limits: Limits,
) -> io::Result<(mpsc::Receiver<Batch>, JoinHandle<io::Result<()>>)> {
    let (sender, batches) = mpsc::channel(2);
    let thread = std::thread::Builder::new()
        .name("source".to_owned())
        .spawn(move || send_batches(&args, limits, &sender))?;
    Ok((batches, thread))
}

fn send_batches(args: &Import, limits: Limits, sender: &mpsc::Sender<Batch>) -> io::Result<()> {
    let per_second =
        args.limit.filter(|_| !args.dry_run).map(|(Rate::Keys(amount) | Rate::Bytes(amount))| amount);
    let limit = per_second.map(RateLimit::new);
    let amount_max = per_second.map_or(u64::MAX, |amount| amount / BATCHES_PER_SECOND);
    let (part, mut events, mut bytes, mut began) = (Cell::new(None), Vec::new(), 0, Instant::now());
    let stopped = || io::Error::other("the import has ended");
    let send = |events| sender.blocking_send(Batch { events, part: part.get() }).map_err(|_| stopped());
    let ended = read(args, limits, &part, &mut |line, event| {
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

fn read(args: &Import, limits: Limits, part: &Cell<Option<f64>>, sink: Sink<'_>) -> io::Result<()> {
    if let Some(url) = Url::of(&args.source) {
        check_flags(args, FileFormat::Rdb)?;
        return url.read(args, limits.collections, part, sink);
    }
    let mut replay = Replay::new(Context { wall_ms: wall_ms(), value_bytes_max: limits.value_bytes_max });
    if let Some(manifest) = manifest::of_source(&args.source)? {
        check_flags(args, FileFormat::Aof)?;
        for (name, file) in manifest::open_files(&manifest)? {
            let (start, mut input) = unpacked(file)?;
            replay.apply(&start, &mut input).map_err(|error| manifest::in_file(&name, &error))?;
        }
        return replay.finish(args.db, sink);
    }
    let file = (args.source != Path::new("-")).then(|| File::open(&args.source)).transpose()?;
    let (start, mut input) =
        file.as_ref().map_or_else(|| unpacked(io::stdin()), |file| followed(file, part))?;
    let format = args.format.unwrap_or_else(|| format_of(args, &start));
    check_flags(args, format)?;
    if rdb::is_base_of_log(&start) || manifest::is_part(&args.source) {
        let why = "it is one file of an append-only directory of Redis, and lacks the writes in the others";
        if args.format.is_none() {
            let advice = "import the directory, or pass --format aof to import this file alone";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{why}; {advice}")));
        }
        sink(0, Event::Note(why.to_owned()))?;
    }
    match format {
        FileFormat::Csv | FileFormat::Tsv => csv::read(&mut input, &text_options(args, format), sink),
        FileFormat::Aof => replay.apply(&start, &mut input).and_then(|()| replay.finish(args.db, sink)),
        // The reader refuses this after its first bytes.
        FileFormat::Rdb if !rdb::is_snapshot(&start) => {
            rdb::read(&mut input, args.db, limits.collections, sink)
        }
        FileFormat::Rdb => {
            if let Some(file) = file.as_ref().filter(|file| size_of_file(file).is_some()) {
                return read_snapshot(file, args.db, limits.collections, part, sink);
            }
            let mut copy = tempfile::tempfile()?;
            io::copy(&mut input, &mut copy)?;
            read_snapshot(&copy, args.db, limits.collections, part, sink)
        }
        _ => json::read(&mut input, &text_options(args, format), sink),
    }
}

fn text_options(args: &Import, format: FileFormat) -> TextOptions {
    let mut options = TextOptions::default();
    (options.key, options.value) = (args.key.clone(), args.value.clone());
    let expires_in = args.expires_in.clone().map(|name| Expiry::In(name, wall_ms()));
    options.expiry = args.expires_at.clone().map(Expiry::At).or(expires_in);
    (options.encoding, options.has_no_header, options.dialect) =
        (args.encoding, args.no_header, args.dialect);
    options.delimiter = args.delimiter.or((format == FileFormat::Tsv).then_some(b'\t'));
    options.shape = match format {
        FileFormat::Object => Some(Shape::Object),
        FileFormat::Etcd => Some(Shape::Etcd),
        FileFormat::Consul => Some(Shape::Consul),
        FileFormat::Dynamodb => Some(Shape::Dynamodb),
        // Unless `--key` and `--format` both ask for the records as they are, the reader recognises the shape.
        _ => args.format.filter(|_| !args.key.is_empty()).map(|_| Shape::Records),
    };
    options
}

/// Reads the file twice, so that a damaged one is refused before its first key is reported.
fn read_snapshot(
    mut file: &File,
    database: Option<u64>,
    collections: Collections,
    part: &Cell<Option<f64>>,
    sink: Sink<'_>,
) -> io::Result<()> {
    file.rewind()?;
    rdb::read(&mut unpacked(file)?.1, database, collections, &mut |_, _| Ok(()))?;
    file.rewind()?;
    rdb::read(&mut followed(file, part)?.1, database, collections, sink)
}

/// Refuses a flag that would have no effect.
fn check_flags(args: &Import, format: FileFormat) -> io::Result<()> {
    let is_of_redis = matches!(format, FileFormat::Rdb | FileFormat::Aof);
    let why = if has_table_flags(args) && !matches!(format, FileFormat::Csv | FileFormat::Tsv) {
        "--no-header, --delimiter and --dialect are only for CSV and TSV"
    } else if is_of_redis && (!args.key.is_empty() || args.encoding.is_some()) {
        "--key and --encoding are only for tables and JSON"
    } else if !is_of_redis && args.db.is_some() {
        "--db is only for Redis"
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::InvalidInput, why))
}

fn has_table_flags(args: &Import) -> bool {
    args.no_header || args.delimiter.is_some() || args.dialect.is_some()
}

/// The format of a file that begins with `start`. Content that is unmistakable counts more than the file's ending.
fn format_of(args: &Import, start: &[u8]) -> FileFormat {
    let visible: Vec<u8> = start.iter().copied().filter(u8::is_ascii_graphic).take(3).collect();
    match (&visible[..], FileFormat::of_path(&args.source)) {
        _ if rdb::is_preamble_of_log(start) => FileFormat::Aof,
        _ if rdb::is_snapshot(start) => FileFormat::Rdb,
        (_, ending) if has_table_flags(args) => ending.unwrap_or(FileFormat::Csv),
        (_, ending) if is_log(start) && (ending.is_none() || start.starts_with(b"*")) => FileFormat::Aof,
        ([b'{', b'"', _] | b"[{\"", _) | ([] | [b'{' | b'[', ..], None) => FileFormat::Jsonl,
        (_, ending) => ending.unwrap_or(FileFormat::Csv),
    }
}

/// The first bytes of a stream, and the whole stream including them.
type Peeked<'a> = (Vec<u8>, Box<dyn BufRead + 'a>);

fn peeked<'a>(mut input: impl Read + 'a) -> io::Result<Peeked<'a>> {
    let mut start = Vec::new();
    input.by_ref().take(START_BYTES).read_to_end(&mut start)?;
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
