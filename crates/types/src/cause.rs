//! The causes of refusals, as far as a client or a front end treats them differently.

pub(crate) mod texts;

use std::time::Duration;

/// Why a request was refused: the result of [`Refusal::cause`](crate::Refusal::cause).
///
/// Front ends match it without a wildcard, so that the compiler finds each place that a new cause concerns. Code that treats
/// whole groups alike asks for its [`Scope`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A queue or budget is full, which fewer concurrent requests would avoid.
    QueueFull {
        /// How long the client should wait before it sends more. Zero if the node does not know.
        wait: Duration,
    },
    /// Another condition that passes, such as contention for the key or a truncation. Sending less does not help.
    Busy,
    /// The node's disk is full.
    DiskFull,
    /// The node's disk is too slow, or does not answer.
    DiskStalled,
    /// The keys of a replica fill its memory.
    MemoryFull,
    /// The keyspace has reached its quota of bytes or of keys.
    QuotaReached,
    /// A replica can't read the value from its disk.
    ValueUnreadable,
    /// No replica that answers has what the session has seen.
    BehindSession,
    /// In a receipt: the repeated write is older than the key's version.
    RepeatSuperseded,
    /// In a receipt: too few replicas answer in one data centre.
    DatacenterUnavailable,
    /// The deadline had passed before the work began.
    DeadlinePassed,
    /// The node is shutting down.
    ShuttingDown,
    /// No link to the node is up.
    Unreachable,
    /// The node's log has failed.
    LogFailed,
    /// The node has another topology than the sender, or holds no copy of the key.
    WrongReplica,
    /// A replica is incomplete, or has a seal, a promise or a newer version. Its coordinator deals with that.
    ReplicaState,
    /// Too few replicas returned their version.
    NewestUnknown,
    /// The timestamp of the write is too far ahead of the receiver's clock.
    TimestampAhead,
    /// The coordinator's clock is too far from the key's version, or from the other nodes.
    CoordinatorClock,
    /// The request needs a member that has not yet been started or upgraded.
    NotUpgraded,
    /// A node runs a release that does not know the request.
    PeerTooOld,
    /// The same request will be refused again, for a reason that has no variant of its own.
    Unsupported,
    /// The write was repeated after its partition was purged.
    TooLate,
    /// The key would have too many siblings, or too many bytes of them.
    TooManySiblings,
    /// The value is a stream or a large collection, which can be read only in ranges.
    NeedsRanges,
    /// A range was asked of a keyspace that is not ordered.
    NotOrdered,
    /// The keyspace is ordered, but too many replicas are still loading or indexing their keys.
    Indexing,
    /// The cluster has no such keyspace.
    UnknownKeyspace,
    /// The key is empty or too long.
    KeyLength,
    /// The value is too large.
    ValueTooLarge {
        /// The limit.
        bytes_max: u64,
    },
    /// The level asks for more replicas than the keyspace has.
    LevelUnmeetable {
        /// Replicas required.
        required: u8,
        /// The replication factor.
        n: u8,
    },
    /// The keyspace can be truncated only with `force`.
    Protected,
    /// The user lacks a permission.
    Denied,
    /// The text is not a cursor of a watch.
    CursorDamaged,
    /// The cursor belongs to a watch of other keys.
    CursorForeign,
    /// The listing of a watch repeatedly took too long.
    ListingTooSlow,
}

/// What a refusal concerns, and so what else would be refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// This key or its value. Other keys are not affected.
    Key,
    /// Something that this request needs, and that is not supported. Requests that don't need it are not affected.
    Request,
    /// The keyspace, or the user, level or cursor with which it is used. Other keys would be refused too.
    Keyspace,
    /// This moment: a queue is full, or a replica is busy or behind. It passes by itself.
    Moment,
    /// The disk or memory of a replica. It lasts until there is room, or until the value is repaired.
    Storage,
    /// The state of the nodes, and of their links and clocks.
    Cluster,
}

impl Cause {
    /// What it concerns.
    #[expect(clippy::match_same_arms, reason = "each line has related causes")]
    pub fn scope(self) -> Scope {
        match self {
            Cause::KeyLength | Cause::ValueTooLarge { .. } | Cause::TooManySiblings => Scope::Key,
            Cause::Unsupported | Cause::NotUpgraded | Cause::TooLate => Scope::Request,
            Cause::NeedsRanges | Cause::NotOrdered => Scope::Request,
            Cause::QuotaReached | Cause::UnknownKeyspace | Cause::Protected => Scope::Keyspace,
            Cause::Denied | Cause::LevelUnmeetable { .. } => Scope::Keyspace,
            Cause::CursorDamaged | Cause::CursorForeign | Cause::ListingTooSlow => Scope::Keyspace,
            Cause::QueueFull { .. } | Cause::Busy | Cause::DiskStalled | Cause::Indexing => Scope::Moment,
            Cause::BehindSession | Cause::RepeatSuperseded | Cause::DatacenterUnavailable => Scope::Moment,
            Cause::DiskFull | Cause::MemoryFull | Cause::ValueUnreadable => Scope::Storage,
            Cause::ShuttingDown | Cause::LogFailed | Cause::PeerTooOld => Scope::Cluster,
            Cause::DeadlinePassed | Cause::Unreachable | Cause::NewestUnknown => Scope::Cluster,
            Cause::WrongReplica | Cause::ReplicaState => Scope::Cluster,
            Cause::TimestampAhead | Cause::CoordinatorClock => Scope::Cluster,
        }
    }

    /// Whether clients and metrics report it as an overload.
    pub fn is_overload(self) -> bool {
        matches!(self.scope(), Scope::Moment | Scope::Storage)
    }
}
