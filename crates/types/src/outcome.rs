//! The outcomes of requests, shared by all front ends.
//!
//! They differ in what the caller may do next:
//! - *Written*, *Found*, *Deleted*, *NotFound*: answered;
//! - *Unavailable*, *Overloaded*: nothing was sent, nothing has changed, any retry is safe;
//! - *Indeterminate*: it may survive; a retry is safe only with the same version;
//! - *Rejected*: it will never be applied.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::cause::Cause;
use crate::{LevelUnmeetable, NodeId, Record, Version};

/// Why a node refused a request. That node has not applied a refused write, and never will.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Refusal {
    /// The request's deadline had passed before work on it began.
    #[error("the deadline had passed before the work began")]
    DeadlinePassed,
    /// A bounded queue or budget is full; `limit` is its name in the config.
    #[error("{}", Refusal::describe_overload(limit))]
    Overloaded {
        /// The name of the limit, or [`DISK_SPACE`](crate::DISK_SPACE).
        limit: String,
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
    /// The request is of a kind that this version does not serve.
    #[error("{}{what}", Refusal::start_of_unsupported(what))]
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
    /// and answers a repeated one with [`Refusal::too_late`].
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
}

impl From<LevelUnmeetable> for Refusal {
    fn from(e: LevelUnmeetable) -> Refusal {
        Refusal::LevelUnmeetable { required: e.required as u8, n: e.n as u8 }
    }
}

/// The outcome of a put or a delete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOutcome {
    /// `required` replicas have it on disk.
    Written {
        /// The write's version; a later write of the key has a larger one.
        version: Version,
        /// The absolute expiry that was stored, wall milliseconds.
        expires_at_ms: Option<u64>,
        /// Replicas that had acknowledged when the answer was sent.
        acked: u8,
        /// Replicas that the level needed.
        required: u8,
    },
    /// Fewer replicas than the level needs are alive: nothing was sent, nothing has changed.
    Unavailable {
        /// Replicas that the level needs.
        required: u8,
        /// Replicas believed alive.
        alive: u8,
    },
    /// Fewer replicas than the level needs acknowledged: it may survive, on some replicas or later on all.
    Indeterminate {
        /// Replicas that acknowledged.
        acked: u8,
        /// Replicas that the level needed.
        required: u8,
        /// Retry only with this version. `None`: the coordinator did not reply; never retry.
        version: Option<Version>,
        /// The absolute expiry to send again with it.
        expires_at_ms: Option<u64>,
    },
    /// It was not applied anywhere and never will be.
    Rejected {
        /// Why.
        reason: Refusal,
    },
}

/// The outcome of a get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOutcome {
    /// The newest record among the replicas that answered; it has a value and is not expired.
    Found {
        /// The record.
        record: Record,
    },
    /// The newest among the answers is a tombstone.
    Deleted {
        /// The deletion's version.
        version: Version,
    },
    /// No replica among those that answered has the key, or it has expired.
    NotFound {
        /// The version of the expired record, if that is why. In a cache, it may be the version up to which keys were evicted.
        expired: Option<Version>,
    },
    /// Fewer replicas than the level needs are alive and have all of their data.
    Unavailable {
        /// Replicas that the level needs.
        required: u8,
        /// Replicas believed alive and complete.
        alive: u8,
    },
    /// Fewer replicas than the level needs answered (or took a blocking repair) before the deadline.
    TimedOut {
        /// Replicas that answered.
        answered: u8,
        /// Replicas that the level needs.
        required: u8,
    },
    /// The request can't be served as it is.
    Rejected {
        /// Why.
        reason: Refusal,
    },
}

/// How long one replica took.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTiming {
    /// The replica.
    pub node: NodeId,
    /// The round trip as measured by the coordinator, microseconds.
    pub elapsed_us: u32,
    /// The newest version that it returned; none for an acknowledgement.
    pub version: Option<Version>,
}

/// The repair that a read did on stale replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadRepair {
    /// Every replica that answered agreed, or repair is off.
    #[default]
    None,
    /// These replicas were written to before the answer.
    Blocking(Vec<NodeId>),
}

/// Who did what for one request, if the request asked for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The node that coordinated.
    pub coordinator: NodeId,
    /// The replicas of the key, nearest first on the ring.
    pub replicas: Vec<NodeId>,
    /// LINEARIZABLE writes: those that said in the first phase which newest version they hold, in that order.
    pub queried: Vec<NodeTiming>,
    /// Those that had answered or acknowledged, in that order.
    pub answered: Vec<NodeTiming>,
    /// Those for which a hint was taken before the answer was sent.
    pub hinted: Vec<NodeId>,
    /// Those that refused, and why.
    pub refused: Vec<(NodeId, Refusal)>,
    /// Repair done before the answer.
    pub repair: ReadRepair,
}

impl Receipt {
    /// Whether the request repeated a write with its version, and the key had a newer version by then.
    ///
    /// Such a write is acknowledged and not made again. Its first attempt may have taken effect and been overwritten, or
    /// it may have lost against an earlier write. Its answer has a receipt even if the request asked for none.
    pub fn is_superseded(&self) -> bool {
        self.refused.iter().any(|(_, why)| why.cause() == Cause::RepeatSuperseded)
    }

    /// If the request failed for lack of replicas in a cluster with several data centres, the entry that names the data
    /// centre and says what to do. Such an answer has a receipt even if the request asked for none.
    pub fn unavailable_datacenter(&self) -> Option<&Refusal> {
        let mut refusals = self.refused.iter().map(|(_, why)| why);
        refusals.find(|why| why.cause() == Cause::DatacenterUnavailable)
    }

    /// The entry that says why too few replicas have served the request: one of them lacks room or data, or a
    /// [data centre](Self::unavailable_datacenter) lacks replicas. Such an answer has a receipt even if the request asked for none.
    pub fn cause_of_failure(&self) -> Option<&Refusal> {
        let mut refusals = self.refused.iter().map(|(_, why)| why);
        refusals.find(|why| why.is_of_needed_replica()).or_else(|| self.unavailable_datacenter())
    }

    /// The nodes that answered in place of replicas that were down (sloppy quorum).
    pub fn stand_ins(&self) -> impl Iterator<Item = NodeId> {
        self.answered.iter().map(|timing| timing.node).filter(|node| !self.replicas.contains(node))
    }
}
