//! The trace of a request, from its `traceparent` header. It is on every log line of the request, passed on to replicas, and
//! returned with the answer.
//!
//! The request is a span of its own, the parent of the replicas' spans. `tracestate` is not passed on. Invalid headers are
//! ignored, as the specification requires.
//!
//! Source: Trace Context level 1 (W3C), §3.2 and §4.

use std::future::Future;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use quorate_types::{SpanId, Trace, TraceId};
use tracing::{Span, error_span};

pub(crate) const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

tokio::task_local! {
    /// The trace that the current request passes on.
    static CURRENT: Option<Trace>;
}

/// The trace of a request, and the request's span in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestTrace {
    /// As received from the client.
    pub(crate) trace: Trace,
    /// The span of the request.
    pub(crate) span: SpanId,
}

impl RequestTrace {
    /// The span of the request's log lines; enabled by every filter.
    pub(crate) fn log_span(&self) -> Span {
        let Trace { id, parent, .. } = self.trace;
        error_span!("request", trace = %id, parent = %parent, span = %self.span)
    }
}

/// Runs `future` with `trace` as the [`current`] one.
pub(crate) async fn scope<T>(trace: Option<RequestTrace>, future: impl Future<Output = T>) -> T {
    CURRENT.scope(trace.map(|request| request.trace.passed_on_by(request.span)), future).await
}

/// The trace to pass on with requests to the node, if the current request has one.
pub(crate) fn current() -> Option<Trace> {
    CURRENT.try_with(|trace| *trace).unwrap_or(None)
}

/// The trace in `headers`, if it is valid.
pub(crate) fn from_headers(headers: &HeaderMap) -> Option<Trace> {
    let mut values = headers.get_all(TRACEPARENT).iter();
    let (only, None) = (values.next()?, values.next()) else { return None };
    parse(only.to_str().ok()?)
}

fn parse(text: &str) -> Option<Trace> {
    let mut fields = text.splitn(5, '-');
    let (version, id) = (byte(fields.next()?)?, TraceId::from_hex(fields.next()?)?);
    let (parent, flags) = (SpanId::from_hex(fields.next()?)?, byte(fields.next()?)?);
    // Later versions may append fields, version 0 has none; version ff is invalid.
    let ends = fields.next().is_none();
    (version != 0xff && (ends || version != 0)).then_some(Trace { id, parent, flags })
}

fn byte(digits: &str) -> Option<u8> {
    let lower = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    let valid = digits.len() == 2 && digits.bytes().all(lower);
    valid.then(|| u8::from_str_radix(digits, 16).ok()).flatten()
}

/// The header for `trace`.
pub(crate) fn header(trace: &Trace) -> HeaderValue {
    let Trace { id, parent, flags } = trace;
    let text = format!("00-{id}-{parent}-{flags:02x}");
    HeaderValue::from_str(&text).expect("hexadecimal digits and dashes are a header's value")
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const PARENT: &str = "00f067aa0ba902b7";

    #[test]
    fn a_valid_header_is_returned_unchanged_and_one_of_a_later_version_as_version_0() {
        let text = format!("00-{TRACE}-{PARENT}-01");
        assert_eq!(header(&parse(&text).unwrap()), text);
        for later in [format!("cc-{TRACE}-{PARENT}-01"), format!("cc-{TRACE}-{PARENT}-01-what-else")] {
            assert_eq!(header(&parse(&later).unwrap()), text);
        }
    }

    #[test]
    fn invalid_headers_are_ignored() {
        let zeros = "0".repeat(32);
        for bad in [
            String::new(),
            "00".to_owned(),
            format!("00-{TRACE}-{PARENT}"),
            format!("00-{TRACE}-{PARENT}-1"),
            format!("00-{TRACE}-{PARENT}-01-more"),
            format!("00-{TRACE}-{PARENT}-01-"),
            format!("ff-{TRACE}-{PARENT}-01"),
            format!("00-{zeros}-{PARENT}-01"),
            format!("00-{TRACE}-0000000000000000-01"),
            format!("00-{}-{PARENT}-01", TRACE.to_uppercase()),
            format!("00-{TRACE}-{PARENT}-0g"),
            format!(" 00-{TRACE}-{PARENT}-01"),
        ] {
            assert_eq!(parse(&bad), None, "{bad:?}");
        }
    }

    #[test]
    fn two_headers_are_ignored() {
        let text = format!("00-{TRACE}-{PARENT}-01");
        let mut headers = HeaderMap::new();
        headers.append(TRACEPARENT, HeaderValue::from_str(&text).unwrap());
        assert!(from_headers(&headers).is_some());
        headers.append(TRACEPARENT, HeaderValue::from_str(&text).unwrap());
        assert_eq!(from_headers(&headers), None);
    }
}
