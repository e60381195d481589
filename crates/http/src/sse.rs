//! What all streams of server-sent events share.
//!
//! Browsers' `EventSource` never reconnects after a status other than 200. So temporary refusals are a stream that only says
//! when to reconnect.
//!
//! Source: HTML Living Standard §9.2 (server-sent events).

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;

use crate::problem::Problem;

pub(crate) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
pub(crate) const HEARTBEAT: &[u8] = b": heartbeat\n\n";
const MEDIA_TYPE: &str = "text/event-stream";
/// Without the charset, some libraries decode a type that begins with `text/` as ISO-8859-1.
const CONTENT_TYPE: &str = "text/event-stream; charset=utf-8";
/// The delay after which a client reconnects.
const RETRY_MS: u32 = 2_000;

pub(crate) fn response(body: Body) -> Response {
    // Without this, nginx holds the events back until its buffer is full.
    let unbuffered = (HeaderName::from_static("x-accel-buffering"), "no");
    ([(header::CONTENT_TYPE, CONTENT_TYPE), unbuffered], body).into_response()
}

/// One event. If `id` is empty, the client keeps the one that it has.
pub(crate) fn message(kind: &str, id: &str, data: &Value) -> String {
    // JSON has no line feed outside of strings, and writes those in them as `\n`.
    format!("{}event: {kind}\ndata: {}\n", id_field(id), crate::json_line::json_line(data))
}

/// The beginning of a stream, which says when to reconnect. A client may forget its id unless each stream repeats it.
pub(crate) fn opening(comment: &str, last_id: &str) -> String {
    format!("retry: {RETRY_MS}\n: {comment}\n{}\n", id_field(last_id))
}

fn id_field(id: &str) -> String {
    if id.is_empty() { String::new() } else { format!("id: {id}\n") }
}

/// The answer to a refused request: a [`retry_stream`] if trying again can help and the client asks for an event stream.
pub(crate) fn refusal(problem: Problem, headers: &HeaderMap) -> Response {
    let accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let mut ranges = accepted.flat_map(|value| value.split([',', ';'])).map(str::trim);
    if problem.is_temporary() && ranges.any(|range| range.eq_ignore_ascii_case(MEDIA_TYPE)) {
        retry_stream(&problem, headers)
    } else {
        problem.into_response()
    }
}

/// A stream without events, with the reason and the delay to reconnect after.
pub(crate) fn retry_stream(problem: &Problem, headers: &HeaderMap) -> Response {
    let last_id = headers.get(LAST_EVENT_ID).and_then(|id| id.to_str().ok()).unwrap_or_default();
    response(Body::from(opening(problem.detail(), last_id)))
}
