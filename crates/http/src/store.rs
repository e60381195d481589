//! `/api/v1/store`: get, put and delete one key, which is in the path, the query or the body.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header, request};
use axum::response::Response;
use bytes::Bytes;
use quorate_types::{KeyspaceId, Version};
use quorate_wire::RequestBody;

use crate::accept::{self, Format};
use crate::body::{self, BufferedBody, Media};
use crate::context::Context;
use crate::frontend::{Frontend, RequestOptions, Shared};
use crate::json_request::{self, JsonRequest};
use crate::key;
use crate::outcome::{self, Read, Written};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::reply::{self, KeyText, ReadBody, Text, WriteBody};

/// The path before a key.
const PREFIX: &str = "/api/v1/store/";
const PUT_EXPECTED: &str = r#"{"key": "...", "value": "..."}, with "key64" for a key and "encoding": "base64" for a value that is not text"#;
const KEY_EXPECTED: &str = r#"{"key": "..."} or {"key64": "..."}"#;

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
    let format = accept::format(&parts.headers)?;
    let context = context(&parts.headers)?;
    let target = KeyRef { keyspace: params.keyspace(&frontend)?, key };
    let (keyspace, key) = (target.keyspace, target.key.clone());
    let body = RequestBody::Get { keyspace, key, level: params.level()? };
    let reply = frontend.call(body, RequestOptions::with_receipt(params.deadline_ms()?)).await?;
    let read = outcome::read(reply.body)?;
    check_not_stale(&target, &read, context)?;
    check_if_match(&read, &parts.headers)?;
    let mut response = read_response(&read, format, &parts.headers);
    if let Some(version) = read.version() {
        reply::add_version(response.headers_mut(), target.keyspace, &target.key, version);
    }
    if let Some(receipt) = reply.receipt {
        reply::add_receipt(response.headers_mut(), &frontend.node.names(), &receipt);
    }
    Ok(response)
}

fn read_response(read: &Read, format: Format, headers: &HeaderMap) -> Response {
    let absent = match read {
        Read::Found(record) => {
            let mut response =
                found(record.value.clone().unwrap_or_default(), record.version, format, headers);
            reply::add_expiry(response.headers_mut(), record.expiry.at_ms);
            reply::add(response.headers_mut(), header::VARY, "accept");
            return response;
        }
        Read::Deleted(_) => "deleted",
        Read::Expired(_) => "expired",
        Read::Absent => "never written",
    };
    let body = ReadBody { message: "not found", value: Text::Plain { value: "" } };
    let mut response = reply::json(StatusCode::NOT_FOUND, &body);
    reply::add(response.headers_mut(), reply::ABSENT, absent);
    response
}

fn found(value: Bytes, version: Version, format: Format, headers: &HeaderMap) -> Response {
    if reply::is_known(headers, version) {
        return reply::empty(StatusCode::NOT_MODIFIED);
    }
    match format {
        Format::Raw => reply::raw(value),
        Format::Json => reply::json(StatusCode::OK, &ReadBody { message: "found", value: Text::of(&value) }),
    }
}

/// Checks `If-Match` if there is a value; else the answer is 404 (RFC 9110 §13.2.1).
fn check_if_match(read: &Read, headers: &HeaderMap) -> Result<(), Problem> {
    if !matches!(read, Read::Found(_)) || !reply::is_unmatched(headers) {
        return Ok(());
    }
    let detail =
        "If-Match never matches weak ETags, except *: compare the ETag of the answer, or use If-None-Match";
    Err(Problem::rejected(StatusCode::PRECONDITION_FAILED, "precondition-failed", detail))
}

/// Refuses an answer that is older than what the client has seen of this key.
fn check_not_stale(target: &KeyRef, read: &Read, context: Option<Context>) -> Result<(), Problem> {
    let Some(context) = context.filter(|context| context.is_of(target.keyspace, &target.key)) else {
        return Ok(());
    };
    if read.version() >= Some(context.version) {
        return Ok(());
    }
    let detail =
        "the replicas that answered have an older version than the context: try again, or at a higher level";
    Err(Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "stale-read", detail)
        .with("seen", context.version.to_string())
        .with("held", read.version().map(|version| version.to_string()))
        .retry_soon())
}

/// `PUT` and `POST`: 201 when the value is durable at the level; 204 with `return=minimal`.
pub(crate) async fn put(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), params::WRITE)?;
    let named = named_key(&parts, &params)?;
    let media = put_media(&parts.headers, named.as_ref())?;
    let wanted = requested_return(&parts.headers, &params)?;
    refuse_conditions(&parts.headers)?;
    let body = body::read(&frontend, body).await?;
    let (key, value) = put_parts(&body, named, media)?;
    let target = KeyRef { keyspace: params.keyspace(&frontend)?, key };
    let write_body = RequestBody::Put {
        keyspace: target.keyspace,
        key: target.key.clone(),
        value: value.clone(),
        level: params.level()?,
        expiry: params.expiry()?,
        version: None,
    };
    let mut response = write(&frontend, &parts, &params, &target, write_body).await?;
    if wanted != Some(Returning::Minimal) {
        let body = WriteBody { message: "key store", key: KeyText::of(&target.key), value: Text::of(&value) };
        response = with_headers_of(reply::json(StatusCode::CREATED, &body), response);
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

fn put_parts(body: &BufferedBody, named: Option<Bytes>, media: Media) -> Result<(Bytes, Bytes), Problem> {
    if media != Media::Json {
        return Ok((named.ok_or_else(no_key)?, body.bytes.clone()));
    }
    let request = JsonRequest::of_body(&body.bytes, PUT_EXPECTED, &["value", "encoding"])?;
    let key = one_key(named, request.key()?)?.ok_or_else(no_key)?;
    let value = request.value.ok_or_else(|| json_request::bad(PUT_EXPECTED, "value is missing"))?;
    Ok((key, request.encoding.unwrap_or_default().decoded(value)?))
}

/// `DELETE`: 204, or 200 with `return=representation`.
pub(crate) async fn delete(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), params::DELETE)?;
    let named = named_key(&parts, &params)?;
    refuse_conditions(&parts.headers)?;
    let key = one_key(named, body_key(&frontend, body).await?)?.ok_or_else(no_key)?;
    let target = KeyRef { keyspace: params.keyspace(&frontend)?, key };
    let write_body = RequestBody::Delete {
        keyspace: target.keyspace,
        key: target.key.clone(),
        level: params.level()?,
        version: None,
    };
    let mut response = write(&frontend, &parts, &params, &target, write_body).await?;
    if requested_return(&parts.headers, &params)? == Some(Returning::Representation) {
        let value = Text::Plain { value: "" };
        let body = WriteBody { message: "key store", key: KeyText::of(&target.key), value };
        response = with_headers_of(reply::json(StatusCode::OK, &body), response);
    }
    Ok(response)
}

/// The key in the body of a `DELETE`. It is read even if path or query have a key, to refuse a different one.
async fn body_key(frontend: &Frontend, body: Body) -> Result<Option<Bytes>, Problem> {
    let body = body::read(frontend, body).await?;
    if body.bytes.is_empty() {
        return Ok(None);
    }
    JsonRequest::of_body(&body.bytes, KEY_EXPECTED, &[])?.key()
}

/// Writes `target`; answers 204 with the version, the context and the receipt.
async fn write(
    frontend: &Frontend,
    parts: &request::Parts,
    params: &Params,
    target: &KeyRef,
    body: RequestBody,
) -> Result<Response, Problem> {
    let deadline_ms = params.deadline_ms()?;
    let body = params.with_version(body)?;
    let attempt = body.clone();
    let context = context(&parts.headers)?;
    if let Some(context) = context {
        wait_for_clock(frontend, context, deadline_ms).await;
    }
    let reply = frontend.call(body, RequestOptions::with_receipt(deadline_ms)).await?;
    let Written { version, expires_at_ms } = outcome::written(&attempt, reply.body)?;
    check_newer(target, version, context)?;
    let mut response = reply::empty(StatusCode::NO_CONTENT);
    reply::add_version(response.headers_mut(), target.keyspace, &target.key, version);
    reply::add_expiry(response.headers_mut(), expires_at_ms);
    if let Some(receipt) = reply.receipt {
        reply::add_receipt(response.headers_mut(), &frontend.node.names(), &receipt);
    }
    Ok(response)
}

fn with_headers_of(mut response: Response, other: Response) -> Response {
    response.headers_mut().extend(other.into_parts().0.headers);
    response
}

/// Longest wait until the clock has passed the version of a context.
const CLOCK_WAIT_MS_MAX: u64 = 5_000;

/// Waits until the clock has passed the version of the context, so that the write gets a newer one. Versions further in the
/// future were written with a wrong clock; replicas that have them make the coordinator assign a newer version.
async fn wait_for_clock(frontend: &Frontend, context: Context, deadline_ms: u32) {
    let ahead_ms = (context.version.timestamp.wall_ms() + 1).saturating_sub(frontend.node.wall_ms());
    let bound_ms =
        if deadline_ms == 0 { CLOCK_WAIT_MS_MAX } else { u64::from(deadline_ms).min(CLOCK_WAIT_MS_MAX) };
    if (1..=bound_ms).contains(&ahead_ms) {
        tokio::time::sleep(Duration::from_millis(ahead_ms)).await;
    }
}

/// A write can get an older version than its context if the replicas that took it do not have that version.
fn check_newer(target: &KeyRef, written: Version, context: Option<Context>) -> Result<(), Problem> {
    let is_older =
        |context: &Context| context.is_of(target.keyspace, &target.key) && written < context.version;
    let Some(context) = context.filter(is_older) else { return Ok(()) };
    let detail = "the write got an older version than the context, which may replace it: read the key at ALL, and write again";
    Err(Problem::unknown("clock-behind", detail).with("seen", context.version.to_string()))
}

fn context(headers: &HeaderMap) -> Result<Option<Context>, Problem> {
    headers.get(reply::CONTEXT).map(|value| Context::from_text(value.as_bytes())).transpose()
}

/// Refuses conditional writes, as the check would not be atomic with the write. Conditions on dates are ignored, as RFC 9110
/// §13.1.3 and §13.1.4 require where there is no modification date.
pub(crate) fn refuse_conditions(headers: &HeaderMap) -> Result<(), Problem> {
    let conditions = [header::IF_MATCH, header::IF_NONE_MATCH];
    let Some(name) = conditions.into_iter().find(|name| headers.contains_key(name)) else { return Ok(()) };
    let detail = format!(
        "{name} is not supported on writes, as it could not be checked atomically; nothing was written"
    );
    Err(Problem::rejected(StatusCode::NOT_IMPLEMENTED, "conditional-writes-not-atomic", detail))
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
