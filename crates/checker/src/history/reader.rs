//! Reads a history line by line.

use std::io::{BufRead, BufReader, Read};

use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use quorate_types::decode_text;
use quorate_types::limits::COPIES_MAX;
use serde::{Deserialize, Serialize};

use super::{Event, FORMAT_VERSION, Header, History, HistoryError};

/// Limits for reading a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of one line: 16 MiB by default, a large page of a scan.
    pub line_bytes_max: usize,
    /// Operations without an answer at any time: 1 million by default.
    pub open_max: usize,
    /// Events: 50 million by default. An operation has two events and takes about 350 bytes.
    pub events_max: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { line_bytes_max: 16 << 20, open_max: 1_000_000, events_max: 50_000_000 }
    }
}

/// The first line.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FirstLine<H> {
    pub history: H,
}

/// Reads a history event by event. Memory: one line.
#[derive(Debug)]
pub struct Reader<R> {
    lines: Lines<BufReader<DecodeReaderBytes<R, Vec<u8>>>>,
    header: Header,
    torn: bool,
}

impl<R: BufRead> Reader<R> {
    /// Reads the header. The text is UTF-8, unless a byte-order mark says that it is UTF-16.
    pub fn new(from: R, limits: Limits) -> Result<Reader<R>, HistoryError> {
        let from = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(from);
        let from = BufReader::new(from);
        let mut lines = Lines { from, line: 0, buffer: Vec::new(), bytes_max: limits.line_bytes_max };
        lines.next()?;
        let text = decode_text(&lines.buffer).map_err(HistoryError::NotText)?;
        let first: FirstLine<serde_json::Value> =
            serde_json::from_str(&text).map_err(|error| HistoryError::NotAHistory(error.into()))?;
        // Check the version first, because another version may have other fields.
        let version = first.history.get("version").and_then(serde_json::Value::as_u64);
        if let Some(other) = version.filter(|version| *version != u64::from(FORMAT_VERSION)) {
            return Err(HistoryError::VersionUnknown { found: u32::try_from(other).unwrap_or(u32::MAX) });
        }
        let header: Header =
            serde_json::from_value(first.history).map_err(|error| HistoryError::NotAHistory(error.into()))?;
        check_promises(&header)?;
        Ok(Reader { lines, header, torn: false })
    }

    /// The first line.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The number of the last line that was read, from 1.
    pub fn line(&self) -> u64 {
        self.lines.line
    }

    /// The next event; `None` at the end. Empty lines are skipped.
    pub fn next_event(&mut self) -> Result<Option<Event>, HistoryError> {
        loop {
            let ended = self.lines.next()?;
            if self.lines.buffer.is_empty() {
                return Ok(None);
            }
            if self.lines.buffer.trim_ascii().is_empty() {
                continue;
            }
            return match (serde_json::from_slice(&self.lines.buffer), ended) {
                (Ok(event), _) => Ok(Some(event)),
                (Err(error), false) if error.is_eof() => {
                    self.torn = true;
                    Ok(None)
                }
                (Err(error), _) => {
                    Err(HistoryError::Malformed { line: self.lines.line, source: error.into() })
                }
            };
        }
    }
}

/// Reads a whole history.
pub fn read(from: impl BufRead, limits: Limits) -> Result<History, HistoryError> {
    let mut reader = Reader::new(from, limits)?;
    let mut history = History::new(reader.header().clone(), limits);
    while let Some(event) = reader.next_event()? {
        history.push(event).map_err(|source| HistoryError::Refused { line: reader.line(), source })?;
    }
    history.torn_line = reader.torn.then(|| reader.line());
    Ok(history)
}

fn check_promises(header: &Header) -> Result<(), HistoryError> {
    let refused = |name: &str, n| HistoryError::PromiseInvalid { name: name.to_owned(), n };
    if header.keyspaces.is_empty() {
        return Err(refused("", 0));
    }
    let bad = header.keyspaces.iter().find(|promise| !(1..=COPIES_MAX).contains(&usize::from(promise.n)));
    bad.map_or(Ok(()), |promise| Err(refused(&promise.name, promise.n)))
}

#[derive(Debug)]
struct Lines<R> {
    from: R,
    line: u64,
    buffer: Vec<u8>,
    bytes_max: usize,
}

impl<R: BufRead> Lines<R> {
    /// Reads the next line; none at the end of the file. Whether it ends with a line feed.
    fn next(&mut self) -> Result<bool, HistoryError> {
        self.buffer.clear();
        self.line += 1;
        let line = self.line;
        let mut limited = self.from.by_ref().take(self.bytes_max as u64 + 1);
        limited.read_until(b'\n', &mut self.buffer).map_err(|source| HistoryError::Io { line, source })?;
        let ended = self.buffer.last() == Some(&b'\n');
        if !ended && self.buffer.len() > self.bytes_max {
            return Err(HistoryError::LineTooLong { line, bytes_max: self.bytes_max });
        }
        Ok(ended)
    }
}
