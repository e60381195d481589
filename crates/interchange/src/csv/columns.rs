//! Which columns of a table make the key, the value and the expiry.

use std::collections::BTreeSet;
use std::io;

use serde::Serializer as _;

use super::dialect::Content;
use super::export;
use super::header::is_called;
use crate::entry::{Entry, Value, checked_string, invalid, joined_key};
use crate::expiry::{self, Expiry};
use crate::text::{TextOptions, listed, quoted};

pub(super) struct Columns<'a> {
    /// Up to the last column that has a name.
    names: Vec<String>,
    mapping: Mapping,
    key: Vec<usize>,
    expiry: Option<(usize, &'a Expiry)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mapping {
    Export,
    /// The value is in this one of the only two columns with a name.
    Pair(usize),
    /// The user has chosen this column for the value.
    Chosen(usize),
    /// The row is stored as a JSON object.
    Row,
}

impl<'a> Columns<'a> {
    pub(super) fn new(mut names: Vec<String>, options: &'a TextOptions) -> io::Result<Columns<'a>> {
        while names.pop_if(|name| name.is_empty()).is_some() {}
        let with_name: Vec<usize> = (0..names.len()).filter(|at| !names[*at].is_empty()).collect();
        let refused = |why: &str| {
            invalid(format!("{why}; the columns are {}", listed(names.iter().map(String::as_str))))
        };
        let find = |typed: &str| {
            let exact = names.iter().position(|name| name == typed);
            let found = exact.or_else(|| names.iter().position(|name| is_called(name, typed)));
            found.ok_or_else(|| refused(&format!("it has no column {}", quoted(typed))))
        };
        let mut distinct = BTreeSet::new();
        if let Some(twice) = names.iter().find(|name| !name.is_empty() && !distinct.insert(*name)) {
            let twice = quoted(twice);
            return Err(invalid(format!("two columns are called {twice}; rename one, or pass --no-header")));
        }
        let (key, mapping) = match (&options.key[..], &with_name[..]) {
            ([], _) if names == export::COLUMNS => (vec![0], Mapping::Export),
            _ if names == export::COLUMNS => {
                return Err(invalid(
                    "it is an export, whose encodings and expiries would be lost; leave out --key and --value",
                ));
            }
            ([], &[value, key]) if is_called(&names[key], "key") => (vec![key], Mapping::Pair(value)),
            ([], &[key, value]) => (vec![key], Mapping::Pair(value)),
            ([], [_]) => {
                return Err(refused(
                    "it has one column, so it is a list or a text, or its --delimiter is unusual",
                ));
            }
            ([], _) => return Err(refused("name the column that has the key with --key")),
            (key, _) => (
                key.iter().map(|name| find(name)).collect::<io::Result<_>>()?,
                options.value.as_deref().map(find).transpose()?.map_or(Mapping::Row, Mapping::Chosen),
            ),
        };
        let expiry =
            options.expiry.as_ref().map(|expiry| find(expiry.name()).map(|at| (at, expiry))).transpose()?;
        Ok(Columns { names, mapping, key, expiry })
    }

    /// Whether nothing but its place shows that the header is one.
    pub(super) fn is_header_assumed(&self) -> bool {
        matches!(self.mapping, Mapping::Pair(_)) && !is_called(&self.names[self.key[0]], "key")
    }

    /// What the user may expect of these columns, but does not get.
    pub(super) fn note(&self) -> Option<String> {
        match self.mapping {
            Mapping::Export | Mapping::Pair(_) => None,
            _ => expiry::unused(self.names.iter().map(String::as_str)).filter(|_| self.expiry.is_none()),
        }
    }

    pub(super) fn key(&self, cells: &[Content<'_>]) -> Result<Entry, String> {
        if self.mapping == Mapping::Export && cells.len() >= export::COLUMNS.len() {
            return export::key(cells).map(|key| Entry::new(key, []));
        }
        joined_key(self.key.iter().map(|at| self.cell(cells, *at)))
    }

    pub(super) fn entry(&self, cells: &[Content<'_>]) -> Result<Entry, String> {
        let width = self.names.len();
        let is_filled = |cell: &Content<'_>| cell.as_ref().is_some_and(|cell| !cell.trim_ascii().is_empty());
        if cells.get(width..).is_none_or(|surplus| surplus.iter().any(is_filled)) {
            return Err(format!(
                "it has {} columns instead of {width}; a value that contains the delimiter needs quotes",
                cells.len()
            ));
        }
        let value = match self.mapping {
            Mapping::Export => return export::entry(cells),
            Mapping::Chosen(value) => self.cell(cells, value)?,
            _ if self.names.iter().zip(cells).any(|(name, cell)| name.is_empty() && is_filled(cell)) => {
                return Err(
                    "a column without a name is not empty; name it in the header, or pass --key and --value"
                        .to_owned(),
                );
            }
            Mapping::Pair(value) => self.cell(cells, value)?,
            Mapping::Row => self.object(cells)?,
        };
        let stated = self.expiry.filter(|(at, _)| is_filled(&cells[*at]));
        let expiry = stated.map_or(Ok(None), |(at, expiry)| {
            expiry.at_ms(&String::from_utf8_lossy(cells[at].as_deref().unwrap_or_default()))
        })?;
        let mut entry = Entry { is_expiry_unknown: stated.is_none(), ..self.key(cells)? };
        entry.values = vec![Value::new(checked_string(value)?, expiry)];
        entry.caveat = self.key.iter().find_map(|at| key_caveat(cells[*at].as_deref()?));
        Ok(entry)
    }

    fn cell(&self, cells: &[Content<'_>], at: usize) -> Result<Vec<u8>, String> {
        let cell = cells.get(at).and_then(Option::as_deref);
        cell.map(Vec::from).ok_or_else(|| format!("the column {} is null", quoted(&self.names[at])))
    }

    fn object(&self, cells: &[Content<'_>]) -> Result<Vec<u8>, String> {
        let named = self.names.iter().zip(cells).filter(|(name, _)| !name.is_empty());
        let fields = named
            .map(|(name, cell)| cell.as_deref().map(str::from_utf8).transpose().map(|text| (name, text)));
        let fields: Vec<_> = fields
            .collect::<Result<_, _>>()
            .map_err(|_| "a cell is not text, which JSON can't hold; pass --value")?;
        let mut object = serde_json::Serializer::new(Vec::new());
        object.collect_map(fields).expect("strings can be written to memory");
        Ok(object.into_inner())
    }
}

/// Why an application would probably not find the key in `cell`.
fn key_caveat(cell: &[u8]) -> Option<&'static str> {
    let text = str::from_utf8(cell).ok()?;
    let is_invisible = |c: char| c.is_whitespace() || ['\u{200b}', '\u{feff}'].contains(&c);
    let is_rounded = matches!(cell, [b'1'..=b'9', b'.' | b',', .., b'E', b'+', b'1'..=b'9', b'0'..=b'9']);
    if text.starts_with(is_invisible) || text.ends_with(is_invisible) {
        Some("the key begins or ends with a space or an invisible character")
    } else if ["Total", "Grand Total"].contains(&text) {
        Some("the key looks like the label of a row of sums")
    } else {
        is_rounded.then_some("the key looks like a long number that a spreadsheet has rounded")
    }
}
