//! `POST /api/v1/batch`: gets, puts and deletes, as JSON lines or as a JSON array. The answer has the same form, with a
//! status for each operation.
//!
//! Invariants:
//! - there is one answer for each operation, in the same order, whether others fail or not; a batch is not a transaction;
//! - at most [`CONCURRENT_MAX`] operations run concurrently, and those on one key run in order;
//! - the size of the answer is bounded: after [`ANSWER_BYTES_MAX`] no operation is started, and each gets an error. The first
//!   invalid line after that ends the answer, as short invalid lines would get long errors.

use std::collections::VecDeque;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, Version, decode_text};
use quorate_wire::{ExpiryRequest, RequestBody, ResponseBody};
use serde_json::{Value, json};

use crate::condition::refuse_conditions;
use crate::frontend::{Frontend, PendingRequest, RequestOptions, Shared};
use crate::json_request::{self, JsonRequest, Op, Parsed};
use crate::names::Names;
use crate::outcome::{self, Read};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply::{self, ReadBody, Text};
use crate::scan::{array_of, ndjson, push_line};
use crate::{body, siblings};

/// Operations of one batch that run concurrently.
const CONCURRENT_MAX: usize = 64;
/// Bytes of an answer after which no operation is started.
const ANSWER_BYTES_MAX: usize = 8 << 20;
const EXPECTED: &str = r#"lines, or an array, of {"op":"get"|"put"|"delete","key":"...", and for a put "value":"...","ttl_ms":N}"#;

/// Parameters that apply to all operations of a batch.
struct BatchOptions {
    keyspace: KeyspaceId,
    level: Option<Level>,
    deadline_ms: u32,
    names: Arc<Names>,
}

/// An operation that was started.
struct Operation<'a> {
    op: Op,
    key: Bytes,
    /// The request, to describe how to repeat it.
    attempt: RequestBody,
    pending: PendingRequest<'a>,
}

/// The number of a line, and an operation in it or why it was not started.
type Line<'a> = (usize, Result<Operation<'a>, Problem>);

pub(crate) async fn batch(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), params::BATCH)?;
    let options = BatchOptions {
        keyspace: params.keyspace(&frontend)?,
        level: params.level()?,
        deadline_ms: params.deadline_ms()?,
        names: frontend.node.names(),
    };
    refuse_conditions(&parts.headers)?;
    let body = body::read(&frontend, body).await?;
    let lines =
        json_request::lines(&body.bytes).map_err(|why| json_request::bad(EXPECTED, &why.to_string()))?;
    match decode_text(&lines) {
        Ok(text) if text.trim_start().starts_with('[') => {
            let mut answers =
                array_of(run(&frontend, &options, JsonRequest::of_array(&text, EXPECTED)?).await);
            answers.push(b'\n');
            Ok(reply::with_type(StatusCode::OK, answers.into(), "application/json"))
        }
        _ => Ok(ndjson(run(&frontend, &options, JsonRequest::of_lines(&lines, EXPECTED)).await)),
    }
}

/// Runs `operations`, and returns a line with the answer to each.
async fn run(
    frontend: &Frontend,
    options: &BatchOptions,
    operations: impl Iterator<Item = Parsed>,
) -> Vec<u8> {
    let (mut answers, mut running) = (Vec::new(), VecDeque::new());
    for (number, parsed) in operations {
        let request = parsed.and_then(|operation| to_request(operation, options));
        if request.is_err() && check_size(&answers).is_err() {
            let last = too_large("this line is invalid, and nothing after it was started");
            running.push_back((number, Err(last)));
            break;
        }
        let key = request.as_ref().ok().map(|(_, key, _)| key.clone());
        let same = |one: &Line<'_>| one.1.as_ref().is_ok_and(|one| Some(&one.key) == key.as_ref());
        while running.len() >= CONCURRENT_MAX || running.iter().any(same) {
            finish_oldest(&mut running, &mut answers, &options.names).await;
        }
        let started = request.and_then(|(op, key, body)| {
            check_size(&answers)?;
            let send = RequestOptions::without_receipt(options.deadline_ms);
            Ok(Operation { op, key, attempt: body.clone(), pending: frontend.submit(body, send)? })
        });
        running.push_back((number, started));
    }
    while !running.is_empty() {
        finish_oldest(&mut running, &mut answers, &options.names).await;
    }
    answers
}

fn check_size(answers: &[u8]) -> Result<(), Problem> {
    if answers.len() < ANSWER_BYTES_MAX {
        return Ok(());
    }
    Err(too_large("this operation was not started"))
}

fn too_large(what: &str) -> Problem {
    let detail = format!("the answer exceeds {ANSWER_BYTES_MAX} bytes; {what}: send it in another batch");
    Problem::failed(StatusCode::TOO_MANY_REQUESTS, "answer-too-large", detail)
}

/// Waits for the oldest operation and adds its answer.
async fn finish_oldest(running: &mut VecDeque<Line<'_>>, answers: &mut Vec<u8>, names: &Names) {
    let Some((number, first)) = running.pop_front() else { return };
    let answer = match first {
        Ok(one) => answered(one, names).await,
        Err(problem) => Err(problem),
    };
    push_line(answers, &answer.unwrap_or_else(|problem| problem.with("line", number).document()));
}

async fn answered(
    Operation { op, attempt, pending, .. }: Operation<'_>,
    names: &Names,
) -> Result<Value, Problem> {
    let body = pending.reply().await?.body;
    if op != Op::Get {
        let written = outcome::written(&attempt, body)?;
        let (status, message) = if op == Op::Put { (201, "key store") } else { (204, "deleted") };
        return Ok(json!({ "status": status, "message": message, "version": written.version.to_string() }));
    }
    let found = |value: &[u8], version: Version| {
        let mut line = json!(ReadBody { message: "found", value: Text::of(value) });
        line["status"] = 200.into();
        line["version"] = version.to_string().into();
        line
    };
    let line = match body {
        ResponseBody::Siblings(all) => all
            .values
            .first()
            .map(|newest| siblings::with_members(found(&newest.value, newest.version), &all, names)),
        body => match outcome::read(body)? {
            Read::Found(record) => Some(found(&record.value.unwrap_or_default(), record.version)),
            _ => None,
        },
    };
    Ok(line.unwrap_or_else(|| json!({ "status": 404, "message": "not found", "value": "" })))
}

/// The request for a line.
fn to_request(operation: JsonRequest, options: &BatchOptions) -> Result<(Op, Bytes, RequestBody), Problem> {
    let missing = || Problem::bad("key-missing", format!("name a key: {EXPECTED}"));
    let named = operation.key()?.ok_or_else(missing)?;
    let JsonRequest { op, value, encoding, ttl_ms, .. } = operation;
    let op = op.ok_or_else(|| json_request::bad(EXPECTED, "op is missing"))?;
    let invalid = |why| Err(Problem::bad("bad-json", format!("{why}: {EXPECTED}")));
    let (keyspace, key, level) = (options.keyspace, named.clone(), options.level);
    let request = match (op, value, ttl_ms) {
        (Op::Get, None, None) if options.names.with_siblings.contains(&keyspace) => {
            RequestBody::CausalGet { keyspace, key, level, context: Box::default() }
        }
        (Op::Get, None, None) => RequestBody::Get { keyspace, key, level },
        (Op::Delete, None, None) => RequestBody::Delete { keyspace, key, level, version: None },
        (Op::Put, Some(value), ttl_ms) if ttl_ms != Some(ExpiryRequest::TtlMs(0)) => {
            let value = encoding.unwrap_or_default().decoded(value)?;
            let expiry = ttl_ms.unwrap_or(ExpiryRequest::KeyspaceDefault);
            RequestBody::Put { keyspace, key, value, level, expiry, version: None }
        }
        (Op::Put, Some(_), _) => return invalid("ttl_ms must be above 0; omit it, or delete the key"),
        (Op::Put, None, _) => return invalid("a put needs a value"),
        _ => return invalid("a get or delete takes neither value nor ttl_ms"),
    };
    Ok((op, named, request))
}
