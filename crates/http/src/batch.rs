//! `POST /api/v1/batch`: gets, puts and deletes, as JSON lines or as a JSON array. The answer has the same form, with a
//! status for each operation. With `atomic=true`, it is a [transaction](crate::transaction).
//!
//! Invariants of other batches:
//! - there is one answer for each operation, in the same order, whether others fail or not;
//! - a check ends the batch with an error, because the writes after it would run without their condition;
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
use quorate_wire::transaction::Step;
use quorate_wire::{RequestBody, ResponseBody};
use serde_json::{Value, json};

use crate::condition::refuse_conditions;
use crate::frontend::{Frontend, PendingRequest, RequestOptions, Shared};
use crate::json_request::{self, BATCH, JsonRequest, Parsed};
use crate::names::Names;
use crate::outcome::{self, Read};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply::{self, ReadBody, Text};
use crate::scan::{array_of, ndjson, push_line};
use crate::{body, siblings, transaction};

/// Operations of one batch that run concurrently.
const CONCURRENT_MAX: usize = 64;
/// Bytes of an answer after which no operation is started.
const ANSWER_BYTES_MAX: usize = 8 << 20;

/// Parameters that apply to all operations of a batch.
struct BatchOptions {
    keyspace: KeyspaceId,
    level: Option<Level>,
    deadline_ms: u32,
    names: Arc<Names>,
}

/// An operation that was started.
struct Operation<'a> {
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
    let is_atomic = params.flag("atomic")?;
    refuse_conditions(&parts.headers)?;
    let body = body::read(&frontend, body).await?;
    let lines = json_request::lines(&body.bytes).map_err(|why| json_request::bad(BATCH, &why.to_string()))?;
    let text = decode_text(&lines).ok().filter(|text| text.trim_start().starts_with('['));
    let operations: Box<dyn Iterator<Item = Parsed> + Send> = match &text {
        Some(text) => Box::new(JsonRequest::of_array(text, BATCH)?),
        None => Box::new(JsonRequest::of_lines(&lines, BATCH)),
    };
    let answers = if is_atomic {
        transaction::run(&frontend, &params, operations).await?
    } else {
        run(&frontend, &options, operations).await
    };
    let response = if text.is_some() {
        let mut answers = array_of(answers);
        answers.push(b'\n');
        reply::with_type(StatusCode::OK, answers.into(), "application/json")
    } else {
        ndjson(answers)
    };
    Ok(if is_atomic { body::count_written_until_sent(&frontend, response).await } else { response })
}

/// Runs `operations`, and returns a line with the answer to each.
async fn run(
    frontend: &Frontend,
    options: &BatchOptions,
    operations: impl Iterator<Item = Parsed>,
) -> Vec<u8> {
    let (mut answers, mut running) = (Vec::new(), VecDeque::new());
    for (number, parsed) in operations {
        if parsed.as_ref().is_ok_and(JsonRequest::is_check) {
            let detail = "a check needs atomic=true; nothing after it was started";
            running.push_back((number, Err(Problem::bad("bad-condition", detail))));
            break;
        }
        let request = parsed.and_then(|operation| to_request(operation, options));
        if request.is_err() && check_size(&answers).is_err() {
            let last = too_large("this line is invalid, and nothing after it was started");
            running.push_back((number, Err(last)));
            break;
        }
        let key = request.as_ref().ok().map(|(key, _)| key.clone());
        let same = |one: &Line<'_>| one.1.as_ref().is_ok_and(|one| Some(&one.key) == key.as_ref());
        while running.len() >= CONCURRENT_MAX || running.iter().any(same) {
            finish_oldest(&mut running, &mut answers, &options.names).await;
        }
        let started = request.and_then(|(key, body)| {
            check_size(&answers)?;
            let send = RequestOptions::without_receipt(options.deadline_ms);
            Ok(Operation { key, attempt: body.clone(), pending: frontend.submit(body, send)? })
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
    Operation { attempt, pending, .. }: Operation<'_>,
    names: &Names,
) -> Result<Value, Problem> {
    let body = pending.reply().await?.body;
    if attempt.is_write() {
        let written = outcome::written(&attempt, body)?;
        let (status, message) = if attempt.value().is_some() { (201, "key store") } else { (204, "deleted") };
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

/// The key of a line, and its request.
fn to_request(operation: JsonRequest, options: &BatchOptions) -> Result<(Bytes, RequestBody), Problem> {
    let (named, step) = operation.into_step()?;
    let (keyspace, key, level) = (options.keyspace, named.clone(), options.level);
    let request = match step {
        Step::Get if options.names.with_siblings.contains(&keyspace) => {
            RequestBody::CausalGet { keyspace, key, level, context: Box::default() }
        }
        Step::Get => RequestBody::Get { keyspace, key, level },
        Step::Delete => RequestBody::Delete { keyspace, key, level, version: None },
        Step::Put(value, expiry) => RequestBody::Put { keyspace, key, value, level, expiry, version: None },
        Step::Check(_) | Step::Increment(_) => {
            return Err(Problem::bad("bad-json", "an increment needs atomic=true"));
        }
    };
    Ok((named, request))
}
