//! The RESP error of each outcome. Clients retry some codes automatically (`TRYAGAIN`, `NOREPLICAS`, `LOADING`…), so these
//! always mean that nothing was sent. Writes that may be applied have a code that no client retries.
//!
//! | code | state of the data |
//! |---|---|
//! | `NOREPLICAS` | too few replicas are alive; nothing was sent |
//! | `TRYAGAIN` | overloaded, shutting down, or past the deadline; clocks, topologies or releases differ; nothing was written |
//! | `WRITETIMEOUT` | too few replicas acknowledged; the write may be applied |
//! | `NORESULT` | a change was applied, but its result is not known |
//! | `READTIMEOUT` | too few replicas answered; nothing was changed |
//! | `MISCONF` | disk full or log failure; nothing was written |
//! | `UNSUPPORTED` | the same command will be refused again; nothing was changed |

use quorate_commands::{Code, Error};
use quorate_types::{Refusal, WriteOutcome};
use quorate_wire::{Failure, ResponseBody};

/// The error for `body`, if it is a failure.
pub(crate) fn error(body: &ResponseBody) -> Option<String> {
    Some(match body {
        ResponseBody::Failed(step, Failure::Unavailable { required, alive }) => {
            format!(
                "NOREPLICAS replicas needed for the {}: {required}, alive: {alive}; nothing was sent",
                step.word()
            )
        }
        ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, version, expires_at_ms }) => {
            let expires = expires_at_ms.map_or_else(String::new, |at| format!(" expires_at_ms={at}"));
            let (version, repeat) = match version {
                None => ("unknown".to_owned(), ""),
                Some(version) => {
                    (version.to_string(), ", or repeat the write by KV.PUT or KV.DEL with this VERSION")
                }
            };
            format!(
                "WRITETIMEOUT acks={acked} needed={required} version={version}{expires}: too few replicas acknowledged in \
                 time; the write may be applied: read the key before writing it again{repeat}"
            )
        }
        ResponseBody::Failed(_, Failure::TimedOut { answered, required }) => {
            format!("READTIMEOUT answers={answered} needed={required}: too few replicas answered in time")
        }
        ResponseBody::Failed(_, Failure::Refused(reason)) => refused(reason),
        _ => return None,
    })
}

/// The error for the response to a scan that has no page.
pub(crate) fn of_failed_page(body: &ResponseBody) -> String {
    error(body).unwrap_or_else(|| "ERR unexpected response type".to_owned())
}

fn refused(refusal: &Refusal) -> String {
    match refusal {
        Refusal::DiskFull => format!("MISCONF {refusal}: nothing was written"),
        Refusal::MemoryFull | Refusal::QuotaReached { .. } => format!("OOM {refusal}: nothing was written"),
        Refusal::BehindSession => format!("READTIMEOUT {refusal}"),
        Refusal::TooManySiblings { .. } => {
            format!("UNSUPPORTED {refusal}. KV.GET key META returns the context, KV.PUT takes it as CONTEXT")
        }
        Refusal::Overloaded { .. }
        | Refusal::Exhausted { .. }
        | Refusal::Incomplete
        | Refusal::Contended
        | Refusal::InTransaction
        | Refusal::Truncating
        | Refusal::NewerVersion
        | Refusal::NeededReplica(_)
        | Refusal::DiskStalled
        | Refusal::ValueUnreadable
        | Refusal::RepeatSuperseded
        | Refusal::DatacenterUnavailable { .. }
        | Refusal::DeadlinePassed
        | Refusal::ShuttingDown
        | Refusal::Unreachable => format!("TRYAGAIN {refusal}: nothing was sent"),
        Refusal::LogFailed => format!("MISCONF {refusal}"),
        Refusal::ValueTooLarge { bytes_max, .. } => {
            format!("UNSUPPORTED value is too large (limit {bytes_max}): {refusal}")
        }
        Refusal::Denied { .. } => format!("NOPERM {refusal}"),
        Refusal::UnknownKeyspace
        | Refusal::KeyLength { .. }
        | Refusal::LevelUnmeetable { .. }
        | Refusal::Unsupported { .. }
        | Refusal::Exceeds { .. }
        | Refusal::TooLate
        | Refusal::NeedsRanges { .. }
        | Refusal::NotOrdered { .. } => format!("UNSUPPORTED {refusal}: nothing was changed"),
        Refusal::Protected => {
            format!("UNSUPPORTED {refusal} (`kvctl truncate NAME --force`): nothing was changed")
        }
        // Their texts end with the state of the data.
        Refusal::NewestUnknown { .. } | Refusal::ClockBehind { .. } | Refusal::ClockAhead { .. } => {
            format!("TRYAGAIN {refusal}")
        }
        Refusal::NotUpgraded { .. }
        | Refusal::PeerTooOld { .. }
        | Refusal::RingMismatch { .. }
        | Refusal::NotReplica
        | Refusal::CatchingUp
        | Refusal::BelowSeal { .. }
        | Refusal::Promised { .. }
        | Refusal::Superseded { .. }
        | Refusal::ClockSkew { .. }
        | Refusal::Indexing
        | Refusal::CursorDamaged
        | Refusal::CursorForeign
        | Refusal::ListingTooSlow => format!("TRYAGAIN {refusal}: nothing was changed"),
    }
}

/// The error of a command that is not executed, because an argument is too large.
pub(crate) fn argument_too_large(value_bytes_max: usize) -> Error {
    value_too_large(value_bytes_max, "nothing was done")
}

/// The error of a `SET` that was too large for a cache, after the `answer` to the deletion of its key.
pub(crate) fn after_refused_set(value_bytes_max: usize, answer: &ResponseBody) -> String {
    let failed = |why| format!("the key may keep its old value, because its deletion failed ({why})");
    value_too_large(value_bytes_max, &error(answer).map_or_else(|| "the key was deleted".to_owned(), failed))
        .to_string()
}

fn value_too_large(max: usize, result: &str) -> Error {
    Error::new(
        Code::Unsupported,
        format!(
            "value is too large (limit {max}): {result}. Split or compress it. `kvctl status` says whether \
             limits.value_bytes_max can be raised"
        ),
    )
}

#[cfg(test)]
mod tests {
    use quorate_types::Limit;
    use quorate_types::{NodeId, Timestamp, Version};
    use quorate_wire::FailedIn;

    use super::*;

    #[test]
    fn only_a_refusal_that_needs_another_command_has_the_code_unsupported() {
        let (version, text) = (Version::new(Timestamp(1), NodeId(1)), str::to_owned);

        let passing = vec![
            Refusal::DeadlinePassed,
            Refusal::overloaded(Limit::Requests),
            Refusal::RingMismatch { theirs: 1, ours: 2 },
            Refusal::NotReplica,
            Refusal::ClockSkew { ahead_ms: 2, skew_max_ms: 1 },
            Refusal::ShuttingDown,
            Refusal::NotUpgraded { what: text("compare-and-set"), member: text("n2") },
            Refusal::Unreachable,
            Refusal::NewestUnknown { answered: 1, required: 2 },
            Refusal::ClockBehind { newest_ms: 3, ours_ms: 1, skew_max_ms: 1 },
            Refusal::ClockAhead { ahead_ms: 2, skew_max_ms: 1 },
            Refusal::PeerTooOld { node: text("n2") },
            Refusal::CatchingUp,
            Refusal::Incomplete,
            Refusal::BelowSeal { sealed_ms: 1 },
            Refusal::Promised { version },
            Refusal::Superseded { version },
            Refusal::Superseded { version }.for_client(),
            Refusal::ValueUnreadable,
            Refusal::Contended,
        ];
        let lasting = vec![
            Refusal::UnknownKeyspace,
            Refusal::KeyLength { bytes: 0, bytes_max: 1 },
            Refusal::ValueTooLarge { bytes: 2, bytes_max: 1 },
            Refusal::LevelUnmeetable { required: 2, n: 1 },
            Refusal::Unsupported { what: text("the context of another key") },
            Refusal::Protected,
            Refusal::TooLate,
            Refusal::TooManySiblings { limit: Limit::Siblings, max: 64 },
        ];
        for (code, refusals) in [
            ("TRYAGAIN", passing),
            ("READTIMEOUT", vec![Refusal::BehindSession]),
            ("MISCONF", vec![Refusal::LogFailed, Refusal::DiskFull]),
            ("OOM", vec![Refusal::MemoryFull]),
            ("NOPERM", vec![Refusal::Denied { user: text("app"), missing: text("write") }]),
            ("UNSUPPORTED", lasting),
        ] {
            for refusal in refusals {
                assert_eq!(refused(&refusal).split(' ').next(), Some(code), "{refusal:?}");
            }
        }
    }

    #[test]
    fn a_write_that_may_survive_has_a_code_that_no_client_retries_and_one_that_was_not_sent_has_one() {
        let unknown =
            WriteOutcome::Indeterminate { acked: 1, required: 2, version: None, expires_at_ms: None };
        let text = error(&ResponseBody::Write(unknown)).unwrap();
        assert!(text.starts_with("WRITETIMEOUT acks=1 needed=2 version=unknown"), "{text}");
        let unsent = Failure::Unavailable { required: 2, alive: 1 };
        let text = error(&ResponseBody::Failed(FailedIn::Write, unsent)).unwrap();
        assert!(text.starts_with("NOREPLICAS"), "{text}");
        let full = Refusal::overloaded(Limit::Requests);
        let text = error(&ResponseBody::refused(full)).unwrap();
        assert_eq!(text, "TRYAGAIN overloaded: requests_max is exhausted: nothing was sent");
        for reason in [Refusal::LogFailed, Refusal::DiskFull] {
            let failed = ResponseBody::Failed(FailedIn::Write, Failure::Refused(reason));
            assert!(error(&failed).unwrap().starts_with("MISCONF the node's "));
        }
    }
}
