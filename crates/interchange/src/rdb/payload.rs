//! The payloads of `DUMP` and `RESTORE`: a type and a value as in a snapshot, a version and a checksum.

use std::fmt;
use std::io::{self, BufRead};

use bytes::Bytes;
use quorate_types::collection::{Collection, Invalid, Kind};
use quorate_types::limits::VALUE_BYTES_MAX;

use super::input::{CRC, Input};
use super::layouts::{CLASSES_OF_METADATA, skip};
use super::{HASH, LIST, METADATA_OR_MIGRATION, PartSink, SET, SORTED_SET, STRING, value};
use crate::entry::{Value, invalid};

/// The oldest version of payloads. Every Redis accepts it, and converts its plain encodings to its own.
const VERSION: u16 = 6;
/// Binary scores came with Redis 4.0. As text they could make a payload too large for the `RESTORE` of another node.
const SORTED_SET_VERSION: u16 = 8;

/// Why a payload gives no value. It is displayed as the reply to `RESTORE`, without the code.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PayloadError {
    /// It was cut or changed.
    Checksum,
    /// Its content is invalid, or of an unknown encoding.
    Format,
    /// Its value can't be stored, for this reason.
    Rejected(String),
}

impl fmt::Display for PayloadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PayloadError::Checksum => formatter.write_str("DUMP payload version or checksum are wrong"),
            PayloadError::Format => formatter.write_str("Bad data format"),
            PayloadError::Rejected(why) => write!(formatter, "the key was not restored: {why}"),
        }
    }
}

/// The value to store for the argument of `RESTORE`.
pub fn from_payload(payload: &[u8], bytes_max: usize) -> Result<Bytes, PayloadError> {
    let checked = payload
        .split_last_chunk()
        .filter(|(checked, stored)| CRC.checksum(checked).to_le_bytes() == **stored);
    let Some(([body @ .., _, _], _)) = checked else { return Err(PayloadError::Checksum) };
    let mut rest = body;
    match typed_value(&mut Input::new(&mut rest), bytes_max, None) {
        Ok(value) if rest.is_empty() => value.map(|value| value.bytes).map_err(PayloadError::Rejected),
        _ => Err(PayloadError::Format),
    }
}

/// Reads a payload as it arrives. The value, which may be the last of `parts`, is returned only if the checksum is right.
pub(crate) fn read_payload(
    source: &mut dyn BufRead,
    parts: Option<PartSink<'_>>,
) -> io::Result<Result<Value, String>> {
    let input = &mut Input::new(source);
    let value = typed_value(input, VALUE_BYTES_MAX, parts)?;
    input.skip(size_of_val(&VERSION) as u64)?;
    if input.checksum().to_le_bytes() == input.array()? {
        Ok(value)
    } else {
        Err(invalid("its checksum is wrong"))
    }
}

/// A type and its value. The metadata that may precede them is skipped.
fn typed_value(
    input: &mut Input<'_>,
    bytes_max: usize,
    parts: Option<PartSink<'_>>,
) -> io::Result<Result<Value, String>> {
    let mut code = input.byte()?;
    if code == METADATA_OR_MIGRATION {
        skip(input, &[CLASSES_OF_METADATA])?;
        code = input.byte()?;
    }
    value(input, code, bytes_max, parts)
}

/// The reply to `DUMP` of a stored value.
pub fn to_payload(value: &[u8]) -> Result<Vec<u8>, Invalid> {
    let mut payload = Vec::new();
    if let Some(collection) = Collection::parse(value)? {
        put_collection(&mut payload, collection);
    } else {
        payload.push(STRING);
        put_string(&mut payload, value);
    }
    let version = if payload[0] == SORTED_SET { SORTED_SET_VERSION } else { VERSION };
    payload.extend(version.to_le_bytes());
    payload.extend(CRC.checksum(&payload).to_le_bytes());
    Ok(payload)
}

fn put_collection(payload: &mut Vec<u8>, collection: Collection<'_>) {
    payload.push(match collection.kind() {
        Kind::Hash => HASH,
        Kind::Set => SET,
        Kind::SortedSet => SORTED_SET,
        Kind::List => LIST,
    });
    put_length(payload, collection.len());
    for element in collection.iter() {
        put_string(payload, element.member);
        match collection.kind() {
            Kind::Hash => put_string(payload, element.value),
            Kind::SortedSet => payload.extend(element.score.to_le_bytes()),
            Kind::Set | Kind::List => {}
        }
    }
}

fn put_string(payload: &mut Vec<u8>, string: &[u8]) {
    put_length(payload, string.len());
    payload.extend_from_slice(string);
}

fn put_length(payload: &mut Vec<u8>, length: usize) {
    match length {
        0..0x40 => payload.push(length as u8),
        0x40..0x4000 => payload.extend((length as u16 | 0x4000).to_be_bytes()),
        _ => payload.extend([0x80].into_iter().chain((length as u32).to_be_bytes())),
    }
}
