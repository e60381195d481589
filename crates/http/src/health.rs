//! Health checks, version and metrics.

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::json;

use crate::frontend::{Shared, overloaded};
use crate::node::MetricsError;
use crate::outcome;
use crate::problem::Problem;
use crate::{accept, exposition, reply};

/// `GET /health/live`: 503 with the parts that hang. A slow disk is not among them, as restarting the node would make it
/// slower.
pub(crate) async fn live(State(frontend): Shared) -> Response {
    status("live", "not-live", frontend.node.hung())
}

/// `GET /health/ready`: 503 with the reasons why the node should get no requests.
pub(crate) async fn ready(State(frontend): Shared) -> Response {
    status("ready", "not-ready", frontend.node.unready())
}

/// `GET /health/serving`: as [`ready`], but a node that has been ready stays so while it reaches half of the members.
///
/// With `?stopping=404`, a node that stops answers 404. Only that status makes `HAProxy` keep the open connections of a server that
/// gets no new ones. Any other query is ignored, as by the other checks.
pub(crate) async fn serving(State(frontend): Shared, uri: Uri) -> Response {
    if uri.query() == Some("stopping=404") && frontend.node.is_stopping() {
        let detail = "the node is stopping, and closes its connections itself";
        return Problem::failed(StatusCode::NOT_FOUND, "not-ready", detail).into_response();
    }
    status("serving", "not-ready", frontend.node.not_serving())
}

/// 200 with `good` if there are no `reasons`, else 503 with `bad`.
pub(crate) fn status(good: &str, bad: &'static str, reasons: Vec<String>) -> Response {
    if reasons.is_empty() {
        return reply::json(StatusCode::OK, &json!({ "status": good }));
    }
    Problem::failed(StatusCode::SERVICE_UNAVAILABLE, bad, reasons.join("; "))
        .with("reasons", reasons)
        .retry_soon()
        .into_response()
}

/// `GET /metrics`, in the format that `Accept` prefers.
pub(crate) async fn metrics(State(frontend): Shared, headers: HeaderMap) -> Result<Response, Problem> {
    let mut response = match frontend.metrics().await {
        Ok(text) if accept::prefers_openmetrics(&headers) => {
            reply::with_type(StatusCode::OK, text.into(), exposition::OPENMETRICS)
        }
        Ok(text) => reply::with_type(StatusCode::OK, exposition::classic(&text).into(), exposition::CLASSIC),
        Err(MetricsError::Overloaded(limit)) => return Err(overloaded(limit)),
        Err(MetricsError::Ended) => return Err(outcome::read_lost()),
    };
    reply::add(response.headers_mut(), header::VARY, "accept");
    Ok(response)
}

/// `GET /version`.
pub(crate) async fn version(State(frontend): Shared) -> Response {
    let info = &frontend.info;
    let body = json!({
        "version": info.version,
        "node": info.node,
        "cluster": info.cluster,
        "generation": info.generation,
    });
    reply::json(StatusCode::OK, &body)
}
