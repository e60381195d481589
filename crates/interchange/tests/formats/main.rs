//! What the readers make of good, unusual and damaged input.

#![allow(clippy::unwrap_used)]

mod collections;
mod fuzz;
mod parts;
mod snapshots;
mod stores;
mod tables;
mod text;

use std::io::{self, BufRead, BufReader};

use quorate_interchange::{Entry, Event, Sink, TextOptions, Value};

type Reader = fn(&mut dyn BufRead, &TextOptions, Sink<'_>) -> io::Result<()>;

#[derive(Debug, Default)]
struct Found {
    entries: Vec<Entry>,
    /// The line, the reason and the text of each.
    rejected: Vec<(u64, String, String)>,
    rejected_keys: Vec<bytes::Bytes>,
    notes: Vec<String>,
    gaps: Vec<String>,
}

/// Reads `bytes` in pieces of seven, so that every item crosses the end of a buffer in some test.
fn read(reader: Reader, bytes: impl AsRef<[u8]>, options: &TextOptions) -> io::Result<Found> {
    let mut found = Found::default();
    reader(&mut BufReader::with_capacity(7, bytes.as_ref()), options, &mut |line, event| {
        match event {
            // The tests of imports into a cluster check this field.
            Event::Entry(mut entry) => {
                entry.is_expiry_unknown = false;
                found.entries.push(entry);
            }
            Event::Rejected { key, reason, text } => {
                found.rejected.push((line, reason, text));
                found.rejected_keys.extend(key);
            }
            Event::Note(note) => found.notes.push(note),
            Event::Incomplete(why) => found.gaps.push(why),
            _ => {}
        }
        Ok(())
    })?;
    Ok(found)
}

fn entry(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Entry {
    Entry::new(key.as_ref().to_vec(), [Value::new(value.as_ref().to_vec(), None)])
}

/// `key` has the names of its parts, separated by spaces. An empty name stands for none.
fn columns(key: &str, value: &str) -> TextOptions {
    let mut options = TextOptions::default();
    options.key = key.split_whitespace().map(str::to_owned).collect();
    options.value = (!value.is_empty()).then(|| value.to_owned());
    options
}

fn refusal(reader: Reader, file: impl AsRef<[u8]>, options: &TextOptions) -> String {
    read(reader, file, options).unwrap_err().to_string()
}
