//! `/api/v1/repair`: compares this node's copies with those of the other replicas.

use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use quorate_status::admin_json;
use quorate_types::KeyspaceId;
use quorate_wire::{RequestBody, ResponseBody};
use serde_json::{Value, json};

use crate::condition::refuse_conditions;
use crate::frontend::{Frontend, Shared};
use crate::outcome;
use crate::problem::Problem;
use crate::reply;
use crate::views::view;

/// `GET`.
pub(crate) async fn repair(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let body = comparison(&frontend, request.uri(), RequestBody::Repair { start: false }).await?;
    Ok(reply::json(StatusCode::OK, &body))
}

/// `POST`: starts a comparison; 202.
pub(crate) async fn start(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    refuse_conditions(request.headers())?;
    let body = comparison(&frontend, request.uri(), RequestBody::Repair { start: true }).await?;
    Ok(reply::json(StatusCode::ACCEPTED, &body))
}

async fn comparison(frontend: &Frontend, uri: &Uri, body: RequestBody) -> Result<Value, Problem> {
    let view = match view(frontend, uri, body).await? {
        ResponseBody::Repair(view) => view,
        other => return Err(outcome::failure(&other)),
    };
    let names = frontend.node.names();
    let name = |id| names.keyspaces.iter().find(|name| KeyspaceId::of_name(name) == id);
    let describe = |node| json!({ "node": names.name(node) });
    let named = view.keyspaces.iter().filter_map(|repair| Some((name(repair.keyspace)?, repair)));
    Ok(json!({
        "node": frontend.info.node,
        "wall_ms": view.wall_ms,
        "keyspaces": named.map(|(name, repair)| admin_json::repair(name, repair, describe)).collect::<Vec<_>>(),
        "pulls": view.pulls,
        "pulled_records": view.pulled_records,
        "pulled_bytes": view.pulled_bytes,
    }))
}
