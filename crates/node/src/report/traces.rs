//! Traced requests: passes the trace to the replicas, and records a span for what this replica did.
//!
//! Kept outside the request path: a request that is not traced costs a lookup in an empty map when it is sent and
//! when it ends, and no message is larger for it (docs/internals/adr/0008).
//!
//! Invariants:
//! - a trace ends with the answer of its request: later work for the key (background repair, handoff) is not traced;
//! - each span that is started ends once: done, refused, or lost with the log.

use quorate_coordinator::{Origin, PageHandle, ReadHandle, WriteResult};
use quorate_types::{KeyspaceId, NodeId, Now, Refusal, Token, Trace};

use super::Report;
use crate::effects::Effects;
use crate::span::{FinishedSpan, Span, SpanKind, SpanOutcome};
use crate::waiter::{ReplyTo, Waiter};

/// Identifies a span by who waits for the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpanKey {
    Write(Waiter),
    Read(ReplyTo<ReadHandle>),
    Page(ReplyTo<PageHandle>),
}

impl Report {
    /// The span for operation `index` of the peer request being handled, if it is traced.
    #[inline]
    pub(crate) fn peer_span(
        &self,
        coordinator: NodeId,
        index: u32,
        kind: SpanKind,
        keyspace: KeyspaceId,
        token: Token,
    ) -> Option<Span> {
        let at = self.of_peer.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        Some(Span { trace: self.of_peer[at].1, coordinator, kind, keyspace, token })
    }

    /// Starts a span, if the operation is traced.
    #[inline]
    pub(crate) fn begin_span(&mut self, now: Now, key: SpanKey, span: Option<Span>) {
        if let Some(span) = span {
            self.spans.insert(key, (span, now.mono));
        }
    }

    /// Ends the span of `key`: done.
    #[inline]
    pub(crate) fn end_span(&mut self, now: Now, key: SpanKey) {
        if !self.spans.is_empty() {
            self.end_span_as(now, key, SpanOutcome::Done);
        }
    }

    /// Ends the span of a write with its result.
    #[inline]
    pub(crate) fn end_write_span(&mut self, now: Now, waiter: Waiter, result: &WriteResult) {
        if !self.spans.is_empty() {
            let outcome = match result {
                WriteResult::Acked => SpanOutcome::Done,
                WriteResult::Refused(why) => SpanOutcome::Refused(why.clone()),
                WriteResult::Lost => SpanOutcome::Lost,
            };
            self.end_span_as(now, SpanKey::Write(waiter), outcome);
        }
    }

    fn end_span_as(&mut self, now: Now, key: SpanKey, outcome: SpanOutcome) {
        if let Some((span, since)) = self.spans.remove(&key) {
            self.finished.push(FinishedSpan { span, outcome, elapsed: now.mono.since(since) });
        }
    }

    /// Records the span of an operation that was refused at once.
    pub(crate) fn refuse_span(&mut self, span: Option<Span>, why: &Refusal) {
        if let Some(span) = span {
            let (outcome, elapsed) = (SpanOutcome::Refused(why.clone()), std::time::Duration::ZERO);
            self.finished.push(FinishedSpan { span, outcome, elapsed });
        }
    }

    pub(crate) fn begin_trace(&mut self, origin: Origin, trace: Trace) {
        self.traces.insert((origin.connection, origin.number), trace);
    }

    /// The trace of a request in flight. `origin` is called only if any request is traced.
    #[expect(clippy::inline_always, reason = "most nodes trace nothing")]
    #[inline(always)]
    pub(crate) fn trace(&self, origin: impl FnOnce() -> Option<Origin>) -> Option<Trace> {
        let origin = (!self.traces.is_empty()).then(origin)??;
        self.traces.get(&(origin.connection, origin.number)).copied()
    }

    #[inline]
    pub(super) fn forget_trace(&mut self, origin: Origin) {
        if !self.traces.is_empty() {
            self.traces.remove(&(origin.connection, origin.number));
        }
    }

    pub(crate) fn set_peer_traces(&mut self, traces: Vec<(u32, Trace)>) {
        self.of_peer = traces;
    }

    pub(crate) fn flush_spans(&mut self, out: &mut Effects) {
        out.spans.append(&mut self.finished);
    }
}
