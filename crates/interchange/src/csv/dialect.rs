//! The ways in which programs quote and escape cells, and the signs that a file is not standard CSV.
//!
//! The same bytes can be valid in several dialects, so none is guessed. A row that is probably misread as standard CSV is a
//! *conflict*, which refuses the file or the row. One that could be misread is a *doubt*, which gets a note.

use std::borrow::Cow;

use super::rows::{Cell, Row, Syntax};
use crate::escapes::{Hex, unescaped};

pub(super) const OPEN_QUOTE: &str = "a quote is not closed at the end of its cell, so the record may include several lines; \
                                     pass --dialect plain if quotes are ordinary characters";

/// How a table marks cells that contain a delimiter, a quote or a line break.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// RFC 4180: the cell is in quotes, and a quote in it is doubled.
    #[default]
    Standard,
    /// Not at all: quotes and backslashes are ordinary characters.
    Plain,
    /// Quotes, and escapes with a backslash.
    Backslash,
    /// Only escapes, and `\N` for null: the text format of PostgreSQL and MySQL.
    Postgres,
    /// As `Backslash`, but cqlsh escapes a text once for display and once more for the file.
    Cqlsh,
}

/// The bytes of a cell; `None` for null.
pub(super) type Content<'a> = Option<Cow<'a, [u8]>>;

impl Dialect {
    pub(super) fn has_quotes(self) -> bool {
        !matches!(self, Dialect::Plain | Dialect::Postgres)
    }

    pub(super) fn has_escapes(self) -> bool {
        !matches!(self, Dialect::Plain | Dialect::Standard)
    }

    /// What a cell stands for, whose quotes have been removed.
    pub(super) fn content(self, text: Cow<'_, str>) -> Content<'_> {
        Some(match (self, text) {
            (Dialect::Standard | Dialect::Plain, Cow::Borrowed(text)) => text.as_bytes().into(),
            (Dialect::Standard | Dialect::Plain, Cow::Owned(text)) => text.into_bytes().into(),
            (Dialect::Cqlsh, text) => {
                unescaped(&unescaped(text.as_bytes(), Hex::Character), Hex::Character).into()
            }
            (_, text) if text == "\\N" => return None,
            (_, text) => unescaped(text.as_bytes(), Hex::Byte).into(),
        })
    }
}

/// Why `row`, in a table of `width` columns, is probably not standard CSV.
pub(super) fn conflict(row: &Row, syntax: Syntax, width: usize) -> Option<&'static str> {
    let has_only_escaped_quotes = |cell: Cell<'_>| {
        let mut quotes = memchr::memchr_iter(b'"', cell.text).peekable();
        !cell.is_quoted && quotes.peek().is_some() && quotes.all(|at| cell.text[..at].ends_with(b"\\"))
    };
    let has_escaped_quote =
        memchr::memchr_iter(b'\\', &row.text).any(|at| row.text.get(at + 1) == Some(&b'"'));
    if has_escaped_quote && (!row.is_well_quoted || row.cells().any(has_only_escaped_quotes)) {
        return Some(
            "a backslash escapes a quote; pass --dialect cqlsh for a file of cqlsh, --dialect backslash for one of \
             another program, or --dialect standard to keep the backslashes",
        );
    }
    let mut lines = row.text.split(|byte| b"\r\n".contains(byte)).filter(|line| !line.is_empty());
    let joins_rows = syntax.delimiter == b'\t'
        && memchr::memchr2(b'\r', b'\n', &row.text).is_some()
        && lines.all(|line| memchr::memchr_iter(b'\t', line).count() + 1 == width);
    joins_rows.then_some(
        "a quote joins lines that are each a whole row; pass --dialect plain if quotes are ordinary characters, \
         or --dialect standard if they enclose cells",
    )
}

/// How `row` is read, if another dialect would read it differently and is not unlikely.
pub(super) fn doubt(row: &Row, syntax: Syntax, header: &Row) -> Option<&'static str> {
    let is_escape = |at: usize| row.text.get(at + 1).is_some_and(|letter| b"\\Nnrtx\n".contains(letter));
    let has_quotes = |row: &Row| row.cells().any(|cell| cell.is_quoted);
    if memchr::memchr_iter(b'\\', &row.text).any(is_escape) {
        Some("a backslash is kept as it is; if it is an escape, pass --dialect postgres, cqlsh or backslash")
    } else if syntax.delimiter == b'\t' && has_quotes(row) && (row.line == header.line || !has_quotes(header))
    {
        Some("the quotes around a cell are removed; --dialect plain keeps them")
    } else {
        None
    }
}
