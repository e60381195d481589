//! `POST /api/v1/increment`: adds to the integer in a key, in one atomic step.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_wire::{
    ChangeId, Command, CommandError, CommandResult, Condition, ExpiryRequest, RequestBody, ResponseBody,
};
use serde_json::json;

use crate::accept::Format;
use crate::condition::refuse_conditions;
use crate::frontend::{RequestOptions, Shared};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::{body, outcome, reply};

/// 200 with the sum.
pub(crate) async fn increment(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::INCREMENT)?;
    refuse_conditions(request.headers())?;
    body::refuse(request)?;
    let (keyspace, key) = (params.keyspace(&frontend)?, params.required_key()?);
    let change =
        RequestBody::Change { keyspace, key: key.clone(), commands: commands(&params)?, id: ChangeId::New };
    let attempt = params.with_version(change)?;
    let failed = |problem| outcome::keep_unknown(&attempt, problem);
    let options = RequestOptions::without_receipt(params.deadline_ms()?);
    let changed = match frontend.call(attempt.clone(), options).await.map_err(failed)?.body {
        ResponseBody::Changed(changed) => changed,
        undecided => return Err(failed(outcome::unwritten(&attempt, &undecided))),
    };
    let sum = match changed.results.last() {
        Some(CommandResult::Integer(sum)) => *sum,
        Some(CommandResult::Failed(why)) => return Err(not_incremented(*why)),
        _ => return Err(outcome::write_lost()),
    };
    let mut response = reply::json(StatusCode::OK, &json!({ "message": "incremented", "value": sum }));
    if let Some(version) = changed.version {
        reply::add_version(response.headers_mut(), keyspace, &key, version, Format::Raw);
    }
    reply::add_expiry(response.headers_mut(), changed.expires_at_ms);
    Ok(response)
}

/// An expiry applies only to a counter that is created. So a key that is no counter stays as it is, with its expiry.
fn commands(params: &Params) -> Result<Vec<Command>, Problem> {
    let increment = Command::Increment(params.parsed("by")?.unwrap_or(1));
    let create = |expiry| Command::Set { value: "0".into(), expiry, condition: Condition::Absent };
    Ok(match params.expiry()? {
        ExpiryRequest::KeyspaceDefault => vec![increment],
        // A time in the past leaves no value, and the increment would then begin a counter that never expires.
        at @ ExpiryRequest::AtMs(_) => vec![create(at), create(ExpiryRequest::TtlMs(1)), increment],
        ttl => vec![create(ttl), increment],
    })
}

pub(crate) fn not_incremented(why: CommandError) -> Problem {
    let (kind, what) = match why {
        CommandError::Overflow => ("overflow", "the sum does not fit into a signed integer of 64 bits"),
        _ => ("not-an-integer", "the value is not a decimal integer of 64 bits"),
    };
    Problem::rejected(StatusCode::CONFLICT, kind, format!("{what}; nothing was written"))
}
