//! Finds the delimiter and the header in the first lines of a file.
//!
//! The lines are split with each usual delimiter. The one wins that finds the column of the key, and that gives the most rows
//! the width of the header. Rows above the header, such as a title, are not data.

use super::rows::{Row, Rows};
use crate::text::{Charset, TextOptions};

/// Of equally good ones the last wins, because commas are the most common inside of values.
const DELIMITERS: [u8; 4] = *b"|,;\t";
const ROWS_MAX: usize = 100;

/// The delimiter and the header of a file that begins with `sample`; `None` if it has no rows.
pub(super) fn find(sample: &[u8], options: &TextOptions) -> Option<(u8, Row)> {
    // Excel's way to name the delimiter.
    let declared = sample.strip_prefix(b"sep=").and_then(|rest| rest.first().copied());
    let named = options.delimiter.or(declared);
    let delimiters = if named.is_some() { named.as_slice() } else { &DELIMITERS };
    let candidates = delimiters.iter().filter_map(|&delimiter| {
        let mut rows = Rows::new(sample, delimiter);
        let rows = std::iter::from_fn(|| rows.next().ok()?.cloned()).skip(declared.iter().len());
        let rows: Vec<Row> = rows.filter(|row| row.filled() > 0).take(ROWS_MAX).collect();
        let like = |header: &Row| {
            rows.iter().filter(|row| row.width() == header.width() && row.is_well_quoted()).count()
        };
        let has_key = |row: &Row| {
            let key = options.key.as_deref().filter(|_| !options.has_no_header);
            key.is_some_and(|key| row.cells().any(|cell| is_called(&Charset::Undecided.text(cell), key)))
        };
        // A header has at least two names, and it is not the only row of its width.
        let rank = |row: &&Row| (has_key(row), row.filled() > 1, like(row) > 1);
        let header = if options.has_no_header { rows.first() } else { rows.iter().rev().max_by_key(rank) }?;
        Some(((has_key(header), header.width() > 1, like(header)), delimiter, header.clone()))
    });
    candidates.max_by_key(|(rank, ..)| *rank).map(|(_, delimiter, header)| (delimiter, header))
}

/// Whether the user means the column `name` by `typed`.
pub(super) fn is_called(name: &str, typed: &str) -> bool {
    name.trim().to_lowercase() == typed.trim().to_lowercase()
}
