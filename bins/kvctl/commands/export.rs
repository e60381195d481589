//! `export`: writes the keys of a keyspace, or of all Redis databases, to a file, which appears under its name only when it is
//! complete.
//!
//! Serial keyspaces are read from snapshots, which have one moment. Other keyspaces are scanned. So is a serial one if no snapshots
//! can be taken; the scan then has one moment only if the journal has not changed meanwhile, and the answer says if it has.

mod output;

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::try_join_all;
use quorate_backup::bulk::{Failure, Parts, Patience, Stopped, Transactions, entry_of};
use quorate_client::{CausalContext, Client, ClientError, Options, Read, Refusal, ScanOptions};
use quorate_interchange::Entry;
use quorate_types::{Head, PARTITIONS};
use quorate_wire::ALL_PARTITIONS;
use tempfile::NamedTempFile;

use self::output::{Exported, Output};
use crate::cli::RequestArgs;
use crate::cli::interchange::{Export, FileFormat, is_gzip};
use crate::cli::key::quoted_key;
use crate::cluster::session::{Session, rejected};
use crate::commands::databases;
use crate::commands::import::value_bytes_max;
use crate::commands::scan::pattern_note;
use crate::commands::storage::present::{Present, WHOLE_ELEMENTS_MAX};
use crate::output::answer::{Abort, Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::files;
use crate::output::problem::Problem;

/// The keys of a page whose siblings are read at the same time.
const CONCURRENT_READS: usize = 32;
/// The most keys that are read from snapshots and not written yet.
const QUEUED_KEYS_MAX: usize = 32;

/// Writes the file that `args` ask for.
pub async fn export(session: &Session, args: &Export, screen: &mut Screen<'_>) -> Ended {
    let format = args.format.or(FileFormat::of_path(&args.file)).unwrap_or(FileFormat::Jsonl);
    if !matches!(format, FileFormat::Jsonl | FileFormat::Csv | FileFormat::Tsv | FileFormat::Rdb) {
        return Err(rejected("an export is JSON Lines, CSV, TSV or RDB; other formats are only read").into());
    }
    if args.file.to_string_lossy().contains("://") {
        return Err(rejected("an export goes to a file, not to a URL such as redis:// or s3://").into());
    }
    let (exporter, is_piped) = (Exporter { session, args, format }, args.file == Path::new("-"));
    let written = if is_piped { exporter.write(screen.out).await } else { exporter.replace_file().await };
    let answer = match written {
        Ok(exported) => {
            let mut answer = exported.answer();
            answer.note += pattern_note(&args.prefix.0, exported.keys);
            answer
        }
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

/// The keyspaces of an export.
struct Selected {
    /// Those that are written, each with its database in a snapshot of Redis.
    written: BTreeMap<String, u64>,
    /// Those that the user may expect in the file too.
    expected: Vec<String>,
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

    fn request(&self) -> RequestInfo<'static> {
        RequestInfo { verb: "export", key: None, level: self.args.request.read_level() }
    }

    fn request_in(&self, keyspace: &str) -> RequestArgs {
        RequestArgs { keyspace: Some(keyspace.to_owned()), ..self.args.request.clone() }
    }

    fn options_in(&self, keyspace: &str) -> Result<Options, Answer> {
        self.session.options(&self.request_in(keyspace), self.request().level)
    }

    fn transactions_in(&self, keyspace: &str) -> Result<Transactions, Answer> {
        Ok(Transactions::new(&self.session.client, Some(keyspace), self.options_in(keyspace)?))
    }

    async fn select(&self) -> Result<Selected, Answer> {
        let known = databases::keyspaces(self.session, "export").await?;
        let number = |name: &str| {
            let listed = known.iter().find(|(_, keyspace)| *keyspace == name).map(|(number, _)| *number);
            if known.is_empty() { databases::by_default(name) } else { listed }
        };
        if let Some(name) = &self.args.request.keyspace {
            let written = [(name.clone(), number(name).unwrap_or(0))].into();
            return Ok(Selected { written, expected: Vec::new() });
        }
        let existing = self.session.members("export").await?.all.keyspaces;
        let existing = existing.into_iter().map(|keyspace| keyspace.name);
        if self.format != FileFormat::Rdb {
            // A prefix asks for a part of the data anyway.
            let is_expected =
                |name: &String| self.args.prefix.0.is_empty() && name != "default" && number(name).is_some();
            return Ok(Selected {
                written: [("default".to_owned(), 0)].into(),
                expected: existing.filter(is_expected).collect(),
            });
        }
        let written: BTreeMap<_, _> =
            existing.clone().filter_map(|name| number(&name).map(|number| (name, number))).collect();
        // If the node does not name the databases, or none of them exists, the user may mean any keyspace.
        let may_be_any = known.is_empty() || written.is_empty();
        let is_expected = |name: &String| number(name).is_none() && (may_be_any || name == "default");
        Ok(Selected { written, expected: existing.filter(is_expected).collect() })
    }

    async fn write(&self, out: &mut dyn Write) -> Result<Exported, Abort> {
        let Selected { written, expected } = self.select().await?;
        let mut output = Output::begin(out, self.format, written.values().copied().next().unwrap_or(0))?;
        let mut serial = Vec::new();
        for name in written.keys() {
            if self.session.call(self.request(), self.transactions_in(name)?.is_serial()).await? {
                serial.push(name.clone());
            }
        }
        let without_snapshots = self.write_snapshots(&serial, &written, &mut output).await?;
        for (name, database) in &written {
            output.select(*database)?;
            if !serial.contains(name) {
                self.scan(name, &mut output).await?;
            } else if let Some(why) = &without_snapshots {
                let keyspace = self.transactions_in(name)?;
                let before = keyspace.last_commit().await;
                self.scan(name, &mut output).await?;
                if before.is_none() || before != keyspace.last_commit().await {
                    output.exported.gaps.push(format!(
                        "keyspace {name} may have changed while it was read, so keys may be missing or repeated; no snapshots \
                         could be used: {why}\n  \
                         try:   again while no client writes, or with the permissions of a backup"
                    ));
                }
            }
        }
        for name in expected {
            if self.may_have_keys(&name).await? {
                output.exported.gaps.push(format!(
                    "keyspace {name} is left out\n  \
                     try:   a file for each keyspace, named with -k; a file in the format rdb can have all Redis databases"
                ));
            }
        }
        Ok(output.finish()?)
    }

    /// Whether `keyspace` may have keys that the user is allowed to read.
    async fn may_have_keys(&self, keyspace: &str) -> Result<bool, Answer> {
        let options = self.options_in(keyspace)?;
        let mut scan =
            self.session.client.scan_keys(self.args.prefix.0.clone(), ScanOptions::default(), &options);
        while let Some(page) = scan.next().await {
            match page {
                Ok(page) if page.entries.is_empty() => {}
                Err(ClientError::Rejected { reason: Refusal::Denied { .. }, .. }) => break,
                _ => return Ok(true),
            }
        }
        Ok(false)
    }

    /// Writes the `serial` keyspaces as they are at one moment. If that fails before the first key, it returns why.
    async fn write_snapshots(
        &self,
        serial: &[String],
        databases: &BTreeMap<String, u64>,
        output: &mut Output<'_>,
    ) -> Result<Option<String>, Abort> {
        if serial.is_empty() {
            return Ok(None);
        }
        let present = Present {
            session: self.session.clone(),
            keyspaces: serial.to_vec(),
            prefix: self.args.prefix.0.clone(),
            value_bytes_max: value_bytes_max(self.session).await,
        };
        let (sender, mut entries) = tokio::sync::mpsc::channel(QUEUED_KEYS_MAX);
        let reader =
            std::thread::Builder::new().name("snapshots".to_owned()).spawn(move || present.send(&sender))?;
        let mut has_begun = false;
        while let Some((keyspace, entry)) = entries.recv().await {
            has_begun = true;
            output.select(databases[&keyspace])?;
            output.write(&entry)?;
            output.show_progress(None);
        }
        match reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
            Err(Abort::Failed(answer)) if !has_begun => {
                Ok(Some(answer.json["error"].as_str().unwrap_or_default().to_owned()))
            }
            ended => ended.map(|()| None),
        }
    }

    async fn scan(&self, keyspace: &str, output: &mut Output<'_>) -> Result<(), Abort> {
        let Exporter { session, args, .. } = *self;
        let request = self.request();
        let options = self.options_in(keyspace)?;
        let has_siblings = session.call(request, session.has_siblings(&self.request_in(keyspace))).await?;
        let mut scan = session.client.scan_prefix(args.prefix.0.clone(), ScanOptions::default(), &options);
        let mut patience = Patience::default();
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
                    match Head::parse(&entry.values[0].bytes) {
                        None => output.write(entry)?,
                        Some(head) => {
                            if self.write_large(keyspace, &entry.key, head, output).await? {
                                output.exported.changed.get_or_insert_with(|| (0, entry.key.clone())).0 += 1;
                            }
                        }
                    }
                }
            }
            let on_ring = page.next.filter(|next| next.partition != ALL_PARTITIONS);
            output.show_progress(on_ring.map(|next| f64::from(next.partition.0) / PARTITIONS as f64));
        }
        Ok(())
    }

    /// Writes a key of which a scan has only the `head`. Returns whether it changed between its parts.
    async fn write_large(
        &self,
        keyspace: &str,
        key: &Bytes,
        head: Head<'_>,
        output: &mut Output<'_>,
    ) -> Result<bool, Abort> {
        let options = self.options_in(keyspace)?;
        if head.kind.is_some()
            && head.len <= WHOLE_ELEMENTS_MAX
            && let Ok(Read::Found(record)) =
                self.session.client.get(key.clone(), &options).await.map(|reply| reply.value)
        {
            output.write(&entry_of(key, [&record]))?;
            return Ok(false);
        }
        let transactions = self.transactions_in(keyspace)?;
        let write = async |part| output.write(&Entry::new(key.clone(), [part]));
        match Parts::new(&transactions, key, head.kind, write).export().await {
            Ok(has_changed) => Ok(has_changed),
            Err(Stopped::Write(error)) => Err(error.into()),
            Err(Stopped::Read(Failure::Cluster(error))) => {
                let request = RequestInfo { verb: "export", key: Some(key), level: None };
                Err(self.session.failed(request, &error).await.into())
            }
            Err(Stopped::Read(Failure::Rejected(why))) => {
                let why = format!("can't read key {}: {why}", quoted_key(key));
                let problem = Problem::new(Exit::Corrupt, why, "restore or delete that key");
                Err(problem.answer("export", "the export is incomplete").into())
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
