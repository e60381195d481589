//! Builds a [`Refusal`] and converts it to a [`Cause`], with the texts in `cause/texts.rs`.

use std::time::Duration;

use crate::cause::Cause;
use crate::cause::texts::{
    CATCHING_UP, CONTENDED, DATACENTER, FRAME, NEWER_VERSION, NOT_ONE_VALUE, NOT_ORDERED, QUOTA, RESOLVE,
    TOO_LATE, TRUNCATING, UNTIL_UPGRADED, WAIT_MS, sentence_of_overload,
};
use crate::limit::Limit;
use crate::outcome::Refusal;

/// The `limit` of each result of [`Refusal::of_needed_replica`], with the end of its text.
const NEEDED_REPLICA: [(&str, &str); 5] = [
    ("replica_disk_space", "has a full disk; free space on it"),
    ("replica_memory", "has no memory for new keys; raise its memory_bytes_max"),
    ("replica_disk", "can't write to its disk; check that disk"),
    ("replica_value", "can't read the value from its disk; wait until it is repaired"),
    ("replica_incomplete", "has an incomplete copy; wait until it has caught up"),
];

impl Refusal {
    /// Why the request was refused.
    #[doc(hidden)]
    pub fn cause(&self) -> Cause {
        match *self {
            Refusal::Overloaded { ref limit } => {
                Cause::of_overload(limit, self.limit_and_wait().map(|(_, wait)| wait))
            }
            Refusal::Unsupported { ref what } => Cause::of_unsupported(what),
            Refusal::DeadlinePassed => Cause::DeadlinePassed,
            Refusal::ShuttingDown => Cause::ShuttingDown,
            Refusal::Unreachable => Cause::Unreachable,
            Refusal::LogFailed => Cause::LogFailed,
            Refusal::RingMismatch { .. } | Refusal::NotReplica => Cause::WrongReplica,
            Refusal::CatchingUp
            | Refusal::BelowSeal { .. }
            | Refusal::Promised { .. }
            | Refusal::Superseded { .. } => Cause::ReplicaState,
            Refusal::NewestUnknown { .. } => Cause::NewestUnknown,
            Refusal::ClockSkew { .. } => Cause::TimestampAhead,
            Refusal::ClockBehind { .. } | Refusal::ClockAhead { .. } => Cause::CoordinatorClock,
            Refusal::UnknownKeyspace => Cause::UnknownKeyspace,
            Refusal::KeyLength { .. } => Cause::KeyLength,
            Refusal::ValueTooLarge { bytes_max, .. } => Cause::ValueTooLarge { bytes_max },
            Refusal::LevelUnmeetable { required, n } => Cause::LevelUnmeetable { required, n },
            Refusal::Protected => Cause::Protected,
            Refusal::Denied { .. } => Cause::Denied,
            Refusal::PeerTooOld { .. } => Cause::PeerTooOld,
            Refusal::CursorDamaged => Cause::CursorDamaged,
            Refusal::CursorForeign => Cause::CursorForeign,
            Refusal::ListingTooSlow => Cause::ListingTooSlow,
        }
    }

    /// The limit that the refusal names in its text.
    #[doc(hidden)]
    pub fn limit(&self) -> Option<Limit> {
        match self {
            Refusal::Unsupported { what } => Limit::named_in(what).next(),
            _ => Limit::from_name(self.limit_name()?),
        }
    }

    /// The `limit` of [`Refusal::Overloaded`], without the time to wait.
    #[doc(hidden)]
    pub fn limit_name(&self) -> Option<&str> {
        let Refusal::Overloaded { limit } = self else { return None };
        Some(self.limit_and_wait().map_or(limit.as_str(), |(name, _)| name))
    }

    /// The queue or budget of `limit` is full.
    #[doc(hidden)]
    pub fn overloaded(limit: Limit) -> Refusal {
        Refusal::Overloaded { limit: limit.name().to_owned() }
    }

    /// The response does not fit into a frame.
    #[doc(hidden)]
    pub fn frame_too_large() -> Refusal {
        Refusal::Overloaded { limit: FRAME.to_owned() }
    }

    /// `what` a client asks for needs a `member` that has not yet been started or upgraded.
    #[doc(hidden)]
    pub fn not_upgraded(what: &str, member: &str) -> Refusal {
        Refusal::Unsupported { what: format!("{what} {UNTIL_UPGRADED} together; start or upgrade {member}") }
    }

    /// A range was asked of the keyspace with this `name`, which is not ordered.
    #[doc(hidden)]
    pub fn not_ordered(name: &str) -> Refusal {
        Refusal::Unsupported { what: format!("{NOT_ORDERED}; run `kvctl keyspace alter {name} --ordered`") }
    }

    /// The `keyspace` has reached its quota `limit`. This is no `Overloaded`, so that no client of any release repeats the write.
    #[doc(hidden)]
    pub fn quota_reached(limit: Limit, keyspace: &str) -> Refusal {
        Refusal::Unsupported {
            what: format!("{QUOTA}{limit} of keyspace {keyspace} is reached; delete keys or raise it"),
        }
    }

    pub(crate) fn start_of_unsupported(what: &str) -> &'static str {
        if what.starts_with(QUOTA) { "" } else { "not supported: " }
    }

    /// The node's disk is full: it takes no writes until there is room.
    pub fn disk_full() -> Refusal {
        Refusal::overloaded_by(Cause::DiskFull)
    }

    /// The `limit` of this name is reached, and the client should `wait` before it sends more. Clients of all releases can decode it.
    pub fn overloaded_for(limit: &str, wait: Duration) -> Refusal {
        Refusal::Overloaded { limit: format!("{limit}{WAIT_MS}{}", wait.as_millis()) }
    }

    /// The name of the limit and the time to wait, if it is [`Refusal::overloaded_for`].
    pub fn limit_and_wait(&self) -> Option<(&str, Duration)> {
        let Refusal::Overloaded { limit } = self else { return None };
        let (name, ms) = limit.split_once(WAIT_MS)?;
        Some((name, Duration::from_millis(ms.parse().ok()?)))
    }

    /// The node's disk is too slow for the write, or does not answer.
    pub fn disk_stalled() -> Refusal {
        Refusal::overloaded_by(Cause::DiskStalled)
    }

    /// Whether it is [`Refusal::disk_stalled`].
    pub fn is_disk_stalled(&self) -> bool {
        self.cause() == Cause::DiskStalled
    }

    /// The keys of a replica fill its memory: it takes no new ones.
    pub fn memory_full() -> Refusal {
        Refusal::overloaded_by(Cause::MemoryFull)
    }

    /// Whether it is [`Refusal::memory_full`].
    pub fn is_memory_full(&self) -> bool {
        self.cause() == Cause::MemoryFull
    }

    /// A replica can't read a value from its disk.
    pub fn value_unreadable() -> Refusal {
        Refusal::overloaded_by(Cause::ValueUnreadable)
    }

    /// The write is older than the last purge of its partition; the replica does not have it and never will.
    pub fn too_late() -> Refusal {
        Refusal::Unsupported { what: TOO_LATE.to_owned() }
    }

    /// Other changes of the key came first until the deadline.
    pub fn contended() -> Refusal {
        Refusal::Overloaded { limit: CONTENDED.to_owned() }
    }

    /// The replica promises no ballot while it waits for the mark of a truncation.
    pub fn truncating() -> Refusal {
        Refusal::Overloaded { limit: TRUNCATING.to_owned() }
    }

    /// The entry of a receipt that [`Receipt::is_superseded`](crate::Receipt::is_superseded) looks for.
    pub fn repeat_superseded() -> Refusal {
        Refusal::overloaded_by(Cause::RepeatSuperseded)
    }

    /// Until the deadline, no replica had what the request's context has seen.
    pub fn behind_session() -> Refusal {
        Refusal::overloaded_by(Cause::BehindSession)
    }

    /// The entry of a receipt that [`Receipt::unavailable_datacenter`](crate::Receipt::unavailable_datacenter) returns.
    pub fn datacenter_unavailable(name: &str, advice: &str) -> Refusal {
        Refusal::Overloaded { limit: format!("{DATACENTER}{name}; {advice}") }
    }

    /// A put would leave its key with more siblings, or bytes of them, than the `limit` of this name.
    pub fn too_many_siblings(limit: &str, max: usize) -> Refusal {
        Refusal::Unsupported { what: format!("values of one key beyond {limit} = {max}; {RESOLVE}") }
    }

    /// Whether it is [`Refusal::too_many_siblings`].
    pub fn is_too_many_siblings(&self) -> bool {
        self.cause() == Cause::TooManySiblings
    }

    /// Whether it is [`Refusal::too_late`].
    pub fn is_too_late(&self) -> bool {
        self.cause() == Cause::TooLate
    }

    /// The error for a client whose request fails after one replica has answered with this refusal. `None` unless it concerns
    /// that replica's room or data.
    ///
    /// The refusal itself would blame the node that the client has asked, and some clients would not repeat their request.
    #[doc(hidden)]
    pub fn of_needed_replica(&self) -> Option<Refusal> {
        let [disk_space, memory, disk, value, incomplete] = NEEDED_REPLICA;
        let (limit, _) = match self.cause() {
            Cause::DiskFull => disk_space,
            Cause::MemoryFull => memory,
            Cause::DiskStalled | Cause::LogFailed => disk,
            Cause::ValueUnreadable => value,
            _ if *self == Refusal::CatchingUp || self.limit_name() == Some(CATCHING_UP) => incomplete,
            _ => return None,
        };
        Some(Refusal::Overloaded { limit: limit.to_owned() })
    }

    /// Whether it is a result of [`Refusal::of_needed_replica`].
    #[doc(hidden)]
    pub fn is_of_needed_replica(&self) -> bool {
        NEEDED_REPLICA.iter().any(|(limit, _)| self.limit_name() == Some(limit))
    }

    /// The equivalent refusal that clients get in place of one which only concerns replicas.
    #[must_use]
    pub fn for_older(self) -> Refusal {
        match self {
            Refusal::CatchingUp => Refusal::Overloaded { limit: CATCHING_UP.to_owned() },
            Refusal::BelowSeal { .. } => Refusal::too_late(),
            Refusal::Promised { .. } => Refusal::contended(),
            Refusal::Superseded { .. } => Refusal::Overloaded { limit: NEWER_VERSION.to_owned() },
            known => known,
        }
    }

    /// Whether it is [`Refusal::disk_full`].
    pub fn is_disk_full(&self) -> bool {
        self.cause() == Cause::DiskFull
    }

    pub(crate) fn describe_overload(limit: &str) -> String {
        if let Some((_, text)) = NEEDED_REPLICA.iter().find(|(name, _)| *name == limit) {
            return format!(
                "a replica that the request needs {text}, or start the nodes that are down (see `kvctl status`)"
            );
        }
        match (sentence_of_overload(limit), limit.strip_prefix(DATACENTER), limit.split_once(WAIT_MS)) {
            (Some(sentence), ..) => sentence.to_owned(),
            (_, Some(name_and_advice), _) => {
                format!("too few replicas answer in data centre {name_and_advice}")
            }
            (.., Some((name, ms))) => format!("overloaded: {name} is exhausted; try again in {ms} ms"),
            _ => format!("overloaded: {limit} is exhausted"),
        }
    }
}

impl Limit {
    /// The limit that a command or a script has exceeded, if `error` is its error as it crosses the wire.
    pub fn of_error(error: &str) -> Option<Limit> {
        Limit::all_of_error(error).next()
    }

    /// That limit, and then those from which the error says that it is derived.
    pub fn all_of_error(error: &str) -> impl Iterator<Item = Limit> {
        let ours = error.split_once(' ').filter(|(code, _)| matches!(*code, "UNSUPPORTED" | "NORESULT"));
        Limit::named_in(ours.map_or("", |(_, text)| text))
    }

    fn named_in(text: &str) -> impl Iterator<Item = Limit> {
        // Such a read names `value_bytes_max`, but that is a limit on writes.
        let text = if text.contains(NOT_ONE_VALUE) { "" } else { text };
        let words = text.split(|c: char| !c.is_ascii_lowercase() && c != '_');
        words.filter(|word| word.ends_with("_max")).filter_map(Limit::from_name)
    }
}

#[cfg(test)]
mod tests;
