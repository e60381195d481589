//! What the readers make of good, unusual and damaged input.

#![allow(clippy::unwrap_used)]

mod collections;
mod fuzz;
mod snapshots;
mod text;

use std::io::{self, BufRead, BufReader};

use quorate_interchange::{Entry, Event, Sink, TextOptions, Value};

type Reader = fn(&mut dyn BufRead, &TextOptions, Sink<'_>) -> io::Result<()>;

#[derive(Debug, Default)]
struct Found {
    entries: Vec<Entry>,
    /// The line, the reason and the text of each.
    rejected: Vec<(u64, String, String)>,
    notes: Vec<String>,
}

/// Reads `bytes` in pieces of seven, so that every item crosses the end of a buffer in some test.
fn read(reader: Reader, bytes: impl AsRef<[u8]>, options: &TextOptions) -> io::Result<Found> {
    let mut found = Found::default();
    reader(&mut BufReader::with_capacity(7, bytes.as_ref()), options, &mut |line, event| {
        match event {
            Event::Entry(entry) => found.entries.push(entry),
            Event::Rejected { reason, text } => found.rejected.push((line, reason, text)),
            Event::Note(note) => found.notes.push(note),
            _ => {}
        }
        Ok(())
    })?;
    Ok(found)
}

fn entry(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Entry {
    Entry::new(key.as_ref().to_vec(), [Value::new(value.as_ref().to_vec(), None)])
}

/// An empty name stands for none.
fn columns(key: &str, value: &str) -> TextOptions {
    let mut options = TextOptions::default();
    [options.key, options.value] = [key, value].map(|name| (!name.is_empty()).then(|| name.to_owned()));
    options
}
