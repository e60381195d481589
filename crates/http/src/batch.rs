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
use quorate_types::{KeyspaceId, Level, Version, decode_text};
use quorate_wire::transaction::Step;
use quorate_wire::{RequestBody, ResponseBody};
use serde::Serialize;
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use crate::condition::refuse_conditions;
use crate::frontend::{Frontend, PendingRequest, RequestOptions, Shared};
use crate::json_line::push_line;
use crate::json_request::{self, BATCH, JsonRequest, Parsed};
use crate::names::Names;
use crate::outcome::{self, Read};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply::{self, Text};
use crate::scan::{array_of, ndjson};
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
    /// The hash of its key. A collision only makes it wait.
    key: u64,
    /// The request if it is a write, to describe how to repeat it.
    write: Option<RequestBody>,
    pending: PendingRequest<'a>,
}

/// The answer to an operation that has succeeded.
#[derive(Serialize)]
struct Answer<'a> {
    message: &'static str,
    status: u16,
    #[serde(flatten)]
    value: Option<Text<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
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
    Ok(if text.is_some() {
        let mut answers = array_of(answers);
        answers.push(b'\n');
        reply::with_type(StatusCode::OK, answers.into(), "application/json")
    } else {
        ndjson(answers)
    })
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
        let key = request.as_ref().ok().map(|(key, _)| *key);
        let same = |one: &Line<'_>| one.1.as_ref().is_ok_and(|one| Some(one.key) == key);
        // Taking all answers first lets the next requests reach their shards together.
        let is_answered = |(_, one): &Line<'_>| one.as_ref().is_ok_and(|one| one.pending.is_answered());
        while running.len() >= CONCURRENT_MAX
            || running.front().is_some_and(is_answered)
            || running.iter().any(same)
        {
            finish_oldest(&mut running, &mut answers, &options.names).await;
        }
        let started = request.and_then(|(key, body)| {
            check_size(&answers)?;
            let send = RequestOptions::without_receipt(options.deadline_ms);
            Ok(Operation {
                key,
                write: body.is_write().then(|| body.clone()),
                pending: frontend.submit(body, send)?,
            })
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
    let added = match first {
        // Otherwise the answer would exceed its limit by all values that were requested before it was reached.
        Ok(Operation { write: None, .. }) if answers.len() >= 2 * ANSWER_BYTES_MAX => {
            Err(too_large("this value is left out"))
        }
        Ok(one) => add_answer(one, answers, names).await,
        Err(problem) => Err(problem),
    };
    if let Err(problem) = added {
        push_line(answers, &problem.with("line", number).document());
    }
}

async fn add_answer(one: Operation<'_>, answers: &mut Vec<u8>, names: &Names) -> Result<(), Problem> {
    fn found(value: &[u8], version: Option<Version>) -> Answer<'_> {
        Answer {
            message: "found",
            status: 200,
            value: Some(Text::of(value)),
            version: version.map(|it| it.to_string()),
        }
    }
    let absent = Answer { message: "not found", status: 404, ..found(b"", None) };
    match (one.write, one.pending.reply().await?.body) {
        (Some(write), body) => {
            let (status, message) =
                if write.value().is_some() { (201, "key store") } else { (204, "deleted") };
            let version = Some(outcome::written(&write, body)?.version.to_string());
            push_line(answers, &Answer { message, status, value: None, version });
        }
        (None, ResponseBody::Siblings(all)) => match all.values.first() {
            Some(newest) => {
                let line = json!(found(&newest.value, Some(newest.version)));
                push_line(answers, &siblings::with_members(line, &all, names));
            }
            None => push_line(answers, &absent),
        },
        (None, body) => match &outcome::read(body)? {
            Read::Found(record) => {
                push_line(answers, &found(record.value.as_deref().unwrap_or_default(), Some(record.version)));
            }
            _ => push_line(answers, &absent),
        },
    }
    Ok(())
}

/// The hash of the key of a line, and its request.
fn to_request(operation: JsonRequest, options: &BatchOptions) -> Result<(u64, RequestBody), Problem> {
    let (key, step) = operation.into_step()?;
    let (keyspace, hash, level) = (options.keyspace, xxh3_64(&key), options.level);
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
    Ok((hash, request))
}
