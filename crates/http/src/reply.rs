//! Bodies of answers, and the headers with version, context and receipt.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_interchange::json::JsonCollection;
use quorate_status::answers_by_datacenter;
use quorate_types::{KeyspaceId, Receipt, Version};
use serde::Serialize;

use crate::accept::Format;
use crate::condition::etag;
use crate::context::{CONTEXT, Context};
use crate::entity_tags::{EntityTag, entity_tags};
use crate::json_line::json_line;
use crate::key::BASE64URL;
use crate::names::Names;

pub(crate) const COORDINATOR: HeaderName = HeaderName::from_static("x-kv-coordinator");
pub(crate) const ABSENT: HeaderName = HeaderName::from_static("x-kv-absent");
const REPLICAS: HeaderName = HeaderName::from_static("x-kv-replicas");
const DATACENTERS: HeaderName = HeaderName::from_static("x-kv-datacenters");
const STAND_INS: HeaderName = HeaderName::from_static("x-kv-stand-ins");
pub(crate) const SUPERSEDED: HeaderName = HeaderName::from_static("x-kv-superseded");
const TIMESTAMP: HeaderName = HeaderName::from_static("x-kv-timestamp");
const EXPIRES: HeaderName = HeaderName::from_static("x-kv-expires-at-ms");
const SERVER_TIMING: HeaderName = HeaderName::from_static("server-timing");

/// `{"message":"found","value"}`, and the 404.
#[derive(Debug, Serialize)]
pub(crate) struct ReadBody<'a> {
    pub(crate) message: &'static str,
    #[serde(flatten)]
    pub(crate) value: Text<'a>,
}

/// `{"message":"key store","key","value"}`.
#[derive(Debug, Serialize)]
pub(crate) struct WriteBody<'a> {
    pub(crate) message: &'static str,
    #[serde(flatten)]
    pub(crate) key: KeyText<'a>,
    #[serde(flatten)]
    pub(crate) value: Text<'a>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) superseded: bool,
}

/// A value: as text if it is UTF-8, and otherwise with the `encoding` `collection` or `base64`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Text<'a> {
    Plain { value: &'a str },
    Collection { value: JsonCollection<'a>, encoding: &'static str },
    Base64 { value: String, encoding: &'static str },
}

/// A key as `key` if it is UTF-8, else as `key64`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum KeyText<'a> {
    Plain { key: &'a str },
    Base64 { key64: String },
}

impl<'a> Text<'a> {
    pub(crate) fn of(bytes: &'a [u8]) -> Text<'a> {
        if let Some(value) = JsonCollection::of(bytes) {
            return Text::Collection { value, encoding: "collection" };
        }
        match std::str::from_utf8(bytes) {
            Ok(value) => Text::Plain { value },
            Err(_) => Text::Base64 { value: STANDARD.encode(bytes), encoding: "base64" },
        }
    }
}

impl<'a> KeyText<'a> {
    pub(crate) fn of(bytes: &'a [u8]) -> KeyText<'a> {
        match std::str::from_utf8(bytes) {
            Ok(key) => KeyText::Plain { key },
            Err(_) => KeyText::Base64 { key64: BASE64URL.encode(bytes) },
        }
    }
}

/// `body` as JSON with a final newline, as `curl` prints none.
pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    with_type(status, json_line(body).into(), "application/json")
}

/// `bytes` as `application/octet-stream`.
pub(crate) fn raw(bytes: Bytes) -> Response {
    with_type(StatusCode::OK, bytes, "application/octet-stream")
}

pub(crate) fn with_type(status: StatusCode, bytes: Bytes, media_type: &'static str) -> Response {
    let mut response = Response::new(Body::from(bytes));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

/// 404 for a key without a value.
pub(crate) fn absent(why: &str) -> Response {
    let mut response =
        json(StatusCode::NOT_FOUND, &ReadBody { message: "not found", value: Text::Plain { value: "" } });
    add(response.headers_mut(), ABSENT, why);
    response
}

/// Whether `If-None-Match` names `etag`.
pub(crate) fn has_etag(headers: &HeaderMap, etag: &str) -> bool {
    let matching = [EntityTag::Any, EntityTag::parse(etag.as_bytes())];
    entity_tags(headers, header::IF_NONE_MATCH).any(|tag| matching.contains(&tag))
}

/// Adds the headers for the version and the context of a key.
pub(crate) fn add_version(
    headers: &mut HeaderMap,
    keyspace: KeyspaceId,
    key: &[u8],
    version: Version,
    format: Format,
) {
    add(headers, header::ETAG, &etag(version, format));
    add(headers, TIMESTAMP, &version.timestamp.wall_ms().to_string());
    add(headers, CONTEXT, &Context::new(keyspace, key, version).to_text());
}

/// Adds the time at which the value expires.
pub(crate) fn add_expiry(headers: &mut HeaderMap, at_ms: Option<u64>) {
    if let Some(at_ms) = at_ms {
        add(headers, EXPIRES, &at_ms.to_string());
    }
}

/// Adds the receipt: how many replicas and which stand-ins answered, how long each took, and which have hints.
pub(crate) fn add_receipt(headers: &mut HeaderMap, names: &Names, receipt: &Receipt) {
    let stand_ins: Vec<String> = receipt.stand_ins().map(|node| names.name(node)).collect();
    add(
        headers,
        REPLICAS,
        &format!("{}/{}", receipt.answered.len() - stand_ins.len(), receipt.replicas.len()),
    );
    if !names.datacenters.is_empty() {
        let counts = answers_by_datacenter(receipt, &names.datacenters).into_iter();
        let counts: Vec<String> =
            counts.map(|(name, (answered, replicas))| format!("{name}={answered}/{replicas}")).collect();
        add(headers, DATACENTERS, &counts.join(", "));
    }
    if !stand_ins.is_empty() {
        add(headers, STAND_INS, &stand_ins.join(", "));
    }
    if receipt.is_superseded() {
        add(headers, SUPERSEDED, "true");
    }
    let timings = receipt.queried.iter().map(|timing| ("-query", timing));
    let timings = timings.chain(receipt.answered.iter().map(|timing| ("", timing)));
    let entry = |(suffix, timing): (&str, &quorate_types::NodeTiming)| {
        let ms = f64::from(timing.elapsed_us) / 1e3;
        let role = if receipt.replicas.contains(&timing.node) { "" } else { ";desc=\"stand-in\"" };
        format!("{}{suffix};dur={ms:.3}{role}", metric_name(&names.name(timing.node)))
    };
    let mut entries: Vec<String> = timings.map(entry).collect();
    entries.extend(
        receipt.hinted.iter().map(|node| format!("{};desc=\"hint\"", metric_name(&names.name(*node)))),
    );
    add(headers, SERVER_TIMING, &entries.join(", "));
}

/// A node's id with only the characters that a metric's name may have.
fn metric_name(name: &str) -> String {
    let token = |c: char| if c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.') { c } else { '_' };
    name.chars().map(token).collect()
}

/// Sets a header; an invalid value (a name with line feeds) is omitted.
pub(crate) fn add(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}
