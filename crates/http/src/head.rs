//! Checks of request heads before routing: size, host, encodings, cross-site requests, unknown `X-Kv-` headers.

use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version, header, request};

use crate::access::is_cross_origin;
use crate::context::CONTEXT;
use crate::frontend::{Frontend, Role};
use crate::limits::HEADERS_MAX;
use crate::node::Counter;
use crate::problem::Problem;

/// The prefix of headers with a meaning of their own here.
const PREFIX: &str = "x-kv-";
/// The paths that take `X-Kv-Context`.
const STORE: &str = "/api/v1/store";

/// `request`, if it passes all checks.
pub(crate) fn checked(frontend: &Frontend, request: Request) -> Result<Request, Problem> {
    let (parts, body) = request.into_parts();
    check_size(frontend, &parts)?;
    check_host(&parts)?;
    frontend.info.hosts.check(&parts, || frontend.security.as_ref().is_some_and(|it| it.requires_login()))?;
    check_encoding(&parts)?;
    check_headers(&parts)?;
    check_origin(frontend, &parts)?;
    Ok(Request::from_parts(parts, body))
}

/// hyper checks the length of incomplete heads only, and grows its reads: a head that arrives in one piece can exceed the
/// limit.
fn check_size(frontend: &Frontend, parts: &request::Parts) -> Result<(), Problem> {
    let bytes_max = frontend.limits.head_bytes_max();
    if bytes(parts) <= bytes_max {
        return Ok(());
    }
    frontend.count(Counter::HeadBroken);
    Err(too_large(bytes_max).header(header::CONNECTION, HeaderValue::from_static("close")))
}

/// The error for a head with too many bytes or headers.
pub(crate) fn too_large(bytes_max: usize) -> Problem {
    let detail = format!(
        "request heads are limited to http.head_bytes_max = {bytes_max} bytes and {HEADERS_MAX} headers; nothing was done, \
         the connection is closed"
    );
    Problem::rejected(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "head-too-large", detail)
}

/// The head's length as `name: value` lines, without additional white space.
fn bytes(parts: &request::Parts) -> usize {
    const SEPARATORS: usize = ": \r\n".len();
    let line = parts.method.as_str().len() + parts.uri.to_string().len() + "  HTTP/1.1\r\n".len();
    let headers = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + SEPARATORS);
    line + headers.sum::<usize>() + "\r\n".len()
}

/// RFC 9112 §3.2: exactly one valid `Host`.
fn check_host(parts: &request::Parts) -> Result<(), Problem> {
    let mut hosts = parts.headers.get_all(header::HOST).iter();
    let detail = match (hosts.next(), hosts.next()) {
        (None, _) if parts.version == Version::HTTP_10 => return Ok(()),
        (None, _) => "the Host header is missing",
        (Some(_), Some(_)) => "there is more than one Host header",
        (Some(host), None) if is_host(host) => return Ok(()),
        (Some(_), None) => "invalid Host header: use name, name:port or [address]:port",
    };
    Err(Problem::bad("bad-host", detail))
}

fn is_host(value: &HeaderValue) -> bool {
    let authority = value.to_str().ok().and_then(|text| text.parse::<Authority>().ok());
    value.is_empty() || authority.is_some_and(|authority| !authority.as_str().contains('@'))
}

/// A compressed body would be stored as it is, and returned without its `Content-Encoding`.
fn check_encoding(parts: &request::Parts) -> Result<(), Problem> {
    let has_other = |name: HeaderName, supported: &[u8]| {
        parts.headers.get_all(name).iter().any(|value| !value.as_bytes().eq_ignore_ascii_case(supported))
    };
    if has_other(header::TRANSFER_ENCODING, b"chunked") {
        let detail = "the only transfer coding supported is chunked; nothing was done";
        return Err(Problem::rejected(StatusCode::NOT_IMPLEMENTED, "transfer-coding", detail));
    }
    if has_other(header::CONTENT_ENCODING, b"identity") {
        let detail = "Content-Encoding is not supported; nothing was done";
        let accepted = HeaderValue::from_static("identity");
        return Err(Problem::rejected(StatusCode::UNSUPPORTED_MEDIA_TYPE, "content-coding", detail)
            .header(header::ACCEPT_ENCODING, accepted));
    }
    if parts.headers.contains_key(header::CONTENT_RANGE) {
        return Err(Problem::bad(
            "content-range",
            "Content-Range is not supported: send the whole value; nothing was done",
        ));
    }
    Ok(())
}

/// Refuses misspelled or misplaced headers, such as `X-Kv-Write: all`, instead of ignoring them.
fn check_headers(parts: &request::Parts) -> Result<(), Problem> {
    let is_known = |name: &HeaderName| *name == CONTEXT && parts.uri.path().starts_with(STORE);
    let mut names = parts.headers.keys().filter(|name| name.as_str().starts_with(PREFIX));
    let Some(name) = names.find(|name| !is_known(name)) else { return Ok(()) };
    let detail = format!(
        "unknown header {name}: X-Kv-Context is for {STORE} only, the level is a query parameter (?level=); \
         nothing was done"
    );
    Err(Problem::bad("unknown-header", detail))
}

/// Refuses writes from web pages of other sites. Browsers mark them by `Sec-Fetch-Site`, old ones only by `Origin`.
/// The listener of `kvctl` is for its own page only.
fn check_origin(frontend: &Frontend, parts: &request::Parts) -> Result<(), Problem> {
    let is_read = matches!(parts.method, Method::GET | Method::HEAD | Method::OPTIONS);
    let is_foreign = if matches!(frontend.role, Role::Dashboard) { is_cross_origin } else { is_cross_site };
    if is_read || !is_foreign(&parts.headers) {
        return Ok(());
    }
    let detail = "writes from pages of other sites are refused; nothing was done";
    Err(Problem::rejected(StatusCode::FORBIDDEN, "cross-site", detail))
}

fn is_cross_site(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").map_or_else(|| is_cross_origin(headers), |site| site == "cross-site")
}
