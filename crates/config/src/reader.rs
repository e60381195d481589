//! Parses a `cluster.toml` into a [`Config`]: every key exists, every value is in its range.
//!
//! One pass finds all errors of a file that is valid TOML. `check.rs` then checks the values against each other.

use std::ops::Range;
use std::path::Path;

use quorate_types::line_and_column;
use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::Config;
use super::error::{Origin, Problem, ProblemKind};
use super::render::reference;
use super::section::{Found, InvalidValue, KeyInfo, Kind, Section};
use super::suggest::nearest;
use super::unsupported;

/// Names of the arrays of tables.
pub(super) const LISTS: [&str; 2] = ["node", "keyspace"];

/// Reads one text into one config.
pub(super) struct Reader<'a> {
    text: &'a str,
    file: Option<&'a Path>,
    pub(super) problems: Vec<Problem>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: &'a str, file: Option<&'a Path>) -> Reader<'a> {
        Reader { text, file, problems: Vec::new() }
    }

    /// Fills `config`; what is wrong goes to `problems`.
    pub(super) fn read_into(&mut self, config: &mut Config) {
        let document = match DeTable::parse(self.text) {
            Ok(document) => document,
            Err(error) => {
                let message = error.message().to_owned();
                return self.problem(&error.span().unwrap_or_default(), ProblemKind::Syntax { message });
            }
        };
        for (name, value) in document.get_ref() {
            self.read_section(name, value.get_ref(), config);
        }
        self.problems.sort_by_key(|problem| match problem.origin {
            Origin::File { line, column } => (line, column),
            _ => (usize::MAX, 0),
        });
    }

    fn read_section(&mut self, name: &Spanned<DeString<'_>>, value: &DeValue<'_>, config: &mut Config) {
        let (section, at) = (name.get_ref().as_ref(), name.span());
        if let Some(wrong) = unsupported::section(section) {
            return self.problem(&at, wrong);
        }
        if LISTS.contains(&section) {
            return self.read_list(name, value, config);
        }
        if config.singles().all(|known| known.name() != section) {
            let meant = nearest(section, config.singles().map(Section::name).chain(LISTS));
            return self.problem(&at, ProblemKind::UnknownSection { name: section.to_owned(), meant });
        }
        let Some(table) = value.as_table() else {
            let expected = format!("as a section, [{section}]");
            return self.problem(&at, ProblemKind::NotASection { name: section.to_owned(), expected });
        };
        self.read_table(table, section, &mut |config| config.single(section), config);
    }

    fn read_list(&mut self, name: &Spanned<DeString<'_>>, value: &DeValue<'_>, config: &mut Config) {
        let (section, at) = (name.get_ref().as_ref(), name.span());
        let tables: Option<Vec<_>> = value.as_array().and_then(|list| {
            list.iter().map(|item| Some((item.span(), item.get_ref().as_table()?))).collect()
        });
        let Some(tables) = tables else {
            let expected = format!("as [[{section}]], once for each");
            return self.problem(&at, ProblemKind::NotASection { name: section.to_owned(), expected });
        };
        for (span, table) in tables {
            let (named, unnamed) = if section == "node" { ("id", "?") } else { ("name", "default") };
            let label = table.get(named).and_then(|v| v.get_ref().as_str()).unwrap_or(unnamed).to_owned();
            let index = config.push(section);
            let path = format!("{section}.{label}");
            config.origins.insert(path.clone(), self.origin(&span));
            self.read_table(table, &path, &mut |config| config.listed(section, index), config);
        }
    }

    fn read_table(
        &mut self,
        table: &DeTable<'_>,
        path: &str,
        target: &mut impl FnMut(&mut Config) -> Option<&mut dyn Section>,
        config: &mut Config,
    ) {
        for (key, value) in table {
            let name = key.get_ref().as_ref();
            let (kind, text) = joined(value.get_ref())
                .filter(|_| matches!(name, "seeds" | "databases" | "sentinel_names"))
                .or_else(|| pairs(value.get_ref()).filter(|_| name == "copies"))
                .unwrap_or_else(|| scalar(value.get_ref()));
            let found = Found::File(kind, &text);
            let Some(section) = target(config) else { return };
            match set(section, name, &found) {
                Ok(()) => {
                    config.origins.insert(format!("{path}.{name}"), self.origin(&value.span()));
                }
                Err(ProblemKind::UnknownKey { section, key: unknown, meant: None })
                    if let Some(home) = home_of(&unknown) =>
                {
                    self.problem(&key.span(), ProblemKind::Misplaced { section, key: unknown, home });
                }
                Err(wrong @ (ProblemKind::UnknownKey { .. } | ProblemKind::NotYet { .. })) => {
                    self.problem(&key.span(), wrong);
                }
                Err(wrong) => self.problem(&value.span(), wrong),
            }
        }
    }

    fn problem(&mut self, span: &Range<usize>, wrong: ProblemKind) {
        let origin = self.origin(span);
        self.problems.push(Problem { file: self.file.map(Path::to_owned), origin, wrong });
    }

    fn origin(&self, span: &Range<usize>) -> Origin {
        let (line, column) = line_and_column(self.text, span.start);
        Origin::File { line, column }
    }
}

/// The section that has `key`, for the error text about a key in the wrong section.
fn home_of(key: &str) -> Option<String> {
    let has_it = |keys: &[KeyInfo]| keys.iter().any(|info| info.name == key);
    reference().into_iter().find(|(_, _, keys)| has_it(keys)).map(|(name, ..)| bracketed(name))
}

/// Sets `key` of `section`, or returns the error.
pub(super) fn set(section: &mut dyn Section, key: &str, found: &Found<'_>) -> Result<(), ProblemKind> {
    let (kind, text) = match found {
        Found::File(kind, text) => (*kind, *text),
        Found::Text(text) => (Kind::String, *text),
    };
    if let Some(wrong) = unsupported::value(section.name(), key, text) {
        return Err(wrong);
    }
    let shown = if kind == Kind::String { format!("{text:?}") } else { text.to_owned() };
    section.set(key, found).map_err(|invalid| match invalid {
        InvalidValue::NoSuchKey => ProblemKind::UnknownKey {
            section: bracketed(section.name()),
            key: key.to_owned(),
            meant: nearest(key, section.keys().iter().map(|info| info.name)),
        },
        InvalidValue::NotOfType { expected } => {
            let found = if matches!(kind, Kind::Other(_)) {
                format!("{} {kind}", if kind == Kind::Other("array") { "an" } else { "a" })
            } else {
                format!("the {kind} {shown}")
            };
            ProblemKind::NotOfType { key: key.to_owned(), expected, found }
        }
        InvalidValue::OutOfRange { min, max } => {
            ProblemKind::OutOfRange { key: key.to_owned(), found: shown, min, max }
        }
    })
}

/// The section's name as a file has it.
pub(super) fn bracketed(section: &str) -> String {
    if LISTS.contains(&section) { format!("[[{section}]]") } else { format!("[{section}]") }
}

/// An array of strings as one string with commas.
fn joined(value: &DeValue<'_>) -> Option<(Kind, String)> {
    let items: Option<Vec<&str>> = value.as_array()?.iter().map(|item| item.get_ref().as_str()).collect();
    Some((Kind::String, items?.join(", ")))
}

/// A table as one string, such as `eu=3,us=3`.
fn pairs(value: &DeValue<'_>) -> Option<(Kind, String)> {
    let table = value.as_table()?;
    let pairs = table.iter().map(|(key, value)| format!("{}={}", key.get_ref(), scalar(value.get_ref()).1));
    Some((Kind::String, pairs.collect::<Vec<_>>().join(",")))
}

/// A value's type and its text.
fn scalar(value: &DeValue<'_>) -> (Kind, String) {
    match value {
        DeValue::String(text) => (Kind::String, text.to_string()),
        DeValue::Integer(number) if number.radix() == 10 => (Kind::Integer, number.as_str().to_owned()),
        DeValue::Integer(number) => {
            let decimal = i64::from_str_radix(number.as_str(), number.radix());
            (Kind::Integer, decimal.map_or_else(|_| number.to_string(), |n| n.to_string()))
        }
        DeValue::Boolean(value) => (Kind::Boolean, value.to_string()),
        DeValue::Float(number) => (Kind::Float, number.as_str().to_owned()),
        DeValue::Datetime(time) => (Kind::Other("datetime"), time.to_string()),
        DeValue::Array(_) => (Kind::Other("array"), String::new()),
        DeValue::Table(_) => (Kind::Other("table"), String::new()),
    }
}
