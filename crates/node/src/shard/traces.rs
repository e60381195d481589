//! Traced requests: passes the trace to the replicas, and records a span for what this replica did.
//!
//! Kept outside the request path: a request that is not traced costs a lookup in an empty map when it is sent and
//! when it ends, and no message is larger for it (docs/adr/0008).
//!
//! Invariants:
//! - a trace ends with the answer of its request: later work for the key (background repair, handoff) is not traced;
//! - each span that is started ends once: done, refused, or lost with the log.

use std::collections::BTreeMap;

use quorate_coordinator::{Origin, PageHandle, ReadHandle, WriteResult};
use quorate_types::{KeyspaceId, Mono, Now, Refusal, Token, Trace};
use quorate_wire::Traced;

use super::Shard;
use super::local::ReplyTo;
use crate::effects::Effects;
use crate::event::{LinkId, TracedRequest};
use crate::log_queue::Waiter;
use crate::span::{FinishedSpan, Span, SpanKind, SpanOutcome};

/// The traces and open spans of a shard.
#[derive(Debug, Default)]
pub(super) struct Traces {
    /// Traces of requests that this shard coordinates and has not answered, by connection and number.
    requests: BTreeMap<(u64, u64), Trace>,
    /// Traces of the peer request being handled, by the index of its write.
    of_peer: Vec<(u32, Trace)>,
    /// Open spans, each with its start.
    spans: BTreeMap<SpanKey, (Span, Mono)>,
    /// Spans that ended in this tick.
    finished: Vec<FinishedSpan>,
}

/// Identifies a span by who waits for the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SpanKey {
    Write(Waiter),
    Read(ReplyTo<ReadHandle>),
    Page(ReplyTo<PageHandle>),
}

impl Traces {
    /// Forgets the trace of an answered request.
    pub(super) fn forget(&mut self, origin: Origin) {
        if !self.requests.is_empty() {
            self.requests.remove(&key(origin));
        }
    }

    /// Moves the finished spans to `out`.
    pub(super) fn take_finished(&mut self, out: &mut Effects) {
        out.spans.append(&mut self.finished);
    }
}

fn key(origin: Origin) -> (u64, u64) {
    (origin.connection, origin.number)
}

impl Shard {
    pub(super) fn on_traced_request(&mut self, now: Now, traced: TracedRequest, out: &mut Effects) {
        let TracedRequest { origin, request, trace } = traced;
        self.traces.requests.insert(key(origin), trace);
        self.on_request(now, origin, request, out);
    }

    /// The trace of the request that `handle` (its raw number) belongs to, until that is answered.
    #[inline]
    pub(super) fn trace_of(&self, handle: u64) -> Option<Trace> {
        if self.traces.requests.is_empty() {
            return None;
        }
        let mut origin = self.coordinator.origin_of(handle)?;
        if Shard::is_read_first(origin) {
            origin = self.clients.reading_first.get(&origin.number)?.write.origin;
        }
        self.traces.requests.get(&key(origin)).copied()
    }

    /// Handles a peer request that is traced.
    pub(super) fn on_traced_peer_request(
        &mut self,
        now: Now,
        link: LinkId,
        traced: Traced,
        out: &mut Effects,
    ) {
        self.traces.of_peer = traced.traces;
        self.on_peer_request(now, link, traced.request, out);
        self.traces.of_peer.clear();
    }

    /// The span for operation `index` of the peer request being handled, if it is traced.
    #[inline]
    pub(super) fn peer_span(
        &self,
        link: LinkId,
        index: u32,
        kind: SpanKind,
        keyspace: KeyspaceId,
        token: Token,
    ) -> Option<Span> {
        let at = self.traces.of_peer.binary_search_by_key(&index, |(index, _)| *index).ok()?;
        let (trace, coordinator) = (self.traces.of_peer[at].1, self.links.inbound_peer(link)?);
        Some(Span { trace, coordinator, kind, keyspace, token })
    }

    /// Starts a span.
    pub(super) fn begin_span(&mut self, now: Now, key: SpanKey, span: Span) {
        self.traces.spans.insert(key, (span, now.mono));
    }

    /// Ends the span of `key`: done.
    #[inline]
    pub(super) fn end_span(&mut self, now: Now, key: SpanKey) {
        if !self.traces.spans.is_empty() {
            self.end_span_as(now, key, SpanOutcome::Done);
        }
    }

    /// Ends the span of a write with its result.
    #[inline]
    pub(super) fn end_write_span(&mut self, now: Now, waiter: Waiter, result: &WriteResult) {
        if !self.traces.spans.is_empty() {
            let outcome = match result {
                WriteResult::Acked => SpanOutcome::Done,
                WriteResult::Refused(why) => SpanOutcome::Refused(why.clone()),
                WriteResult::Lost => SpanOutcome::Lost,
            };
            self.end_span_as(now, SpanKey::Write(waiter), outcome);
        }
    }

    fn end_span_as(&mut self, now: Now, key: SpanKey, outcome: SpanOutcome) {
        if let Some((span, since)) = self.traces.spans.remove(&key) {
            self.traces.finished.push(FinishedSpan { span, outcome, elapsed: now.mono.since(since) });
        }
    }

    /// Records the span of an operation that was refused at once.
    pub(super) fn refuse_span(&mut self, span: Option<Span>, why: &Refusal) {
        if let Some(span) = span {
            let (outcome, elapsed) = (SpanOutcome::Refused(why.clone()), std::time::Duration::ZERO);
            self.traces.finished.push(FinishedSpan { span, outcome, elapsed });
        }
    }
}
