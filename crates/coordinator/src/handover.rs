//! How a request passes from one kind of task to another.
//!
//! The tasks don't know each other. One that can't go on leaves a handover, which the coordinator carries out before its call
//! returns.

use crate::client_change::ClientChange;
use crate::head::KeyId;
use crate::request::WriteHandle;

#[derive(Debug)]
pub(crate) enum Handover {
    /// A read continues as a change, or a change that could not be delegated gets a round here.
    Change(Box<ClientChange>),
    /// A replica lacks the record of a change, and only a round can repair it.
    Repair(KeyId),
    /// Only a round can decide a write.
    ToRound(WriteHandle),
    /// The round of a write has ended.
    FromRound(WriteHandle, RoundEnd),
}

/// What became of a write that had to continue as a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoundEnd {
    /// The client has its answer.
    Answered,
    /// No round has made it, and it is unknown whether one has built on its version.
    Undecided,
    /// Some nodes run a release without rounds.
    Impossible,
}
