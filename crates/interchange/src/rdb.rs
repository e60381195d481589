//! The snapshots of Redis (`dump.rdb`), and the payloads of `DUMP` and `RESTORE`, which hold one value in the same format.
//!
//! Strings, collections and streams are read and written, and every key of another type is reported as rejected. The checksum is at the end of
//! a file, so a caller that must not act on damaged data reads the file twice.

mod collections;
mod input;
mod layouts;
mod output;
mod packed;
mod payload;
mod stream_output;
mod streams;

use std::io::{self, BufRead, Read as _};

use quorate_types::limits::VALUE_BYTES_MAX;

use self::input::Input;
use self::layouts::Part::{Bytes, FieldsOfModule, List, Numbers, Text};
use self::layouts::{CLASSES_OF_METADATA, skip, skip_value};
pub use self::output::Snapshot;
pub(crate) use self::payload::read_payload;
pub use self::payload::{PayloadError, from_payload, parts_of_payload, stream_to_payload, to_payload};
use crate::entry::{Collections, Event, Sink, Value, checked_string, invalid, too_large, unsupported_type};

/// Receives all parts of a value but the last.
pub(crate) type PartSink<'a> = &'a mut dyn FnMut(Value) -> io::Result<()>;

/// The first byte of each item in a file. Other bytes are the types of keys.
const METADATA_OR_MIGRATION: u8 = 243;
const SLOT_SIZES: u8 = 244;
const FUNCTIONS: u8 = 245;
const MODULE_STATE: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const PROPERTY: u8 = 250;
const TABLE_SIZES: u8 = 251;
const EXPIRY_MS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// The types of keys in their plain encodings.
const STRING: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;

/// `redis-cli --rdb -` leaves so many hex digits after the snapshot, with which the server marks its end.
const END_MARK_BYTES: usize = 40;

/// Whether a file that begins with `start` is a snapshot.
pub fn is_snapshot(start: &[u8]) -> bool {
    start.starts_with(b"REDIS0") || start.starts_with(b"VALKEY0")
}

/// Whether a snapshot that begins with `start` is the base of an append-only directory, which other files continue.
pub fn is_base_of_log(start: &[u8]) -> bool {
    is_snapshot(start) && memchr::memmem::find(start, b"\xfa\x08aof-base\xc0\x01").is_some()
}

/// Whether a snapshot that begins with `start` is the first part of an append-only file of Redis 6 or older.
pub fn is_preamble_of_log(start: &[u8]) -> bool {
    is_snapshot(start) && memchr::memmem::find(start, b"\xfa\x0caof-preamble\xc0\x01").is_some()
}

/// What a snapshot holds.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Item {
    /// The number of a database, a key in it, and its value or why that can't be imported.
    Key(u64, Vec<u8>, Result<Value, String>),
    /// Something that the user should know.
    Note(&'static str),
}

impl Item {
    /// The event for an import of `database`. Without one, database 0 is imported, and the keys of others are rejected.
    pub fn event(self, database: Option<u64>) -> Option<Event> {
        match self {
            Item::Key(found, key, value) if found == database.unwrap_or(0) => Some(Event::of_key(key, value)),
            Item::Key(.., Ok(value)) if value.is_continued() => None,
            Item::Key(found, key, _) => database.is_none().then(|| {
                Event::of_key(key, Err(format!("it is in database {found}, which --db {found} imports")))
            }),
            Item::Note(note) => Some(Event::Note(note.to_owned())),
        }
    }
}

/// Reads a file that is a snapshot. [`Item::event`] says what `database` means.
pub fn read(
    source: &mut dyn BufRead,
    database: Option<u64>,
    collections: Collections,
    sink: Sink<'_>,
) -> io::Result<()> {
    let mut ended = 0;
    read_items(source, collections, &mut |item| {
        let number = ended + u64::from(matches!(item, Item::Key(..)));
        if !matches!(&item, Item::Key(.., Ok(value)) if value.is_continued()) {
            ended = number;
        }
        item.event(database).map_or(Ok(()), |event| sink(number, event))
    })?;
    let mut rest = Vec::new();
    source.take(END_MARK_BYTES as u64 + 1).read_to_end(&mut rest)?;
    if rest.is_empty() || (rest.len() == END_MARK_BYTES && rest.iter().all(u8::is_ascii_hexdigit)) {
        Ok(())
    } else {
        Err(invalid("it goes on after the snapshot; if it is an append-only file, pass --format aof"))
    }
}

/// Reads a snapshot, and leaves what follows it in `source`.
pub fn read_items(
    source: &mut dyn BufRead,
    collections: Collections,
    receive: &mut dyn FnMut(Item) -> io::Result<()>,
) -> io::Result<()> {
    let input = &mut Input::new(source);
    let magic: [u8; 9] = input.array()?;
    if !is_snapshot(&magic) {
        return Err(invalid("it is not a snapshot of Redis"));
    }
    let (mut database, mut expiry, mut has_metadata) = (0, None, false);
    loop {
        match input.byte()? {
            // Redis and Valkey have given this byte different meanings.
            METADATA_OR_MIGRATION if magic.starts_with(b"VALKEY") => {
                skip(input, &[Text, List(&[Numbers(2)])])?;
                receive(Item::Note(
                    "slots were migrating to this server, so it may have only some of their keys",
                ))?;
            }
            METADATA_OR_MIGRATION => {
                skip(input, &[CLASSES_OF_METADATA])?;
                if !std::mem::replace(&mut has_metadata, true) {
                    receive(Item::Note(
                        "keys are imported without the metadata that modules have attached to them",
                    ))?;
                }
            }
            SLOT_SIZES => skip(input, &[Numbers(3)])?,
            FUNCTIONS => {
                skip(input, &[Text])?;
                receive(Item::Note("a library of functions is not imported"))?;
            }
            MODULE_STATE => skip(input, &[Numbers(1), FieldsOfModule])?,
            IDLE_TIME => skip(input, &[Numbers(1)])?,
            FREQUENCY => skip(input, &[Bytes(1)])?,
            PROPERTY => skip(input, &[Text, Text])?,
            TABLE_SIZES => skip(input, &[Numbers(2)])?,
            EXPIRY_MS => expiry = Some(u64::from_le_bytes(input.array()?)),
            EXPIRY_SECONDS => expiry = Some(u64::from(u32::from_le_bytes(input.array()?)) * 1000),
            DATABASE => database = input.number()?,
            END => break,
            code => {
                let key = input
                    .string(VALUE_BYTES_MAX)?
                    .ok_or_else(|| input.unexpected("a key of several megabytes"))?;
                let expiry = expiry.take();
                let parts: PartSink<'_> =
                    &mut |part| receive(Item::Key(database, key.clone(), Ok(part.expiring(expiry))));
                let parts = (collections == Collections::InParts).then_some(parts);
                let value = value(input, code, VALUE_BYTES_MAX, parts)?;
                receive(Item::Key(database, key, value.map(|value| value.expiring(expiry))))?;
            }
        }
    }
    let computed = input.checksum();
    match if &magic < b"REDIS0005" { 0 } else { u64::from_le_bytes(input.array()?) } {
        0 => receive(Item::Note("the file was saved without a checksum, so damage may go unnoticed")),
        stored if stored != computed => Err(invalid("its checksum is wrong, so it is damaged")),
        _ => Ok(()),
    }
}

/// A value of the type `code`, or why it was skipped. With `parts`, it may be the last part of a value.
fn value(
    input: &mut Input<'_>,
    code: u8,
    bytes_max: usize,
    parts: Option<PartSink<'_>>,
) -> io::Result<Result<Value, String>> {
    if code == STRING {
        let string = input.string(bytes_max)?.ok_or_else(|| too_large(bytes_max)).and_then(checked_string);
        return Ok(string.map(|string| Value::new(string, None)));
    }
    match parts {
        Some(parts) if streams::TYPES.contains(&code) => streams::read(input, code, parts),
        parts => match collections::read(input, code, bytes_max, parts)? {
            Some(value) => Ok(value),
            None => Ok(Err(unsupported_type(skip_value(input, code)?))),
        },
    }
}
