//! Writes a history line by line.

use std::io::{self, Write};

use quorate_types::escape_controls;

use super::reader::FirstLine;
use super::{Event, Header};

/// Writes events as lines. It does not buffer: give it a `BufWriter`.
#[derive(Debug)]
pub struct Writer<W> {
    to: W,
}

impl<W: Write> Writer<W> {
    /// Writes the header.
    pub fn new(mut to: W, header: &Header) -> io::Result<Writer<W>> {
        writeln!(to, "{}", escape_controls(serde_json::to_string(&FirstLine { history: header })?))?;
        Ok(Writer { to })
    }

    /// Writes one event.
    pub fn write(&mut self, event: &Event) -> io::Result<()> {
        writeln!(self.to, "{}", escape_controls(serde_json::to_string(event)?))
    }

    /// Flushes the underlying writer.
    pub fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
