//! Answers to HTTP clients while the node recovers its data. Each connection gets one answer and is closed.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response, StatusCode};
use axum::response::IntoResponse;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_transport::tls::Stream;

use crate::problem::Problem;
use crate::{health, sse};

/// Time for a complete request head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers one request: `/health/live` with 200, an event stream with the advice to reconnect, others with 503.
/// Cancelling it closes the connection.
///
/// # Errors
/// The request is not HTTP, or the connection ended.
pub async fn recovering(stream: Stream) -> hyper::Result<()> {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT).keep_alive(false);
    builder.serve_connection(TokioIo::new(stream), service_fn(answer)).await
}

async fn answer(request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    if request.uri().path() == "/health/live" {
        return Ok(health::status("live", "not-live", Vec::new()));
    }
    let detail = "the node is recovering its data; nothing was done: try again later, or use another node";
    let problem = Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "recovering", detail).retry_soon();
    Ok(match request.uri().path() {
        "/api/v1/events" => sse::retry_stream(&problem, request.headers()),
        "/api/v1/watch" => sse::refusal(problem, request.headers()),
        _ => problem.into_response(),
    })
}
