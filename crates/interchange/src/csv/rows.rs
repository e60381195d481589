//! Splits CSV into rows and cells. Unlike the reader of the crate `csv`, it bounds a row and keeps its original text.

use std::io::{self, BufRead};

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};

use crate::entry::{RECORD_BYTES_MAX, invalid, record_too_long};
use crate::text::LineCounter;

/// As many as a spreadsheet has.
const COLUMNS_MAX: usize = 16_384;

#[derive(Clone, Default)]
pub(super) struct Row {
    /// The line in which it begins.
    pub(super) line: u64,
    /// Its text in the file.
    pub(super) text: Vec<u8>,
    cells: Vec<u8>,
    ends: Vec<usize>,
}

impl Row {
    pub(super) fn width(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &[u8]> {
        self.ends.iter().scan(0, |start, end| Some(&self.cells[std::mem::replace(start, *end)..*end]))
    }

    /// The number of cells that are not blank.
    pub(super) fn filled(&self) -> usize {
        self.cells().filter(|cell| !cell.trim_ascii().is_empty()).count()
    }

    /// Whether each cell that begins with a quote also ends with one. The parser accepts anything, so that a missing quote
    /// would join lines in silence.
    pub(super) fn is_well_quoted(&self) -> bool {
        let mut text = self.text.iter().copied().peekable();
        self.cells().all(|cell| {
            if text.next_if_eq(&b'"').is_none() {
                text.nth(cell.len());
                return true;
            }
            let mut next_is = |byte| text.next() == Some(byte);
            let is_whole =
                cell.iter().all(|&byte| next_is(byte) && (byte != b'"' || next_is(b'"'))) && next_is(b'"');
            text.next();
            is_whole
        })
    }
}

pub(super) struct Rows<R> {
    input: R,
    parser: Reader,
    lines: LineCounter,
    row: Row,
}

impl<R: BufRead> Rows<R> {
    pub(super) fn new(input: R, delimiter: u8) -> Rows<R> {
        let parser = ReaderBuilder::new().delimiter(delimiter).build();
        Rows { input, parser, lines: LineCounter::default(), row: Row::default() }
    }

    pub(super) fn next(&mut self) -> io::Result<Option<&Row>> {
        self.lines.skip(&mut self.input, |byte| b"\r\n".contains(byte))?;
        let (row, mut part) = (&mut self.row, [0; 256]);
        row.line = self.lines.line();
        row.text.clear();
        row.cells.clear();
        row.ends.clear();
        loop {
            let bytes = self.input.fill_buf()?;
            let (result, read, written) = self.parser.read_field(bytes, &mut part);
            row.text.extend_from_slice(&bytes[..read]);
            row.cells.extend_from_slice(&part[..written]);
            self.input.consume(read);
            match result {
                _ if row.text.len() > RECORD_BYTES_MAX => return Err(record_too_long(row.line)),
                _ if row.width() == COLUMNS_MAX => {
                    return Err(invalid(format!(
                        "line {} has more than columns_max = {COLUMNS_MAX} columns",
                        row.line
                    )));
                }
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::Field { record_end: false } => row.ends.push(row.cells.len()),
                ReadFieldResult::Field { record_end: true } => break,
                ReadFieldResult::End => return Ok(None),
            }
        }
        row.ends.push(row.cells.len());
        self.lines.advance(&row.text);
        row.text.pop_if(|byte| b"\r\n".contains(byte));
        Ok(Some(row))
    }
}
