//! How a request passes from one kind of task to another.
//!
//! The tasks don't know each other. One that can't go on leaves a handover, which the coordinator carries out before its call
//! returns.

use quorate_types::Receipt;
use quorate_types::intent::TransactionId;
use quorate_wire::Failure;

use crate::answer::ReadEnd;
use crate::client_change::ClientChange;
use crate::head::{Head, KeyId};
use crate::request::WriteHandle;
use crate::slab::Slot;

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
    /// A request has met the intent of this transaction, and must wait for its end.
    Wait(Blocked, TransactionId),
    /// The read of a request that waits has ended.
    Polled(Slot, Box<ReadEnd>, Option<Box<Receipt>>),
    /// A change has waited in vain.
    Failed(Box<ClientChange>, Failure),
}

/// A request that has met an intent.
#[derive(Debug)]
pub(crate) enum Blocked {
    Read(Box<Head>),
    /// None of its rounds so far has applied it, and none will.
    Change(Box<ClientChange>),
}

impl Blocked {
    pub(crate) fn head(&self) -> &Head {
        match self {
            Blocked::Read(read) => read,
            Blocked::Change(change) => &change.head,
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Blocked::Read(read) => read.key.len() as u64,
            Blocked::Change(change) => change.bytes(),
        }
    }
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
