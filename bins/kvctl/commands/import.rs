//! `import`: writes the keys of a file or of a Redis server into a keyspace.
//!
//! Every record is counted once: as imported, existing, expired, deleted or rejected. What is wrong with one record rejects
//! that record. What would go wrong with all others too, such as a missing permission, a quota or a full disk, ends the import.

mod collisions;
mod database;
mod duplicates;
mod forecast;
mod manifest;
mod parts;
mod reasons;
pub(super) mod redis;
mod rejects;
mod source;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_backup::bulk::{
    Destination, Finished, Stored, Transactions, Upload, Writes, check_serial, split_if_large,
};
use quorate_client::{ClientError, Options, Refusal};
use quorate_interchange::{Collections, Entry, Event, Value, is_about_size_or_stream};
use quorate_types::collection::has_mark;
use quorate_types::limits::{SIBLINGS_MAX, VALUE_BYTES_MAX};
use quorate_types::{KeyspaceId, Scope};
use quorate_wire::Figure;
use serde_json::json;

use self::collisions::Collisions;
use self::duplicates::Duplicates;
use self::forecast::Forecast;
use self::reasons::{Reasons, harmless};
use self::redis::Url;
use self::rejects::Rejects;
use crate::cli::interchange::Import;
use crate::cli::{Ttl, key};
use crate::cluster::cluster_status::evictions;
use crate::cluster::session::{Session, rejected};
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::failure;
use crate::output::failure::RequestInfo;
use crate::output::problem::Problem;
use crate::output::progress::KeyProgress;
use crate::output::text::{count, counted, wall_ms, without_password};

const SERIAL_ADVICE: &str = "a serial keyspace takes streams, and collections of any size";

/// Imports what `args` name.
pub async fn import(session: &Session, args: &Import, screen: &mut Screen<'_>) -> Ended {
    let mut session = session.clone();
    let mut args = args.clone();
    args.request.keyspace = Box::pin(database::keyspace(&mut session, &args)).await?;
    Box::pin(import_into_keyspace(&session, &args, screen)).await
}

async fn import_into_keyspace(session: &Session, args: &Import, screen: &mut Screen<'_>) -> Ended {
    let request = RequestInfo { verb: "import", key: None, level: args.request.write_level() };
    let options = session.options(&args.request, request.level)?;
    let transactions = Transactions::new(&session.client, args.request.keyspace.as_deref(), options.clone());
    let destination = Arc::new(Destination {
        client: session.client.clone(),
        options: args.ttl.into_iter().fold(options, Ttl::add_to),
        has_siblings: session.call(request, session.has_siblings(&args.request)).await?,
        keeps_existing: args.if_absent,
        keeps_permanent: args.ttl.is_none(),
    });
    let name = args.request.keyspace.as_deref().unwrap_or("default");
    let keyspace = KeyspaceId::of_name(name);
    session.call(request, destination.probe(keyspace, session.timeout)).await?;
    let mut forecast = Box::pin(Forecast::new(session, args, keyspace, &destination)).await;
    let serial = session.call(request, transactions.is_serial()).await?.then_some(transactions);
    let (value_bytes_max, rejects) = (value_bytes_max(session).await, rejects_path(args)?);
    let dry_run = Import { dry_run: true, ..args.clone() };
    let importer = |args, forecast| Importer {
        args,
        forecast,
        destination: Arc::clone(&destination),
        serial: serial.clone(),
        open: None,
        value_bytes_max,
        writes: Writes::default(),
        counts: Counts::default(),
        duplicates: Duplicates::new(),
        collisions: Collisions::default(),
        rejects: Rejects::new(rejects.clone()),
        caveats: Reasons::default(),
    };
    if !args.dry_run && forecast.evicting.is_some() && source::is_repeatable(&args.source) {
        let mut rehearsal = importer(&dry_run, forecast);
        // The real run meets the same faults of the source, and reports them.
        let _ =
            Box::pin(rehearsal.run(&mut Screen { err: &mut io::sink(), out: &mut io::sink(), ..*screen }))
                .await;
        rehearsal.forecast.check().map_err(|problem| rehearsal.answer(Some(problem)))?;
        forecast = rehearsal.forecast;
    } else if !args.dry_run {
        forecast.scan(&destination).await;
    }
    let mut importer = importer(args, forecast);
    let ended = Box::pin(importer.run(screen)).await.and_then(|()| importer.forecast.check());
    if let Some((_, before)) = importer.forecast.evicting.as_ref().filter(|_| importer.counts.sent > 0) {
        importer.counts.gaps.extend(Box::pin(evictions(session, before, &[name.to_owned()])).await);
    }
    Ok(screen.show(&importer.answer(ended.err()))?)
}

/// The limit of one node, or the highest possible one if the user may not read its status.
pub(super) async fn value_bytes_max(session: &Session) -> usize {
    let status = session.client.status(&Options::default().deadline(session.timeout)).await.ok();
    let limit = status.and_then(|reply| Figure::ValueBytesMax.of(&reply.value));
    limit.map_or(VALUE_BYTES_MAX, |bytes| bytes as usize)
}

fn rejects_path(args: &Import) -> Result<PathBuf, Answer> {
    let name =
        args.source.file_name().filter(|_| args.source.is_file()).map_or(Path::new("import"), Path::new);
    let path = args.rejects.clone().unwrap_or_else(|| name.with_added_extension("rejects.jsonl"));
    match (path.canonicalize(), args.source.canonicalize()) {
        (Ok(rejects), Ok(source)) if rejects == source => {
            Err(rejected("--rejects would overwrite the source; name another file"))
        }
        _ => Ok(path),
    }
}

#[derive(Default)]
struct Counts {
    sent: u64,
    imported: u64,
    existing: u64,
    expired: u64,
    deleted: u64,
    /// Keys that the source has evicted meanwhile, whether or not they had been read.
    evicted: u64,
    /// Why the source has, or may have, keys that the keyspace lacks.
    gaps: Vec<String>,
}

struct Importer<'a> {
    args: &'a Import,
    destination: Arc<Destination>,
    /// The same keyspace, if it is serial.
    serial: Option<Transactions>,
    open: Option<parts::Open>,
    value_bytes_max: usize,
    /// Each with its line.
    writes: Writes<u64>,
    counts: Counts,
    duplicates: Duplicates,
    collisions: Collisions,
    rejects: Rejects,
    caveats: Reasons,
    forecast: Forecast,
}

impl Importer<'_> {
    async fn run(&mut self, screen: &mut Screen<'_>) -> Result<(), Problem> {
        let collections = if self.serial.is_some() { Collections::InParts } else { Collections::Whole };
        let (mut batches, reader) = source::start(
            self.args.clone(),
            source::Limits { value_bytes_max: self.value_bytes_max, collections },
        )
        .map_err(|error| self.unreadable(&error))?;
        let mut progress = KeyProgress::new();
        loop {
            tokio::select! {
                biased;
                Some(batch) = batches.recv() => {
                    let handled = self.on_events(batch.events, screen).await;
                    self.duplicates.count_added();
                    handled?;
                    progress.show(self.counts.imported + self.counts.existing, batch.part);
                }
                Some(finished) = self.writes.next() => self.on_finished(finished)?,
                else => break,
            }
        }
        self.abandon_open().await?;
        if self.args.dry_run && self.forecast.shortage().is_some() {
            self.forecast.scan(&self.destination).await;
        }
        reader
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            .map_err(|error| self.unreadable(&error))
    }

    async fn on_events(&mut self, events: Vec<(u64, Event)>, screen: &mut Screen<'_>) -> Result<(), Problem> {
        let now_ms = wall_ms();
        for (line, event) in events {
            let Some(event) = self.continue_open(event).await? else { continue };
            match event {
                Event::Entry(entry) => self.on_entry(line, entry, now_ms, screen).await?,
                Event::Rejected { key, mut reason, text } => {
                    if self.serial.is_none() && is_about_size_or_stream(&reason) {
                        reason.extend(["; ", SERIAL_ADVICE]);
                    }
                    self.reject(line, key.map(|key| self.prefixed(key)).as_deref(), &reason, &text)?;
                }
                // The import goes on without standard error.
                Event::Note(note) => drop(writeln!(screen.err, "kvctl: {}", harmless(&note))),
                Event::Evicted(keys) => self.counts.evicted += keys,
                Event::Incomplete(why) => self.counts.gaps.push(harmless(&why)),
                _ => self.counts.deleted += 1,
            }
        }
        Ok(())
    }

    async fn on_entry(
        &mut self,
        line: u64,
        mut entry: Entry,
        now_ms: u64,
        screen: &mut Screen<'_>,
    ) -> Result<(), Problem> {
        if self.serial.is_some() {
            entry.values.iter_mut().for_each(|value| split_if_large(value, self.value_bytes_max));
        }
        if let [first] = &entry.values[..]
            && first.part.is_some()
        {
            let (key, first) = (entry.key.clone(), first.clone());
            let is_admitted = self.admit(line, &mut entry, now_ms, screen)?;
            let rehearsal = self.args.dry_run.then(|| Transactions::rehearsal(self.value_bytes_max));
            let upload = rehearsal.or_else(|| self.serial.clone()).filter(|_| is_admitted);
            let upload = upload.map(|keyspace| Upload::new(keyspace, &entry.key));
            return Box::pin(self.begin(line, key, &first, upload)).await;
        }
        if !self.admit(line, &mut entry, now_ms, screen)? {
            return Ok(());
        }
        self.reserve(&entry.key, entry.bytes(), &entry.values[0]).await?;
        if self.args.dry_run {
            self.forecast.add(&entry.key, entry.bytes());
            self.counts.imported += 1;
            return Ok(());
        }
        while let Some(finished) = self.writes.make_room(&entry).await {
            self.on_finished(finished)?;
        }
        self.counts.sent += 1;
        self.writes.start(&self.destination, line, entry);
        Ok(())
    }

    /// Counts `key` with its `bytes` and the expiry of `value`. Ends a real import before a write that would cause evictions.
    async fn reserve(&mut self, key: &[u8], bytes: usize, value: &Value) -> Result<(), Problem> {
        let Some((room, _)) = &mut self.forecast.evicting else { return Ok(()) };
        room.add(key, bytes);
        room.has_expiries |= value.expires_at_ms.is_some() || matches!(self.args.ttl, Some(Ttl(Some(_))));
        let checked = if self.args.dry_run { Ok(()) } else { self.forecast.check() };
        while checked.is_err()
            && let Some(finished) = self.writes.next().await
        {
            self.on_finished(finished)?;
        }
        checked
    }

    /// Makes `entry` ready to be written, or counts it and returns false.
    fn admit(
        &mut self,
        line: u64,
        entry: &mut Entry,
        now_ms: u64,
        screen: &mut Screen<'_>,
    ) -> Result<bool, Problem> {
        entry.values.retain(|value| value.expires_at_ms.is_none_or(|at_ms| at_ms > now_ms));
        if entry.values.is_empty() {
            self.counts.expired += 1;
            return Ok(false);
        }
        entry.key = self.prefixed(std::mem::take(&mut entry.key));
        if let Err(reason) = self.check(entry).and_then(|()| self.collisions.check(entry)) {
            return self.reject(line, Some(&entry.key), &reason, &key::to_text(&entry.key)).map(|()| false);
        }
        if let Some(caveat) = entry.caveat {
            self.caveats.add(line, Some(&entry.key), caveat);
            if self.args.dry_run {
                let record = reasons::record(line, Some(&entry.key));
                drop(writeln!(screen.err, "warning: {record} would be imported, but {caveat}"));
            }
        }
        self.duplicates.add(&entry.key);
        Ok(true)
    }

    /// An empty key stays empty, and is rejected.
    fn prefixed(&self, key: Bytes) -> Bytes {
        let prefix = &self.args.prefix.0;
        if prefix.is_empty() || key.is_empty() { key } else { [prefix, &key[..]].concat().into() }
    }

    /// Finds what the cluster would refuse, so that a dry run finds it too.
    fn check(&self, entry: &Entry) -> Result<(), String> {
        quorate_types::Key::new(entry.key.clone()).map_err(|why| why.to_string())?;
        let (bytes, siblings, bytes_max) =
            (entry.bytes() - entry.key.len(), entry.values.len(), self.value_bytes_max);
        let (is_serial, is_part) =
            (self.serial.is_some(), entry.values.iter().any(|value| value.part.is_some()));
        if is_part && !is_serial {
            Err(format!("it is a stream or a collection in parts; {SERIAL_ADVICE}"))
        } else if bytes > bytes_max && !is_part {
            let advice =
                if has_mark(&entry.values[0].bytes) { format!("; {SERIAL_ADVICE}") } else { String::new() };
            Err(format!(
                "its value is larger than value_bytes_max = {bytes_max}: it has {bytes} bytes{advice}"
            ))
        } else if siblings > 1 && !self.destination.has_siblings {
            Err("it has siblings; import it into a keyspace with conflict = \"siblings\"".to_owned())
        } else if self.destination.has_siblings && entry.values.iter().any(|value| has_mark(&value.bytes)) {
            Err("it is a collection; import it into a keyspace without siblings".to_owned())
        } else if siblings > SIBLINGS_MAX {
            Err(format!("it has more than {SIBLINGS_MAX} siblings; resolve them in the source"))
        } else if is_serial {
            check_serial(&entry.key, &entry.values[0], bytes_max)
        } else {
            self.forecast.too_large(entry).map_or(Ok(()), Err)
        }
    }

    fn on_finished(&mut self, Finished { label: line, entry, result }: Finished<u64>) -> Result<(), Problem> {
        match result {
            Ok(Stored::Written) => self.counts.imported += 1,
            Ok(Stored::ExistingKept) => self.counts.existing += 1,
            Err(ClientError::Rejected { reason, .. }) if self.is_about_record(&reason) => {
                self.reject(line, Some(&entry.key), &reason.to_string(), &key::to_text(&entry.key))?;
            }
            Err(error) => {
                let why = format!("{}: {error}", reasons::record(line, Some(&entry.key)));
                let advice = match error {
                    ClientError::Rejected { reason: Refusal::Denied { .. }, .. } => failure::DENIED_ADVICE,
                    _ => "`kvctl status`; then run the same import again",
                };
                return Err(Problem::new(failure::exit(&error), why, advice));
            }
        }
        Ok(())
    }

    /// Whether other records may be accepted although one was refused for this `reason`.
    fn is_about_record(&self, reason: &Refusal) -> bool {
        let scope = reason.scope();
        // A serial keyspace refuses a record that exceeds one of its own limits as an unsupported request.
        scope == Scope::Key || (scope == Scope::Request && self.serial.is_some())
    }

    fn reject(&mut self, line: u64, key: Option<&[u8]>, reason: &str, text: &str) -> Result<(), Problem> {
        self.rejects.add(line, key, reason, text).map_err(|error| {
            let file = self.rejects.path.display();
            let why = harmless(&format!("record {line} is rejected, and {file} can't be written: {error}"));
            Problem::new(Exit::Files, why, "name another file with --rejects, and run the import again")
        })
    }

    fn unreadable(&self, error: &io::Error) -> Problem {
        let url = Url::of(&self.args.source);
        let exit = match error.kind() {
            _ if self.counts.sent > 0 => Exit::Partial,
            io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput | io::ErrorKind::UnexpectedEof => {
                Exit::Usage
            }
            _ if url.is_some() => Exit::NotConnected,
            _ => Exit::Files,
        };
        let name = without_password(&self.args.source.to_string_lossy());
        let why = harmless(&format!("can't import {name}: {error}"));
        Problem::new(exit, why, "correct that, and run the import again")
    }

    fn answer(&self, problem: Option<Problem>) -> Answer {
        let Counts { sent, imported, existing, expired, deleted, evicted, ref gaps } = self.counts;
        let (duplicates, rejected) = (self.duplicates.count(), self.rejects.reasons.count());
        let result = if self.args.dry_run { "checked" } else { "imported" };
        let others = [
            (duplicates, "with the key of an earlier one"),
            (existing, "existed already"),
            (expired, "expired"),
            (deleted, "deleted in the source"),
            (rejected, "rejected"),
        ];
        let others = others.iter().filter(|(number, _)| *number > 0);
        let others: Vec<String> =
            others.map(|(number, what)| format!(", {} {what}", count(*number))).collect();
        let summary = format!("{} {result}{}", counted(imported, "record"), others.concat());
        let mut answer = match problem {
            Some(problem) if sent == 0 => problem.answer("import", "nothing was written"),
            Some(problem) => problem
                .answer("import", &format!("the import is incomplete, and what it wrote stays: {summary}")),
            None => {
                let exit =
                    if rejected == 0 && evicted == 0 && gaps.is_empty() { Exit::Ok } else { Exit::Partial };
                let end = if self.args.dry_run { "; nothing was written" } else { "" };
                Answer::new(exit, format!("{summary}{end}\n"), json!({ "verb": "import", "result": result }))
            }
        };
        answer.json["records"] = json!({
            "imported": imported, "duplicates": duplicates, "existing": existing, "expired": expired, "deleted": deleted, "rejected": rejected,
        });
        answer.json["rejects"] = json!((rejected > 0).then(|| self.rejects.path.to_string_lossy()));
        let caveats = self.duplicates.caveat().into_iter().chain(self.collisions.caveat());
        answer.note.extend(caveats.map(|caveat| format!("kvctl: {caveat}\n")));
        answer.json["evicted_in_source"] = json!(evicted);
        answer.json["rejected_by_reason"] = self.rejects.reasons.json();
        answer.json["warnings"] = self.caveats.json();
        // A dry run has named each of these keys.
        if !self.args.dry_run {
            answer.note += &self.caveats.lines("warning", "imported, but");
        }
        answer.note += &self.rejects.note();
        answer.note.extend((evicted > 0).then(|| eviction_note(evicted)));
        answer.json["left_out"] = json!(gaps);
        answer.note.extend(gaps.iter().flat_map(|why| ["error: ", why, "\n"]));
        answer
    }
}

fn eviction_note(evicted: u64) -> String {
    format!(
        "error: the source evicted {} meanwhile; those that had not been read are in neither store\n  \
         try:   raise its maxmemory before an import, or import a snapshot\n",
        counted(evicted, "key")
    )
}
