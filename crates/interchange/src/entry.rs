//! What all formats have in common: a key with its values, and the events of a reader.

use std::io;

use bytes::Bytes;
use quorate_types::collection::{Collection, Element, Kind, MARK_REFUSAL, has_mark};
use quorate_types::key_to_text;
use quorate_types::limits::VALUE_BYTES_MAX;

/// The longest line of a text file. It holds the largest value, even if every character needs an escape.
pub const RECORD_BYTES_MAX: usize = 20 << 20;

/// A key with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Any bytes.
    pub key: Bytes,
    /// One value, or the siblings of the key with the newest first.
    pub values: Vec<Value>,
    /// Why an application may not be able to use the key as it did in the source.
    pub caveat: Option<&'static str>,
    /// The columns or fields that were joined to the key, if other ones could give the same key. Otherwise it is empty.
    pub ambiguous_parts: Vec<Vec<u8>>,
    /// Whether the source does not say if the key expires. Otherwise a value without an expiry is permanent there.
    pub is_expiry_unknown: bool,
}

impl Entry {
    /// An entry with these fields.
    pub fn new(key: impl Into<Bytes>, values: impl Into<Vec<Value>>) -> Entry {
        let (key, values) = (key.into(), values.into());
        Entry { key, values, caveat: None, ambiguous_parts: Vec::new(), is_expiry_unknown: false }
    }

    /// The length of the key and all values.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.values.iter().map(|value| value.bytes.len()).sum::<usize>()
    }
}

/// A value with its expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Value {
    /// A string or a collection, as it is stored.
    pub bytes: Bytes,
    /// Milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
    /// Set if `bytes` has only some elements of a large collection, or [rows](crate::stream) of a stream.
    pub part: Option<Part>,
}

/// The place of some elements in a large collection or a stream. Its parts follow each other, each as an entry of the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Part {
    /// The kind of the collection, or `None` for a stream.
    pub kind: Option<Kind>,
    /// How many parts come before it.
    pub number: u64,
    /// Whether it completes the value.
    pub is_last: bool,
}

impl Part {
    /// The first part of a value.
    pub fn first(kind: Option<Kind>) -> Part {
        Part { kind, number: 0, is_last: false }
    }

    /// This part with `elements`. It then moves on to the next.
    pub fn fill(&mut self, elements: Bytes) -> Value {
        let value = Value { bytes: elements, expires_at_ms: None, part: Some(*self) };
        self.number += 1;
        value
    }

    /// The last part, with `elements`. A collection that has no other is an ordinary value.
    pub fn finish(self, elements: Bytes) -> Value {
        let is_whole = self.number == 0 && self.kind.is_some();
        let part = (!is_whole).then_some(Part { is_last: true, ..self });
        Value { bytes: elements, expires_at_ms: None, part }
    }
}

impl Value {
    /// A value with these fields.
    pub fn new(bytes: impl Into<Bytes>, expires_at_ms: Option<u64>) -> Value {
        Value { bytes: bytes.into(), expires_at_ms, part: None }
    }

    /// The same value with this expiry.
    #[must_use]
    pub fn expiring(self, expires_at_ms: Option<u64>) -> Value {
        Value { expires_at_ms, ..self }
    }

    /// A whole collection as its own only part. Other values stay as they are.
    #[must_use]
    pub fn into_part(self) -> Value {
        let whole = Collection::parse_header(&self.bytes).ok().flatten();
        let only = whole.map(|whole| Part { is_last: true, ..Part::first(Some(whole.kind())) });
        Value { part: self.part.or(only), ..self }
    }

    /// The elements of a collection or a part. Those of a stream are its encoded rows.
    pub fn elements(&self) -> impl ExactSizeIterator<Item = Element<'_>> {
        Collection::parse_header(&self.bytes).ok().flatten().unwrap_or(Collection::empty(Kind::List)).iter()
    }

    /// Whether further parts of the same key follow.
    pub fn is_continued(&self) -> bool {
        self.part.is_some_and(|part| !part.is_last)
    }
}

/// How a reader of Redis' data reports collections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Collections {
    /// Each is one value. Larger ones, and streams, are rejected.
    Whole,
    /// Large ones, and streams, come in [parts](Part).
    InParts,
}

/// What a reader has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A record that was understood.
    Entry(Entry),
    /// A record that was not. The reader goes on with the next one.
    Rejected {
        /// The key, if that much of the record could be read.
        key: Option<Bytes>,
        /// What is wrong, and what to do about it. What differs between records with the same fault follows `: `.
        reason: String,
        /// The text of the record, or only its key if the input is not text.
        text: String,
    },
    /// A key that the source lists as deleted.
    Deleted,
    /// The source has evicted this many keys while it was read. Some of them may have had no event.
    Evicted(u64),
    /// The source has, or may have, keys that had no event. The text says why, and what to do about it.
    Incomplete(String),
    /// An assumption about the input that the user should know of.
    Note(String),
}

impl Event {
    pub(crate) fn of_record(
        read: Result<Entry, String>,
        text: &str,
        key: impl FnOnce() -> Option<Vec<u8>>,
    ) -> Event {
        let rejected =
            |reason| Event::Rejected { key: key().map(Bytes::from), reason, text: text.to_owned() };
        read.map_or_else(rejected, Event::Entry)
    }

    pub(crate) fn of_key(key: impl Into<Bytes>, read: Result<Value, String>) -> Event {
        let key = key.into();
        match read {
            Ok(value) => Event::Entry(Entry::new(key, [value])),
            Err(reason) => Event::Rejected { text: key_to_text(&key), key: Some(key), reason },
        }
    }
}

/// Receives each event with the number of its line, or of its key if the input is not text. An error ends the reader.
pub type Sink<'a> = &'a mut dyn FnMut(u64, Event) -> io::Result<()>;

pub(crate) fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// The value to store for a string of any bytes. UTF-8 needs no such check, as it can't begin with the mark.
pub(crate) fn checked_string(bytes: Vec<u8>) -> Result<Bytes, String> {
    if has_mark(&bytes) { Err(MARK_REFUSAL.to_owned()) } else { Ok(bytes.into()) }
}

pub(crate) fn too_large(bytes_max: usize) -> String {
    format!("its value has more than {bytes_max} bytes (value_bytes_max)")
}

/// Whether `reason` rejects a stream, or a value that would be read in parts if it is a collection.
pub fn is_about_size_or_stream(reason: &str) -> bool {
    reason == unsupported_type("stream") || reason == too_large(VALUE_BYTES_MAX)
}

pub(crate) fn unsupported_type(name: &str) -> String {
    format!("its type is {name}, which is not supported")
}

pub(crate) fn record_too_long(line: u64) -> io::Error {
    invalid(format!(
        "the record in line {line} is longer than record_bytes_max = {} MiB; a closing quote or bracket may be missing",
        RECORD_BYTES_MAX >> 20
    ))
}

/// An entry without values, whose key is made of the columns or fields `parts`.
pub(crate) fn joined_key(parts: impl Iterator<Item = Result<Vec<u8>, String>>) -> Result<Entry, String> {
    let mut parts = parts.collect::<Result<Vec<_>, _>>()?;
    if let [only] = &mut parts[..] {
        return Ok(Entry::new(std::mem::take(only), []));
    }
    if parts.iter().any(Vec::is_empty) {
        return Err("a part of its key is empty".to_owned());
    }
    let entry = Entry::new(parts.join(&b':'), []);
    let is_ambiguous = parts.iter().any(|part| part.contains(&b':'));
    Ok(if is_ambiguous { Entry { ambiguous_parts: parts, ..entry } } else { entry })
}
