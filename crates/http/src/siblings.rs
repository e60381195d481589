//! Answers with the concurrent values of a key. They have no `ETag`: the values can change while the newest version stays.

use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use quorate_types::{NodeId, Receipt, Sibling, Siblings};
use serde_json::{Value, json};

use crate::accept::Format;
use crate::context::CONTEXT;
use crate::names::Names;
use crate::outcome::{REPLICAS_DOWN, is_unknown};
use crate::problem::Problem;
use crate::reply::{self, ReadBody, Text};

const COUNT: HeaderName = HeaderName::from_static("x-kv-siblings");

/// The answer to a `GET`.
pub(crate) fn response(
    siblings: &Siblings,
    format: Format,
    names: &Names,
    receipt: Option<&Receipt>,
) -> Response {
    let mut response = match (&siblings.values[..], format) {
        ([], _) if is_unknown(siblings.context.version(), receipt) => reply::absent(REPLICAS_DOWN),
        ([], _) if siblings.context.version().is_some() => reply::absent("deleted"),
        ([], _) => reply::absent("never written"),
        ([newest, ..], Format::Json) => {
            let body = json!(ReadBody { message: "found", value: Text::of(&newest.value) });
            reply::json(StatusCode::OK, &with_members(body, siblings, names))
        }
        ([only], Format::Raw) => reply::raw(only.value.clone()),
        (several, Format::Raw) => {
            let detail = format!(
                "the key has {} concurrent values: a write with this context replaces them",
                several.len()
            );
            let problem = Problem::rejected(StatusCode::CONFLICT, "siblings", detail);
            members(siblings, names)
                .into_iter()
                .fold(problem, |problem, (name, value)| problem.with(name, value))
                .into_response()
        }
    };
    let headers = response.headers_mut();
    reply::add(headers, COUNT, &siblings.values.len().to_string());
    reply::add(headers, CONTEXT, &siblings.context.to_string());
    reply::add(headers, header::VARY, "accept");
    reply::add_expiry(headers, siblings.values.first().and_then(|newest| newest.expires_at_ms));
    response
}

/// `object` with `siblings`, `context` and `clock`.
pub(crate) fn with_members(mut object: Value, siblings: &Siblings, names: &Names) -> Value {
    for (name, value) in members(siblings, names) {
        object[name] = value;
    }
    object
}

fn members(Siblings { values, context }: &Siblings, names: &Names) -> [(&'static str, Value); 3] {
    [
        ("siblings", list(values)),
        ("context", context.to_string().into()),
        ("clock", clock(&context.clock(), names)),
    ]
}

/// Each value with its version and expiry.
pub(crate) fn list(values: &[Sibling]) -> Value {
    let sibling = |one: &Sibling| {
        let mut object = json!(Text::of(&one.value));
        object["version"] = one.version.to_string().into();
        object["expires_at_ms"] = one.expires_at_ms.into();
        object
    };
    values.iter().map(sibling).collect()
}

/// A vector clock as `[node, counter]` pairs, ordered by name.
pub(crate) fn clock(clock: &[(NodeId, u64)], names: &Names) -> Value {
    let mut pairs: Vec<_> = clock.iter().map(|&(node, counter)| (names.name(node), counter)).collect();
    pairs.sort();
    json!(pairs)
}
