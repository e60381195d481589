//! Reads request bodies within their limits: `body_bytes_max`, `body_timeout`, `bodies_bytes_max`.
//! Counts the bodies of answers until they are sent.

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use quorate_types::Limit;

use crate::frontend::Frontend;
use crate::node::Counter;
use crate::problem::Problem;
use crate::reply_room::{CountedBytes, ReplyRoom};

/// Counts a large answer until its client has taken it. Streams have limits of their own.
pub(crate) async fn count_until_sent(room: &ReplyRoom, response: Response) -> Response {
    if response.body().size_hint().lower() <= ReplyRoom::SMALL_BYTES as u64 {
        return response;
    }
    let (head, body) = response.into_parts();
    let bytes = body.collect().await.expect("the body of an answer is in memory").to_bytes();
    Response::from_parts(head, room.count_unsent(bytes).into())
}

/// Reads `body`. One of unknown length reserves `body_bytes_max`.
pub(crate) async fn read(frontend: &Frontend, body: Body) -> Result<CountedBytes, Problem> {
    let limit = frontend.limits.body_bytes_max();
    let length = body.size_hint().exact();
    if length.is_some_and(|length| length > limit as u64) {
        return Err(too_long(frontend));
    }
    let permit = frontend.reserve_body(length.map_or(limit, |length| length as usize))?;
    let collected =
        tokio::time::timeout(frontend.limits.body_timeout.get(), Limited::new(body, limit).collect());
    match collected.await {
        Ok(Ok(collected)) => Ok(CountedBytes { bytes: collected.to_bytes(), _permit: permit }),
        Ok(Err(failure)) if failure.is::<LengthLimitError>() => Err(too_long(frontend)),
        Ok(Err(failure)) => Err(Problem::bad("body-broken", format!("incomplete body: {failure}"))),
        Err(_) => {
            frontend.count(Counter::Hit(Limit::HttpBodyTimeout));
            let detail = "the body was incomplete after http.body_timeout; nothing was done";
            Err(Problem::failed(StatusCode::REQUEST_TIMEOUT, "body-timeout", detail)
                .header(header::CONNECTION, header::HeaderValue::from_static("close")))
        }
    }
}

/// Refuses a body where all arguments are in the query, since its sender expects it to have an effect.
pub(crate) fn refuse(request: Request) -> Result<(), Problem> {
    if request.into_body().is_end_stream() {
        return Ok(());
    }
    Err(Problem::bad(
        "unexpected-body",
        "this request takes no body, only query parameters; nothing was done",
    ))
}

fn too_long(frontend: &Frontend) -> Problem {
    frontend.count(Counter::Hit(Limit::HttpBodyBytes));
    let limit = frontend.limits.body_bytes_max();
    let detail = format!("bodies are limited to http.body_bytes_max = {limit} bytes; nothing was done");
    Problem::rejected(StatusCode::PAYLOAD_TOO_LARGE, "body-too-large", detail)
        .with("limit", "http.body_bytes_max")
        .with("bytes_max", limit)
}

/// The type of a body by `Content-Type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Media {
    /// `application/json`.
    Json,
    /// None, or the default of `curl -d`.
    Unspecified,
    /// Any other.
    Other,
}

/// The type that `headers` declare.
pub(crate) fn media(headers: &HeaderMap) -> Media {
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return Media::Unspecified };
    let text = value.to_str().unwrap_or_default();
    let name = text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    match name.as_str() {
        "application/json" => Media::Json,
        "application/x-www-form-urlencoded" => Media::Unspecified,
        _ => Media::Other,
    }
}
