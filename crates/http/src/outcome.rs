//! The HTTP status of each outcome. Proxies and clients retry some statuses automatically. So 429, 503 and 507 always mean
//! that nothing was changed, and a write that may be applied is 504 with `"outcome":"unknown"`.
//!
//! | status | when | `outcome` |
//! |---|---|---|
//! | 400, 413, 501 | invalid or unsupported request | rejected |
//! | 429 | the limit named by `limit` is reached | failed |
//! | 503 | too few live replicas, shutdown, log failure, clock skew | failed |
//! | 504 | too few replicas answered a read in time | failed |
//! | 504 | too few replicas acknowledged a write in time | unknown |
//! | 507 | the node's disk is full | failed |

use std::time::Duration;

use axum::http::StatusCode;
use quorate_types::{Limit, ReadOutcome, Receipt, Record, Refusal, Version, WriteOutcome};
use quorate_wire::{ChangeId, Failure, RequestBody, ResponseBody};

use crate::problem::Problem;
use crate::retry::Retry;

/// A write that is durable at the requested level.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub(crate) version: Version,
    pub(crate) expires_at_ms: Option<u64>,
}

/// The result of a read.
#[derive(Clone, Debug)]
pub(crate) enum Read {
    Found(Record),
    /// The newest version is a deletion.
    Deleted(Version),
    /// The value has expired.
    Expired(Version),
    /// No replica that answered has the key.
    Absent,
}

impl Read {
    /// The record, or why the key has no value, as `X-Kv-Absent` says it.
    pub(crate) fn record(
        &self,
        receipt: Option<&Receipt>,
        is_serial: impl FnOnce() -> bool,
    ) -> Result<&Record, &'static str> {
        match self {
            Read::Found(record) => Ok(record),
            _ if is_unknown(self.version(), receipt) => Err(REPLICAS_DOWN),
            Read::Deleted(_) => Err("deleted"),
            // A runner does not remember why a key has lost its value.
            Read::Expired(_) if is_serial() => Err("deleted or expired"),
            Read::Expired(version) if version.is_of_mark() => Err("not cached"),
            Read::Expired(_) => Err("expired"),
            Read::Absent => Err("never written"),
        }
    }

    /// The version of the result.
    pub(crate) fn version(&self) -> Option<Version> {
        match self {
            Read::Found(record) => Some(record.version),
            Read::Deleted(version) | Read::Expired(version) => Some(*version),
            Read::Absent => None,
        }
    }
}

/// `X-Kv-Absent` if the absence [is unknown](is_unknown).
pub(crate) const REPLICAS_DOWN: &str = "replicas are down";

/// Whether a read with stand-ins has found no write of the key, but at most the `version` of a truncation. The replicas that are
/// down may then have a value.
pub(crate) fn is_unknown(version: Option<Version>, receipt: Option<&Receipt>) -> bool {
    version.is_none_or(Version::is_of_mark)
        && receipt.is_some_and(|receipt| receipt.stand_ins().next().is_some())
}

/// The result of the write `attempt`.
pub(crate) fn written(attempt: &RequestBody, body: ResponseBody) -> Result<Written, Problem> {
    match body {
        ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms, .. })
        | ResponseBody::SiblingWritten {
            outcome: WriteOutcome::Written { version, expires_at_ms, .. },
            ..
        } => Ok(Written { version, expires_at_ms }),
        other => Err(unwritten(attempt, &other)),
    }
}

/// The error for the write `attempt`, which was not acknowledged.
pub(crate) fn unwritten(attempt: &RequestBody, body: &ResponseBody) -> Problem {
    let ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, version, expires_at_ms }) = *body
    else {
        return failure(body);
    };
    let advice = if version.is_some() { "Repeat it with this version, or read" } else { "Read" };
    let detail = format!(
        "{acked} of {required} required replicas acknowledged in time; the write may be applied. {advice} the key before \
         writing again"
    );
    let retry = version.map(|version| Retry::of(attempt, version, expires_at_ms).to_text());
    let problem = Problem::unknown("write-unacknowledged", detail)
        .with("acks", acked)
        .with("needed", required)
        .with("version", retry);
    match expires_at_ms {
        Some(at) => problem.with("expires_at_ms", at),
        None => problem,
    }
}

/// `problem`, unless `attempt` repeats an atomic write: a failure then says nothing about the first attempt.
pub(crate) fn keep_unknown(attempt: &RequestBody, problem: Problem) -> Problem {
    let RequestBody::Change { id: ChangeId::Retry(id), .. } = attempt else { return problem };
    let detail = format!(
        "the first attempt may be applied: repeat it, or read the key. This attempt: {}",
        problem.detail()
    );
    Problem::unknown("write-unacknowledged", detail).with("version", Retry::of(attempt, *id, None).to_text())
}

/// `problem` with the cause of the lack of replicas, if `receipt` names one.
pub(crate) fn with_cause(problem: Problem, receipt: Option<&Receipt>) -> Problem {
    match receipt.and_then(Receipt::cause_of_failure) {
        Some(why) => problem.with_advice(&format!("Cause: {why}")),
        None => problem,
    }
}

/// The result of a get.
pub(crate) fn read(body: ResponseBody) -> Result<Read, Problem> {
    match body {
        ResponseBody::Read(ReadOutcome::Found { record }) => Ok(Read::Found(record)),
        ResponseBody::Read(ReadOutcome::Deleted { version }) => Ok(Read::Deleted(version)),
        ResponseBody::Read(ReadOutcome::NotFound { expired }) => {
            Ok(expired.map_or(Read::Absent, Read::Expired))
        }
        other => Err(failure(&other)),
    }
}

/// The error for a response without a result.
pub(crate) fn failure(body: &ResponseBody) -> Problem {
    match body {
        ResponseBody::Failed(step, Failure::Unavailable { required, alive }) => {
            unavailable(step.word(), *required, *alive)
        }
        ResponseBody::Failed(_, Failure::TimedOut { answered, required }) => timed_out(*answered, *required),
        ResponseBody::Failed(_, Failure::Refused(reason)) => refused(reason),
        // Unreachable without a bug: responses have the type of their request.
        _ => write_lost(),
    }
}

/// The node ended during a read.
pub(crate) fn read_lost() -> Problem {
    let detail = "the node ended before it answered; nothing was changed";
    Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "node-ended", detail).retry_soon()
}

/// The node ended during a write.
pub(crate) fn write_lost() -> Problem {
    Problem::unknown(
        "node-ended",
        "the node ended before it answered; the write may be applied: read the key",
    )
    .with("version", serde_json::Value::Null)
}

fn unavailable(what: &str, required: u8, alive: u8) -> Problem {
    let detail = format!(
        "replicas needed for the {what}: {required}, alive: {alive}; nothing was sent, nothing was changed"
    );
    Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail)
        .with("needed", required)
        .with("alive", alive)
        .retry_soon()
}

pub(crate) fn timed_out(answered: u8, required: u8) -> Problem {
    let detail = format!("{answered} of {required} required replicas answered in time; nothing was changed");
    Problem::failed(StatusCode::GATEWAY_TIMEOUT, "read-timeout", detail)
        .with("answers", answered)
        .with("needed", required)
}

/// The error for a refusal.
pub(crate) fn refused(refusal: &Refusal) -> Problem {
    let detail = format!("{refusal}; nothing was changed");
    let rejected = |status, kind| Problem::rejected(status, kind, detail.clone());
    let failed = |kind| Problem::failed(StatusCode::SERVICE_UNAVAILABLE, kind, detail.clone()).retry_soon();
    let full = |kind| Problem::failed(StatusCode::INSUFFICIENT_STORAGE, kind, detail.clone()).retry_soon();
    let conflict = |kind| Problem::rejected(StatusCode::CONFLICT, kind, refusal.to_string());
    let overloaded = |wait| {
        Problem::failed(StatusCode::TOO_MANY_REQUESTS, "overloaded", detail.clone())
            .with("limit", refusal.overload_name())
            .retry_after(wait)
    };
    match *refusal {
        Refusal::DiskFull => full("disk-full"),
        Refusal::MemoryFull => full("memory-full"),
        Refusal::QuotaReached { limit, .. } => {
            Problem::failed(StatusCode::INSUFFICIENT_STORAGE, "quota-reached", detail)
                .with("limit", limit.name())
        }
        Refusal::Overloaded { wait, .. } => overloaded(wait.unwrap_or_default()),
        Refusal::Exhausted { .. }
        | Refusal::Incomplete
        | Refusal::Contended
        | Refusal::InTransaction
        | Refusal::Truncating
        | Refusal::NewerVersion
        | Refusal::NeededReplica(_)
        | Refusal::DiskStalled
        | Refusal::ValueUnreadable
        | Refusal::BehindSession
        | Refusal::RepeatSuperseded
        | Refusal::DatacenterUnavailable { .. } => overloaded(Duration::ZERO),
        Refusal::DeadlinePassed => failed("deadline-passed"),
        Refusal::ShuttingDown => failed("shutting-down"),
        Refusal::LogFailed => failed("log-failed"),
        Refusal::KeyLength { .. } => rejected(StatusCode::BAD_REQUEST, "key-length"),
        Refusal::ValueTooLarge { bytes_max, .. } => {
            rejected(StatusCode::PAYLOAD_TOO_LARGE, "value-too-large").with("bytes_max", bytes_max)
        }
        Refusal::LevelUnmeetable { required, n } => {
            rejected(StatusCode::BAD_REQUEST, "level-unmeetable").with("needed", required).with("n", n)
        }
        Refusal::UnknownKeyspace => rejected(StatusCode::BAD_REQUEST, "unknown-keyspace"),
        Refusal::TooManySiblings { .. } => conflict("too-many-siblings"),
        Refusal::Exceeds { limit: limit @ Limit::TransactionSize, .. } => {
            rejected(StatusCode::PAYLOAD_TOO_LARGE, "transaction-too-large").with("limit", limit.name())
        }
        Refusal::Unsupported { .. }
        | Refusal::Exceeds { .. }
        | Refusal::TooLate
        | Refusal::NotUpgraded { .. }
        | Refusal::NeedsRanges { .. } => rejected(StatusCode::NOT_IMPLEMENTED, "unsupported"),
        Refusal::NotOrdered { .. } => rejected(StatusCode::BAD_REQUEST, "not-ordered"),
        Refusal::Indexing => failed("indexing"),
        Refusal::Denied { .. } => rejected(StatusCode::FORBIDDEN, "forbidden"),
        Refusal::CursorDamaged => Problem::bad("bad-cursor", refusal.to_string()),
        Refusal::CursorForeign => Problem::bad("foreign-cursor", refusal.to_string()),
        Refusal::ListingTooSlow => conflict("listing-too-slow"),
        Refusal::Protected => rejected(StatusCode::FORBIDDEN, "protected"),
        Refusal::PeerTooOld { .. } => rejected(StatusCode::NOT_IMPLEMENTED, "peer-too-old"),
        Refusal::ClockSkew { .. } | Refusal::ClockBehind { .. } | Refusal::ClockAhead { .. } => {
            failed("clock-skew")
        }
        Refusal::Unreachable
        | Refusal::RingMismatch { .. }
        | Refusal::NotReplica
        | Refusal::CatchingUp
        | Refusal::BelowSeal { .. }
        | Refusal::Promised { .. }
        | Refusal::Superseded { .. }
        | Refusal::NewestUnknown { .. } => failed("refused"),
    }
}
