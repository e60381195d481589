//! The answer of a verb, in all output formats.
//!
//! Invariants:
//! - data goes to standard output, everything else to standard error;
//! - a JSON answer is one object with `"schema": "kvctl/v1"`; failures are one, too, so that a program need not read
//!   standard error.

use std::io::{self, Write};

use quorate_types::escape_controls;
use serde_json::{Value, json};

use crate::cli::Format;
use crate::output::exit::Exit;
use crate::output::terminal::Terminal;

/// The version of the JSON answers.
pub const SCHEMA: &str = "kvctl/v1";

/// What a command prints, as text and as JSON, and the exit code with which it ends.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// How the command ends.
    pub exit: Exit,
    /// For people: whole lines, or nothing.
    pub text: String,
    /// For standard error, whatever the format: whole lines, or nothing.
    pub note: String,
    /// For programs; an object.
    pub json: Value,
    /// The objects that are a line each in ndjson, where an answer is a list; else the answer is one line.
    pub rows: Option<Box<[Value]>>,
    /// The bytes of the value, where there is one.
    pub raw: Box<[u8]>,
}

impl Answer {
    /// An answer that only has this `text`, and `fields` for programs.
    pub fn new(exit: Exit, text: impl Into<String>, mut fields: Value) -> Answer {
        fields["schema"] = json!(SCHEMA);
        let text = text.into();
        let raw = text.clone().into_bytes().into();
        Answer { exit, text, note: String::new(), json: fields, rows: None, raw }
    }

    /// An answer with `note` on standard error and no text.
    pub fn failure(exit: Exit, fields: Value, note: impl Into<String>) -> Answer {
        Answer::new(exit, "", fields).with_note(note)
    }

    /// The same with `note` on standard error.
    #[must_use]
    pub fn with_note(mut self, note: impl Into<String>) -> Answer {
        self.note = note.into();
        self
    }

    /// The same with these bytes as its raw form.
    #[must_use]
    pub fn with_raw(mut self, raw: impl Into<Vec<u8>>) -> Answer {
        self.raw = raw.into().into();
        self
    }

    /// The same with these objects as lines of ndjson.
    #[must_use]
    pub fn with_rows(mut self, rows: Vec<Value>) -> Answer {
        self.rows = Some(rows.into());
        self
    }
}

/// The exit of a verb that has printed its output, or why it ended early.
pub type Ended = Result<Exit, Abort>;

/// Why a verb ended early.
#[derive(Debug)]
pub enum Abort {
    /// The answer is not printed yet.
    Failed(Answer),
    Io(io::Error),
}

impl<T: Into<Answer>> From<T> for Abort {
    fn from(failure: T) -> Abort {
        Abort::Failed(failure.into())
    }
}

impl From<io::Error> for Abort {
    fn from(error: io::Error) -> Abort {
        Abort::Io(error)
    }
}

/// Where answers go.
pub struct Screen<'a> {
    pub format: Format,
    /// The terminal that `out` is, if it is one, at the moment.
    pub look: fn() -> Option<Terminal>,
    pub out: &'a mut dyn Write,
    pub err: &'a mut dyn Write,
}

impl Screen<'_> {
    /// The same screen, for an answer in another format.
    pub fn with_format(&mut self, format: Format) -> Screen<'_> {
        Screen { format, look: self.look, out: &mut *self.out, err: &mut *self.err }
    }

    /// The terminal, if a person reads answers there: what programs read does not depend on it.
    pub fn terminal(&self) -> Option<Terminal> {
        if self.format == Format::Table { (self.look)() } else { None }
    }

    /// `text` with its lines broken for the terminal, if there is one; what follows is indented.
    pub fn wrapped(&self, text: String, indent: usize) -> String {
        match self.terminal() {
            Some(terminal) => terminal.wrap(&text, indent),
            None => text,
        }
    }

    /// Prints `question`, and reads one line of standard input, without surrounding blanks.
    pub fn prompt(&mut self, question: &str) -> io::Result<String> {
        self.err.write_all(question.as_bytes())?;
        self.err.flush()?;
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        Ok(line.trim().to_owned())
    }

    /// Prints the answer of a verb that ended early, if there is one.
    pub fn finish(&mut self, ended: Ended) -> io::Result<Exit> {
        match ended {
            Ok(exit) => Ok(exit),
            Err(Abort::Failed(answer)) => self.show(&answer),
            Err(Abort::Io(error)) => Err(error),
        }
    }

    /// Prints `json` and a newline.
    pub fn json_line(&mut self, json: impl std::fmt::Display) -> io::Result<()> {
        writeln!(self.out, "{}", escape_controls(json.to_string()))
    }

    /// Prints `answer` and returns its exit.
    pub fn show(&mut self, answer: &Answer) -> io::Result<Exit> {
        self.err.write_all(answer.note.as_bytes())?;
        match self.format {
            Format::Table => self.out.write_all(answer.text.as_bytes())?,
            Format::Raw => self.out.write_all(&answer.raw)?,
            Format::Json => self.json_line(format_args!("{:#}", answer.json))?,
            Format::Ndjson => match &answer.rows {
                Some(rows) => rows.iter().try_for_each(|row| self.json_line(row))?,
                None => self.json_line(&answer.json)?,
            },
        }
        self.out.flush()?;
        Ok(answer.exit)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// What `answer` puts on standard output and standard error.
    pub fn shown(answer: &Answer, format: Format) -> (String, String) {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        Screen { format, look: || None, out: &mut out, err: &mut err }.show(answer).unwrap();
        (String::from_utf8(out).unwrap(), String::from_utf8(err).unwrap())
    }

    #[test]
    fn each_format_prints_its_own_form_and_notes_go_to_standard_error() {
        let answer = Answer::new(Exit::Ok, "hi\n", json!({ "a": 1 })).with_note("psst\n").with_raw("hi");
        assert_eq!(shown(&answer, Format::Table), ("hi\n".into(), "psst\n".into()));
        assert_eq!(shown(&answer, Format::Raw).0, "hi");
        assert_eq!(shown(&answer, Format::Ndjson).0, "{\"a\":1,\"schema\":\"kvctl/v1\"}\n");
        let rows = answer.with_rows(vec![json!({ "b": 1 }), json!({ "b": 2 })]);
        assert_eq!(shown(&rows, Format::Ndjson).0, "{\"b\":1}\n{\"b\":2}\n");
    }
}
