//! Decides whether a request is retried.
//!
//! A write is repeated only if it was not sent, or with the version that it already has. A new version would overwrite what
//! others have written since.

use quorate_types::{Refusal, Version, WriteOutcome};
use quorate_wire::{self as wire, AdminReply, ChangeRefusedKind, FailedIn, ResponseBody};

use crate::error::Failure;
use crate::pipeline::{Lost, NoAnswer};

/// Whether a request can be executed twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// Reads, and writes with a version.
    Safe,
    /// Writes without a version.
    Unsafe,
}

/// What to do after an attempt.
#[derive(Debug)]
pub(crate) enum Decision {
    /// Return the response.
    Done,
    /// Retry.
    Retry(RetryMode, Failure),
    /// Return an error: a retry is unsafe or useless.
    Fail(Failure),
}

/// How to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryMode {
    /// At another node, at once.
    OtherNode,
    /// Once, at another node, which may reach more replicas.
    OtherNodeOnce,
    /// After a pause.
    AfterPause,
    /// With this version and expiry, after a pause.
    SameVersion {
        /// The version of the first attempt.
        version: Version,
        /// Its absolute expiry.
        expires_at_ms: Option<u64>,
    },
}

/// The decision after a response.
pub(crate) fn after_response(body: &ResponseBody) -> Decision {
    match *body {
        ResponseBody::Failed(_, wire::Failure::Unavailable { required, alive }) => {
            Decision::Retry(RetryMode::OtherNodeOnce, Failure::Unavailable { required, alive })
        }
        ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, version, expires_at_ms }) => {
            let failure = Failure::Partial { answered: acked, required };
            match version {
                Some(version) => Decision::Retry(RetryMode::SameVersion { version, expires_at_ms }, failure),
                None => Decision::Fail(failure),
            }
        }
        ResponseBody::Failed(_, wire::Failure::TimedOut { answered, required }) => {
            Decision::Retry(RetryMode::AfterPause, Failure::Partial { answered, required })
        }
        ResponseBody::Failed(_, wire::Failure::Refused(ref reason)) => after_refusal(reason),
        ResponseBody::Admin(ref reply) => after_admin(reply),
        _ => Decision::Done,
    }
}

/// A change keeps its id, so any node can take it again.
fn after_admin(reply: &AdminReply) -> Decision {
    match reply {
        AdminReply::Undecided => Decision::Retry(RetryMode::AfterPause, Failure::Undecided),
        AdminReply::Refused(why) if why.kind == ChangeRefusedKind::Unavailable => {
            Decision::Retry(RetryMode::OtherNodeOnce, Failure::ChangeRefused(why.clone()))
        }
        AdminReply::Refused(why) => Decision::Fail(Failure::ChangeRefused(why.clone())),
        _ => Decision::Done,
    }
}

/// A refused request was not applied; another node may accept it, depending on the reason.
fn after_refusal(refusal: &Refusal) -> Decision {
    let failure = Failure::Refused(refusal.clone());
    match refusal {
        Refusal::DiskFull
        | Refusal::DiskStalled
        | Refusal::MemoryFull
        | Refusal::ShuttingDown
        | Refusal::LogFailed
        | Refusal::RingMismatch { .. }
        | Refusal::NotReplica
        | Refusal::ClockSkew { .. }
        | Refusal::ClockBehind { .. }
        | Refusal::ClockAhead { .. } => Decision::Retry(RetryMode::OtherNode, failure),
        Refusal::Overloaded { .. }
        | Refusal::Exhausted { .. }
        | Refusal::Incomplete
        | Refusal::Contended
        | Refusal::InTransaction
        | Refusal::Truncating
        | Refusal::NewerVersion
        | Refusal::NeededReplica(_)
        | Refusal::ValueUnreadable
        | Refusal::BehindSession
        | Refusal::RepeatSuperseded
        | Refusal::DatacenterUnavailable { .. }
        | Refusal::NewestUnknown { .. } => Decision::Retry(RetryMode::AfterPause, failure),
        Refusal::DeadlinePassed
        | Refusal::Unreachable
        | Refusal::CatchingUp
        | Refusal::BelowSeal { .. }
        | Refusal::Promised { .. }
        | Refusal::Superseded { .. }
        | Refusal::NotUpgraded { .. }
        | Refusal::PeerTooOld { .. }
        | Refusal::Unsupported { .. }
        | Refusal::Exceeds { .. }
        | Refusal::TooLate
        | Refusal::QuotaReached { .. }
        | Refusal::TooManySiblings { .. }
        | Refusal::NeedsRanges { .. }
        | Refusal::NotOrdered { .. }
        | Refusal::Indexing
        | Refusal::UnknownKeyspace
        | Refusal::KeyLength { .. }
        | Refusal::ValueTooLarge { .. }
        | Refusal::LevelUnmeetable { .. }
        | Refusal::Protected
        | Refusal::Denied { .. }
        | Refusal::CursorDamaged
        | Refusal::CursorForeign
        | Refusal::ListingTooSlow => Decision::Fail(failure),
    }
}

/// The refusal in `body`, if it is one that fewer concurrent requests would avoid.
pub(crate) fn overload_of(body: &ResponseBody) -> Option<&Refusal> {
    match body {
        ResponseBody::Failed(FailedIn::Scan, _) => None,
        _ => body.refusal().filter(|why| why.is_queue_full()),
    }
}

/// The decision after a lost request.
pub(crate) fn after_loss(lost: Lost, repeat: Repeat) -> Decision {
    match (lost, repeat) {
        (Lost::Unsent, _) => Decision::Retry(RetryMode::OtherNode, Failure::Unsent),
        (Lost::Unanswered(reason), Repeat::Safe) => Decision::Retry(RetryMode::OtherNode, unanswered(reason)),
        (Lost::Unanswered(reason), Repeat::Unsafe) => Decision::Fail(unanswered(reason)),
    }
}

fn unanswered(reason: NoAnswer) -> Failure {
    match reason {
        NoAnswer::Disconnected => Failure::Lost,
        NoAnswer::TimedOut => Failure::Silent,
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Limit;
    use quorate_types::{NodeId, Timestamp};

    use super::*;

    fn again(decision: &Decision) -> Option<RetryMode> {
        if let Decision::Retry(again, _) = decision { Some(*again) } else { None }
    }

    #[test]
    fn an_indeterminate_write_is_repeated_only_with_its_version() {
        let version = Version::new(Timestamp(7), NodeId(1));
        let outcome = |version| {
            let expires_at_ms = Some(9);
            ResponseBody::Write(WriteOutcome::Indeterminate { acked: 1, required: 2, version, expires_at_ms })
        };
        assert_eq!(
            again(&after_response(&outcome(Some(version)))),
            Some(RetryMode::SameVersion { version, expires_at_ms: Some(9) })
        );
        assert!(matches!(
            after_response(&outcome(None)),
            Decision::Fail(Failure::Partial { answered: 1, required: 2 })
        ));
    }

    #[test]
    fn a_write_without_a_response_is_never_repeated_but_a_read_is() {
        for reason in [NoAnswer::Disconnected, NoAnswer::TimedOut] {
            assert!(matches!(after_loss(Lost::Unanswered(reason), Repeat::Unsafe), Decision::Fail(_)));
            assert_eq!(
                again(&after_loss(Lost::Unanswered(reason), Repeat::Safe)),
                Some(RetryMode::OtherNode)
            );
        }
        assert_eq!(again(&after_loss(Lost::Unsent, Repeat::Unsafe)), Some(RetryMode::OtherNode));
    }

    #[test]
    fn refusals_of_the_request_are_final_and_those_of_the_node_are_retried() {
        let too_large = Refusal::ValueTooLarge { bytes: 2, bytes_max: 1 };
        assert!(matches!(after_refusal(&too_large), Decision::Fail(_)));
        assert!(matches!(after_refusal(&Refusal::UnknownKeyspace), Decision::Fail(_)));
        let full = Refusal::overloaded(Limit::Requests);
        assert_eq!(again(&after_refusal(&full)), Some(RetryMode::AfterPause));
        assert_eq!(again(&after_refusal(&Refusal::ShuttingDown)), Some(RetryMode::OtherNode));
        let behind = Refusal::ClockBehind { newest_ms: 9, ours_ms: 1, skew_max_ms: 5 };
        assert_eq!(again(&after_refusal(&behind)), Some(RetryMode::OtherNode), "another clock may be right");
        let unknown = Refusal::NewestUnknown { answered: 1, required: 2 };
        let rejected = ResponseBody::Failed(FailedIn::Write, wire::Failure::Refused(unknown));
        assert_eq!(again(&after_response(&rejected)), Some(RetryMode::AfterPause), "nothing was written");
        let unavailable =
            ResponseBody::Failed(FailedIn::Write, wire::Failure::Unavailable { required: 3, alive: 2 });
        assert_eq!(again(&after_response(&unavailable)), Some(RetryMode::OtherNodeOnce));
    }
}
