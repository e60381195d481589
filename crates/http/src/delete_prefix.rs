//! `POST /api/v1/delete-prefix`: deletes or counts the keys with a prefix.
//!
//! Invariants:
//! - as with a scan, a request ends after [`TIME_MAX`], and its answer has the cursor to continue with. It has made progress by
//!   then, however slow the scan or the rate;
//! - every answer after the checks of the parameters says how many keys the request has deleted, also an error.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use quorate_types::WriteOutcome;
use quorate_wire::{DeletionQuery, PrefixDeletion, ResponseBody};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use crate::condition::refuse_conditions;
use crate::frontend::{Frontend, RequestOptions, Shared};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::scan::{Cursor, TIME_MAX, default_order, position};
use crate::{body, outcome, reply};

pub(crate) async fn delete_prefix(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::DELETE_PREFIX)?;
    refuse_conditions(request.headers())?;
    body::refuse(request)?;
    let query = query(&frontend, &params)?;
    let (is_dry_run, mut deletion) = (query.is_dry_run, PrefixDeletion::new(query));
    let failure = run(&frontend, &mut deletion, params.deadline_ms()?).await;
    let counts = deletion.counts();
    let deleted = if is_dry_run { 0 } else { counts.keys };
    if let Some(problem) = failure {
        let problem = if deleted + counts.unknown == 0 { problem } else { incomplete(&problem) };
        return Err(problem.with("deleted", deleted).with("unknown", counts.unknown));
    }
    let next = deletion.position().cloned().map(|(partition, after)| Cursor { partition, after }.to_text());
    let message = match (&next, is_dry_run) {
        (Some(_), _) => "incomplete: send next as cursor",
        (None, true) => "counted",
        (None, false) => "deleted",
    };
    let percent = (100.0 * deletion.part_done().unwrap_or(0.0)) as u8;
    let body = json!({ "message": message, "matched": counts.keys, "deleted": deleted, "percent": percent, "next": next });
    Ok(reply::json(StatusCode::OK, &body))
}

fn query(frontend: &Frontend, params: &Params) -> Result<DeletionQuery, Problem> {
    let prefix = params.bytes("prefix").unwrap_or_default();
    let empty =
        "it is missing or empty; nothing was deleted. /api/v1/truncate deletes all keys of a keyspace";
    let keyspace = params.keyspace(frontend)?;
    let mut query = DeletionQuery::new(keyspace, Bytes::copy_from_slice(prefix))
        .ok_or_else(|| params::bad("prefix", empty))?;
    query.order = default_order(frontend, keyspace);
    (query.read, query.write) = (params.level()?, params.level()?);
    (query.rate, query.is_dry_run) = (params.parsed("rate")?, params.flag("dry-run")?);
    query.from = position(params, &query.order)?;
    // Leaves most of `requests_max` to other clients.
    query.in_flight_max = query.in_flight_max.min(frontend.limits.requests.max().div_ceil(4));
    if !query.is_dry_run && params.bytes("confirm") != Some(prefix) {
        let detail =
            "repeat the prefix in ?confirm=, or count its keys with ?dry-run=true; nothing was deleted";
        return Err(Problem::bad("confirmation-missing", detail).with("parameter", "confirm"));
    }
    Ok(query)
}

/// Runs `deletion` until it ends or the time is over. Returns its first failure.
async fn run(frontend: &Frontend, deletion: &mut PrefixDeletion, deadline_ms: u32) -> Option<Problem> {
    let (began, from) = (Instant::now(), deletion.position().cloned());
    let (mut pending, mut failure) = (FuturesUnordered::new(), None);
    loop {
        while let Some((ticket, body)) = deletion.next_request(began.elapsed()) {
            match frontend.submit(body, RequestOptions::without_receipt(deadline_ms)) {
                Ok(request) => pending.push(async move { (ticket, request.reply().await) }),
                Err(problem) => {
                    deletion.on_refused(ticket);
                    failure = Some(problem);
                }
            }
        }
        if began.elapsed() >= TIME_MAX && deletion.position() != from.as_ref() {
            deletion.stop();
        }
        let due = deletion.next_timer();
        let failed = tokio::select! {
            Some((ticket, reply)) = pending.next() => match reply {
                Ok(reply) => deletion.on_response(ticket, reply.body).map(|body| problem_of(&body)),
                Err(lost) => {
                    deletion.on_unknown(ticket);
                    Some(lost)
                }
            },
            () = sleep_until(began + due.unwrap_or_default()), if due.is_some() => None,
            else => return failure,
        };
        failure = failure.or(failed);
    }
}

fn problem_of(response: &ResponseBody) -> Problem {
    match response {
        ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, .. }) => {
            let detail = format!("{acked} of {required} required replicas acknowledged a delete in time");
            Problem::unknown("write-unacknowledged", detail)
        }
        other => outcome::failure(other),
    }
}

/// The error after some deletes. That of the failed request alone would say that nothing was changed.
fn incomplete(cause: &Problem) -> Problem {
    let detail =
        "a request failed, and only some of the keys may be deleted; see cause, and send this request again";
    Problem::unknown("deletion-incomplete", detail).with("cause", cause.document())
}
