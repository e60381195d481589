//! `export`: writes the keys of a keyspace to a file, which appears under its name only when it is complete.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::try_join_all;
use quorate_backup::bulk::{Failure, Parts, Patience, Stopped, Transactions, entry_of};
use quorate_client::{CausalContext, Client, ClientError, Options, Read, ScanOptions};
use quorate_interchange::{Entry, csv, json, rdb};
use quorate_types::PARTITIONS;
use quorate_types::internal::Head;
use quorate_wire::internal::ALL_PARTITIONS;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::cli::interchange::{Export, FileFormat, is_gzip};
use crate::cli::key::quoted_key;
use crate::cluster::session::{Session, rejected};
use crate::commands::scan::pattern_note;
use crate::output::answer::{Abort, Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::files;
use crate::output::problem::Problem;
use crate::output::progress::KeyProgress;
use crate::output::text::{counted, wall_ms};

/// The keys of a page whose siblings are read at the same time.
const CONCURRENT_READS: usize = 32;
/// A large collection with no more elements is first read as one value, which any keyspace can import.
const WHOLE_ELEMENTS_MAX: usize = 100_000;

/// What an export has written.
#[derive(Default)]
struct Exported {
    keys: u64,
    /// How many keys changed while their parts were read, and the first of them.
    changed: Option<(u64, Bytes)>,
    /// The streams on which newer releases of Redis abort.
    unreadable: Vec<Bytes>,
}

impl Exported {
    fn answer(self) -> Answer {
        let changed = self.changed.as_ref().map_or(0, |(count, _)| *count);
        let unreadable: Vec<_> = self.unreadable.iter().map(|key| quoted_key(key)).collect();
        let fields = json!({
            "verb": "export", "result": "exported", "keys": self.keys, "changed": changed, "unreadable_by_redis_8": unreadable.len(),
        });
        let answer = Answer::new(Exit::Ok, format!("{} exported\n", counted(self.keys, "key")), fields);
        let warning = (!unreadable.is_empty()).then(|| {
            format!(
                "warning: Redis 8.8 and Valkey 9.1 abort when they read these streams, because of the size of a field or value: {}\n  \
                 try:   copying them with XRANGE and XADD; Redis 7 and Quorate read the file as it is\n",
                unreadable.join(", ")
            )
        });
        let error = self.changed.map(|(_, first)| {
            format!(
                "error: {} changed while being read in parts, and may lack or repeat elements; the first is {}\n  \
                 try:   again while no client writes, or `kvctl backup`, which has one exact state\n",
                counted(changed, "key"),
                quoted_key(&first)
            )
        });
        let exit = if error.is_some() { Exit::Partial } else { Exit::Ok };
        Answer { exit, ..answer.with_note(warning.into_iter().chain(error).collect::<String>()) }
    }
}

/// Writes the file that `args` ask for.
pub async fn export(session: &Session, args: &Export, screen: &mut Screen<'_>) -> Ended {
    let format = args.format.or(FileFormat::of_path(&args.file)).unwrap_or(FileFormat::Jsonl);
    if !matches!(format, FileFormat::Jsonl | FileFormat::Csv | FileFormat::Tsv | FileFormat::Rdb) {
        return Err(rejected("an export is JSON Lines, CSV, TSV or RDB; other formats are only read").into());
    }
    let (exporter, is_piped) = (Exporter { session, args, format }, args.file == Path::new("-"));
    let written = if is_piped { exporter.write(screen.out).await } else { exporter.replace_file().await };
    let answer = match written {
        Ok(exported @ Exported { keys: 0, changed: None, .. }) => {
            exported.answer().with_note(pattern_note(&args.prefix.0, 0))
        }
        Ok(exported) => exported.answer(),
        Err(Abort::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            files::refused(&error.to_string(), "--format jsonl")
        }
        Err(Abort::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe && is_piped => {
            return Err(error.into());
        }
        Err(Abort::Io(error)) => files::unusable("write", &args.file, &error),
        Err(Abort::Failed(answer)) => answer,
    };
    if !is_piped {
        return Ok(screen.show(&answer)?);
    }
    // Standard output has only keys.
    write!(screen.err, "{}{}", answer.text, answer.note)?;
    Ok(answer.exit)
}

enum Writer {
    Json,
    /// With its delimiter.
    Table(char),
    Snapshot(rdb::Snapshot),
}

struct Exporter<'a> {
    session: &'a Session,
    args: &'a Export,
    format: FileFormat,
}

impl Exporter<'_> {
    async fn replace_file(&self) -> Result<Exported, Abort> {
        let path = &self.args.file;
        // A pipe or a device can't be replaced.
        if path.metadata().is_ok_and(|found| !found.is_file()) {
            return self.write_file(&OpenOptions::new().write(true).open(path)?).await;
        }
        let path = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        let name = path.with_added_extension("incomplete-");
        let file = NamedTempFile::with_prefix_in(
            name.file_name().unwrap_or_default(),
            path.parent().unwrap_or(&path),
        )?;
        let exported = self.write_file(file.as_file()).await?;
        file.as_file().sync_all()?;
        file.persist(path).map_err(io::Error::from)?;
        Ok(exported)
    }

    async fn write_file(&self, mut file: &File) -> Result<Exported, Abort> {
        if !is_gzip(&self.args.file) {
            return self.write(&mut file).await;
        }
        let mut gzip = GzEncoder::new(file, Compression::fast());
        let exported = self.write(&mut gzip).await?;
        gzip.finish()?;
        Ok(exported)
    }

    /// Writes what comes before the first key.
    fn begin(&self, mut out: &mut dyn Write) -> io::Result<Writer> {
        match self.format {
            FileFormat::Csv | FileFormat::Tsv => {
                let delimiter = if self.format == FileFormat::Csv { ',' } else { '\t' };
                csv::write_header(&mut out, delimiter).map(|()| Writer::Table(delimiter))
            }
            FileFormat::Rdb => {
                // The keys stay where `SELECT` has found them.
                let keyspace = self.args.request.keyspace.as_deref();
                let database = keyspace.and_then(|name| name.strip_prefix("db")?.parse().ok());
                rdb::Snapshot::begin(out, database.unwrap_or(0), wall_ms()).map(Writer::Snapshot)
            }
            _ => Ok(Writer::Json),
        }
    }

    async fn write(&self, out: &mut dyn Write) -> Result<Exported, Abort> {
        let Exporter { session, args, .. } = *self;
        let request = RequestInfo { verb: "export", key: None, level: args.request.read_level() };
        let options = session.options(&args.request, request.level)?;
        let has_siblings = session.call(request, session.has_siblings(&args.request)).await?;
        let mut out = BufWriter::with_capacity(64 << 10, out);
        let mut writer = self.begin(&mut out)?;
        let mut scan = session.client.scan_prefix(args.prefix.0.clone(), ScanOptions::default(), &options);
        let (mut exported, mut progress, mut patience) =
            (Exported::default(), KeyProgress::new(), Patience::default());
        while let Some(page) = scan.next().await {
            let page = match page {
                Ok(page) => page,
                Err(error) => {
                    session.call(request, patience.wait(error)).await?;
                    continue;
                }
            };
            patience = Patience::default();
            for part in page.entries.chunks(CONCURRENT_READS) {
                let entries = if has_siblings {
                    let reads = part.iter().map(|(key, _)| read_siblings(&session.client, key, &options));
                    session.call(request, try_join_all(reads)).await?
                } else {
                    part.iter().map(|(key, record)| entry_of(key, [record])).collect()
                };
                for entry in entries.iter().filter(|entry| !entry.values.is_empty()) {
                    let mut write = |entry: &Entry| {
                        exported.keys += u64::from(!entry.values[0].is_continued());
                        Ok(match &mut writer {
                            Writer::Table(delimiter) => csv::write(&mut out, *delimiter, entry),
                            Writer::Snapshot(snapshot) => snapshot.write(&mut out, entry),
                            Writer::Json => json::write(&mut out, entry),
                        }?)
                    };
                    match Head::parse(&entry.values[0].bytes) {
                        None => write(entry)?,
                        Some(head) => {
                            if self.write_large(&entry.key, head, &options, &mut write).await? {
                                exported.changed.get_or_insert_with(|| (0, entry.key.clone())).0 += 1;
                            }
                        }
                    }
                }
            }
            let on_ring = page.next.filter(|next| next.partition != ALL_PARTITIONS);
            progress.show(exported.keys, on_ring.map(|next| f64::from(next.partition.0) / PARTITIONS as f64));
        }
        if let Writer::Snapshot(snapshot) = writer {
            exported.unreadable = snapshot.unreadable_streams().to_vec();
            snapshot.finish(&mut out)?;
        }
        out.flush()?;
        Ok(exported)
    }

    /// Writes a key of which a scan has only the `head`. Returns whether it changed between its parts.
    async fn write_large(
        &self,
        key: &Bytes,
        head: Head<'_>,
        options: &Options,
        write: &mut dyn FnMut(&Entry) -> Result<(), Abort>,
    ) -> Result<bool, Abort> {
        let client = &self.session.client;
        if head.kind.is_some()
            && head.len <= WHOLE_ELEMENTS_MAX
            && let Ok(Read::Found(record)) = client.get(key.clone(), options).await.map(|reply| reply.value)
        {
            return write(&entry_of(key, [&record])).map(|()| false);
        }
        let transactions = Transactions::new(client, self.args.request.keyspace.as_deref(), options.clone());
        let write = async |part| write(&Entry::new(key.clone(), [part]));
        match Parts::new(&transactions, key, head.kind, write).export().await {
            Ok(has_changed) => Ok(has_changed),
            Err(Stopped::Write(abort)) => Err(abort),
            Err(Stopped::Read(Failure::Cluster(error))) => Err(self
                .session
                .failed(RequestInfo { verb: "export", key: Some(key), level: None }, &error)
                .await
                .into()),
            Err(Stopped::Read(Failure::Rejected(why))) => {
                let why = format!("can't read key {}: {why}", quoted_key(key));
                Err(Problem::new(Exit::Corrupt, why, "restore or delete that key")
                    .answer("export", "the export is incomplete")
                    .into())
            }
        }
    }
}

/// A scan returns only the newest value of each key.
async fn read_siblings(client: &Client, key: &Bytes, options: &Options) -> Result<Entry, ClientError> {
    let mut patience = Patience::default();
    loop {
        match client.get_all(key.clone(), &CausalContext::default(), options).await {
            Ok(reply) => return Ok(entry_of(key, reply.value.records())),
            Err(error) => patience.wait(error).await?,
        }
    }
}
