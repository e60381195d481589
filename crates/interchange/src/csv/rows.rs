//! Splits a table into rows and cells. Unlike the crate `csv`, it bounds a row, keeps its original text, notices a quote that
//! is not closed, and knows escapes outside of quotes.

use std::io::{self, BufRead};

use super::dialect::Dialect;
use crate::entry::{RECORD_BYTES_MAX, invalid, record_too_long};
use crate::text::LineCounter;

/// As many as a spreadsheet has.
const COLUMNS_MAX: usize = 16_384;

#[derive(Clone, Copy)]
pub(super) struct Syntax {
    pub(super) delimiter: u8,
    pub(super) dialect: Dialect,
    /// Whether a space after the delimiter belongs to it.
    pub(super) is_spaced: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Cell<'a> {
    /// Without its quotes, but with its escapes.
    pub(super) text: &'a [u8],
    pub(super) is_quoted: bool,
}

#[derive(Clone, Default)]
pub(super) struct Row {
    /// The line in which it begins.
    pub(super) line: u64,
    /// Its text in the file.
    pub(super) text: Vec<u8>,
    /// Whether each cell that begins with a quote also ends with one.
    pub(super) is_well_quoted: bool,
    cells: Vec<u8>,
    /// Where each cell ends in `cells`, and the state there.
    ends: Vec<(usize, State)>,
}

/// The position of the parser in a cell.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    AfterDelimiter,
    Start,
    Unquoted,
    UnquotedEscape,
    Quoted,
    QuotedEscape,
    /// After a quote that closes the cell, unless another follows.
    Closed,
}

impl Row {
    pub(super) fn width(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = Cell<'_>> {
        self.ends.iter().scan(0, |start, &(end, state)| {
            let text = &self.cells[std::mem::replace(start, end)..end];
            Some(Cell { text, is_quoted: state == State::Closed })
        })
    }

    /// The number of cells that are not blank.
    pub(super) fn filled(&self) -> usize {
        self.cells().filter(|cell| !cell.text.trim_ascii().is_empty()).count()
    }

    /// Takes one byte, and returns the next state; `None` if the byte ends the row.
    fn step(&mut self, state: State, byte: u8, syntax: Syntax) -> Option<State> {
        let is_escape = byte == b'\\' && syntax.dialect.has_escapes();
        let next = match (state, byte) {
            (State::Quoted, b'"') => return Some(State::Closed),
            (State::Quoted, _) if is_escape => State::QuotedEscape,
            (State::Quoted | State::QuotedEscape, _) | (State::Closed, b'"') => State::Quoted,
            (State::UnquotedEscape, _) => State::Unquoted,
            (_, b'\r' | b'\n') => return None,
            _ if byte == syntax.delimiter => {
                self.ends.push((self.cells.len(), state));
                return Some(State::AfterDelimiter);
            }
            (State::AfterDelimiter, b' ') if syntax.is_spaced => return Some(State::Start),
            (State::AfterDelimiter | State::Start, b'"') if syntax.dialect.has_quotes() => {
                return Some(State::Quoted);
            }
            _ => {
                self.is_well_quoted &= state != State::Closed;
                if is_escape { State::UnquotedEscape } else { State::Unquoted }
            }
        };
        self.cells.push(byte);
        Some(next)
    }
}

pub(super) struct Rows<R> {
    input: R,
    syntax: Syntax,
    lines: LineCounter,
    row: Row,
}

impl<R: BufRead> Rows<R> {
    pub(super) fn new(input: R, syntax: Syntax) -> Rows<R> {
        Rows { input, syntax, lines: LineCounter::default(), row: Row::default() }
    }

    /// The rows that are not blank, up to the first error.
    pub(super) fn all(mut self) -> impl Iterator<Item = Row> {
        std::iter::from_fn(move || self.next().ok()?.cloned()).filter(|row| row.filled() > 0)
    }

    pub(super) fn next(&mut self) -> io::Result<Option<&Row>> {
        if self.lines.skip(&mut self.input, |byte| b"\r\n".contains(byte))?.is_none() {
            return Ok(None);
        }
        let (row, mut state) = (&mut self.row, State::Start);
        (row.line, row.is_well_quoted) = (self.lines.line(), true);
        row.text.clear();
        row.cells.clear();
        row.ends.clear();
        loop {
            let bytes = self.input.fill_buf()?;
            let end = bytes
                .iter()
                .position(|&byte| row.step(state, byte, self.syntax).map(|next| state = next).is_none());
            let count = end.unwrap_or(bytes.len());
            row.text.extend_from_slice(&bytes[..count]);
            self.input.consume(count);
            if row.text.len() > RECORD_BYTES_MAX {
                return Err(record_too_long(row.line));
            } else if row.width() >= COLUMNS_MAX {
                let why = format!("line {} has more than columns_max = {COLUMNS_MAX} columns", row.line);
                return Err(invalid(why));
            } else if end.is_some() || count == 0 {
                break;
            }
        }
        row.ends.push((row.cells.len(), state));
        row.is_well_quoted &= !matches!(state, State::Quoted | State::QuotedEscape);
        self.lines.advance(&row.text);
        Ok(Some(row))
    }
}
