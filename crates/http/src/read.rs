//! The read of one key: its request to the node, and the HTTP answer for the result.

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use quorate_types::collection::{has_mark, type_name};
use quorate_types::{CausalContext, KeyspaceId, Level, Receipt, Record, Refusal};
use quorate_wire::{Failure, RequestBody, ResponseBody};

use crate::accept::{self, Format};
use crate::context::Seen;
use crate::frontend::{Frontend, RequestOptions};
use crate::outcome::{self, Read};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply::{self, ReadBody, Text};
use crate::{condition, siblings};

/// A valid `GET` of a key.
pub(crate) struct KeyRead {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: Bytes,
    level: Option<Level>,
    seen: Seen,
    format: Format,
    deadline_ms: u32,
}

impl KeyRead {
    pub(crate) fn new(
        frontend: &Frontend,
        key: Bytes,
        params: &Params,
        headers: &HeaderMap,
    ) -> Result<KeyRead, Problem> {
        let (format, keyspace, level) =
            (accept::format(headers)?, params.keyspace(frontend)?, level(params)?);
        let seen = Seen::of(headers, keyspace, &key)?;
        Ok(KeyRead { keyspace, key, level, seen, format, deadline_ms: params.deadline_ms()? })
    }

    /// Asks the node.
    pub(crate) async fn send(&self, frontend: &Frontend) -> Result<quorate_wire::Response, Problem> {
        let (keyspace, key, level) = (self.keyspace, self.key.clone(), self.level);
        let body = match causal_context(frontend, keyspace, &self.seen) {
            Some(context) => RequestBody::CausalGet { keyspace, key, level, context },
            None => RequestBody::Get { keyspace, key, level },
        };
        frontend.call(body, RequestOptions::with_receipt(self.deadline_ms)).await
    }

    /// The answer for the node's `reply`, under the conditions in `headers`.
    pub(crate) async fn response(
        &self,
        frontend: &Frontend,
        reply: quorate_wire::Response,
        headers: &HeaderMap,
    ) -> Result<Response, Problem> {
        let names = frontend.node.names();
        let mut response = match reply.body {
            ResponseBody::Siblings(found)
                if !found.values.is_empty() && condition::is_not_modified(headers, None)? =>
            {
                StatusCode::NOT_MODIFIED.into_response()
            }
            ResponseBody::Siblings(found) => {
                siblings::response(&found, self.format, &names, reply.receipt.as_deref())
            }
            ResponseBody::Failed(_, Failure::Refused(Refusal::BehindSession)) => {
                return Err(stale(frontend, self).await);
            }
            ResponseBody::Failed(_, Failure::Refused(why @ Refusal::NeedsRanges { .. })) => {
                let problem = outcome::refused(&why).with("needs_range", true);
                return Err(problem.with_advice("Over HTTP, GET /api/v1/range reads a range"));
            }
            body => {
                let read = outcome::read(body)
                    .map_err(|problem| outcome::with_cause(problem, reply.receipt.as_deref()))?;
                read_response(frontend, self, &read, reply.receipt.as_deref(), headers)?
            }
        };
        if let Some(receipt) = reply.receipt {
            reply::add_receipt(response.headers_mut(), &names, &receipt);
        }
        Ok(response)
    }
}

/// A long poll reads at the level of its watch. A lower one could miss the change that the watch has reported.
fn level(params: &Params) -> Result<Option<Level>, Problem> {
    match (params.level()?, params.bytes("wait")) {
        (level, None) => Ok(level),
        (None, Some(_)) => Ok(Some(Level::LocalQuorum)),
        (Some(_), Some(_)) => {
            Err(params::bad("level", "a request with wait always reads at a majority; leave level out"))
        }
    }
}

/// The context for the node, unless a plain request is enough.
pub(crate) fn causal_context(
    frontend: &Frontend,
    keyspace: KeyspaceId,
    seen: &Seen,
) -> Option<Box<CausalContext>> {
    match seen {
        Seen::Key(context) => Some(context.clone()),
        _ => frontend.has_siblings(keyspace).then(Box::default),
    }
}

/// Without a value, conditions are ignored (RFC 9110 §13.2.1).
fn read_response(
    frontend: &Frontend,
    target: &KeyRead,
    read: &Read,
    receipt: Option<&Receipt>,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let format = match read {
        Read::Found(Record { value: Some(value), .. }) if target.format == Format::Raw && has_mark(value) => {
            accept::collection_format(headers, type_name(value))?
        }
        _ => target.format,
    };
    let mut response = match read.record(receipt, || frontend.is_serial(target.keyspace)) {
        Ok(record) => found(record, format, headers)?,
        Err(why) => reply::absent(why),
    };
    if let Some(version) = read.version() {
        reply::add_version(response.headers_mut(), target.keyspace, &target.key, version, format);
    }
    Ok(response)
}

fn found(record: &Record, format: Format, headers: &HeaderMap) -> Result<Response, Problem> {
    let value = record.value.clone().unwrap_or_default();
    let mut response = match format {
        _ if condition::is_not_modified(headers, Some(record.version))? => {
            StatusCode::NOT_MODIFIED.into_response()
        }
        Format::Raw => reply::raw(value),
        Format::Json => reply::json(StatusCode::OK, &ReadBody { message: "found", value: Text::of(&value) }),
    };
    reply::add_expiry(response.headers_mut(), record.expiry.at_ms);
    reply::add(response.headers_mut(), header::VARY, "accept");
    Ok(response)
}

/// Reads once more, without the context, to say which version a replica has.
async fn stale(frontend: &Frontend, KeyRead { keyspace, key, seen, .. }: &KeyRead) -> Problem {
    const DEADLINE_MS: u32 = 100;
    let body = RequestBody::Get { keyspace: *keyspace, key: key.clone(), level: Some(Level::One) };
    let reply = frontend.call(body, RequestOptions::without_receipt(DEADLINE_MS)).await;
    let held = reply.and_then(|reply| outcome::read(reply.body)).ok().and_then(|read| read.version());
    let detail = "the replicas that answer have an older version than the context: try again, or without it";
    Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "stale-read", detail)
        .with("seen", seen.version().map(|version| version.to_string()))
        .with("held", held.map(|version| version.to_string()))
        .retry_soon()
}
