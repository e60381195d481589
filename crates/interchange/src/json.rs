//! JSON Lines, arrays and objects: the listings of Quorate, the exports of other stores, and any records with a key.

pub(crate) mod collection;
mod document;
mod dynamodb;
mod listing;
mod object;
mod reader;
mod records;
mod stores;

use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use quorate_types::escape_controls;

pub use self::collection::{JsonBytes, JsonCollection, bytes as parse_bytes, exported, parse_collection};
pub use self::reader::{Shape, read};
use crate::entry::{Entry, Value};
use crate::text::printable;

/// A value up to this size is written as text however many escapes it needs.
const SHORT_TEXT_BYTES: usize = 1 << 10;

/// Writes one line, from which [`read`] gets the same entry.
pub fn write(out: &mut impl Write, entry: &Entry) -> io::Result<()> {
    if let Some(key) = printable(&entry.key) {
        out.write_all(b"{\"key\":")?;
        out.write_all(quoted(key).as_bytes())?;
    } else {
        write!(out, "{{\"key64\":\"{}\"", BASE64_URL_SAFE_NO_PAD.encode(&entry.key))?;
    }
    if let [only] = &entry.values[..] {
        out.write_all(b",")?;
        write_value(out, only)?;
    } else {
        out.write_all(b",\"siblings\":[")?;
        for (index, sibling) in entry.values.iter().enumerate() {
            out.write_all(if index == 0 { b"{" } else { b",{" })?;
            write_value(out, sibling)?;
            out.write_all(b"}")?;
        }
        out.write_all(b"]")?;
    }
    out.write_all(b"}\n")
}

fn quoted(text: &str) -> String {
    escape_controls(serde_json::to_string(text).expect("any text is JSON"))
}

fn write_value(out: &mut impl Write, value: &Value) -> io::Result<()> {
    out.write_all(b"\"value\":")?;
    // Escapes can triple a text, and `RECORD_BYTES_MAX` has room for only twice the largest value.
    let fits = |text: &String| text.len() <= 2 * (value.bytes.len() + SHORT_TEXT_BYTES);
    if let Some(text) = printable(&value.bytes).map(quoted).filter(fits) {
        out.write_all(text.as_bytes())?;
    } else if let Some(json) = collection::exported(value) {
        write!(out, "{json},\"encoding\":\"collection\"")?;
    } else {
        write!(out, "\"{}\",\"encoding\":\"base64\"", BASE64_STANDARD.encode(&value.bytes))?;
    }
    value.expires_at_ms.map_or(Ok(()), |at_ms| write!(out, ",\"expires_at_ms\":{at_ms}"))
}
