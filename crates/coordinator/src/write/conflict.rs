//! Decides how a write continues after replicas refused it because its version is too low.
//!
//! A replica that has a newer record, and no round under way, *supersedes* the write: no round that it takes part in builds
//! on the refused version. Once as many replicas have answered as the level needs, every write that was acknowledged
//! earlier at an overlapping level is among the reported versions. Then the first matching row applies:
//!
//! | case | next |
//! |---|---|
//! | a majority supersede it | a new version: every round meets one of them, so none builds on the first one |
//! | all that were asked refused, and it was sent once | a new version: the first one exists nowhere |
//! | answers are missing | wait briefly |
//! | fewer than a majority answered | a new version, without proof: no round is possible |
//! | a retry, and all that refused supersede it | acknowledged as superseded |
//! | all that refused supersede it, and it was sent once | the same version again: a concurrent write has reached more replicas by then |
//! | else | a round decides ([`crate::change`]) |
//!
//! A retry never gets a new version, because its first attempt may have been read and overwritten. Source:
//! docs/internals/adr/0018-a-later-write-wins.md.

use std::time::Duration;

use quorate_types::{Mono, NodeId, Refusal, Timestamp, Version, mutant};

use crate::replicas::ReplicaMask;
use crate::tracker::Tracker;

/// The shortest wait for missing answers. It is longer than a sync, and it is all that a replica that hangs costs.
const WAIT_MIN: Duration = Duration::from_millis(25);

/// How the version of a write was chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stamp {
    /// By the coordinator's clock.
    Clock,
    /// Above the versions of a majority, in the first phase of a LINEARIZABLE write.
    Queried,
    /// Above the versions that replicas reported when they refused the first one.
    Restamped,
    /// By an earlier request.
    Repeated,
    /// By an earlier request at LINEARIZABLE.
    RepeatedQueried,
    /// By the commit of a serial keyspace.
    Committed,
}

impl Stamp {
    /// Whether it is above all writes that were acknowledged before the request began. A newer version is then that of
    /// a concurrent write, and counts as an acknowledgement.
    pub(super) fn is_checked(self) -> bool {
        mutant!(order::RetryCountsSuperseded if self == Stamp::Repeated => return true);
        !matches!(self, Stamp::Clock | Stamp::Repeated | Stamp::Committed)
    }

    pub(super) fn is_retry(self) -> bool {
        matches!(self, Stamp::Repeated | Stamp::RepeatedQueried)
    }

    pub(super) fn may_restamp(self) -> bool {
        mutant!(order::RetryRestamps if self.is_retry() => return true);
        matches!(self, Stamp::Clock | Stamp::Queried)
    }
}

/// How a write continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// More answers are needed, or are awaited until this time.
    Wait(Option<Mono>),
    /// It gets a version above [`Conflict::newest`].
    Restamp,
    /// It is sent again with its version, at this time.
    Resend(Mono),
    /// It continues as a change.
    Round,
    /// It is acknowledged as superseded.
    Superseded,
    /// It can't reach its level.
    Fail,
}

/// The state of a write that [`Conflict::next`] depends on.
pub(super) struct Attempted<'a> {
    pub(super) tracker: &'a Tracker,
    pub(super) stamp: Stamp,
    /// Whether a replica has the write, or may have it although it is not awaited.
    pub(super) may_exist: bool,
    pub(super) is_resent: bool,
    pub(super) deadline: Mono,
}

/// The refusals of one version of a write that say that it is too low.
#[derive(Debug)]
pub(super) struct Conflict {
    /// The replicas that refused with `Superseded`.
    superseding: ReplicaMask,
    /// Those that refused for another reason.
    others: ReplicaMask,
    /// The highest version that was reported.
    pub(super) newest: Version,
    waits_until: Option<Mono>,
    /// Whether a round could not tell if the write was made.
    pub(super) is_undecided: bool,
}

/// The version that a write must exceed to avoid this refusal, if there is one.
pub(super) fn reported(refusal: &Refusal) -> Option<Version> {
    match *refusal {
        Refusal::Superseded { version } | Refusal::Promised { version } => Some(version),
        Refusal::BelowSeal { sealed_ms: wall_ms } | Refusal::ClockBehind { newest_ms: wall_ms, .. } => {
            Some(Version::new(Timestamp::from_parts(wall_ms, u16::MAX), NodeId(u32::MAX)))
        }
        _ => None,
    }
}

impl Conflict {
    pub(super) fn new(refused: Version) -> Conflict {
        let none = ReplicaMask::NONE;
        Conflict { superseding: none, others: none, newest: refused, waits_until: None, is_undecided: false }
    }

    pub(super) fn on_refusal(&mut self, member: u8, refusal: &Refusal, reported: Version) {
        self.newest = self.newest.max(reported);
        match refusal {
            Refusal::Superseded { .. } => self.superseding.insert(member),
            _ => self.others.insert(member),
        }
    }

    pub(super) fn superseding(&self) -> ReplicaMask {
        self.superseding
    }

    /// The next step of a write that has not reached its level.
    pub(super) fn next(&mut self, now: Mono, write: &Attempted) -> Next {
        let Attempted { tracker, stamp, may_exist, .. } = *write;
        let (quorum, waiting) = (&tracker.quorum, tracker.waiting);
        let answered = tracker.answered.or(self.superseding).or(self.others);
        let mut is_informed = quorum.is_met_by(answered);
        mutant!(order::TooFewAnswers => is_informed |= quorum.is_majority(answered));
        if !is_informed {
            return if quorum.is_met_by(answered.or(waiting)) { Next::Wait(None) } else { Next::Fail };
        }
        if stamp.may_restamp() && self.is_unused(write) {
            return Next::Restamp;
        }
        if self.is_undecided {
            let may_be_unused = !may_exist && !waiting.is_empty();
            return if may_be_unused { Next::Wait(None) } else { Next::Fail };
        }
        if !waiting.is_empty() && self.waits_until.is_none_or(|until| now < until) {
            return Next::Wait(self.begin_waiting(now, write));
        }
        if stamp.may_restamp() && !quorum.is_majority(answered) {
            return Next::Restamp;
        }
        mutant!(order::RetryMadeAgain => return Next::Round);
        if !self.others.is_empty() {
            Next::Round
        } else if stamp.is_retry() {
            Next::Superseded
        } else if write.is_resent {
            Next::Round
        } else {
            // Rounds of several coordinators delay each other, so they are the last resort.
            Next::Resend(now + now.since(tracker.started).min(WAIT_MIN).min(write.deadline.since(now) / 4))
        }
    }

    /// Whether it is certain that no round has built on the refused version, and that none will.
    fn is_unused(&self, Attempted { tracker, may_exist, .. }: &Attempted) -> bool {
        mutant!(order::RestampWithoutProof => return true);
        mutant!(order::OneWitness if !self.superseding.is_empty() => return true);
        let mut is_nowhere = !may_exist && tracker.waiting.is_empty();
        mutant!(order::NowhereIgnoresSilent => is_nowhere = !may_exist);
        mutant!(order::NoNowhere => is_nowhere = false);
        is_nowhere || tracker.quorum.is_majority(self.superseding)
    }

    /// The end of the wait, if it begins now. It leaves half of the remaining time for what follows.
    fn begin_waiting(&mut self, now: Mono, write: &Attempted) -> Option<Mono> {
        if self.waits_until.is_some() {
            return None;
        }
        let wait = (2 * now.since(write.tracker.started)).max(WAIT_MIN);
        self.waits_until = Some(now + wait.min(write.deadline.since(now) / 2));
        self.waits_until
    }
}
