//! What a shard reports about single requests: the spans of traced ones, and the waits of slow ones.

mod slow_requests;
pub(crate) mod traces;

use std::collections::BTreeMap;

use quorate_coordinator::Origin;
use quorate_types::{Mono, Trace};
use quorate_wire::Response;

use self::slow_requests::RequestKey;
use self::traces::SpanKey;
use crate::effects::Effects;
use crate::slow::SlowAnswer;
use crate::span::{FinishedSpan, Span};

/// The traced and the slow requests in flight. Every request ends here, so that nothing is kept after its answer.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// Traces of requests that this shard coordinates and has not answered, by connection and number.
    traces: BTreeMap<(u64, u64), Trace>,
    /// Traces of the peer request being handled, by the index of its write.
    of_peer: Vec<(u32, Trace)>,
    /// Open spans, each with its start.
    spans: BTreeMap<SpanKey, (Span, Mono)>,
    /// Spans that ended in this tick.
    finished: Vec<FinishedSpan>,
    slow: BTreeMap<RequestKey, SlowAnswer>,
}

impl Report {
    /// Ends a request with its answer.
    pub(crate) fn send_response(&mut self, origin: Origin, response: Response, out: &mut Effects) {
        self.forget_trace(origin);
        self.report_if_slow(origin, out);
        out.answers.push((origin, response));
    }

    /// Ends a duplicate without an answer.
    pub(crate) fn drop_duplicate(&mut self, origin: Origin, out: &mut Effects) {
        self.forget_trace(origin);
        self.forget_slow(&origin);
        out.unanswered.push(origin);
    }
}
