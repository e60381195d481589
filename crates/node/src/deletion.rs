//! A truncation or a drop on its way to the part that asks for snapshots (`undelete.rs`), and back.

use quorate_coordinator::Origin;
use quorate_types::{KeyspaceId, Mono, Now, Timestamp};
use quorate_wire::{Admin, JournalState};

/// What goes on after the snapshots.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Deleter {
    /// The truncation with this id.
    Truncation(u64),
    /// The flush for which the runner of the keyspace has this ticket.
    Runner(KeyspaceId, u64),
    /// An operator's request with this deadline.
    Admin(Origin, Box<Admin>, Mono),
}

/// What is known of a [`Deletion`](quorate_wire::Deletion) before the shards are asked.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PlannedDeletion {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) deleter: Deleter,
    /// When it begins at the latest.
    pub(crate) until: Mono,
    pub(crate) at: Timestamp,
    pub(crate) journal: JournalState,
    pub(crate) mark: Timestamp,
    pub(crate) newest: Timestamp,
}

impl PlannedDeletion {
    pub(crate) fn new(now: Now, keyspace: KeyspaceId, deleter: Deleter, deadline: Mono) -> PlannedDeletion {
        let (until, at) = (now.mono + deadline.since(now.mono) / 2, Timestamp::from_parts(now.wall_ms, 0));
        let (journal, mark, newest) = (JournalState::Absent, Timestamp(0), Timestamp(0));
        PlannedDeletion { keyspace, deleter, until, at, journal, mark, newest }
    }
}
