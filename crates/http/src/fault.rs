//! `POST /api/v1/admin/fault`: injects a fault or ends it.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_status::FaultAction;
use serde_json::json;

use crate::frontend::Shared;
use crate::params::{self, Params, bad};
use crate::problem::Problem;
use crate::{access, reply};

/// `POST /api/v1/admin/fault?do=ACTION&node=NODE&for=DURATION`.
pub(crate) async fn fault(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::FAULT)?;
    if access::is_cross_origin(request.headers()) {
        let detail = "only the dashboard of this listener may inject faults, no other page; nothing was done";
        return Err(Problem::rejected(StatusCode::FORBIDDEN, "from-a-page", detail));
    }
    let Some(faults) = frontend.faults.clone() else {
        let detail = "faults are disabled: they need admin_addr of a node with faults = true in [admin], or `kvctl demo`";
        return Err(Problem::rejected(StatusCode::FORBIDDEN, "faults-disabled", detail));
    };
    let action = params.text("do")?.and_then(FaultAction::named);
    let action = action.ok_or_else(|| bad("do", "use fail, pause, isolate or recover"))?;
    let node = params.text("node")?.ok_or_else(|| bad("node", "the id of the node is missing"))?;
    let duration = duration(&params, faults.duration_max().filter(|_| action != FaultAction::Recover))?;
    let detail = faults.inject(node.to_owned(), action, duration).await.map_err(|why| {
        Problem::rejected(StatusCode::CONFLICT, "fault-refused", format!("{why}; nothing was done"))
    })?;
    frontend.views.expire().await;
    Ok(reply::json(StatusCode::OK, &json!({ "node": node, "do": action, "detail": detail })))
}

fn duration(params: &Params, max: Option<Duration>) -> Result<Duration, Problem> {
    match (params.duration_ms("for")?.map(Duration::from_millis), max) {
        (None, None) => Ok(Duration::ZERO),
        (Some(duration), Some(max)) if duration <= max => Ok(duration),
        (Some(_), None) => Err(bad("for", "recover, and faults in the demo, take no duration")),
        (_, Some(max)) => Err(bad(
            "for",
            &format!("a fault needs a duration of at most {}s, such as for=30s", max.as_secs()),
        )),
    }
}
