//! `/api/v1/admin`: requests of operators. Their listener accepts only loopback addresses unless the configuration allows
//! others.
//!
//! Invariant: an irreversible request names the node, so that it can't reach the wrong one by mistake.

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::Response;
use serde_json::json;

use crate::frontend::{Frontend, Shared};
use crate::node::Admin;
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply;

/// `POST /api/v1/admin/checkpoint`.
pub(crate) async fn checkpoint(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), params::ADMIN)?;
    refuse_web_page(&request)?;
    let failed = |why: String| {
        let detail = format!("no checkpoint: {why}; the last one and the whole log are kept");
        Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "checkpoint-failed", detail).retry_soon()
    };
    let written = frontend.admin()?.checkpoint().await;
    let done = written.map_err(|_| failed("the node ended".to_owned()))?.map_err(failed)?;
    let body = json!({ "checkpoint": done.checkpoint, "replay_lsn": done.replay_lsn });
    Ok(reply::json(StatusCode::OK, &body))
}

/// `POST /api/v1/admin/drain?confirm=NODE`.
pub(crate) async fn drain(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::DRAIN)?;
    refuse_web_page(&request)?;
    let node = &frontend.info.node;
    if params.text("confirm")? != Some(node) {
        let detail =
            format!("draining lasts until a restart: send ?confirm={node} to drain {node}; nothing was done");
        return Err(Problem::bad("confirmation-missing", detail).with("parameter", "confirm"));
    }
    let admin = frontend.admin()?;
    admin.drain();
    Ok(reply::json(StatusCode::ACCEPTED, &json!({ "node": node, "state": admin.draining() })))
}

/// `GET /api/v1/admin/drain`.
pub(crate) async fn draining(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), params::ADMIN)?;
    let state = frontend.admin()?.draining();
    Ok(reply::json(StatusCode::OK, &json!({ "node": frontend.info.node, "state": state })))
}

/// `GET /api/v1/admin/log`.
pub(crate) async fn log(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), params::ADMIN)?;
    Ok(log_filter(&frontend, frontend.admin()?))
}

/// `POST /api/v1/admin/log?filter=FILTER`.
pub(crate) async fn set_log(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::LOG)?;
    refuse_web_page(&request)?;
    let Some(filter) = params.text("filter")? else {
        let detail =
            "missing parameter: ?filter=debug or ?filter=info,quorate_node=debug; nothing was changed";
        return Err(Problem::bad("filter-missing", detail.to_owned()).with("parameter", "filter"));
    };
    let admin = frontend.admin()?;
    admin.set_log_filter(filter).map_err(|why| {
        Problem::bad("filter-invalid", format!("{why}; nothing was changed")).with("parameter", "filter")
    })?;
    Ok(log_filter(&frontend, admin))
}

fn log_filter(frontend: &Frontend, admin: &dyn Admin) -> Response {
    reply::json(StatusCode::OK, &json!({ "node": frontend.info.node, "filter": admin.log_filter() }))
}

/// Browsers send `Origin` with every POST. No web page may send these requests, not even one whose host name resolves to this
/// machine.
pub(crate) fn refuse_web_page(request: &Request) -> Result<(), Problem> {
    if !request.headers().contains_key(header::ORIGIN) {
        return Ok(());
    }
    let detail = "admin requests from web pages are refused; nothing was done";
    Err(Problem::rejected(StatusCode::FORBIDDEN, "from-a-page", detail))
}
