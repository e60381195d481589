//! The snapshots of Redis (`dump.rdb`), and the payloads of `DUMP` and `RESTORE`, which hold one value in the same format.
//!
//! Strings and collections are read, and every key of another type is reported as rejected. The checksum is at the end of a
//! file, so a caller that must not act on damaged data reads the file twice.

mod collections;
mod input;
mod layouts;
mod packed;
mod payload;

use std::io::{self, BufRead};

use quorate_types::limits::VALUE_BYTES_MAX;

use self::input::Input;
use self::layouts::Part::{Bytes, FieldsOfModule, Numbers, Text};
use self::layouts::{skip, skip_value};
pub use self::payload::{PayloadError, from_payload, to_payload};
use crate::entry::{Event, Sink, Value, checked_string, invalid, too_large};

/// The first byte of each item in a file. Other bytes are the types of keys.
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

/// Whether a file that begins with `start` is a snapshot.
pub fn is_snapshot(start: &[u8]) -> bool {
    start.starts_with(b"REDIS0") || start.starts_with(b"VALKEY0")
}

/// Reads the keys of `database`. Without one it reads database 0, and rejects the keys of others.
pub fn read(source: &mut dyn BufRead, database: Option<u64>, sink: Sink<'_>) -> io::Result<()> {
    let input = &mut Input::new(source);
    let magic: [u8; 9] = input.array()?;
    if !is_snapshot(&magic) {
        return Err(invalid("it is not a snapshot of Redis"));
    }
    let (mut number, mut current, mut expiry) = (0, 0, None);
    loop {
        match input.byte()? {
            SLOT_SIZES => skip(input, &[Numbers(3)])?,
            FUNCTIONS => {
                skip(input, &[Text])?;
                sink(number, Event::Note("a library of functions is not imported".to_owned()))?;
            }
            MODULE_STATE => skip(input, &[FieldsOfModule])?,
            IDLE_TIME => skip(input, &[Numbers(1)])?,
            FREQUENCY => skip(input, &[Bytes(1)])?,
            PROPERTY => skip(input, &[Text, Text])?,
            TABLE_SIZES => skip(input, &[Numbers(2)])?,
            EXPIRY_MS => expiry = Some(u64::from_le_bytes(input.array()?)),
            EXPIRY_SECONDS => expiry = Some(u64::from(u32::from_le_bytes(input.array()?)) * 1000),
            DATABASE => current = input.number()?,
            END => break,
            code => {
                number += 1;
                let key = input
                    .string(VALUE_BYTES_MAX)?
                    .ok_or_else(|| input.unexpected("a key of several megabytes"))?;
                let (value, expiry) = (value(input, code, VALUE_BYTES_MAX)?, expiry.take());
                if current == database.unwrap_or(0) {
                    sink(number, Event::of_key(key, value.map(|value| Value::new(value, expiry))))?;
                } else if database.is_none() {
                    sink(
                        number,
                        Event::of_key(
                            key,
                            Err(format!("it is in database {current}, which --db {current} imports")),
                        ),
                    )?;
                }
            }
        }
    }
    let computed = input.checksum();
    match if &magic < b"REDIS0005" { 0 } else { u64::from_le_bytes(input.array()?) } {
        0 => sink(
            number,
            Event::Note("the file was saved without a checksum, so damage may go unnoticed".to_owned()),
        )?,
        stored if stored != computed => return Err(invalid("its checksum is wrong, so it is damaged")),
        _ => {}
    }
    if input.is_at_end()? {
        Ok(())
    } else {
        Err(invalid(
            "it goes on after the snapshot, as an append-only file does; use the file that SAVE writes",
        ))
    }
}

/// A value of the type `code`, or why it was skipped.
fn value(input: &mut Input<'_>, code: u8, bytes_max: usize) -> io::Result<Result<bytes::Bytes, String>> {
    if code == STRING {
        return Ok(input.string(bytes_max)?.ok_or_else(|| too_large(bytes_max)).and_then(checked_string));
    }
    Ok(match collections::read(input, code, bytes_max)? {
        Some(value) => value,
        None => Err(unsupported_type(skip_value(input, code)?)),
    })
}

pub(crate) fn unsupported_type(name: &str) -> String {
    format!("its type is {name}, which is not supported")
}
