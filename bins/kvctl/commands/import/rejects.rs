//! The file of rejected records. It is created at the first one, and for its owner only, because it holds data.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::output::files::Readers;

pub(super) struct Rejects {
    path: PathBuf,
    file: Option<File>,
    count: u64,
    /// The lowest line, and its reason.
    first: Option<(u64, String)>,
}

impl Rejects {
    pub(super) fn new(path: PathBuf) -> Rejects {
        Rejects { path, file: None, count: 0, first: None }
    }

    pub(super) fn add(&mut self, line: u64, reason: String, text: &str) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(
                OpenOptions::new()
                    .write(true)
                    .create(true)
                    .truncate(true)
                    .mode(Readers::Owner as u32)
                    .open(&self.path)?,
            ),
        };
        file.write_all(format!("{}\n", json!({ "line": line, "reason": reason, "text": text })).as_bytes())?;
        self.count += 1;
        self.first = self.first.take().into_iter().chain([(line, reason)]).min();
        Ok(())
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The lines for standard error; none without a rejected record.
    pub(super) fn note(&self) -> String {
        let note = |(line, reason): &(u64, String)| {
            format!(
                "error: record {line} was not imported: {reason}\n  try:   {} lists all rejected records\n",
                self.path.display()
            )
        };
        self.first.as_ref().map(note).unwrap_or_default()
    }
}
