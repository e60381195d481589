//! Problem documents (RFC 9457), the bodies of all errors.

use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value, json};

use crate::json_line::json_line;

/// The state of the data after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    /// Nothing was done; the same request will be refused again.
    Rejected,
    /// Nothing was changed; the request can be repeated.
    Failed,
    /// The write may be applied.
    Unknown,
}

/// One problem; boxed to keep every `Result` small.
#[derive(Clone, Debug)]
pub(crate) struct Problem(Box<Parts>);

#[derive(Clone, Debug)]
struct Parts {
    status: StatusCode,
    kind: &'static str,
    outcome: Outcome,
    detail: String,
    members: Map<String, Value>,
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl Problem {
    fn new(status: StatusCode, kind: &'static str, outcome: Outcome, detail: impl Into<String>) -> Problem {
        let (members, headers) = (Map::new(), Vec::new());
        Problem(Box::new(Parts { status, kind, outcome, detail: detail.into(), members, headers }))
    }

    /// An invalid request.
    pub(crate) fn rejected(status: StatusCode, kind: &'static str, detail: impl Into<String>) -> Problem {
        Problem::new(status, kind, Outcome::Rejected, detail)
    }

    /// 400.
    pub(crate) fn bad(kind: &'static str, detail: impl Into<String>) -> Problem {
        Problem::rejected(StatusCode::BAD_REQUEST, kind, detail)
    }

    /// A valid request that was not executed; it may succeed later.
    pub(crate) fn failed(status: StatusCode, kind: &'static str, detail: impl Into<String>) -> Problem {
        Problem::new(status, kind, Outcome::Failed, detail)
    }

    /// 504: the write may be applied.
    pub(crate) fn unknown(kind: &'static str, detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::GATEWAY_TIMEOUT, kind, Outcome::Unknown, detail)
    }

    /// Adds an extension member.
    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Problem {
        self.0.members.insert(name.to_owned(), value.into());
        self
    }

    /// Adds a sentence to the explanation.
    pub(crate) fn with_advice(mut self, advice: &str) -> Problem {
        self.0.detail.extend([". ", advice]);
        self
    }

    /// Adds a header.
    pub(crate) fn header(mut self, name: HeaderName, value: HeaderValue) -> Problem {
        self.0.headers.push((name, value));
        self
    }

    /// Adds `Retry-After: 1`.
    pub(crate) fn retry_soon(self) -> Problem {
        self.retry_after(Duration::ZERO)
    }

    /// Adds `Retry-After` with `wait` in whole seconds, and at least one.
    pub(crate) fn retry_after(self, wait: Duration) -> Problem {
        self.header(header::RETRY_AFTER, HeaderValue::from((wait.as_secs_f64().ceil() as u64).max(1)))
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.0.status
    }

    /// Whether the same request may succeed later.
    pub(crate) fn is_temporary(&self) -> bool {
        self.0.outcome != Outcome::Rejected
    }

    /// The explanation for people.
    pub(crate) fn detail(&self) -> &str {
        &self.0.detail
    }

    /// The document as text with a final newline.
    pub(crate) fn text(&self) -> String {
        json_line(&self.document())
    }

    /// The document.
    pub(crate) fn document(&self) -> Value {
        let Parts { status, kind, outcome, detail, members, .. } = &*self.0;
        let mut document = json!({
            "type": format!("urn:quorate:problem:{kind}"),
            "title": kind.replace('-', " "),
            "status": status.as_u16(),
            "outcome": outcome,
            "detail": detail,
        });
        if let Value::Object(map) = &mut document {
            map.extend(members.clone());
        }
        document
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let media_type = [(header::CONTENT_TYPE, "application/problem+json")];
        let mut response = (self.0.status, media_type, self.text()).into_response();
        for (name, value) in self.0.headers {
            response.headers_mut().insert(name, value);
        }
        response
    }
}

/// The answer to a request for a path that does not exist.
pub(crate) async fn no_route(request: Request) -> Problem {
    let detail = format!("no route {}; /openapi.json lists them", request.uri().path());
    Problem::rejected(StatusCode::NOT_FOUND, "no-such-route", detail)
}
