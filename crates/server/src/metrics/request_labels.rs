//! The labels of requests in metrics and log lines.

use quorate_coordinator::Tag;
use quorate_types::internal::Cause;
use quorate_types::{Consistency, ReadOutcome, Refusal, WriteOutcome, labels};
use quorate_wire::internal::ResponseBody;
use quorate_wire::{PageOutcome, Program, Verb};

use crate::connection_id::ConnectionId;

labels! {
    /// The protocol of a connection; the label is `door`.
    pub(crate) Protocol: Tcp = "tcp", Resp = "resp", Http = "http"
}

impl Protocol {
    pub(crate) fn word(self) -> &'static str {
        Protocol::WORDS[self as usize]
    }
}

labels! {
    /// The result of a request.
    pub(crate) Outcome: Found = "found", Deleted = "deleted", NotFound = "not_found", Written = "written", Answered = "answered",
        Unavailable = "unavailable", TimedOut = "timed_out", Indeterminate = "indeterminate", Rejected = "rejected",
        Overloaded = "overloaded", Refused = "refused", Duplicate = "duplicate", Unchanged = "unchanged"
}

/// The label values of consistency levels; `none`: the verb has no level.
pub(crate) const LEVELS: [&str; 18] = [
    "none",
    "ONE",
    "TWO",
    "THREE",
    "QUORUM",
    "ALL",
    "LINEARIZABLE",
    "1",
    "2",
    "3",
    "4",
    "5",
    "6",
    "7",
    "LOCAL_ONE",
    "LOCAL_QUORUM",
    "EACH_QUORUM",
    "other",
];

fn level_at(level: Option<Consistency>) -> u8 {
    match level {
        None => 0,
        Some(Consistency::One) => 1,
        Some(Consistency::Two) => 2,
        Some(Consistency::Three) => 3,
        Some(Consistency::Quorum) => 4,
        Some(Consistency::All) => 5,
        Some(Consistency::Linearizable) => 6,
        Some(Consistency::Exactly(k @ 1..=7)) => 6 + k,
        Some(Consistency::LocalOne) => 14,
        Some(Consistency::LocalQuorum) => 15,
        Some(Consistency::EachQuorum) => 16,
        Some(_) => 17,
    }
}

impl Protocol {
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
            ResponseBody::Write(WriteOutcome::Unavailable { .. })
            | ResponseBody::Read(ReadOutcome::Unavailable { .. })
            | ResponseBody::Page(PageOutcome::Unavailable { .. }) => Outcome::Unavailable,
            ResponseBody::Read(ReadOutcome::TimedOut { .. })
            | ResponseBody::Page(PageOutcome::TimedOut { .. }) => Outcome::TimedOut,
            ResponseBody::Write(WriteOutcome::Rejected { reason })
            | ResponseBody::Read(ReadOutcome::Rejected { reason })
            | ResponseBody::Page(PageOutcome::Rejected { reason }) => {
                Outcome::declined(reason, Outcome::Rejected)
            }
            ResponseBody::Refused(reason) if reason.cause() == Cause::BehindSession => Outcome::TimedOut,
            ResponseBody::Refused(reason) => Outcome::declined(reason, Outcome::Refused),
            ResponseBody::Page(PageOutcome::Page { .. } | PageOutcome::WithFurther { .. })
            | ResponseBody::Explain(_)
            | ResponseBody::Status(_)
            | ResponseBody::Ring(_)
            | ResponseBody::Datacenters(_)
            | ResponseBody::Watched(_)
            | ResponseBody::Repair(_)
            | ResponseBody::Admin(_)
            | ResponseBody::Outlined { .. } => Outcome::Answered,
        }
    }

    pub(crate) fn is_error(self) -> bool {
        use Outcome::{Answered, Deleted, Duplicate, Found, NotFound, Unchanged, Written};
        !matches!(self, Found | Deleted | NotFound | Written | Unchanged | Answered | Duplicate)
    }

    fn declined(reason: &Refusal, otherwise: Outcome) -> Outcome {
        if matches!(reason, Refusal::Overloaded { .. }) { Outcome::Overloaded } else { otherwise }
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

/// Verb and level of a request, as one byte of its [`Tag`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Labels(pub(crate) u8);

const _: () = assert!(Verb::ALL.len() * LEVELS.len() <= 256, "`Labels` has one byte");

impl Labels {
    /// Those of a Redis command in a serial keyspace. One that may block waits on purpose, like the request of a watch.
    pub(crate) fn of_serial(program: &Program) -> Labels {
        let verb = if quorate_resp::may_block(program) { Verb::Watch } else { Verb::Change };
        Labels::new(verb, Some(Consistency::Linearizable))
    }

    /// Whether they are those of [`Labels::of_serial`] for a command that does not block. No other change has a level.
    #[inline]
    pub(crate) fn is_serial(self) -> bool {
        self.0 == Labels::new(Verb::Change, Some(Consistency::Linearizable)).0
    }

    pub(crate) fn new(verb: Verb, level: Option<Consistency>) -> Labels {
        Labels(verb as u8 * LEVELS.len() as u8 + level_at(level))
    }

    pub(crate) fn of(tag: Tag) -> Labels {
        Labels(tag.own())
    }

    pub(crate) fn verb(self) -> usize {
        usize::from(self.0) / LEVELS.len()
    }

    pub(crate) fn level(self) -> usize {
        usize::from(self.0) % LEVELS.len()
    }
}
