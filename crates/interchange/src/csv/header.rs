//! Finds the delimiter and the header in the first lines of a file.
//!
//! The lines are split with each usual delimiter, and the results are compared by their [`Rank`]. Rows above the header, such
//! as a title, are not data.

use std::cmp::Reverse;

use super::export;
use super::rows::{Row, Rows, Syntax};
use crate::text::{Charset, TextOptions};

/// Of equally good ones the last wins, because commas are the most common inside of values.
const DELIMITERS: [u8; 4] = *b"|,;\t";
const ROWS_MAX: usize = 100;

/// How well a delimiter explains the rows. Earlier fields count first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    has_key: bool,
    has_columns: bool,
    /// The line of the header, if the next row and most others have its width. A delimiter that occurs only inside of values
    /// can fit as many rows, but not the real header above them.
    regular_from: Option<Reverse<u64>>,
    rows_like_header: usize,
}

/// The syntax and the header of a file that begins with `sample`; `None` if it has no rows.
pub(super) fn find(sample: &[u8], charset: Charset, options: &TextOptions) -> Option<(Syntax, Row)> {
    // Excel's way to name the delimiter.
    let declared = sample.strip_prefix(b"sep=").and_then(|rest| rest.first().copied());
    let named = options.delimiter.or(declared);
    let delimiters = if named.is_some() { named.as_slice() } else { &DELIMITERS };
    let candidates = delimiters.iter().filter_map(|&delimiter| {
        let syntax = Syntax { delimiter, dialect: options.dialect.unwrap_or_default(), is_spaced: false };
        let rows = Rows::new(sample, syntax).all().skip(declared.iter().len());
        let (rank, header) = best_header(&outside_of_cells(rows, syntax), syntax, charset, options)?;
        Some((rank, syntax, header))
    });
    let (_, mut syntax, header) = candidates.max_by_key(|(rank, ..)| *rank)?;
    syntax.is_spaced = !options.has_no_header
        && header.cells().skip(1).all(|name| !name.is_quoted && name.text.starts_with(b" "));
    Some((syntax, Rows::new(sample, syntax).all().find(|row| row.line == header.line)?))
}

/// The first rows, without the further lines of a cell whose opening quote follows another delimiter.
fn outside_of_cells(rows: impl Iterator<Item = Row>, syntax: Syntax) -> Vec<Row> {
    let opens_cell =
        |row: &Row| row.text.windows(2).any(|pair| DELIMITERS.contains(&pair[0]) && pair[1] == b'"');
    let mut is_inside = false;
    let is_outside = |row: &Row| {
        let was_inside = is_inside;
        if has_lone_quote(&row.text, syntax) {
            is_inside = !was_inside && opens_cell(row);
        }
        !was_inside
    };
    rows.filter(is_outside).take(ROWS_MAX).collect()
}

fn has_lone_quote(text: &[u8], syntax: Syntax) -> bool {
    let is_escaped = |at: &usize| syntax.dialect.has_escapes() && text[..*at].ends_with(b"\\");
    syntax.dialect.has_quotes()
        && memchr::memchr_iter(b'"', text).filter(|at| !is_escaped(at)).count() % 2 == 1
}

fn best_header(rows: &[Row], syntax: Syntax, charset: Charset, options: &TextOptions) -> Option<(Rank, Row)> {
    // A lone quote in a cell means that the delimiter has split a quoted cell.
    let is_whole = |row: &Row| {
        row.is_well_quoted && row.cells().all(|cell| cell.is_quoted || !has_lone_quote(cell.text, syntax))
    };
    let widths: Vec<_> = rows.iter().map(|row| is_whole(row).then_some(row.width())).collect();
    let like = |header: &Row| widths.iter().filter(|width| **width == Some(header.width())).count();
    let has_key = |row: &Row| match options.key.first() {
        _ if options.has_no_header => false,
        Some(key) => row.cells().any(|cell| is_called(charset.text(cell.text).trim_matches([' ', '"']), key)),
        None => row.line == 1 && export::is_header(row),
    };
    // A header has at least two names. A row that is the only one of its width is a title, unless a quote spoils the next.
    let is_title = |at: usize| like(&rows[at]) < 2 && widths.get(at + 1) != Some(&None);
    let rank = |at: &usize| (has_key(&rows[*at]), rows[*at].filled() > 1, !is_title(*at));
    let at = if options.has_no_header { 0 } else { (0..rows.len()).rev().max_by_key(rank)? };
    let header = rows.get(at)?;
    // A row without any delimiter, or with a lone quote, can't be the real header either, so it is passed over.
    let has_delimiter = |row: &Row| row.text.iter().any(|byte| DELIMITERS.contains(byte));
    let mut below = rows.iter().zip(&widths).skip(at + 1);
    let next_width = below.find_map(|(row, width)| width.filter(|width| *width > 1 || has_delimiter(row)));
    let is_regular = next_width == Some(header.width()) && like(header) * 2 > rows.len() - at;
    let rank = Rank {
        has_key: has_key(header),
        has_columns: header.width() > 1,
        regular_from: is_regular.then_some(Reverse(header.line)),
        rows_like_header: like(header),
    };
    Some((rank, header.clone()))
}

/// Whether the user means the column `name` by `typed`.
pub(super) fn is_called(name: &str, typed: &str) -> bool {
    name.trim().to_lowercase() == typed.trim().to_lowercase()
}
