//! The table that `kvctl export` writes.
//!
//! A spreadsheet runs a cell that begins with `=`, `+`, `-` or `@` as a formula. Such a cell gets an apostrophe in front, and
//! so does one that begins with an apostrophe, so that an import can always remove one. Keys and values are always quoted.

use std::borrow::Cow;
use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_types::key_to_text;

use crate::entry::{Entry, Value, checked_string, expiry_from_text, expiry_to_text, invalid};
use crate::json::collection::{exported, parse_collection};
use crate::text::printable;

pub(super) const COLUMNS: [&str; 4] = ["key", "value", "expires_at", "encoding"];

/// Writes the first line of an export.
pub fn write_header(out: &mut impl Write, delimiter: char) -> io::Result<()> {
    writeln!(out, "{}", COLUMNS.join(&delimiter.to_string()))
}

/// Writes one row, from which [`read`](super::read) gets the same entry. Fails for a key with several values.
pub fn write(out: &mut impl Write, delimiter: char, entry: &Entry) -> io::Result<()> {
    let [value] = &entry.values[..] else {
        return Err(invalid(format!(
            "the key {:?} has siblings, which only JSON Lines can hold",
            key_to_text(&entry.key)
        )));
    };
    let base64 = |bytes: &[u8]| Cow::from(BASE64_STANDARD.encode(bytes));
    let (cells, encoding) = match (printable(&entry.key), printable(&value.bytes), exported(&value.bytes)) {
        (Some(key), _, Some(json)) => ([key.into(), json.into()], "collection"),
        (None, _, Some(json)) => ([base64(&entry.key), json.into()], "key64+collection"),
        (Some(key), Some(text), None) => ([key.into(), text.into()], "utf8"),
        _ => ([base64(&entry.key), base64(&value.bytes)], "base64"),
    };
    for cell in cells {
        let is_guarded =
            cell.starts_with(|first: char| first.is_whitespace() || "=+-@'＝＋－＠".contains(first));
        write!(out, "\"{}{}\"{delimiter}", if is_guarded { "'" } else { "" }, cell.replace('"', "\"\""))?;
    }
    writeln!(out, "{}{delimiter}{encoding}", value.expires_at_ms.map(expiry_to_text).unwrap_or_default())
}

/// The entry in a row that has at least the [`COLUMNS`].
pub(super) fn entry(cells: &[Cow<'_, str>]) -> Result<Entry, String> {
    let [key, value] = [&cells[0], &cells[1]].map(|cell| cell.strip_prefix('\'').unwrap_or(cell));
    let base64 = |cell| BASE64_STANDARD.decode(cell).map_err(|error| format!("invalid base64: {error}"));
    let (key, value) = match cells[3].trim() {
        "base64" => (base64(key)?, checked_string(base64(value)?)?),
        "utf8" | "" => (key.into(), value.to_owned().into()),
        "collection" => (key.into(), parse_collection(value)?),
        "key64+collection" => (base64(key)?, parse_collection(value)?),
        other => return Err(format!("the encoding {other:?} is unknown; use utf8, base64 or collection")),
    };
    let expiry = Some(cells[2].trim()).filter(|cell| !cell.is_empty()).map(expiry_from_text).transpose()?;
    Ok(Entry::new(key, [Value::new(value, expiry)]))
}
