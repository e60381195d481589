//! CSV and TSV, as programs and spreadsheets write them.

mod columns;
mod dialect;
mod export;
mod header;
mod rows;

use std::io::{self, BufRead, Read as _};

use self::columns::Columns;
pub use self::dialect::Dialect;
pub use self::export::{write, write_header};
use self::rows::{Row, Rows, Syntax};
use crate::entry::{Event, Sink, invalid};
use crate::kinds;
use crate::text::{Charset, Decoded, SAMPLE_BYTES, TextOptions, decode, quoted};

/// Reads all rows of `input`.
pub fn read(input: &mut dyn BufRead, options: &TextOptions, sink: Sink<'_>) -> io::Result<()> {
    let Decoded { mut input, mut charset, start } = decode(input, options.encoding)?;
    let is_declared = options.delimiter.is_some() || start.starts_with("sep=");
    if !is_declared {
        kinds::check_opening(&start)?;
    }
    if let Some(kind) = kinds::resemblance(&start).filter(|_| !is_declared) {
        return Err(invalid(format!("it looks like {kind}. If it is a table, pass --delimiter")));
    }
    let sample = charset.sample(&mut input, sink)?;
    let mut table = Table::new(&sample, charset, options)?;
    table.notes().try_for_each(|note| sink(table.header.line, Event::Note(note)))?;
    let mut rows = Rows::new(sample.chain(input), table.syntax);
    while let Some(row) = rows.next()? {
        table.on_row(row, sink)?;
    }
    Ok(())
}

/// `redis-cli --csv` prints all elements of a reply in one line, and does not say which key they are of.
fn is_reply_of_redis(sample: &[u8]) -> bool {
    let mut rows =
        Rows::new(sample, Syntax { delimiter: b',', dialect: Dialect::Backslash, is_spaced: false }).all();
    let is_reply =
        |row: Row| row.width() > 2 && row.cells().all(|cell| cell.is_quoted || cell.text == b"NULL");
    memchr::memchr2(b'\r', b'\n', sample.trim_ascii()).is_none() && rows.next().is_some_and(is_reply)
}

/// What the first lines of a file say about its rows.
struct Table<'a> {
    options: &'a TextOptions,
    charset: Charset,
    syntax: Syntax,
    /// The first row if there is no header.
    header: Row,
    columns: Columns<'a>,
    /// Whether the dialect is only assumed to be the standard one.
    may_be_other: bool,
    /// Whether a note has said so.
    has_doubted: bool,
}

impl<'a> Table<'a> {
    fn new(sample: &[u8], charset: Charset, options: &'a TextOptions) -> io::Result<Table<'a>> {
        let (syntax, header) = header::find(sample, charset, options)
            .ok_or_else(|| invalid("it is empty, or does not begin with a table"))?;
        if options.key.is_empty() && is_reply_of_redis(sample) && !export::is_header(&header) {
            return Err(invalid(
                "it has only one row, as a reply of `redis-cli --csv` does; import redis://HOST or a snapshot",
            ));
        }
        let mut rows: Vec<Row> = Rows::new(sample, syntax).all().collect();
        // The end of the sample may have cut the last row.
        rows.pop_if(|_| sample.len() == SAMPLE_BYTES);
        let conflict = |row| Some((row, dialect::conflict(row, syntax, header.width())?));
        let may_be_other = options.dialect.is_none() && !export::is_header(&header);
        if let Some((row, why)) = rows.iter().find_map(conflict).filter(|_| may_be_other) {
            return Err(invalid(format!("in line {}, {why}", row.line)));
        }
        if !options.has_no_header && charset == Charset::Utf8 && str::from_utf8(&header.text).is_err() {
            return Err(invalid("its header is not UTF-8; name the encoding with --encoding"));
        }
        if !header.is_well_quoted {
            return Err(invalid(format!("in line {}, {}", header.line, dialect::OPEN_QUOTE)));
        }
        let name = |(cell, number): (rows::Cell<'_>, usize)| {
            if options.has_no_header { number.to_string() } else { charset.text(cell.text).trim().to_owned() }
        };
        let columns = Columns::new(header.cells().zip(1..).map(name).collect(), options)?;
        let is_single = |row: &&Row| row.width() == 1;
        if columns.is_header_assumed()
            && options.delimiter.is_none()
            && rows.iter().filter(is_single).count() * 2 >= rows.len()
            && rows.iter().rfind(is_single).is_some_and(|row| row.line > header.line)
        {
            return Err(invalid(
                "it looks like a text, as half of its lines have no delimiter. If it is a table, pass --delimiter",
            ));
        }
        Ok(Table { options, charset, syntax, header, columns, may_be_other, has_doubted: false })
    }

    fn notes(&self) -> impl Iterator<Item = String> {
        let is_assumed =
            !self.options.has_no_header && (self.header.line > 1 || self.columns.is_header_assumed());
        let header = is_assumed.then(|| {
            format!(
                "line {} is taken as the header, and the import begins below it: {}; --no-header imports all lines",
                self.header.line,
                quoted(&self.charset.text(&self.header.text))
            )
        });
        header.into_iter().chain(self.columns.note())
    }

    fn on_row(&mut self, row: &Row, sink: Sink<'_>) -> io::Result<()> {
        let first_line = self.header.line + u64::from(!self.options.has_no_header);
        // Programs of DOS end a file with the byte 0x1a.
        let is_data = row.line >= first_line && row.filled() > 0 && row.text != b"\x1a";
        if !is_data || !self.charset.admit(row.line, &row.text, sink)? {
            return Ok(());
        }
        if self.may_be_other
            && !self.has_doubted
            && let Some(why) = dialect::doubt(row, self.syntax, &self.header)
        {
            self.has_doubted = true;
            sink(row.line, Event::Note(format!("in line {}, {why}", row.line)))?;
        }
        let cells: Vec<_> =
            row.cells().map(|cell| self.syntax.dialect.content(self.charset.text(cell.text))).collect();
        let conflict =
            self.may_be_other.then(|| dialect::conflict(row, self.syntax, self.header.width())).flatten();
        let read = match conflict {
            Some(why) => Err(why.to_owned()),
            None if !row.is_well_quoted => Err(dialect::OPEN_QUOTE.to_owned()),
            None if self.repeats_header(row) => Err("it repeats the header".to_owned()),
            None => self.columns.entry(&cells),
        };
        let key = || self.columns.key(&cells).ok().map(|keyed| keyed.key.into());
        sink(row.line, Event::of_record(read, &self.charset.text(&row.text), key))
    }

    fn repeats_header(&self, row: &Row) -> bool {
        let text = row.text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&row.text);
        !self.options.has_no_header && text == self.header.text
    }
}
