//! `POST /api/v1/batch?atomic=true`: the lines of a batch as one transaction.
//!
//! Invariant: nothing is sent before every line is valid, and the answer has either a line for each, or is one problem.

use axum::http::StatusCode;
use quorate_types::Refusal;
use quorate_wire::transaction::{Step, StepResult, Transacted, Transaction};
use quorate_wire::{CommandError, RequestBody};
use serde_json::{Value, json};

use crate::condition::precondition_failed;
use crate::frontend::Frontend;
use crate::json_line::push_line;
use crate::json_request::{JsonRequest, Parsed};
use crate::node::Counter;
use crate::params::Params;
use crate::problem::Problem;
use crate::reply::{KeyText, ReadBody, Text};
use crate::{commands, increment, outcome};

/// Runs `lines` as one transaction, and returns a line with the answer to each.
pub(crate) async fn run(
    frontend: &Frontend,
    params: &Params,
    lines: impl Iterator<Item = Parsed>,
) -> Result<Vec<u8>, Problem> {
    let mut transaction = Transaction::new();
    // One step too many is enough for the refusal.
    for (index, (line, parsed)) in lines.take(Transaction::STEPS_MAX + 1).enumerate() {
        let invalid = |problem: Problem| problem.with("index", index).with("line", line);
        let (key, step) = parsed.and_then(JsonRequest::into_step).map_err(invalid)?;
        transaction.add(key, step);
    }
    let (index, problem) = match send(frontend, params, &transaction).await? {
        Transacted::Committed(results) => {
            let mut answers = Vec::new();
            for ((_, step), result) in transaction.steps().iter().zip(&results) {
                push_line(&mut answers, &answer(step, result));
            }
            return Ok(answers);
        }
        Transacted::Unmet { step, present } => (
            step,
            precondition_failed("a condition is false; nothing was written")
                .with("present", present.map(|it| it.to_string())),
        ),
        Transacted::Failed { step, error } => (step, failed(error)),
        _ => return Err(outcome::write_lost()),
    };
    Err(match KeyText::of(&transaction.steps()[index].0) {
        KeyText::Plain { key } => problem.with("index", index).with("key", key),
        KeyText::Base64 { key64 } => problem.with("index", index).with("key64", key64),
    })
}

async fn send(
    frontend: &Frontend,
    params: &Params,
    transaction: &Transaction,
) -> Result<Transacted, Problem> {
    let keyspace = params.keyspace(frontend)?;
    let mut body = transaction.request(keyspace, params.level()?).map_err(|refusal| {
        refusal.limit().into_iter().for_each(|limit| frontend.count(Counter::Hit(limit)));
        outcome::refused(&refusal)
    })?;
    if transaction.steps().is_empty() {
        return Err(Problem::bad("bad-json", "a transaction needs a condition or an operation"));
    }
    if let RequestBody::Program { program, .. } = &mut body {
        let names = frontend.node.names();
        let spec = names.specs.get(&keyspace).ok_or(Refusal::UnknownKeyspace);
        spec.and_then(|spec| program.prepare_transaction(spec)).map_err(|why| outcome::refused(&why))?;
    }
    let executed = commands::execute(frontend, params, body).await?;
    transaction.result(&executed).ok_or_else(outcome::write_lost)?.map_err(|why| outcome::refused(&why))
}

fn failed(error: CommandError) -> Problem {
    match error {
        CommandError::TooLarge(bytes_max) => {
            let detail = format!("{error}; nothing was written");
            Problem::rejected(StatusCode::PAYLOAD_TOO_LARGE, "value-too-large", detail)
                .with("bytes_max", bytes_max)
        }
        CommandError::ReservedPrefix => Problem::bad("reserved-prefix", error.to_string()),
        _ => increment::not_incremented(error),
    }
}

fn answer(step: &Step, result: &StepResult) -> Value {
    let (status, mut line) = match (step, &result.value) {
        (Step::Check(_), _) => (200, json!({ "message": "holds" })),
        (Step::Put(..), _) => (201, json!({ "message": "key store" })),
        (Step::Delete, _) => (204, json!({ "message": "deleted" })),
        (Step::Increment(_), _) => (200, json!({ "message": "incremented", "value": result.integer() })),
        (_, Some(value)) => (200, json!(ReadBody { message: "found", value: Text::of(value) })),
        (_, None) => return json!({ "status": 404, "message": "not found", "value": "" }),
    };
    line["status"] = status.into();
    if let Some(version) = result.version {
        line["version"] = version.to_string().into();
    }
    line
}
