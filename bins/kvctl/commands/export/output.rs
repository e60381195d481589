//! Writes the keys of an export in its format, and keeps what the answer says about them.

use std::io::{self, BufWriter, Write};

use bytes::Bytes;
use quorate_interchange::{Entry, csv, json, rdb};
use serde_json::json;

use crate::cli::interchange::FileFormat;
use crate::cli::key::quoted_key;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::progress::KeyProgress;
use crate::output::text::{counted, wall_ms};

/// What an export has written.
#[derive(Default)]
pub(super) struct Exported {
    pub(super) keys: u64,
    /// How many keys changed while their parts were read, and the first of them.
    pub(super) changed: Option<(u64, Bytes)>,
    /// Why keys may be missing, each with advice in a further line.
    pub(super) gaps: Vec<String>,
    /// The streams on which newer releases of Redis abort.
    unreadable: Vec<Bytes>,
}

impl Exported {
    pub(super) fn answer(&self) -> Answer {
        let changed = self.changed.as_ref().map_or(0, |(count, _)| *count);
        let unreadable: Vec<_> = self.unreadable.iter().map(|key| quoted_key(key)).collect();
        let gaps: Vec<_> = self.gaps.iter().filter_map(|gap| gap.lines().next()).collect();
        let fields = json!({
            "verb": "export", "result": "exported", "keys": self.keys, "changed": changed, "unreadable_by_redis_8": unreadable.len(),
            "left_out": gaps,
        });
        let warning = (!unreadable.is_empty()).then(|| {
            format!(
                "warning: Redis 8.8 and Valkey 9.1 abort when they read these streams, because of the size of a field or value: {}\n  \
                 try:   copying them with XRANGE and XADD; Redis 7 and Quorate read the file as it is\n",
                unreadable.join(", ")
            )
        });
        let error = self.changed.as_ref().map(|(_, first)| {
            format!(
                "error: {} changed while being read in parts, and may lack or repeat elements; the first is {}\n",
                counted(changed, "key"),
                quoted_key(first)
            )
        });
        let exit = if error.is_none() && gaps.is_empty() { Exit::Ok } else { Exit::Partial };
        let mut note: String = warning.into_iter().chain(error).collect();
        note.extend(self.gaps.iter().flat_map(|gap| ["error: ", gap, "\n"]));
        Answer::new(exit, format!("{} exported\n", counted(self.keys, "key")), fields).with_note(note)
    }
}

enum Writer {
    Json,
    /// With its delimiter.
    Table(char),
    Snapshot(rdb::Snapshot),
}

/// An export that is being written.
pub(super) struct Output<'a> {
    out: BufWriter<&'a mut dyn Write>,
    writer: Writer,
    progress: KeyProgress,
    pub(super) exported: Exported,
}

impl<'a> Output<'a> {
    /// Writes what comes before the first key.
    pub(super) fn begin(out: &'a mut dyn Write, format: FileFormat, database: u64) -> io::Result<Output<'a>> {
        let mut out = BufWriter::with_capacity(64 << 10, out);
        let writer = match format {
            FileFormat::Csv | FileFormat::Tsv => {
                let delimiter = if format == FileFormat::Csv { ',' } else { '\t' };
                csv::write_header(&mut out, delimiter)?;
                Writer::Table(delimiter)
            }
            FileFormat::Rdb => Writer::Snapshot(rdb::Snapshot::begin(&mut out, database, wall_ms())?),
            _ => Writer::Json,
        };
        Ok(Output { out, writer, progress: KeyProgress::new(), exported: Exported::default() })
    }

    /// Puts the keys that follow into `database`, if the format has databases.
    pub(super) fn select(&mut self, database: u64) -> io::Result<()> {
        match &mut self.writer {
            Writer::Snapshot(snapshot) => snapshot.select(&mut self.out, database),
            Writer::Json | Writer::Table(_) => Ok(()),
        }
    }

    /// Writes a key, or its next part.
    pub(super) fn write(&mut self, entry: &Entry) -> io::Result<()> {
        self.exported.keys += u64::from(!entry.values[0].is_continued());
        match &mut self.writer {
            Writer::Table(delimiter) => csv::write(&mut self.out, *delimiter, entry),
            Writer::Snapshot(snapshot) => snapshot.write(&mut self.out, entry),
            Writer::Json => json::write(&mut self.out, entry),
        }
    }

    /// `part` is how much has been written, from 0 to 1, if that is known.
    pub(super) fn show_progress(&mut self, part: Option<f64>) {
        self.progress.show(self.exported.keys, part);
    }

    /// Writes what comes after the last key.
    pub(super) fn finish(mut self) -> io::Result<Exported> {
        if let Writer::Snapshot(snapshot) = self.writer {
            self.exported.unreadable = snapshot.unreadable_streams().to_vec();
            snapshot.finish(&mut self.out)?;
        }
        self.out.flush()?;
        Ok(self.exported)
    }
}
