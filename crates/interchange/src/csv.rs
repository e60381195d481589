//! CSV and TSV, as programs and spreadsheets write them.

mod columns;
mod export;
mod header;
mod rows;

use std::io::{self, BufRead, Read as _};

use self::columns::Columns;
pub use self::export::{write, write_header};
use self::rows::Rows;
use crate::entry::{Event, Sink, invalid};
use crate::text::{TextOptions, decode};

/// The header must be within so many bytes.
const SAMPLE_BYTES: usize = 256 << 10;

/// Reads all rows of `input`.
pub fn read(input: &mut dyn BufRead, options: &TextOptions, sink: Sink<'_>) -> io::Result<()> {
    let (mut input, mut charset) = decode(input, options.encoding)?;
    let mut sample = Vec::new();
    input.by_ref().take(SAMPLE_BYTES as u64).read_to_end(&mut sample)?;
    let (delimiter, header) = header::find(&sample, options)
        .ok_or_else(|| invalid("it is empty, or does not begin with a table"))?;
    if !header.is_well_quoted() {
        return Err(invalid(format!("a quote in line {} is not closed at the end of its cell", header.line)));
    }
    let name = |(cell, number): (&[u8], usize)| {
        if options.has_no_header { number.to_string() } else { charset.text(cell).trim().to_owned() }
    };
    let columns = Columns::new(header.cells().zip(1..).map(name).collect(), options)?;
    let first_line = header.line + u64::from(!options.has_no_header);
    if !options.has_no_header && (header.line > 1 || columns.is_header_assumed()) {
        let text: String = charset.text(&header.text).chars().take(80).collect();
        let note = format!(
            "line {} is taken as the header, and the import begins below it: {text:?}; --no-header imports all lines",
            header.line
        );
        sink(header.line, Event::Note(note))?;
    }
    // If the header has a space after each delimiter, that space is not a part of the cells.
    let is_spaced = !options.has_no_header && header.cells().skip(1).all(|name| name.starts_with(b" "));
    let mut rows = Rows::new(sample.chain(input), delimiter);
    while let Some(row) = rows.next()? {
        // Programs of DOS end a file with the byte 0x1a.
        let is_data = row.line >= first_line && row.filled() > 0 && row.text != b"\x1a";
        if !is_data || !charset.admit(row.line, &row.text, sink)? {
            continue;
        }
        let read = if !row.is_well_quoted() {
            Err("a quote is not closed at the end of its cell, so this record may include several lines"
                .to_owned())
        } else if !options.has_no_header
            && row.text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&row.text) == header.text
        {
            Err("it repeats the header".to_owned())
        } else {
            let cells = row
                .cells()
                .enumerate()
                .map(|(at, cell)| cell.strip_prefix(b" ").filter(|_| is_spaced && at > 0).unwrap_or(cell));
            columns.entry(&cells.map(|cell| charset.text(cell)).collect::<Vec<_>>())
        };
        sink(row.line, Event::of_record(read, charset.text(&row.text).as_bytes()))?;
    }
    Ok(())
}
