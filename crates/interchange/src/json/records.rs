//! Finds where the records of a JSON file begin and end, without parsing them.
//!
//! JSON Lines are split at the ends of lines, so that a damaged line does not take others with it. The elements of an array,
//! and objects that are printed over several lines, are split by their brackets. An *envelope* is an object that may be of any
//! size, so it is split into its fields, and one of them into the elements of its array.

use std::io::{self, BufRead};

use crate::entry::{RECORD_BYTES_MAX, invalid, record_too_long};
use crate::text::LineCounter;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    Unknown,
    Lines,
    Indented,
    Array,
    BetweenEnvelopes,
    Envelope,
    ArrayOfEnvelope,
}

/// A piece of a file, which should be a JSON object.
pub(super) struct Record<'a> {
    /// The line in which it begins.
    pub(super) line: u64,
    pub(super) text: &'a [u8],
    /// Whether it is a field of an envelope, in braces of its own.
    pub(super) is_field: bool,
}

pub(super) struct Records<R> {
    input: R,
    layout: Layout,
    /// The name of the envelope's field with the records, if it has one.
    array_name: Option<&'static str>,
    lines: LineCounter,
    record: Vec<u8>,
}

impl<R: BufRead> Records<R> {
    pub(super) fn new(input: R) -> Records<R> {
        let lines = LineCounter::default();
        Records { input, layout: Layout::Unknown, array_name: None, lines, record: Vec::new() }
    }

    pub(super) fn in_envelopes(input: R, array_name: Option<&'static str>) -> Records<R> {
        Records { layout: Layout::BetweenEnvelopes, array_name, ..Records::new(input) }
    }

    pub(super) fn next(&mut self) -> io::Result<Option<Record<'_>>> {
        loop {
            if !self.skip_to_record()? {
                return Ok(None);
            }
            self.record.clear();
            match self.layout {
                Layout::Envelope => self.take_field()?,
                Layout::Unknown | Layout::Lines => self.take_line()?,
                _ => self.take_value(0)?,
            }
            let line = self.lines.line();
            self.lines.advance(&self.record);
            // The name of an array is no record.
            if !self.record.ends_with(b":") || self.layout != Layout::ArrayOfEnvelope {
                let text = self.record.trim_ascii();
                let text = text.strip_suffix(b",").unwrap_or(text);
                return Ok(Some(Record { line, text, is_field: self.layout == Layout::Envelope }));
            }
        }
    }

    /// Passes white space, commas, and the brackets around records. Returns whether a record follows.
    fn skip_to_record(&mut self) -> io::Result<bool> {
        loop {
            let first =
                self.lines.skip(&mut self.input, |byte| byte.is_ascii_whitespace() || *byte == b',')?;
            self.layout = match (self.layout, first) {
                (Layout::Array | Layout::Envelope | Layout::ArrayOfEnvelope, None) => {
                    return Err(invalid("it ends inside an array or an object, so it is incomplete"));
                }
                (_, None) => return Ok(false),
                (Layout::Unknown, Some(b'[')) => Layout::Array,
                (Layout::Array, Some(b']')) => Layout::Unknown,
                (Layout::BetweenEnvelopes, Some(b'{')) | (Layout::ArrayOfEnvelope, Some(b']')) => {
                    Layout::Envelope
                }
                (Layout::Envelope, Some(b'}')) => Layout::BetweenEnvelopes,
                (Layout::BetweenEnvelopes, _) => return Err(self.not_an_object()),
                _ => return Ok(true),
            };
            self.input.consume(1);
        }
    }

    fn not_an_object(&self) -> io::Error {
        invalid(format!("line {} is not a part of a JSON object", self.lines.line()))
    }

    fn take_line(&mut self) -> io::Result<()> {
        self.take_until(|bytes| memchr::memchr2(b'\n', b'\r', bytes))?;
        let is_indented = self.layout == Layout::Unknown && self.record.trim_ascii() == b"{";
        self.layout = if is_indented { Layout::Indented } else { Layout::Lines };
        if is_indented { self.take_value(1) } else { Ok(()) }
    }

    /// Takes a field of an envelope. Of the array with the records it takes only the name, and enters it.
    fn take_field(&mut self) -> io::Result<()> {
        self.record.push(b'{');
        self.take_value(0)?;
        let is_array = self
            .array_name
            .is_some_and(|name| self.record[1..].trim_ascii() == format!("\"{name}\"").as_bytes());
        if self.input.fill_buf()?.first() != Some(&b':') {
            return Err(self.not_an_object());
        }
        self.input.consume(1);
        self.record.push(b':');
        if self.lines.skip(&mut self.input, u8::is_ascii_whitespace)? == Some(b'[') && is_array {
            self.input.consume(1);
            self.layout = Layout::ArrayOfEnvelope;
        } else {
            self.take_value(0)?;
            self.record.push(b'}');
        }
        Ok(())
    }

    /// Takes the rest of a value of which `depth` brackets are open, and at least one byte.
    fn take_value(&mut self, mut depth: u32) -> io::Result<()> {
        let (mut is_first, mut in_string, mut is_escaped) = (true, false, false);
        let mut is_end = |byte: &u8| {
            let may_end = !std::mem::take(&mut is_first) && depth == 0;
            match byte {
                _ if is_escaped => is_escaped = false,
                b'"' => in_string = !in_string,
                _ if in_string => is_escaped = *byte == b'\\',
                b',' | b':' | b']' | b'{' | b'}' if may_end => return true,
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth = depth.saturating_sub(1),
                _ => {}
            }
            false
        };
        self.take_until(|bytes| bytes.iter().position(&mut is_end))
    }

    fn take_until(&mut self, mut find_end: impl FnMut(&[u8]) -> Option<usize>) -> io::Result<()> {
        loop {
            let bytes = self.input.fill_buf()?;
            let end = find_end(bytes);
            let count = end.unwrap_or(bytes.len());
            if self.record.len() + count > RECORD_BYTES_MAX {
                return Err(record_too_long(self.lines.line()));
            }
            self.record.extend_from_slice(&bytes[..count]);
            self.input.consume(count);
            if end.is_some() || count == 0 {
                return Ok(());
            }
        }
    }
}
