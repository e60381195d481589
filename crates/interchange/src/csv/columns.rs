//! Which columns of a table make the key and the value.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io;

use serde::Serializer as _;

use super::export;
use super::header::is_called;
use crate::entry::{Entry, Value, invalid};
use crate::text::TextOptions;

pub(super) struct Columns {
    /// Up to the last column that has a name.
    names: Vec<String>,
    mapping: Mapping,
}

#[derive(Clone, Copy)]
enum Mapping {
    Export,
    /// The only two columns with a name.
    Pair {
        key: usize,
        value: usize,
    },
    /// Without a column for the value, the row is stored as a JSON object.
    Chosen {
        key: usize,
        value: Option<usize>,
    },
}

impl Columns {
    pub(super) fn new(mut names: Vec<String>, options: &TextOptions) -> io::Result<Columns> {
        while names.pop_if(|name| name.is_empty()).is_some() {}
        let with_name: Vec<usize> = (0..names.len()).filter(|at| !names[*at].is_empty()).collect();
        let find = |typed: &str| {
            let exact = names.iter().position(|name| name == typed);
            let found = exact.or_else(|| names.iter().position(|name| is_called(name, typed)));
            found.ok_or_else(|| invalid(format!("it has no column {typed:?}; the columns are {names:?}")))
        };
        let mut distinct = BTreeSet::new();
        if let Some(twice) = names.iter().find(|name| !name.is_empty() && !distinct.insert(*name)) {
            return Err(invalid(format!(
                "two columns are called {twice:?}; rename one, or pass --no-header"
            )));
        }
        let mapping = match (&options.key, &with_name[..]) {
            (Some(key), _) => {
                Mapping::Chosen { key: find(key)?, value: options.value.as_deref().map(find).transpose()? }
            }
            _ if names == export::COLUMNS => Mapping::Export,
            (_, &[value, key]) if is_called(&names[key], "key") => Mapping::Pair { key, value },
            (_, &[key, value]) => Mapping::Pair { key, value },
            _ => {
                return Err(invalid(format!(
                    "name the column that has the key with --key; the columns are {names:?}"
                )));
            }
        };
        Ok(Columns { names, mapping })
    }

    /// Whether nothing but its place shows that the header is one.
    pub(super) fn is_header_assumed(&self) -> bool {
        matches!(self.mapping, Mapping::Pair { key, .. } if !is_called(&self.names[key], "key"))
    }

    pub(super) fn entry(&self, cells: &[Cow<'_, str>]) -> Result<Entry, String> {
        let width = self.names.len();
        if cells.get(width..).is_none_or(|surplus| surplus.iter().any(|cell| !cell.trim().is_empty())) {
            return Err(format!(
                "it has {} columns instead of {width}; a value that contains the delimiter needs quotes",
                cells.len()
            ));
        }
        let columns = || self.names.iter().zip(cells);
        let (key, value) = match self.mapping {
            Mapping::Export => return export::entry(cells),
            Mapping::Chosen { key, value: Some(value) } => (key, cells[value].as_bytes().to_vec()),
            _ if columns().any(|(name, cell)| name.is_empty() && !cell.is_empty()) => {
                return Err(
                    "a column without a name is not empty; name it in the header, or pass --key and --value"
                        .to_owned(),
                );
            }
            Mapping::Pair { key, value } => (key, cells[value].as_bytes().to_vec()),
            Mapping::Chosen { key, value: None } => {
                let mut object = serde_json::Serializer::new(Vec::new());
                object
                    .collect_map(columns().filter(|(name, _)| !name.is_empty()))
                    .expect("strings can be written to memory");
                (key, object.into_inner())
            }
        };
        Ok(Entry::new(cells[key].to_string(), [Value::new(value, None)]))
    }
}
