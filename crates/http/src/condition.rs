//! Entity tags and conditions: `If-Match`, `If-None-Match` and `?create=true`.
//!
//! Conditions compare versions, so they take the tag of either format. Unlike in RFC 9110 §13.1.1 they also take weak tags:
//! release 0.1.0 sent those, and proxies that compress weaken ours. Conditions on dates are ignored (§13.1.3, §13.1.4).

use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, request};
use quorate_types::{NodeId, Timestamp, Version};
use quorate_wire::Condition;

use crate::accept::Format;
use crate::entity_tags::{EntityTag, entity_tags};
use crate::params::Params;
use crate::problem::Problem;

/// The tags in `If-Match` of a write; each is one command.
const TAGS_MAX: usize = 8;
/// Stands for a tag that no node has issued.
const NO_VERSION: Version = Version { timestamp: Timestamp(0), node: NodeId(0) };

/// The strong tag of a value in `format`.
pub(crate) fn etag(version: Version, format: Format) -> String {
    match format {
        Format::Raw => format!("\"{version}\""),
        Format::Json => format!("\"{version}.json\""),
    }
}

/// One condition for each tag in the header `name`.
fn tags(headers: &HeaderMap, name: HeaderName) -> Vec<Condition> {
    let version = |tag: &[u8]| str::from_utf8(tag.strip_suffix(b".json").unwrap_or(tag)).ok()?.parse().ok();
    let condition = |tag| match tag {
        EntityTag::Any => Condition::Exists,
        EntityTag::Opaque(tag) => Condition::Version(version(tag).unwrap_or(NO_VERSION)),
    };
    entity_tags(headers, name).map(condition).collect()
}

/// Whether a `GET` of an existing value is answered with 304. Siblings have no `version`.
pub(crate) fn is_not_modified(headers: &HeaderMap, version: Option<Version>) -> Result<bool, Problem> {
    let matches =
        |tag: &Condition| *tag == Condition::Exists || Some(tag) == version.map(Condition::Version).as_ref();
    if headers.contains_key(IF_MATCH) && !tags(headers, IF_MATCH).iter().any(matches) {
        return Err(with_present(precondition_failed("If-Match: the key has another version"), version));
    }
    Ok(tags(headers, IF_NONE_MATCH).iter().any(matches))
}

/// The conditions of a write, of which one must hold; none for a plain write. One that keeps the expiry is never plain, so that
/// it can be repeated as a conditional write can.
pub(crate) fn of_write(parts: &request::Parts, params: &Params) -> Result<Vec<Condition>, Problem> {
    let creates = match tags(&parts.headers, IF_NONE_MATCH)[..] {
        [] => params.flag("create")?,
        [Condition::Exists] if parts.method != Method::DELETE => true,
        _ => return Err(unsupported("If-None-Match on a write must be *, with PUT or POST")),
    };
    let bad = |why: &str| Err(Problem::bad("bad-condition", format!("If-Match {why}; nothing was written")));
    match tags(&parts.headers, IF_MATCH) {
        _ if !parts.headers.contains_key(IF_MATCH) => {
            let always = params.flag("keep-ttl")?.then_some(Condition::Always);
            Ok(Vec::from_iter(creates.then_some(Condition::Absent).or(always)))
        }
        _ if creates => bad("contradicts If-None-Match and create: send only one"),
        tags if tags.len() > TAGS_MAX => bad(&format!("takes at most if_match_tags_max = {TAGS_MAX} tags")),
        // An empty list matches no value.
        tags if tags.is_empty() => Ok(vec![Condition::Version(NO_VERSION)]),
        tags => Ok(tags),
    }
}

/// The error for a write whose condition is false; `present` is the version of the key's value.
pub(crate) fn unmet(headers: &HeaderMap, present: Option<Version>) -> Problem {
    let problem = if entity_tags(headers, IF_NONE_MATCH).next().is_some() {
        precondition_failed("If-None-Match: the key exists; nothing was written")
    } else if !headers.contains_key(IF_MATCH) {
        Problem::rejected(StatusCode::CONFLICT, "key-exists", "the key exists; nothing was written")
    } else if present.is_some() {
        precondition_failed("If-Match: the key has another version; nothing was written. Read it again")
    } else {
        precondition_failed("If-Match: the key has no value; nothing was written")
    };
    with_present(problem, present)
}

/// Refuses conditions on requests that would ignore them.
pub(crate) fn refuse_conditions(headers: &HeaderMap) -> Result<(), Problem> {
    let found = [IF_MATCH, IF_NONE_MATCH].into_iter().find(|name| headers.contains_key(name));
    found.map_or(Ok(()), |name| Err(unsupported(&format!("{name} is only for /api/v1/store"))))
}

fn unsupported(why: &str) -> Problem {
    Problem::rejected(
        StatusCode::NOT_IMPLEMENTED,
        "conditional-writes-not-atomic",
        format!("{why}; nothing was written"),
    )
}

pub(crate) fn precondition_failed(detail: &str) -> Problem {
    Problem::rejected(StatusCode::PRECONDITION_FAILED, "precondition-failed", detail)
}

fn with_present(problem: Problem, present: Option<Version>) -> Problem {
    let problem = problem.with("present", present.map(|version| version.to_string()));
    match present.and_then(|version| etag(version, Format::Raw).try_into().ok()) {
        Some(tag) => problem.header(ETAG, tag),
        None => problem,
    }
}
