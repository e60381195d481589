//! The payloads of `DUMP` and `RESTORE`: a type and a value as in a snapshot, a version and a checksum.

use std::fmt;
use std::io::{self, BufRead};

use bytes::Bytes;
use quorate_types::collection::Invalid;
use quorate_types::limits::VALUE_BYTES_MAX;

use super::input::{CRC, Input};
use super::layouts::{CLASSES_OF_METADATA, skip};
use super::output::put_value;
use super::stream_output::put_stream;
use super::streams::WITH_COUNTERS;
use super::{METADATA_OR_MIGRATION, PartSink, SORTED_SET, STRING, value};
use crate::entry::{Value, invalid, too_large, unsupported_type};
use crate::stream::Row;

/// The oldest version of payloads. Every Redis accepts it, and converts its plain encodings to its own.
const VERSION: u16 = 6;
/// Binary scores came with Redis 4.0. As text they could make a payload too large for the `RESTORE` of another node.
const SORTED_SET_VERSION: u16 = 8;
/// The counters of streams and their groups came with Redis 7.0.
const STREAM_VERSION: u16 = 10;
/// The payload of one value may be this much larger than the value.
const PAYLOAD_SLACK_BYTES: usize = 64 << 10;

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
    /// It has a stream, or a collection that exceeds one value. [`parts_of_payload`] reads those.
    NeedsParts,
}

impl fmt::Display for PayloadError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PayloadError::Checksum => formatter.write_str("DUMP payload version or checksum are wrong"),
            PayloadError::Format => formatter.write_str("Bad data format"),
            PayloadError::NeedsParts => {
                formatter.write_str("it is a stream, or a collection above value_bytes_max")
            }
            PayloadError::Rejected(why) => write!(formatter, "the key was not restored: {why}"),
        }
    }
}

/// The value to store for the argument of `RESTORE`.
pub fn from_payload(payload: &[u8], bytes_max: usize) -> Result<Bytes, PayloadError> {
    let is_string = payload.first() == Some(&STRING);
    // The caller may serve other clients too, so it must not walk through a payload of any size.
    if !is_string && payload.len() > bytes_max + PAYLOAD_SLACK_BYTES {
        return Err(PayloadError::NeedsParts);
    }
    match decode(payload, bytes_max, None) {
        Err(PayloadError::Rejected(why))
            if !is_string && [too_large(bytes_max), unsupported_type("stream")].contains(&why) =>
        {
            Err(PayloadError::NeedsParts)
        }
        decoded => decoded.map(|value| value.bytes),
    }
}

/// The parts of the stream or collection in `payload`. It fails as soon as `admit` refuses one.
pub fn parts_of_payload(
    payload: &[u8],
    mut admit: impl FnMut(&Value) -> bool,
) -> Result<Vec<Value>, PayloadError> {
    let mut parts = Vec::new();
    let mut add = |part| admit(&part).then(|| parts.push(part)).ok_or_else(|| invalid("it is too large"));
    let last = decode(payload, VALUE_BYTES_MAX, Some(&mut add))?;
    add(last.into_part()).map_err(|_| PayloadError::Format)?;
    Ok(parts)
}

fn decode(payload: &[u8], bytes_max: usize, parts: Option<PartSink<'_>>) -> Result<Value, PayloadError> {
    let checked = payload
        .split_last_chunk()
        .filter(|(checked, stored)| CRC.checksum(checked).to_le_bytes() == **stored);
    let Some(([body @ .., _, _], _)) = checked else { return Err(PayloadError::Checksum) };
    let mut rest = body;
    match typed_value(&mut Input::new(&mut rest), bytes_max, parts) {
        Ok(value) if rest.is_empty() => value.map_err(PayloadError::Rejected),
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
    put_value(&mut payload, value)?;
    Ok(with_checksum(payload))
}

/// The reply to `DUMP` of a stream. Its consumers count as seen at `now_ms`.
pub fn stream_to_payload<'a>(rows: impl Iterator<Item = Row<'a>>, now_ms: u64) -> Vec<u8> {
    let mut payload = Vec::new();
    put_stream(&mut payload, rows, now_ms);
    with_checksum(payload)
}

fn with_checksum(mut payload: Vec<u8>) -> Vec<u8> {
    let version = match payload[0] {
        SORTED_SET => SORTED_SET_VERSION,
        WITH_COUNTERS => STREAM_VERSION,
        _ => VERSION,
    };
    payload.extend(version.to_le_bytes());
    payload.extend(CRC.checksum(&payload).to_le_bytes());
    payload
}
