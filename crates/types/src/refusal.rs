//! Why a node does not execute a request.
//!
//! Front ends match a [`Refusal`] without a wildcard, so that the compiler finds each place that a new cause concerns.
//! Code that treats whole groups alike asks for its [`Scope`]. Journals store the number of a variant, so a new one
//! comes last.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{LevelUnmeetable, Limit, Version};

/// Why a node refused a request. That node has not applied a refused write, and never will.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Refusal {
    /// The request's deadline had passed before work on it began.
    #[error("the deadline had passed before the work began")]
    DeadlinePassed,
    /// Something is exhausted that has no [`Limit`] of its own. Sending less does not help.
    #[error("overloaded: {what} is exhausted")]
    Exhausted {
        /// What it is.
        what: String,
    },
    /// The sender chose the replica by another topology. The coordinator repeats the request until its deadline.
    #[error(
        "the replica has another topology ({ours:016x}) than the coordinator ({theirs:016x}); try again, and if it lasts, \
         compare the epochs in `kvctl gossip`"
    )]
    RingMismatch {
        /// The sender's topology tag.
        theirs: u64,
        /// The responding node's topology tag.
        ours: u64,
    },
    /// The node is not a replica of the key's partition.
    #[error("this node holds no copy of the key")]
    NotReplica,
    /// The cluster has no such keyspace.
    #[error("no such keyspace; see `kvctl keyspace list` and `kvctl keyspace create`")]
    UnknownKeyspace,
    /// The timestamp is too far in the future.
    #[error("the timestamp is {ahead_ms} ms ahead of our clock, more than clock_skew_max = {skew_max_ms} ms")]
    ClockSkew {
        /// How far, milliseconds.
        ahead_ms: u64,
        /// The bound, milliseconds.
        skew_max_ms: u64,
    },
    /// The key is empty or too long.
    #[error("the key has {bytes} bytes; a key has 1 to {bytes_max} bytes")]
    KeyLength {
        /// Its length.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The value is too large.
    #[error("the value has {bytes} bytes, more than value_bytes_max = {bytes_max}")]
    ValueTooLarge {
        /// Its length.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The level asks for more replicas than the keyspace has.
    #[error("the level needs {required} replicas, but the keyspace has n = {n}")]
    LevelUnmeetable {
        /// Replicas required.
        required: u8,
        /// The replication factor.
        n: u8,
    },
    /// The node's log failed: it serves no more writes until it is restarted and recovers.
    #[error("the node's log failed; it takes no writes until it is restarted")]
    LogFailed,
    /// The node is shutting down.
    #[error("the node is shutting down")]
    ShuttingDown,
    /// The same request will be refused again, for a reason that has no variant of its own.
    #[error("not supported: {what}")]
    Unsupported {
        /// What was asked for.
        what: String,
    },
    /// No link to the node's shard is up: nothing was sent to it, or its answer can't come any more.
    #[error("no link to the node's shard is up")]
    Unreachable,
    /// A LINEARIZABLE write or a truncation could not determine the newest version. Nothing was written.
    #[error("{answered} of the {required} replicas needed returned their version; nothing was written")]
    NewestUnknown {
        /// Replicas that returned their version.
        answered: u8,
        /// Replicas that the level needs.
        required: u8,
    },
    /// The key has a future version, and the write is older. From a replica: the coordinator assigns a new timestamp. From
    /// a coordinator: no larger timestamp exists, and nothing was written.
    #[error(
        "the key's newest version is of {newest_ms} ms, the coordinator's clock says {ours_ms} ms: {} ms ahead, more \
         than clock_skew_max = {skew_max_ms} ms; nothing was written",
        newest_ms.saturating_sub(*ours_ms)
    )]
    ClockBehind {
        /// The newest version's clock, milliseconds since the Unix epoch.
        newest_ms: u64,
        /// The coordinator's wall clock, milliseconds since the Unix epoch.
        ours_ms: u64,
        /// The bound, milliseconds.
        skew_max_ms: u64,
    },
    /// The coordinator's clock is so far ahead that most nodes would refuse the write. Nothing was sent or written.
    #[error(
        "the coordinator's clock is {ahead_ms} ms ahead of most nodes' clocks, more than clock_skew_max = \
         {skew_max_ms} ms; nothing was written"
    )]
    ClockAhead {
        /// How far, milliseconds.
        ahead_ms: u64,
        /// The bound, milliseconds.
        skew_max_ms: u64,
    },
    /// The keyspace can be truncated only with `force`. Nothing was deleted.
    #[error(
        "the keyspace is protected (protect = true in its [[keyspace]] entry): only a forced truncation deletes it"
    )]
    Protected,
    /// A node runs a release that does not know the request. Nothing was changed.
    #[error("node {node} runs an older release, which does not support this request: upgrade it")]
    PeerTooOld {
        /// The member's name, or its number where only that is known.
        node: String,
    },
    /// The replica lost its disk and its copy is still incomplete: another replica answers.
    #[error("the replica is catching up after the loss of its disk; other replicas answer")]
    CatchingUp,
    /// The write's version is not above the seal of its partition. A coordinator gives a new write a larger version,
    /// and answers a repeated one with [`Refusal::TooLate`].
    #[error("the write's version is not above the partition's seal at {sealed_ms} ms")]
    BelowSeal {
        /// The seal, wall milliseconds.
        sealed_ms: u64,
    },
    /// The replica has promised a higher ballot for the key. The coordinator makes the write as a change, or tries again.
    #[error("a change of the key with version {version} is under way")]
    Promised {
        /// That ballot, or the key's version if that is higher.
        version: Version,
    },
    /// The user lacks a right.
    #[error("permission denied: user {user} lacks {missing}")]
    Denied {
        /// The user's name.
        user: String,
        /// What the user lacks: `write in keyspace cache`.
        missing: String,
    },
    /// The replica has a newer record of the key, and no change is under way. Only nodes receive this refusal.
    #[error("the key has the newer version {version}")]
    Superseded {
        /// The newest version of that record.
        version: Version,
    },
    /// The text is not a cursor of a watch.
    #[error("the cursor is damaged, so the watch did not begin; begin without a cursor to get a new listing")]
    CursorDamaged,
    /// The cursor belongs to a watch of other keys.
    #[error(
        "the cursor belongs to a watch of another keyspace, key or prefix, so the watch did not begin; watch the same keys, \
         or begin without a cursor"
    )]
    CursorForeign,
    /// A watch was reset several times in a row before its listing was complete.
    #[error(
        "the watch has ended, because its listing repeatedly took longer than deletions are kept; read the events faster, \
         watch fewer keys, or raise purge_delay"
    )]
    ListingTooSlow,
    /// A queue or budget is full, or requests must wait for a start or a conversion.
    #[error("overloaded: {limit} is exhausted{}", advice_to_wait(*wait))]
    Overloaded {
        /// Its limit.
        limit: Limit,
        /// How long the client should wait before it sends more, if the node knows that.
        wait: Option<Duration>,
    },
    /// The node's disk is full.
    #[error("the node's disk is full; it takes writes again when there is room")]
    DiskFull,
    /// The node's disk is too slow for the write, or does not answer.
    #[error("the node's disk is slow or does not answer (disk_stall); use another node")]
    DiskStalled,
    /// The keys of a replica fill its memory.
    #[error(
        "the keys of a replica fill its memory_bytes_max, so it takes no new ones; overwrites and deletions work. \
         Raise the limit, delete keys, or add nodes"
    )]
    MemoryFull,
    /// A replica can't read the value from its disk.
    #[error(
        "a replica can't read a value from its disk; `kvctl lost list` shows the keys. Try again; if no other \
         replica has the value, write the key again or run `kvctl lost give-up`"
    )]
    ValueUnreadable,
    /// The keyspace is ordered, but too many replicas are still loading or indexing their keys.
    #[error(
        "the replicas are still indexing the keys of this keyspace, after a start or after it became ordered; try \
         again later"
    )]
    Indexing,
    /// In a receipt: the repeated write is older than the key's version.
    #[error("the repeated write is superseded by a newer version of the key; it may never have been visible")]
    RepeatSuperseded,
    /// Until the deadline, no replica had what the request's context has seen.
    #[error(
        "no replica that answers has what this session has seen of the key; try again, or without the session or \
         context"
    )]
    BehindSession,
    /// Like [`Refusal::CatchingUp`], but asking other replicas does not help.
    #[error(
        "the replicas of the key that answer are catching up after the loss of their disks; ask again later"
    )]
    Incomplete,
    /// Other changes of the key came first until the deadline.
    #[error("other changes of the key came first; try again, and send changes of one key to one node")]
    Contended,
    /// The replica promises no ballot while it waits for the mark of a truncation.
    #[error("the keyspace is being truncated; try again")]
    Truncating,
    /// What a client gets in place of [`Refusal::Superseded`].
    #[error("the replica has a newer version of the key")]
    NewerVersion,
    /// The request has failed because of one replica, which need not be the node that the client has asked.
    #[error("a replica that the request needs {0}, or start the nodes that are down (see `kvctl status`)")]
    NeededReplica(ReplicaFault),
    /// In a receipt: too few replicas answer in one data centre.
    #[error("too few replicas answer in data centre {name}; {advice}")]
    DatacenterUnavailable {
        /// The data centre.
        name: String,
        /// What to do.
        advice: String,
    },
    /// The keyspace has reached its quota of bytes or of keys.
    #[error("the quota {limit} of keyspace {keyspace} is reached; delete keys or raise it")]
    QuotaReached {
        /// The quota.
        limit: Limit,
        /// The name of the keyspace.
        keyspace: String,
    },
    /// The write is older than the last purge of its partition; the replica does not have it and never will.
    #[error(
        "not supported: repeating a write after its partition was purged (purge_delay): it may have been deleted \
         since; send it as a new write"
    )]
    TooLate,
    /// A put would leave its key with too many siblings, or too many bytes of them.
    #[error(
        "not supported: values of one key beyond {}{limit} = {max}; nothing was written. Write with the context of \
         a read (`kvctl resolve`), or delete the key",
        if *limit == Limit::SegmentBytes { "half of " } else { "" }
    )]
    TooManySiblings {
        /// The limit from which `max` follows.
        limit: Limit,
        /// The most values or bytes.
        max: usize,
    },
    /// A range was asked of a keyspace that is not ordered.
    #[error(
        "not supported: a range in a keyspace that is not ordered; run `kvctl keyspace alter {keyspace} --ordered`"
    )]
    NotOrdered {
        /// The name of the keyspace.
        keyspace: String,
    },
    /// The request needs a member that has not yet been started or upgraded.
    #[error(
        "not supported: {what} until all nodes have run this release together; start or upgrade {member}"
    )]
    NotUpgraded {
        /// What was asked for.
        what: String,
        /// The name of that member.
        member: String,
    },
    /// The value is a stream or a large collection, which can be read only in ranges.
    #[error("not supported: {what}")]
    NeedsRanges {
        /// What it is, and how to read it.
        what: String,
    },
    /// The request alone exceeds a limit, so it will be refused again.
    #[error("not supported: {what}")]
    Exceeds {
        /// The limit.
        limit: Limit,
        /// What was asked for, and what to do.
        what: String,
    },
    /// Until the deadline, the key had the intent of a transaction that was not finished.
    #[error(
        "the key is in a transaction that is not finished; try again. If that lasts, start the nodes that are down, or \
         overwrite the key (see `kvctl explain`)"
    )]
    InTransaction,
}

fn advice_to_wait(wait: Option<Duration>) -> String {
    wait.map_or_else(String::new, |wait| format!("; try again in {} ms", wait.as_millis()))
}

/// Why a replica that a request needs has not served it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum ReplicaFault {
    /// Its disk is full.
    #[error("has a full disk; free space on it")]
    DiskFull,
    /// Its memory is full.
    #[error("has no memory for new keys; raise its memory_bytes_max")]
    MemoryFull,
    /// Its disk is stalled, or its log has failed.
    #[error("can't write to its disk; check that disk")]
    Disk,
    /// It can't read the value.
    #[error("can't read the value from its disk; wait until it is repaired")]
    ValueUnreadable,
    /// It is catching up.
    #[error("has an incomplete copy; wait until it has caught up")]
    Incomplete,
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

impl Refusal {
    /// The queue or budget of `limit` is full.
    pub fn overloaded(limit: Limit) -> Refusal {
        Refusal::Overloaded { limit, wait: None }
    }

    /// What it concerns.
    #[expect(clippy::match_same_arms, reason = "each line has related causes")]
    pub fn scope(&self) -> Scope {
        match self {
            Self::KeyLength { .. } | Self::ValueTooLarge { .. } | Self::TooManySiblings { .. } => Scope::Key,
            Self::Unsupported { .. } | Self::Exceeds { .. } | Self::NotUpgraded { .. } => Scope::Request,
            Self::TooLate | Self::NeedsRanges { .. } | Self::NotOrdered { .. } => Scope::Request,
            Self::QuotaReached { .. } | Self::UnknownKeyspace | Self::Protected => Scope::Keyspace,
            Self::Denied { .. } | Self::LevelUnmeetable { .. } => Scope::Keyspace,
            Self::CursorDamaged | Self::CursorForeign | Self::ListingTooSlow => Scope::Keyspace,
            Self::Overloaded { .. } | Self::Exhausted { .. } | Self::DiskStalled => Scope::Moment,
            Self::Indexing | Self::Incomplete | Self::Contended | Self::Truncating => Scope::Moment,
            Self::BehindSession | Self::RepeatSuperseded | Self::NewerVersion => Scope::Moment,
            Self::NeededReplica(_) | Self::DatacenterUnavailable { .. } | Self::InTransaction => {
                Scope::Moment
            }
            Self::DiskFull | Self::MemoryFull | Self::ValueUnreadable => Scope::Storage,
            Self::ShuttingDown | Self::LogFailed | Self::PeerTooOld { .. } => Scope::Cluster,
            Self::DeadlinePassed | Self::Unreachable | Self::NewestUnknown { .. } => Scope::Cluster,
            Self::RingMismatch { .. } | Self::NotReplica | Self::CatchingUp => Scope::Cluster,
            Self::BelowSeal { .. } | Self::Promised { .. } | Self::Superseded { .. } => Scope::Cluster,
            Self::ClockSkew { .. } | Self::ClockBehind { .. } | Self::ClockAhead { .. } => Scope::Cluster,
        }
    }

    /// Whether clients and metrics report it as an overload.
    pub fn is_overload(&self) -> bool {
        matches!(self.scope(), Scope::Moment | Scope::Storage)
    }

    /// Whether fewer concurrent requests would avoid it.
    pub fn is_queue_full(&self) -> bool {
        matches!(self, Self::Overloaded { limit, .. } if !matches!(limit, Limit::Loading | Limit::Conversion | Limit::SnapshotPause))
    }

    /// The limit of a full queue, of a quota, or that the request alone exceeds.
    pub fn limit(&self) -> Option<Limit> {
        match self {
            Self::Overloaded { limit, .. }
            | Self::QuotaReached { limit, .. }
            | Self::Exceeds { limit, .. } => Some(*limit),
            _ => None,
        }
    }

    /// The name of an overload, which an HTTP client gets as `limit`.
    pub fn overload_name(&self) -> Option<String> {
        Some(String::from(match self {
            Self::Exhausted { what } => what,
            Self::Overloaded { limit, .. } => limit.name(),
            Self::DiskFull => "disk_space",
            Self::DiskStalled => Limit::DiskStall.name(),
            Self::MemoryFull => Limit::MemoryBytes.name(),
            Self::ValueUnreadable => "unreadable_value",
            Self::Indexing => Limit::Indexing.name(),
            Self::RepeatSuperseded => "superseded",
            Self::BehindSession => "session",
            Self::Incomplete => "catching_up",
            Self::Contended => "contention",
            Self::Truncating => "truncation",
            Self::InTransaction => "transaction",
            Self::NewerVersion => "newer_version",
            Self::NeededReplica(ReplicaFault::DiskFull) => "replica_disk_space",
            Self::NeededReplica(ReplicaFault::MemoryFull) => "replica_memory",
            Self::NeededReplica(ReplicaFault::Disk) => "replica_disk",
            Self::NeededReplica(ReplicaFault::ValueUnreadable) => "replica_value",
            Self::NeededReplica(ReplicaFault::Incomplete) => "replica_incomplete",
            Self::DatacenterUnavailable { name, advice } => {
                return Some(format!("datacenter {name}; {advice}"));
            }
            _ => return None,
        }))
    }

    /// The error for a client whose request fails after one replica has answered with this refusal. `None` unless it
    /// concerns that replica's room or data.
    ///
    /// The refusal itself would blame the node that the client has asked, and some clients would not repeat their
    /// request.
    pub fn of_needed_replica(&self) -> Option<Refusal> {
        Some(Refusal::NeededReplica(match self {
            Self::DiskFull => ReplicaFault::DiskFull,
            Self::MemoryFull => ReplicaFault::MemoryFull,
            Self::DiskStalled | Self::LogFailed => ReplicaFault::Disk,
            Self::ValueUnreadable => ReplicaFault::ValueUnreadable,
            Self::CatchingUp | Self::Incomplete => ReplicaFault::Incomplete,
            _ => return None,
        }))
    }

    /// What a client gets in place of a refusal with which a replica tells its coordinator what to do next.
    #[must_use]
    pub fn for_client(self) -> Refusal {
        match self {
            Self::CatchingUp => Self::Incomplete,
            Self::BelowSeal { .. } => Self::TooLate,
            Self::Promised { .. } => Self::Contended,
            Self::Superseded { .. } => Self::NewerVersion,
            other => other,
        }
    }
}

impl From<LevelUnmeetable> for Refusal {
    fn from(e: LevelUnmeetable) -> Refusal {
        Refusal::LevelUnmeetable { required: e.required as u8, n: e.n as u8 }
    }
}
