//! Finds where the records of a JSON file begin and end, without parsing them.
//!
//! JSON Lines are split at the ends of lines, so that a damaged line does not take others with it. The elements of an array,
//! and objects that are printed over several lines, are split by their brackets.

use std::io::{self, BufRead};

use crate::entry::{RECORD_BYTES_MAX, invalid, record_too_long};
use crate::text::LineCounter;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    Unknown,
    Lines,
    Indented,
    Array,
}

pub(super) struct Records<R> {
    input: R,
    layout: Layout,
    lines: LineCounter,
    record: Vec<u8>,
}

impl<R: BufRead> Records<R> {
    pub(super) fn new(input: R) -> Records<R> {
        Records { input, layout: Layout::Unknown, lines: LineCounter::default(), record: Vec::new() }
    }

    /// The next record, with the number of its first line.
    pub(super) fn next(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        loop {
            let first =
                self.lines.skip(&mut self.input, |byte| byte.is_ascii_whitespace() || *byte == b',')?;
            self.layout = match (self.layout, first) {
                (Layout::Array, None) => return Err(invalid("it ends inside an array, so it is incomplete")),
                (_, None) => return Ok(None),
                (Layout::Unknown, Some(b'[')) => Layout::Array,
                (Layout::Array, Some(b']')) => Layout::Unknown,
                _ => break,
            };
            self.input.consume(1);
        }
        self.record.clear();
        if matches!(self.layout, Layout::Indented | Layout::Array) {
            self.take_value(0)?;
        } else {
            self.take_until(|bytes| memchr::memchr2(b'\n', b'\r', bytes))?;
            if self.layout == Layout::Unknown && self.record.trim_ascii() == b"{" {
                self.layout = Layout::Indented;
                self.take_value(1)?;
            } else {
                self.layout = Layout::Lines;
            }
        }
        let line = self.lines.line();
        self.lines.advance(&self.record);
        let record = self.record.trim_ascii();
        Ok(Some((line, record.strip_suffix(b",").unwrap_or(record))))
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
                b',' | b']' | b'{' if may_end => return true,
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
