//! `/api/v1/truncate`: deletes all keys of a keyspace.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_wire::RequestBody;
use serde_json::json;

use crate::condition::refuse_conditions;
use crate::frontend::{RequestOptions, Shared};
use crate::outcome;
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply;

/// `POST`: 200 when it is durable at the level.
pub(crate) async fn truncate(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (parts, _) = request.into_parts();
    let params = Params::parse(parts.uri.query(), params::TRUNCATE)?;
    refuse_conditions(&parts.headers)?;
    let Some(name) = params.text("keyspace")? else {
        let detail =
            "missing parameter: ?keyspace=NAME, the keyspace to delete all keys of; nothing was changed";
        return Err(Problem::bad("keyspace-missing", detail));
    };
    let keyspace = params.keyspace(&frontend)?;
    let (level, force) = (params.level()?, params.flag("force")?);
    let body = params.with_version(RequestBody::Truncate { keyspace, level, version: None, force })?;
    let options = RequestOptions::with_receipt(params.deadline_ms()?);
    let reply = frontend.call(body.clone(), options).await?;
    let version = outcome::written(&body, reply.body)?.version.to_string();
    let body = json!({ "message": "truncated", "keyspace": name, "version": version });
    Ok(reply::json(StatusCode::OK, &body))
}
