//! `/api/v1/admin/snapshots`: the snapshots of this node.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_wire::{SnapshotSummary, StorageFailure, StorageFailureKind, StorageReply, StorageRequest};
use serde_json::{Value, json};

use crate::admin::refuse_web_page;
use crate::frontend::{Frontend, Shared};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply;

/// `GET`.
pub(crate) async fn list(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), params::ADMIN)?;
    call(&frontend, StorageRequest::List).await
}

/// `POST ?name=NAME`.
pub(crate) async fn create(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let name = Some(name(&request)?);
    call(&frontend, StorageRequest::Create { name }).await
}

/// `DELETE ?name=NAME`.
pub(crate) async fn delete(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let name = name(&request)?;
    call(&frontend, StorageRequest::Delete { name }).await
}

fn name(request: &Request) -> Result<String, Problem> {
    let params = Params::parse(request.uri().query(), params::SNAPSHOT)?;
    refuse_web_page(request)?;
    let missing = || {
        Problem::bad("name-missing", "missing parameter: ?name=NAME; nothing was changed")
            .with("parameter", "name")
    };
    params.text("name")?.map(str::to_owned).ok_or_else(missing)
}

async fn call(frontend: &Frontend, request: StorageRequest) -> Result<Response, Problem> {
    let busy =
        || StorageReply::Failed(StorageFailureKind::Unavailable.because("the node is busy or shutting down"));
    let snapshots = match frontend.admin()?.storage(request).await.unwrap_or_else(|_| busy()) {
        StorageReply::Failed(failure) => return Err(problem(&failure)),
        StorageReply::Snapshots(all) => all,
        StorageReply::Created(one) => vec![one],
        _ => Vec::new(),
    };
    let snapshots: Vec<Value> = snapshots.iter().map(as_json).collect();
    Ok(reply::json(StatusCode::OK, &json!({ "node": frontend.info.node, "snapshots": snapshots })))
}

fn as_json(snapshot: &SnapshotSummary) -> Value {
    let SnapshotSummary { name, created_ms, epoch, lsn, runs, records, bytes, damage } = snapshot;
    json!({
        "name": name, "created_ms": created_ms, "epoch": epoch, "lsn": lsn, "runs": runs, "records": records, "bytes": bytes,
        "damage": damage,
    })
}

fn problem(failure: &StorageFailure) -> Problem {
    let detail = format!("{failure}; nothing was changed");
    match failure.kind {
        StorageFailureKind::Invalid => Problem::bad("snapshot-invalid", detail),
        StorageFailureKind::NotFound => Problem::rejected(StatusCode::NOT_FOUND, "no-such-snapshot", detail),
        StorageFailureKind::Exists => Problem::rejected(StatusCode::CONFLICT, "snapshot-exists", detail),
        StorageFailureKind::Denied => Problem::rejected(StatusCode::FORBIDDEN, "forbidden", detail),
        StorageFailureKind::Damaged
        | StorageFailureKind::TopologyChanging
        | StorageFailureKind::Unavailable => {
            Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "snapshot-failed", detail).retry_soon()
        }
    }
}
