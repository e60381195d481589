//! The causes that travel as text.
//!
//! Clients of all releases must decode a [`Refusal`], so a cause that has no variant there travels as text in `Overloaded` or
//! `Unsupported`. These texts are released. Everything outside this crate decides by [`Refusal::cause`].
//!
//! Released clients repeat a request after any `Overloaded`, and after no `Unsupported`. Choose the variant of a new cause by that.

use std::time::Duration;

use super::Cause;
use crate::limit::Limit;
use crate::outcome::Refusal;

/// The `limit` of [`Refusal::Overloaded`] when the node's disk is full.
pub const DISK_SPACE: &str = "disk_space";

// These share their cause, so the refusals name their rows.
pub(crate) const CATCHING_UP: &str = "catching_up";
pub(crate) const CONTENDED: &str = "contention";
pub(crate) const TRUNCATING: &str = "truncation";
pub(crate) const NEWER_VERSION: &str = "newer_version";

/// The overloads with a fixed text: the cause, the `limit` of [`Refusal::Overloaded`], and the sentence for users.
#[rustfmt::skip]
const OVERLOADS: &[(Cause, &str, &str)] = &[
    (Cause::DiskFull, DISK_SPACE, "the node's disk is full; it takes writes again when there is room"),
    (Cause::DiskStalled, Limit::DiskStall.name(), "the node's disk is slow or does not answer (disk_stall); use another node"),
    (Cause::MemoryFull, Limit::MemoryBytes.name(), "the keys of a replica fill its memory_bytes_max, so it takes no new ones; overwrites and deletions work. Raise the limit, delete keys, or add nodes"),
    (Cause::ValueUnreadable, "unreadable_value", "a replica can't read a value from its disk; `kvctl lost list` shows the keys. Try again; if no other replica has the value, write the key again or run `kvctl lost give-up`"),
    (Cause::Indexing, Limit::Indexing.name(), "the replicas are still indexing the keys of this keyspace, after a start or after it became ordered; try again later"),
    (Cause::RepeatSuperseded, "superseded", "the repeated write is superseded by a newer version of the key; it may never have been visible"),
    (Cause::BehindSession, "session", "no replica that answers has what this session has seen of the key; try again, or without the session or context"),
    (Cause::Busy, CATCHING_UP, "the replicas of the key that answer are catching up after the loss of their disks; ask again later"),
    (Cause::Busy, CONTENDED, "other changes of the key came first; try again, and send changes of one key to one node"),
    (Cause::Busy, TRUNCATING, "the keyspace is being truncated; try again"),
    (Cause::Busy, NEWER_VERSION, "the replica has a newer version of the key"),
];

/// The `limit` of [`Refusal::frame_too_large`].
pub(crate) const FRAME: &str = "frame_bytes_max";
/// What stands between the name and the milliseconds in the `limit` of [`Refusal::overloaded_for`].
pub(crate) const WAIT_MS: &str = "; wait ms: ";
/// How the `limit` of [`Refusal::datacenter_unavailable`] begins.
pub(crate) const DATACENTER: &str = "datacenter ";

/// The `what` of [`Refusal::too_late`].
pub(crate) const TOO_LATE: &str = "repeating a write after its partition was purged (purge_delay): it may have been deleted since; send it as a new write";
/// How the `what` of [`Refusal::too_many_siblings`] ends.
pub(crate) const RESOLVE: &str =
    "nothing was written. Write with the context of a read (`kvctl resolve`), or delete the key";
/// How the `what` of [`Refusal::quota_reached`] begins.
pub(crate) const QUOTA: &str = "the quota ";
/// In the `what` of [`Refusal::not_upgraded`].
pub(crate) const UNTIL_UPGRADED: &str = "until all nodes have run this release";
/// How the `what` of [`Refusal::not_ordered`] begins.
pub(crate) const NOT_ORDERED: &str = "a range in a keyspace that is not ordered";
/// In the error of a command that reads a stream or a large collection as one value. It marks [`Cause::NeedsRanges`].
pub const NOT_ONE_VALUE: &str = "be read as one value";

impl Cause {
    /// The cause of a [`Refusal::Overloaded`] with this `limit`. `wait` is the time that it names, if any.
    pub(crate) fn of_overload(limit: &str, wait: Option<Duration>) -> Cause {
        // The ending decides, because a later release may have queues that this one does not know.
        let is_queue = (limit.ends_with("_max") && limit != FRAME) || limit == Limit::DiskBacklog.name();
        match OVERLOADS.iter().find(|(_, text, _)| *text == limit) {
            Some(&(cause, ..)) => cause,
            None if limit.starts_with(DATACENTER) => Cause::DatacenterUnavailable,
            None if is_queue || wait.is_some() => Cause::QueueFull { wait: wait.unwrap_or_default() },
            None => Cause::Busy,
        }
    }

    /// The cause of a [`Refusal::Unsupported`] with this text.
    pub(crate) fn of_unsupported(what: &str) -> Cause {
        match what {
            TOO_LATE => Cause::TooLate,
            _ if what.starts_with(QUOTA) => Cause::QuotaReached,
            _ if what.starts_with(NOT_ORDERED) => Cause::NotOrdered,
            _ if what.ends_with(RESOLVE) => Cause::TooManySiblings,
            _ if what.contains(UNTIL_UPGRADED) => Cause::NotUpgraded,
            _ if what.contains(NOT_ONE_VALUE) => Cause::NeedsRanges,
            _ => Cause::Unsupported,
        }
    }
}

impl Refusal {
    /// The refusal for a `cause` that has one row in [`OVERLOADS`].
    pub(crate) fn overloaded_by(cause: Cause) -> Refusal {
        let (_, limit, _) = OVERLOADS.iter().find(|row| row.0 == cause).expect("the cause has a row");
        Refusal::Overloaded { limit: (*limit).to_owned() }
    }
}

/// The sentence of an overload whose `limit` is a fixed text.
pub(crate) fn sentence_of_overload(limit: &str) -> Option<&'static str> {
    OVERLOADS.iter().find(|(_, text, _)| *text == limit).map(|(.., sentence)| *sentence)
}
