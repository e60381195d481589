//! What a runner asks its node to do with records.

use std::sync::LazyLock;

use bytes::Bytes;
use quorate_commands::{Need, Stored};
use quorate_types::{Limit, ReadOutcome, Refusal, Timestamp, Version};
use quorate_wire::{Executed, Failure, Output, Reply, RequestBody, ResponseBody, WorkResult};

/// The result of a request that must wait for evictions. Its sender queues it again, so no client gets this.
pub(crate) static NO_ROOM: LazyLock<WorkResult> =
    LazyLock::new(|| WorkResult::Refused(Refusal::overloaded(Limit::QuotaBytes)));

/// An operation on records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read the journal at `LINEARIZABLE`.
    ReadJournal,
    /// Replace the journal, unless it has changed.
    Commit {
        /// The new journal.
        value: Bytes,
        /// The version that the journal must still have; `None`: it must still be absent.
        replaces: Option<Version>,
        /// The timestamp of the last flush, which the new version must exceed. It may be ahead of all clocks, and the records can
        /// be truncated only while the journal is above it.
        flushed: Timestamp,
        /// Whether another commit will follow soon, so that the replicas should promise its ballot now.
        prepares_next: bool,
    },
    /// Read a key at `QUORUM`, also if it has expired. For a summary, its value may be left out.
    Read(Bytes, Need),
    /// Read this page of a scan, with the keys that have expired recently.
    Scan(Box<RequestBody>),
    /// Put a committed state on a majority. It keeps its version, and only acknowledgements count.
    Put(Bytes, Stored),
}

/// The end of an [`Access`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accessed {
    /// What a client would have got for the same request, apart from expiries.
    pub body: ResponseBody,
    /// The size of the value that a read has left out, or 0.
    pub omitted_bytes: u32,
    /// A put with a later timestamp is above all seals that the key's shard knows of.
    pub sealed: Timestamp,
}

impl Accessed {
    /// Whether it is a read or a page of a scan that has succeeded.
    pub(crate) fn has_found(&self) -> bool {
        matches!(self.body, ResponseBody::Read(_) | ResponseBody::Page(_))
    }
}

/// The state that a read has found, or why it has failed.
pub(crate) fn stored(body: ResponseBody) -> Result<Stored, WorkResult> {
    match body {
        ResponseBody::Read(ReadOutcome::Found { record }) => Ok(Stored {
            // A slice would keep a whole frame in the cache.
            value: record.value.as_deref().map(Bytes::copy_from_slice),
            expires_at_ms: record.expiry.at_ms,
            version: Some(record.version),
        }),
        ResponseBody::Read(ReadOutcome::Deleted { version }) => {
            Ok(Stored { version: Some(version), ..Stored::default() })
        }
        ResponseBody::Read(ReadOutcome::NotFound { expired }) => {
            Ok(Stored { version: expired, ..Stored::default() })
        }
        other => Err(failure(other)),
    }
}

/// The result of a command that has written nothing.
pub(crate) fn replied(reply: Reply) -> WorkResult {
    let output = Output::of(vec![reply]);
    WorkResult::Executed(Box::new(Executed::new(output, false, None)))
}

/// If `result` is that of a pop whose key has another type: its result unless it has waited before.
pub(crate) fn error_of_blocked(result: &WorkResult) -> Option<WorkResult> {
    let WorkResult::Blocked(blocked) = result else { return None };
    matches!(blocked.reply, Reply::Error(_)).then(|| replied(blocked.reply.clone()))
}

/// What the requests get that depended on an access which has failed with `body`.
pub(crate) fn failure(body: ResponseBody) -> WorkResult {
    match body {
        ResponseBody::Failed(_, Failure::Unavailable { required, alive }) => {
            WorkResult::Unavailable { required, alive }
        }
        ResponseBody::Failed(_, Failure::TimedOut { answered, required }) => {
            WorkResult::Refused(Refusal::NewestUnknown { answered, required })
        }
        ResponseBody::Failed(_, Failure::Refused(reason)) => WorkResult::Refused(reason),
        _ => WorkResult::Unknown,
    }
}
