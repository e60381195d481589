//! The snapshots of Redis (`dump.rdb`), and the payloads of `DUMP` and `RESTORE`, which hold one value in the same format.
//!
//! Strings are read, and every key of another type is reported as rejected. The checksum is at the end of a file, so a caller
//! that must not act on damaged data reads the file twice.

mod input;
mod layouts;

use std::io::{self, BufRead};

use quorate_types::limits::VALUE_BYTES_MAX;

use self::input::{CRC, Input};
use self::layouts::Part::{Bytes, FieldsOfModule, Numbers, Text};
use self::layouts::{skip, skip_value};
use crate::entry::{Event, Sink, Value, invalid};

/// The first byte of each item in a file. Other bytes are the types of keys.
const STRING: u8 = 0;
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

/// The oldest version of payloads, which every Redis accepts. Strings have not changed since.
const PAYLOAD_VERSION: u16 = 6;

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
fn value(input: &mut Input<'_>, code: u8, bytes_max: usize) -> io::Result<Result<Vec<u8>, String>> {
    Ok(match code {
        STRING => input.string(bytes_max)?.ok_or_else(|| too_large(bytes_max)),
        _ => Err(not_a_string(skip_value(input, code)?)),
    })
}

pub(crate) fn not_a_string(type_name: &str) -> String {
    format!("its type is {type_name}, and only strings are supported")
}

pub(crate) fn too_large(bytes_max: usize) -> String {
    format!("its value has more than {bytes_max} bytes (value_bytes_max)")
}

/// The reply to `DUMP` of a string.
pub fn to_payload(value: &[u8]) -> Vec<u8> {
    let mut payload = vec![STRING];
    match value.len() {
        length @ 0..0x40 => payload.push(length as u8),
        length @ 0x40..0x4000 => payload.extend((length as u16 | 0x4000).to_be_bytes()),
        length => payload.extend([0x80].into_iter().chain((length as u32).to_be_bytes())),
    }
    payload.extend_from_slice(value);
    payload.extend(PAYLOAD_VERSION.to_le_bytes());
    payload.extend(CRC.checksum(&payload).to_le_bytes());
    payload
}

/// The string in the argument of `RESTORE`, or the text of an error reply.
pub fn from_payload(payload: &[u8], bytes_max: usize) -> Result<Vec<u8>, String> {
    let checked = payload
        .split_last_chunk()
        .filter(|(checked, stored)| CRC.checksum(checked).to_le_bytes() == **stored);
    let Some(([code, body @ .., _, _], _)) = checked else {
        return Err("DUMP payload version or checksum are wrong".to_owned());
    };
    let mut rest = body;
    match value(&mut Input::new(&mut rest), *code, bytes_max) {
        Ok(value) if rest.is_empty() => value.map_err(|why| format!("the key was not restored: {why}")),
        _ => Err("Bad data format".to_owned()),
    }
}
