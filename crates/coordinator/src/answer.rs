//! The answers that several kinds of requests share.

use bytes::Bytes;
use quorate_types::{NodeId, ReadOutcome, Receipt, Record, Refusal, Siblings, Version};
use quorate_wire::{FailedIn, Failure, ResponseBody};

use crate::access::Found;

/// Why a request was not accepted. Nothing was sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PlanError {
    /// Overload, or the deadline has passed.
    Refused(Refusal),
    /// Answered in the form that fits the request. The receipt names the data centre that lacks replicas.
    NotServed(Failure, Option<Box<Receipt>>),
}

impl PlanError {
    pub(crate) fn rejected(reason: Refusal) -> PlanError {
        PlanError::NotServed(Failure::Refused(reason), None)
    }

    pub(crate) fn unsupported(what: &str) -> PlanError {
        PlanError::rejected(Refusal::Unsupported { what: what.to_owned() })
    }
}

/// The end of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadEnd {
    /// What it found.
    Outcome(ReadOutcome),
    /// The siblings that a read with a context found.
    Siblings(Box<Siblings>),
    /// The record as it is stored, for a transaction or a request that waits for one.
    Stored(Found),
    /// Why it failed.
    Failed(FailedIn, Failure),
}

impl ReadEnd {
    /// It was not accepted, or the replicas stayed behind its context.
    pub(crate) fn refused(why: Refusal) -> ReadEnd {
        ReadEnd::Failed(FailedIn::Admission, Failure::Refused(why))
    }

    /// The replicas could not serve it.
    pub(crate) fn failed(failure: Failure) -> ReadEnd {
        ReadEnd::Failed(FailedIn::Read, failure)
    }
}

impl From<ReadEnd> for ResponseBody {
    #[inline]
    fn from(end: ReadEnd) -> ResponseBody {
        match end {
            ReadEnd::Outcome(outcome) => ResponseBody::Read(outcome),
            ReadEnd::Siblings(siblings) => ResponseBody::Siblings(siblings),
            ReadEnd::Stored(_) => unreachable!("no client gets a record as it is stored"),
            ReadEnd::Failed(step, failure) => ResponseBody::Failed(step, failure),
        }
    }
}

/// What the read of a watch has found out besides the record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    /// The reporters that did not answer, although a majority did.
    pub(crate) missed: Vec<NodeId>,
    /// If a round takes over: the newest version that the read found. The round may not hear the reporter that has it.
    pub(crate) version_min: Option<Version>,
}

/// The end of the read of a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchReadResult {
    /// Whether a majority of the replicas has `record`. If not, the read has failed.
    pub is_confirmed: bool,
    /// The record, which may be a tombstone or expired.
    pub record: Option<Record>,
    /// The reporters that did not answer, although a majority did.
    pub missed: Vec<NodeId>,
}

impl WatchReadResult {
    pub(crate) fn new(end: ReadEnd, Findings { missed, version_min }: Findings) -> WatchReadResult {
        let record = match end {
            // The value is copied, because a slow watcher would otherwise keep the whole frame in memory.
            ReadEnd::Outcome(ReadOutcome::Found { record }) => {
                Some(Record { value: record.value.as_deref().map(Bytes::copy_from_slice), ..record })
            }
            ReadEnd::Outcome(ReadOutcome::Deleted { version }) => Some(Record::tombstone(version)),
            ReadEnd::Outcome(ReadOutcome::NotFound { expired }) => expired.map(Record::tombstone),
            _ => return WatchReadResult { missed, ..WatchReadResult::default() },
        };
        WatchReadResult { is_confirmed: record.as_ref().map(Record::newest) >= version_min, record, missed }
    }
}
