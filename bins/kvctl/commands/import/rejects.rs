//! The file of rejected records. It is created at the first one, and for its owner only, because it holds data.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use quorate_types::escape_controls;
use serde::Serialize;

use super::reasons::{Reasons, harmless};
use crate::cli::key::to_text;
use crate::output::files::Readers;

pub(super) struct Rejects {
    pub(super) path: PathBuf,
    file: Option<File>,
    pub(super) reasons: Reasons,
}

#[derive(Serialize)]
struct Rejected<'a> {
    line: u64,
    key: Option<String>,
    reason: &'a str,
    text: &'a str,
}

impl Rejects {
    pub(super) fn new(path: PathBuf) -> Rejects {
        Rejects { path, file: None, reasons: Reasons::default() }
    }

    pub(super) fn add(&mut self, line: u64, key: Option<&[u8]>, reason: &str, text: &str) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(Readers::Owner as u32);
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(options.open(&self.path)?),
        };
        let json = serde_json::to_string(&Rejected { line, key: key.map(to_text), reason, text })?;
        file.write_all((escape_controls(json) + "\n").as_bytes())?;
        self.reasons.add(line, key, reason);
        Ok(())
    }

    /// The lines for standard error; none without a rejected record.
    pub(super) fn note(&self) -> String {
        let path = harmless(&self.path.to_string_lossy());
        let advice = self.file.as_ref().map(|_| format!("  try:   {path} lists all rejected records\n"));
        self.reasons.lines("error", "not imported:") + &advice.unwrap_or_default()
    }
}
