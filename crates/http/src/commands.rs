//! `POST /api/v1/commands`: Redis commands on one key, as one transaction. The dashboard changes single elements with it.

use std::fmt;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use quorate_commands::{Code, Error, instruction, prepare_for_one_key};
use quorate_interchange::json::{JsonBytes, parse_bytes};
use quorate_types::{Limit, WriteOutcome, decode_text};
use quorate_wire::{Executed, Output, Program, Reply, RequestBody, ResponseBody};
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::condition::refuse_conditions;
use crate::frontend::{Frontend, RequestOptions, Shared};
use crate::node::Counter;
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply_room::ReplyRoom;
use crate::{body, json_request, outcome, reply};

/// `transaction_size_max` of this route: the most commands, and the most words of each.
/// A parsed word takes many times the memory of its JSON.
const ITEMS_MAX: usize = 128;

/// 200 with the reply to each command.
pub(crate) async fn commands(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::COMMANDS)?;
    refuse_conditions(request.headers())?;
    let keyspace = params.keyspace(&frontend)?;
    let buffered = body::read(&frontend, request.into_body()).await?;
    let mut program = parse(&frontend, &buffered.bytes)?;
    let key = prepare_for_one_key(&mut program)
        .map_err(|error| Problem::bad("bad-command", error.reason.to_string()))?;
    let executed =
        execute(&frontend, &params, RequestBody::Program { keyspace, key: Some(key), program }).await?;
    if let Output::Aborted { error: text, .. } = &executed.output {
        return Err(match Error::from_text(text).map(|error| error.code) {
            Some(Code::ExecAbort) => {
                Problem::rejected(StatusCode::PRECONDITION_FAILED, "unexpected-content", text)
            }
            Some(Code::TryAgain) => {
                Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "refused", text).retry_soon()
            }
            _ => Problem::rejected(StatusCode::CONFLICT, "aborted", text),
        });
    }
    Ok(reply::json(StatusCode::OK, &executed.replies().iter().map(JsonReply).collect::<Vec<_>>()))
}

/// Runs the program in `body`.
pub(crate) async fn execute(
    frontend: &Frontend,
    params: &Params,
    body: RequestBody,
) -> Result<Box<Executed>, Problem> {
    let may_write = matches!(&body, RequestBody::Program { program, .. } if program.may_write);
    if !ReplyRoom::may_repeat(&body) {
        frontend.wait_for_room(usize::MAX, params.deadline_ms()?).await?;
    }
    let pending = frontend.submit(body, RequestOptions::without_receipt(params.deadline_ms()?))?;
    match pending.reply().await.map_err(|lost| if may_write { lost } else { outcome::read_lost() })?.body {
        ResponseBody::Executed(executed) => Ok(executed),
        ResponseBody::Write(WriteOutcome::Indeterminate { .. }) if may_write => {
            let detail = "too few replicas acknowledged in time; the write may be applied. Read the key before writing again";
            Err(Problem::unknown("write-unacknowledged", detail).with("version", Value::Null))
        }
        ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, .. }) => {
            Err(outcome::timed_out(acked, required))
        }
        other => Err(outcome::failure(&other)),
    }
}

fn parse(frontend: &Frontend, body: &[u8]) -> Result<Box<Program>, Problem> {
    let bad = |why: String| {
        json_request::bad(r#"an array of commands, such as [["HSET","key","field","value"]]"#, &why)
    };
    let text = decode_text(body).map_err(|why| bad(why.to_string()))?;
    let ShortArray::<ShortArray<&RawValue>>(commands) =
        serde_json::from_str(&text).map_err(|why| bad(why.to_string()))?;
    if commands.len() > ITEMS_MAX || commands.iter().any(|words| words.0.len() > ITEMS_MAX) {
        let limit = Limit::TransactionSize;
        frontend.count(Counter::Hit(limit));
        let detail = format!(
            "over HTTP, a transaction has at most {ITEMS_MAX} commands of {ITEMS_MAX} words each ({limit}); nothing was \
             done. Split it, or send it to the Redis port"
        );
        return Err(Problem::bad("bad-command", detail).with("limit", limit.name()));
    }
    let mut program = Box::<Program>::default();
    for words in commands {
        let words: Result<Vec<_>, _> = words.0.into_iter().map(parse_bytes).collect();
        program.instructions.push(instruction(words.map_err(bad)?));
    }
    Ok(program)
}

/// An array that is not empty. Of its items beyond [`ITEMS_MAX`], only the first is kept.
struct ShortArray<T>(Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ShortArray<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ShortArray(Vec::new()))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ShortArray<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array of 1 to {ITEMS_MAX} items")
    }

    fn visit_seq<S: SeqAccess<'de>>(mut self, mut array: S) -> Result<Self, S::Error> {
        while let Some(item) = array.next_element()? {
            if self.0.len() <= ITEMS_MAX {
                self.0.push(item);
            }
        }
        if self.0.is_empty() { Err(S::Error::invalid_length(0, &self)) } else { Ok(self) }
    }
}

/// A reply as JSON. A map is an array of pairs, because its names need not be text.
struct JsonReply<'a>(&'a Reply);

impl Serialize for JsonReply<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Reply::Null | Reply::NullArray => serializer.serialize_none(),
            Reply::Boolean(value) => value.serialize(serializer),
            Reply::Integer(value) => value.serialize(serializer),
            Reply::Status(text) => text.serialize(serializer),
            Reply::Error(text) => serializer.collect_map([("error", text)]),
            Reply::Bulk(bytes) | Reply::Double(bytes) | Reply::BigNumber(bytes) => {
                JsonBytes(bytes).serialize(serializer)
            }
            Reply::Verbatim(bytes) => JsonBytes(Reply::verbatim_text(bytes)).serialize(serializer),
            Reply::Array(items) | Reply::Set(items) => serializer.collect_seq(items.iter().map(JsonReply)),
            Reply::Map(pairs) | Reply::Pairs(pairs) => {
                serializer.collect_seq(pairs.iter().map(|(name, value)| [name, value].map(JsonReply)))
            }
        }
    }
}
