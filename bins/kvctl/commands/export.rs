//! `export`: writes the keys of a keyspace to a file, which appears under its name only when it is complete.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::try_join_all;
use quorate_client::{CausalContext, Client, ClientError, Options, ScanOptions};
use quorate_interchange::{Entry, csv, json};
use quorate_types::PARTITIONS;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::cli::interchange::{Export, FileFormat, is_gzip};
use crate::cluster::bulk::{Patience, entry_of};
use crate::cluster::session::{Session, rejected};
use crate::output::answer::{Abort, Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::files;
use crate::output::progress::KeyProgress;
use crate::output::text::counted;

/// The keys of a page whose siblings are read at the same time.
const CONCURRENT_READS: usize = 32;

/// Writes the file that `args` ask for.
pub async fn export(session: &Session, args: &Export, screen: &mut Screen<'_>) -> Ended {
    let delimiter = match args.format.or(FileFormat::of_path(&args.file)) {
        None | Some(FileFormat::Jsonl) => None,
        Some(FileFormat::Csv) => Some(','),
        Some(FileFormat::Tsv) => Some('\t'),
        Some(_) => {
            return Err(rejected("an export is JSON Lines, CSV or TSV; other formats are only read").into());
        }
    };
    let (exporter, is_piped) = (Exporter { session, args, delimiter }, args.file == Path::new("-"));
    let written = if is_piped { exporter.write(screen.out).await } else { exporter.replace_file().await };
    let answer = match written {
        Ok(keys) => {
            let fields = json!({ "verb": "export", "result": "exported", "keys": keys });
            Answer::new(Exit::Ok, format!("{} exported\n", counted(keys, "key")), fields)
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

struct Exporter<'a> {
    session: &'a Session,
    args: &'a Export,
    /// `None` for JSON Lines.
    delimiter: Option<char>,
}

impl Exporter<'_> {
    async fn replace_file(&self) -> Result<u64, Abort> {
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
        let keys = self.write_file(file.as_file()).await?;
        file.as_file().sync_all()?;
        file.persist(path).map_err(io::Error::from)?;
        Ok(keys)
    }

    async fn write_file(&self, mut file: &File) -> Result<u64, Abort> {
        if !is_gzip(&self.args.file) {
            return self.write(&mut file).await;
        }
        let mut gzip = GzEncoder::new(file, Compression::fast());
        let keys = self.write(&mut gzip).await?;
        gzip.finish()?;
        Ok(keys)
    }

    /// Returns the number of keys.
    async fn write(&self, out: &mut dyn Write) -> Result<u64, Abort> {
        let Exporter { session, args, delimiter } = *self;
        let request = RequestInfo { verb: "export", key: None, level: args.request.read_level() };
        let options = session.options(&args.request, request.level)?;
        let has_siblings = session.call(request, session.has_siblings(&args.request)).await?;
        let mut out = BufWriter::with_capacity(64 << 10, out);
        delimiter.map_or(Ok(()), |delimiter| csv::write_header(&mut out, delimiter))?;
        let mut scan = session.client.scan_prefix(args.prefix.0.clone(), ScanOptions::default(), &options);
        let (mut keys, mut progress, mut patience) = (0, KeyProgress::new(), Patience::default());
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
                    match delimiter {
                        Some(delimiter) => csv::write(&mut out, delimiter, entry)?,
                        None => json::write(&mut out, entry)?,
                    }
                    keys += 1;
                }
            }
            progress.show(keys, page.next.map(|next| f64::from(next.partition.0) / PARTITIONS as f64));
        }
        out.flush()?;
        Ok(keys)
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
