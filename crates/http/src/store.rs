//! `/api/v1/store`: get, put and delete one key, which is in the path, the query or the body.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, request};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use quorate_types::{CausalContext, KeyspaceId, Version};
use quorate_wire::{ChangeId, Command, RequestBody, ResponseBody};

use crate::accept::Format;
use crate::body::{self, Media};
use crate::context::{CONTEXT, Seen};
use crate::frontend::{Frontend, RequestOptions, Shared};
use crate::json_request::{self, JsonRequest};
use crate::outcome::{self, Written};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::read::{KeyRead, causal_context};
use crate::reply::{self, KeyText, Text, WriteBody};
use crate::reply_room::CountedBytes;
use crate::value::{Encoding, JsonValue, checked_string};
use crate::watch::long_poll;
use crate::{condition, key};

/// The path before a key.
const PREFIX: &str = "/api/v1/store/";
const PUT_EXPECTED: &str = r#"{"key": "...", "value": "..."}, with "key64" for a key and "encoding": "base64" for a value that is not text"#;
/// A document is never stored by guessing: one that happens to look like a request would be stored differently from the others.
const DOCUMENT_ADVICE: &str = "To store the body itself as the value, send it to /api/v1/store/KEY with Content-Type: application/octet-stream";
const KEY_EXPECTED: &str = r#"{"key": "..."} or {"key64": "..."}, or the body of a PUT"#;
/// The members that a JSON body may have beside its key.
const VALUE_MEMBERS: &[&str] = &["value", "encoding"];

/// A key and its keyspace.
struct KeyRef {
    keyspace: KeyspaceId,
    key: Bytes,
}

/// The key in path or query.
fn named_key(parts: &request::Parts, params: &Params) -> Result<Option<Bytes>, Problem> {
    let path = parts.uri.path();
    one_key(path.starts_with(PREFIX).then(|| key::in_path(path, PREFIX)).transpose()?, params.key()?)
}

fn one_key(first: Option<Bytes>, second: Option<Bytes>) -> Result<Option<Bytes>, Problem> {
    match (first, second) {
        (Some(first), Some(second)) if first != second => {
            Err(Problem::bad("key-twice", "the request has two different keys"))
        }
        (first, second) => Ok(first.or(second)),
    }
}

fn no_key() -> Problem {
    Problem::bad(
        "key-missing",
        "missing key: use /api/v1/store/KEY, ?key=, ?key64= (base64url), or a JSON body",
    )
}

/// `GET`: 200 with the value, 304, or 404.
pub(crate) async fn get(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (parts, _) = request.into_parts();
    let params = Params::parse(parts.uri.query(), params::READ)?;
    let key = named_key(&parts, &params)?.ok_or_else(no_key)?;
    let read = KeyRead::new(&frontend, key, &params, &parts.headers)?;
    match params.duration_ms("wait")?.map(Duration::from_millis) {
        // Boxed, so that the future of a plain read stays small.
        Some(wait) => Box::pin(long_poll::answer(&frontend, &read, &parts.headers, wait)).await,
        None => read.response(&frontend, read.send(&frontend).await?, &parts.headers).await,
    }
}

/// `PUT` and `POST`: 201 when the value is durable at the level; 204 with `return=minimal`.
pub(crate) async fn put(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), params::WRITE)?;
    let named = named_key(&parts, &params)?;
    let media = put_media(&parts.headers, named.as_ref())?;
    let wanted = requested_return(&parts.headers, &params)?;
    let body = body::read(&frontend, body).await?;
    let (key, value) = put_parts(&body, named, media)?;
    let target = KeyRef { keyspace: params.keyspace(&frontend)?, key };
    if wanted != Some(Returning::Minimal) {
        frontend.wait_for_room(value.len(), params.deadline_ms()?).await?;
    }
    let mut response = write(&frontend, &parts, &params, &target, Some(value.clone())).await?;
    if wanted != Some(Returning::Minimal) {
        response = with_body(response, StatusCode::CREATED, &target.key, &value);
    }
    Ok(response)
}

/// The type of the body. Without a key in path or query it must be JSON, which `curl -d` does not declare.
fn put_media(headers: &HeaderMap, named: Option<&Bytes>) -> Result<Media, Problem> {
    match (body::media(headers), named.is_some()) {
        (Media::Json, _) | (Media::Unspecified, false) => Ok(Media::Json),
        (_, true) => Ok(Media::Other),
        (Media::Other, false) => {
            let detail =
                format!("without a key in path or query the body must be application/json: {PUT_EXPECTED}");
            Err(Problem::rejected(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported-media-type", detail))
        }
    }
}

fn put_parts(body: &CountedBytes, named: Option<Bytes>, media: Media) -> Result<(Bytes, Bytes), Problem> {
    if media != Media::Json {
        return Ok((named.ok_or_else(no_key)?, checked_string(body.bytes.clone())?));
    }
    let advised = |problem: Problem| problem.with_advice(DOCUMENT_ADVICE);
    match json_parts(body, named).map_err(advised)? {
        (key, value, Some(encoding)) => Ok((key, encoding.decoded(value)?)),
        (key, value, None) => Ok((key, Encoding::Utf8.decoded(value).map_err(advised)?)),
    }
}

fn json_parts(
    body: &CountedBytes,
    named: Option<Bytes>,
) -> Result<(Bytes, JsonValue, Option<Encoding>), Problem> {
    let request = JsonRequest::of_body(&body.bytes, PUT_EXPECTED, VALUE_MEMBERS)?;
    let key = one_key(named, request.key()?)?.ok_or_else(no_key)?;
    let value = request.value.ok_or_else(|| json_request::bad(PUT_EXPECTED, "value is missing"))?;
    Ok((key, value, request.encoding))
}

/// `DELETE`: 204, or 200 with `return=representation`.
pub(crate) async fn delete(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), params::DELETE)?;
    let named = named_key(&parts, &params)?;
    let wanted = requested_return(&parts.headers, &params)?;
    let key = one_key(named, body_key(&frontend, body).await?)?.ok_or_else(no_key)?;
    let target = KeyRef { keyspace: params.keyspace(&frontend)?, key };
    let mut response = write(&frontend, &parts, &params, &target, None).await?;
    if wanted == Some(Returning::Representation) {
        response = with_body(response, StatusCode::OK, &target.key, b"");
    }
    Ok(response)
}

/// The key in the body of a `DELETE`. It is read even if path or query have a key, to refuse a different one.
///
/// A value is ignored, so that a client can send the same body as with `PUT`.
async fn body_key(frontend: &Frontend, body: Body) -> Result<Option<Bytes>, Problem> {
    let body = body::read(frontend, body).await?;
    if body.bytes.is_empty() {
        return Ok(None);
    }
    JsonRequest::of_body(&body.bytes, KEY_EXPECTED, VALUE_MEMBERS)?.key()
}

/// Writes `value`, or deletes `target`; answers 204 with the version, the context and the receipt.
async fn write(
    frontend: &Frontend,
    parts: &request::Parts,
    params: &Params,
    target: &KeyRef,
    value: Option<Bytes>,
) -> Result<Response, Problem> {
    let deadline_ms = params.deadline_ms()?;
    let seen = Seen::of(&parts.headers, target.keyspace, &target.key)?;
    let context = causal_context(frontend, target.keyspace, &seen);
    let attempt = params.with_version(write_request(parts, params, target, value, context)?)?;
    if let Seen::Other(version) = seen {
        wait_for_clock(frontend, version, deadline_ms).await;
    }
    let failed = |problem| outcome::keep_unknown(&attempt, problem);
    let reply =
        frontend.call(attempt.clone(), RequestOptions::with_receipt(deadline_ms)).await.map_err(failed)?;
    let Written { version, expires_at_ms } = match &reply.body {
        ResponseBody::Changed(changed) => match changed.version {
            Some(version) if changed.is_written => Written { version, expires_at_ms: changed.expires_at_ms },
            present => return Err(condition::unmet(&parts.headers, present)),
        },
        body => outcome::written(&attempt, body.clone())
            .map_err(|problem| outcome::with_cause(problem, reply.receipt.as_deref()))
            .map_err(failed)?,
    };
    let mut response = StatusCode::NO_CONTENT.into_response();
    if let ResponseBody::SiblingWritten { context, .. } = reply.body {
        reply::add(response.headers_mut(), CONTEXT, &context.to_string());
    } else {
        check_newer(version, &seen)?;
        reply::add_version(response.headers_mut(), target.keyspace, &target.key, version, Format::Raw);
    }
    reply::add_expiry(response.headers_mut(), expires_at_ms);
    if let Some(receipt) = reply.receipt {
        reply::add_receipt(response.headers_mut(), &frontend.node.names(), &receipt);
    }
    Ok(response)
}

fn write_request(
    parts: &request::Parts,
    params: &Params,
    target: &KeyRef,
    value: Option<Bytes>,
    context: Option<Box<CausalContext>>,
) -> Result<RequestBody, Problem> {
    let (keyspace, key, version) = (target.keyspace, target.key.clone(), None);
    let (level, expiry) = (params.level()?, params.expiry()?);
    let command = |condition| match value.clone() {
        Some(value) => Command::Set { value, expiry, condition },
        None => Command::Delete(condition),
    };
    let commands: Vec<_> = condition::of_write(parts, params)?.into_iter().map(command).collect();
    Ok(match (value, context) {
        _ if !commands.is_empty() => RequestBody::Change { keyspace, key, commands, id: ChangeId::New },
        (value, Some(context)) => RequestBody::CausalWrite {
            keyspace,
            key,
            value: value.map(Box::new),
            level,
            expiry,
            version,
            context,
        },
        (Some(value), None) => RequestBody::Put { keyspace, key, value, level, expiry, version },
        (None, None) => RequestBody::Delete { keyspace, key, level, version },
    })
}

/// The answer of a write with a body, and the headers of its `empty` answer.
fn with_body(empty: Response, status: StatusCode, key: &[u8], value: &[u8]) -> Response {
    let superseded = empty.headers().contains_key(reply::SUPERSEDED);
    let body = WriteBody { message: "key store", key: KeyText::of(key), value: Text::of(value), superseded };
    let mut response = reply::json(status, &body);
    response.headers_mut().extend(empty.into_parts().0.headers);
    response
}

/// Longest wait until the clock has passed the version of a context.
const CLOCK_WAIT_MS_MAX: u64 = 5_000;

/// Waits until the clock has passed `seen`, so that the write gets a newer version, unless that is too far in the future.
async fn wait_for_clock(frontend: &Frontend, seen: Version, deadline_ms: u32) {
    let ahead_ms = (seen.timestamp.wall_ms() + 1).saturating_sub(frontend.node.wall_ms());
    let bound_ms =
        if deadline_ms == 0 { CLOCK_WAIT_MS_MAX } else { u64::from(deadline_ms).min(CLOCK_WAIT_MS_MAX) };
    if (1..=bound_ms).contains(&ahead_ms) {
        tokio::time::sleep(Duration::from_millis(ahead_ms)).await;
    }
}

/// A repeated or conditional write can have an older version than its context.
fn check_newer(written: Version, seen: &Seen) -> Result<(), Problem> {
    let Some(seen) = seen.version().filter(|seen| written < *seen) else { return Ok(()) };
    let detail = "the write got an older version than the context, which may replace it: read the key at ALL, and write again";
    Err(Problem::unknown("clock-behind", detail).with("seen", seen.to_string()))
}

/// Whether the answer to a write has a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Returning {
    Minimal,
    Representation,
}

/// `?return=`, else `Prefer: return=`, of which unknown values are ignored (RFC 7240).
fn requested_return(headers: &HeaderMap, params: &Params) -> Result<Option<Returning>, Problem> {
    let preferred = headers.get_all("prefer").iter().filter_map(|value| value.to_str().ok());
    let preferred = preferred.flat_map(|value| value.split([',', ';'])).find_map(|one| match one.trim() {
        "return=minimal" => Some(Returning::Minimal),
        "return=representation" => Some(Returning::Representation),
        _ => None,
    });
    match params.text("return")? {
        None => Ok(preferred),
        Some("minimal") => Ok(Some(Returning::Minimal)),
        Some("representation") => Ok(Some(Returning::Representation)),
        Some(other) => {
            Err(Problem::bad("bad-parameter", format!("return: {other:?}: use minimal or representation")))
        }
    }
}
