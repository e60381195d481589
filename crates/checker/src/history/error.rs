//! Why a history can't be read or written. After an error while reading, nothing of the history is kept.

use std::io;

use thiserror::Error;

use super::FORMAT_VERSION;

use quorate_types::NotText;
use quorate_types::limits::COPIES_MAX;

use super::memory::DATACENTERS_MAX;

/// Why a history can't be read or written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum HistoryError {
    /// A read or write failed.
    #[error("line {line}: {source}")]
    Io {
        /// The line, from 1.
        line: u64,
        /// The cause.
        source: io::Error,
    },
    /// The first line is no header.
    #[error("line 1 is not the header of a history, which begins with {{\"history\": …}}: {0}")]
    NotAHistory(LineError),
    /// The first line is not text.
    #[error("{0}")]
    NotText(NotText),
    /// Another version of the format.
    #[error("the history has format version {found}; this program reads version {FORMAT_VERSION}")]
    VersionUnknown {
        /// The version.
        found: u32,
    },
    /// An impossible promise.
    #[error(
        "line 1: keyspace {name:?} has n = {n}; n is 1 to {COPIES_MAX}, and there is at least one keyspace"
    )]
    PromiseInvalid {
        /// The keyspace.
        name: String,
        /// Its replicas.
        n: u8,
    },
    /// A line above the limit.
    #[error("line {line} has more than {bytes_max} bytes (line_bytes_max)")]
    LineTooLong {
        /// The line, from 1.
        line: u64,
        /// The limit.
        bytes_max: usize,
    },
    /// A line that is no event.
    #[error("line {line} is no event of a history: {source}")]
    Malformed {
        /// The line, from 1.
        line: u64,
        /// What is wrong.
        source: LineError,
    },
    /// An event that can't follow those before it.
    #[error("line {line}: {source}")]
    Refused {
        /// The line, from 1.
        line: u64,
        /// Why.
        source: EventRejected,
    },
}

/// What is wrong with the JSON of a line.
#[derive(Debug, Error)]
#[error("{what} at byte {column}")]
pub struct LineError {
    /// What is wrong.
    pub what: String,
    /// The byte within the line, from 1.
    pub column: usize,
}

impl From<serde_json::Error> for LineError {
    fn from(error: serde_json::Error) -> LineError {
        // serde_json was given one line and reports it as line 1: `HistoryError` has the real number.
        let text = error.to_string();
        let what = match text.rsplit_once(" at line ").map_or(text.as_str(), |(what, _)| what) {
            "invalid unicode code point" => "this is not UTF-8",
            what => what,
        };
        LineError { what: what.to_owned(), column: error.column() }
    }
}

/// Why an event can't follow those before it. The history is unchanged.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventRejected {
    /// Its time is before that of the last event.
    #[error(
        "its time, {at_ns} ns, is before that of the line before, {before_ns} ns; lines must be in the order of time"
    )]
    OutOfOrder {
        /// The time of the event.
        at_ns: u64,
        /// The time of the one before.
        before_ns: u64,
    },
    /// The id of an operation is not larger than the one before.
    #[error("operation {id} begins after operation {before}; ids of operations must increase")]
    IdNotRising {
        /// The id.
        id: u64,
        /// The id before.
        before: u64,
    },
    /// A retry of an operation that does not exist or is another one.
    #[error("operation {id} is no retry of {of}, which does not exist or is a different request")]
    NoSuchAttempt {
        /// The operation.
        id: u64,
        /// The operation that it says it retries.
        of: u64,
    },
    /// A keyspace that is not in the header.
    #[error("the header has no keyspace {0:?}")]
    UnknownKeyspace(String),
    /// An impossible number of copies, or too many data centres.
    #[error(
        "{copies} copies in {datacenters} data centres; a keyspace has 1 to {COPIES_MAX} copies, and at most \
         {DATACENTERS_MAX} data centres are checked"
    )]
    InvalidDatacenters {
        /// The copies in all data centres together.
        copies: usize,
        /// The data centres of the history so far.
        datacenters: usize,
    },
    /// Too many operations without an answer.
    #[error("more than {max} operations are under way (open_max)")]
    TooManyOpen {
        /// The limit.
        max: usize,
    },
    /// Too many events.
    #[error("more than {max} events (events_max)")]
    TooManyEvents {
        /// The limit.
        max: usize,
    },
}
