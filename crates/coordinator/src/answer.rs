//! The answers that several kinds of requests share.

use quorate_types::{NodeId, ReadOutcome, Receipt, Record, Refusal, Version};

/// Why a request was not accepted. Nothing was sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PlanError {
    /// Overload, or the deadline has passed.
    Refused(Refusal),
    /// Answered in the form that fits the request. The receipt names the data centre that lacks replicas.
    NotServed(NotServed, Option<Box<Receipt>>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NotServed {
    /// Invalid: unknown keyspace, or a level above `n`.
    Rejected(Refusal),
    /// Too few replicas are alive.
    Unavailable { required: u8, alive: u8 },
}

impl PlanError {
    pub(crate) fn rejected(reason: Refusal) -> PlanError {
        PlanError::NotServed(NotServed::Rejected(reason), None)
    }

    pub(crate) fn unsupported(what: &str) -> PlanError {
        PlanError::rejected(Refusal::Unsupported { what: what.to_owned() })
    }
}

/// What the answer to the read of a watch can't express. Most reads have none.
#[derive(Debug, Default)]
pub(crate) struct Caveats {
    pub(crate) missed: Vec<NodeId>,
    /// If a round has taken over: the newest version that the read found. The round may not hear the reporter that has it.
    pub(crate) version_min: Option<Version>,
}

/// What a client gets for the newest record of a key.
#[inline]
pub(crate) fn read_outcome(newest: Option<Record>, wall_ms: u64) -> ReadOutcome {
    match newest {
        None => ReadOutcome::NotFound { expired: None },
        Some(Record { value: None, version, .. }) => ReadOutcome::Deleted { version },
        Some(record) if record.is_expired(wall_ms) => ReadOutcome::NotFound { expired: Some(record.version) },
        Some(record) => ReadOutcome::Found { record },
    }
}
