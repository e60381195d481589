//! The labels of requests in metrics and log lines.

use quorate_types::{ReadOutcome, Refusal, WriteOutcome, labels};
use quorate_wire::{FailedIn, Failure, PageOutcome, ResponseBody, Verb};

use crate::connection_id::ConnectionId;

labels! {
    /// The protocol of a connection; the label is `door`.
    pub(crate) Protocol: Tcp = "tcp", Resp = "resp", Http = "http"
}

labels! {
    /// The result of a request.
    pub(crate) Outcome: Found = "found", Deleted = "deleted", NotFound = "not_found", Written = "written", Answered = "answered",
        Unavailable = "unavailable", TimedOut = "timed_out", Indeterminate = "indeterminate", Rejected = "rejected",
        Overloaded = "overloaded", Refused = "refused", Duplicate = "duplicate", Unchanged = "unchanged"
}

impl Protocol {
    pub(crate) fn word(self) -> &'static str {
        Protocol::WORDS[self as usize]
    }

    pub(crate) fn of(connection: ConnectionId) -> Protocol {
        if connection.is_http() {
            Protocol::Http
        } else if connection.is_redis() {
            Protocol::Resp
        } else {
            Protocol::Tcp
        }
    }
}

impl Outcome {
    #[inline]
    pub(crate) fn of(body: &ResponseBody) -> Outcome {
        match body {
            ResponseBody::Read(ReadOutcome::Found { .. }) => Outcome::Found,
            ResponseBody::Write(WriteOutcome::Written { .. }) => Outcome::Written,
            _ => Outcome::of_any(body),
        }
    }

    fn of_any(body: &ResponseBody) -> Outcome {
        match body {
            ResponseBody::Write(WriteOutcome::Written { .. }) | ResponseBody::SiblingWritten { .. } => {
                Outcome::Written
            }
            ResponseBody::Write(WriteOutcome::Indeterminate { .. }) => Outcome::Indeterminate,
            ResponseBody::Changed(changed) if changed.is_written => Outcome::Written,
            ResponseBody::Executed(executed) if executed.is_written => Outcome::Written,
            ResponseBody::Changed(_) | ResponseBody::Executed(_) => Outcome::Unchanged,
            ResponseBody::Siblings(siblings) if siblings.values.is_empty() => Outcome::NotFound,
            ResponseBody::Read(ReadOutcome::Found { .. }) | ResponseBody::Siblings(_) => Outcome::Found,
            ResponseBody::Read(ReadOutcome::Deleted { .. }) => Outcome::Deleted,
            ResponseBody::Read(ReadOutcome::NotFound { .. }) => Outcome::NotFound,
            ResponseBody::Failed(step, failure) => match (step, failure) {
                (_, Failure::Unavailable { .. }) => Outcome::Unavailable,
                (_, Failure::TimedOut { .. } | Failure::Refused(Refusal::BehindSession)) => Outcome::TimedOut,
                // This is how each scan of a prefix learns that its keyspace has no order, so it is no error.
                (FailedIn::Scan, Failure::Refused(Refusal::NotOrdered { .. })) => Outcome::Answered,
                (_, Failure::Refused(reason)) if reason.is_overload() => Outcome::Overloaded,
                (FailedIn::Admission, Failure::Refused(_)) => Outcome::Refused,
                (_, Failure::Refused(_)) => Outcome::Rejected,
            },
            ResponseBody::Page(PageOutcome::Page { .. } | PageOutcome::WithFurther { .. })
            | ResponseBody::Explain(_)
            | ResponseBody::Status(_)
            | ResponseBody::Ring(_)
            | ResponseBody::Datacenters(_)
            | ResponseBody::Users(_)
            | ResponseBody::Watched(_)
            | ResponseBody::Repair(_)
            | ResponseBody::Admin(_)
            | ResponseBody::Seed(_)
            | ResponseBody::Outlined { .. } => Outcome::Answered,
        }
    }

    pub(crate) fn is_error(self) -> bool {
        use Outcome::{Answered, Deleted, Duplicate, Found, NotFound, Unchanged, Written};
        !matches!(self, Found | Deleted | NotFound | Written | Unchanged | Answered | Duplicate)
    }

    /// The outcomes of `verb` that are exported even while their count is 0.
    pub(crate) fn usual_for(verb: Verb) -> &'static [Outcome] {
        use Outcome::{
            Answered, Deleted, Duplicate, Found, Indeterminate, NotFound, Overloaded, Refused, Rejected,
            TimedOut, Unavailable, Unchanged, Written,
        };
        match verb {
            Verb::Get => &[Found, Deleted, NotFound, Unavailable, TimedOut, Rejected, Overloaded, Refused],
            Verb::Put | Verb::Delete | Verb::Expire | Verb::Truncate => {
                &[Written, Unavailable, Indeterminate, Rejected, Overloaded, Refused, Duplicate]
            }
            Verb::Change => {
                &[Written, Unchanged, Unavailable, Indeterminate, Rejected, Overloaded, Refused, Duplicate]
            }
            Verb::Page => &[Answered, Unavailable, TimedOut, Rejected, Overloaded, Refused],
            _ => &[Answered, Overloaded, Refused],
        }
    }
}
