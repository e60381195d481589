//! The table that `kvctl export` writes. Keys and values are always quoted.
//!
//! A spreadsheet runs a cell that begins with `=`, `+`, `-` or `@` as a formula. Such a cell gets an apostrophe in front, and
//! so does one that begins with an apostrophe, so that an import can always remove one.
//!
//! A spreadsheet that splits at another delimiter than ours does not see our quotes, so a cell can also begin after each of the
//! [`SEPARATORS`] in a text. If a formula would begin there, the same rule applies after all separators of that row, and its
//! encoding ends with [`GUARDED`].

use std::borrow::Cow;
use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_types::key_to_text;

use super::dialect::Content;
use super::rows::Row;
use crate::entry::{Entry, Value, checked_string, invalid};
use crate::expiry;
use crate::json::collection::{exported, parse_exported};
use crate::text::{printable, quoted};

pub(super) const COLUMNS: [&str; 4] = ["key", "value", "expires_at", "encoding"];
const FORMULA_STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
const SEPARATORS: [char; 5] = [';', ',', '\t', '\r', '\n'];
const GUARDED: &str = "+guarded";

/// Writes the first line of an export.
pub fn write_header(out: &mut impl Write, delimiter: char) -> io::Result<()> {
    writeln!(out, "{}", COLUMNS.join(&delimiter.to_string()))
}

pub(super) fn is_header(row: &Row) -> bool {
    row.cells().map(|cell| cell.text).eq(COLUMNS.map(str::as_bytes))
}

/// Writes one row, from which [`read`](super::read) gets the same entry. Fails for a key with several values.
pub fn write(out: &mut impl Write, delimiter: char, entry: &Entry) -> io::Result<()> {
    let [value] = &entry.values[..] else {
        let key = quoted(&key_to_text(&entry.key));
        return Err(invalid(format!("the key {key} has siblings, which only JSON Lines can hold")));
    };
    let base64 = |bytes: &[u8]| Cow::from(BASE64_STANDARD.encode(bytes));
    let (cells, encoding) = match (printable(&entry.key), printable(&value.bytes), exported(value)) {
        (Some(key), _, Some(json)) => ([key.into(), json.into()], "collection"),
        (None, _, Some(json)) => ([base64(&entry.key), json.into()], "key64+collection"),
        (Some(key), Some(text), None) => ([key.into(), text.into()], "utf8"),
        _ => ([base64(&entry.key), base64(&value.bytes)], "base64"),
    };
    let has_inner_formula = |cell: &Cow<'_, str>| {
        cell.match_indices(SEPARATORS)
            .any(|(at, found)| !found.starts_with(delimiter) && begins_formula(&cell[at + 1..]))
    };
    let is_guarded = cells.iter().any(has_inner_formula);
    for cell in cells {
        let needs_apostrophe =
            begins_formula(&cell) || cell.starts_with(|c: char| c.is_whitespace() || c == '\'');
        let cell = if is_guarded { guarded(&cell).into() } else { cell };
        let apostrophe = if needs_apostrophe { "'" } else { "" };
        write!(out, "\"{apostrophe}{}\"{delimiter}", cell.replace('"', "\"\""))?;
    }
    let expiry = value.expires_at_ms.map(expiry::to_cell).unwrap_or_default();
    writeln!(out, "{expiry}{delimiter}{encoding}{}", if is_guarded { GUARDED } else { "" })
}

/// A spreadsheet may drop quotes and spaces at the start of a cell.
fn begins_formula(text: &str) -> bool {
    text.trim_start_matches(['"', ' ']).starts_with(FORMULA_STARTS)
}

fn guarded(text: &str) -> String {
    let mut parts = text.split_inclusive(SEPARATORS);
    let first = parts.next();
    let others =
        parts.flat_map(|part| [if begins_formula(part) || part.starts_with('\'') { "'" } else { "" }, part]);
    first.into_iter().chain(others).collect()
}

/// The encoding of a row that has at least the [`COLUMNS`], and the text of its column `at` without the added apostrophes.
fn unguarded(cells: &[Content<'_>], at: usize) -> (String, String) {
    let text = |at: usize| String::from_utf8_lossy(cells[at].as_deref().unwrap_or_default());
    let without_apostrophe = |part: &str| part.strip_prefix('\'').unwrap_or(part).to_owned();
    match text(3).trim().strip_suffix(GUARDED) {
        Some(encoding) => {
            (encoding.to_owned(), text(at).split_inclusive(SEPARATORS).map(without_apostrophe).collect())
        }
        None => (text(3).trim().to_owned(), without_apostrophe(&text(at))),
    }
}

fn base64(cell: &str) -> Result<Vec<u8>, String> {
    BASE64_STANDARD.decode(cell).map_err(|error| format!("invalid base64: {error}"))
}

/// The key in a row that has at least the [`COLUMNS`].
pub(super) fn key(cells: &[Content<'_>]) -> Result<Vec<u8>, String> {
    let (encoding, key) = unguarded(cells, 0);
    if ["base64", "key64+collection"].contains(&&*encoding) { base64(&key) } else { Ok(key.into()) }
}

/// The entry in such a row.
pub(super) fn entry(cells: &[Content<'_>]) -> Result<Entry, String> {
    let (encoding, value) = unguarded(cells, 1);
    let value = match &*encoding {
        "base64" => Value::new(checked_string(base64(&value)?)?, None),
        "utf8" | "" => Value::new(value, None),
        "collection" | "key64+collection" => parse_exported(&value)?,
        other => {
            return Err(format!("the encoding {} is unknown; use utf8, base64 or collection", quoted(other)));
        }
    };
    let expiry = expiry::from_cell(&String::from_utf8_lossy(cells[2].as_deref().unwrap_or_default()))?;
    Ok(Entry::new(key(cells)?, [value.expiring(expiry)]))
}
