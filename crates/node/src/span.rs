//! Spans of traced requests: what a replica did for them, for the driver to log.

use std::fmt;
use std::time::Duration;

use quorate_types::{KeyspaceId, NodeId, Refusal, Token, Trace};
use quorate_wire::Purpose;

/// A span that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinishedSpan {
    /// The span.
    pub span: Span,
    /// Its result.
    pub outcome: SpanOutcome,
    /// Its duration; for a write, with the log's sync.
    pub elapsed: Duration,
}

/// The work of a replica for a traced request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The trace; its parent is the coordinator's span.
    pub trace: Trace,
    /// The coordinator; the node itself, if it coordinates the request.
    pub coordinator: NodeId,
    /// The operation.
    pub kind: SpanKind,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The token of the key; for a page, the first one of its partition.
    pub token: Token,
}

/// An operation of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// A write: logged and applied.
    Write,
    /// A read repair: as a write.
    Repair,
    /// A read of a key.
    Read,
    /// A read of a page of a partition.
    Page,
}

/// The result of a span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpanOutcome {
    /// The write is durable and applied, or the read is answered.
    Done,
    /// Refused: nothing was done and nothing will be.
    Refused(Refusal),
    /// The log failed during a write: it may or may not exist after a restart.
    Lost,
}

impl From<Purpose> for SpanKind {
    fn from(purpose: Purpose) -> SpanKind {
        match purpose {
            Purpose::Repair => SpanKind::Repair,
            Purpose::Write | Purpose::Hint | Purpose::Forward | Purpose::StandIn => SpanKind::Write,
        }
    }
}

impl fmt::Display for SpanKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SpanKind::Write => "write",
            SpanKind::Repair => "repair",
            SpanKind::Read => "read",
            SpanKind::Page => "page",
        })
    }
}

impl fmt::Display for SpanOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SpanOutcome::Done => f.write_str("done"),
            SpanOutcome::Refused(why) => write!(f, "refused: {why}"),
            SpanOutcome::Lost => f.write_str("unknown: the log failed"),
        }
    }
}
