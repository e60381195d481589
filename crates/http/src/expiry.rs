//! `/api/v1/expiry`: sets or removes the expiry of a key, and leaves its value and version as they are.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use quorate_wire::{ExpiryRequest, RequestBody, ResponseBody};

use crate::condition::refuse_conditions;
use crate::frontend::{Frontend, RequestOptions, Shared};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::{body, outcome, reply};

/// `PUT`: 204, or 404 if the key has no value.
pub(crate) async fn set(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::SET_EXPIRY)?;
    match params.expiry()? {
        ExpiryRequest::KeyspaceDefault => {
            Err(params::bad("ttl", "send ttl or expires-at-ms, or use DELETE to remove the expiry"))
        }
        expiry => change(&frontend, request, &params, expiry).await,
    }
}

/// `DELETE`: 204, or 404 if the key has no value.
pub(crate) async fn remove(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::REMOVE_EXPIRY)?;
    change(&frontend, request, &params, ExpiryRequest::Never).await
}

async fn change(
    frontend: &Frontend,
    request: Request,
    params: &Params,
    expiry: ExpiryRequest,
) -> Result<Response, Problem> {
    refuse_conditions(request.headers())?;
    body::refuse(request)?;
    let (keyspace, key, level) = (params.keyspace(frontend)?, params.required_key()?, params.level()?);
    let expire = RequestBody::Expire { keyspace, key, expiry, read: level, write: level, version: None };
    let attempt = params.with_version(expire)?;
    let options = RequestOptions::with_receipt(params.deadline_ms()?);
    let answer = frontend.call(attempt.clone(), options).await?;
    let expires_at_ms = match answer.body {
        // The node reads the key first, and answers with that read if it has nothing to write.
        read @ ResponseBody::Read(_) => {
            match outcome::read(read)?.record(answer.receipt.as_deref(), || frontend.is_serial(keyspace)) {
                Ok(record) => record.expiry.at_ms,
                Err(why) => return Ok(reply::absent(why)),
            }
        }
        write => outcome::written(&attempt, write)?.expires_at_ms,
    };
    let mut response = StatusCode::NO_CONTENT.into_response();
    reply::add_expiry(response.headers_mut(), expires_at_ms);
    Ok(response)
}
