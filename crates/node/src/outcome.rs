//! The results that a part reports to the parts above it, which it can't call.

use std::sync::Arc;

use quorate_coordinator::{
    KeyId, Origin, PageReply, ReadHandle, ReadReply, RunnerTicket, WatchReadResult, WriteResult,
};
use quorate_store::Ticket;
use quorate_store::log::PartitionMark;
use quorate_types::{
    BucketId, KeyedRecord, KeyspaceId, Mono, NodeId, PartitionId, Refusal, Timestamp, TruncationMark,
};
use quorate_wire::{Admin, ChangesReply, IssuedDot, Promise, Request, ResponseBody, WatchRequest};

use crate::cross_shard::{ActiveTopology, FormerCopies};
use crate::deletion::{Deleter, PlannedDeletion};
use crate::waiter::{PeerWrite, ReadKind, Waiter};

/// Something that happened in one part and concerns another. The shard passes it on before its next step.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The local replica answered a read of the coordinator that had to wait.
    Read(ReadReply),
    /// The local replica answered a page read of the coordinator.
    Page(PageReply),
    /// The local replica answered a proposal of the coordinator.
    Voted(ReadHandle, Result<Promise, Refusal>),
    /// The local replica answered the write with this number, whose dot had to wait.
    Dot(u64, Box<Result<IssuedDot, Refusal>>),
    /// The local replica reported changed keys to a watch that this shard of the node serves.
    Changed(usize, Box<ChangesReply>),
    /// The coordinator has a write for the replicas in the data centre of this node.
    Forward(NodeId, KeyedRecord),
    /// The local replica accepted a write that another data centre has forwarded.
    Forwarded(KeyedRecord, PeerWrite),
    /// A truncation was applied to the store.
    Truncated(KeyspaceId, TruncationMark),
    /// The promise for this key has been open for so long that this shard must finish its round.
    RoundAbandoned(KeyId),
    /// This key has had the expiry of an unfinished transaction for so long that this shard must start a finisher.
    Unfinished(KeyId),
    /// An operator's request arrived, with this deadline.
    Admin(Origin, Box<Admin>, Mono),
    /// The runner must pause, because this request drops its keyspace.
    PauseForDrop(Origin, Box<PlannedDeletion>),
    /// A truncation or a drop waits for snapshots.
    WillDelete(Box<PlannedDeletion>),
    /// Snapshots will be taken before a deletion in this keyspace, so its transactions must pause.
    PauseTransactions(KeyspaceId),
    /// The wait for snapshots has ended, or none is needed.
    MayDelete(Box<Deleter>),
    /// A watcher asks for its next events.
    Watch(Origin, Box<WatchRequest>),
    /// A watcher closes the watch with this keyspace and id.
    Unwatch(Origin, (KeyspaceId, u64)),
    /// The read with this number, which a watch has asked for, has ended.
    WatchRead(u64, Box<WatchReadResult>),
    /// A client's request for a serial keyspace has arrived.
    Serial(Origin, Box<Request>),
    /// An access of the runner of a serial keyspace has ended.
    Accessed(RunnerTicket, Box<ResponseBody>, u32),
    /// The commit of such a runner waits until this time for its next attempt.
    BackingOff(RunnerTicket, Mono),
    /// An incomplete partition was pulled from all its other replicas.
    Pulled(PartitionId),
    /// This node was set aside, and has now pulled a partition in all keyspaces concerned.
    CaughtUp(PartitionId),
    /// An outdated bucket of a serial keyspace equals a complete replica up to the seal, so it may answer.
    EqualUpToSeal(BucketId),
    /// Shard 0 must drop these copies, as the other shards do.
    DropFormerCopies(Arc<FormerCopies>),
    /// The last transfer ended, or the last surplus bucket was dropped.
    Progressed,
    /// No member holds an older write as a stand-in.
    HandedOver(Timestamp),
    /// Every background job gets this.
    Job(JobResult),
}

/// A result that background jobs may wait for. Each job ignores those that don't concern it.
#[derive(Debug)]
pub(crate) enum JobResult {
    /// The shard was created with the topology that the cluster agreed on.
    Started,
    /// The store has loaded its last partition.
    Loaded,
    /// The active topology has replaced this one.
    TopologyReplaced(ActiveTopology),
    /// The settings of the shard have changed.
    LimitsChanged,
    /// A job's write has ended.
    Written(Waiter, WriteResult),
    /// A job's read will not be answered.
    Unanswered(ReadKind),
    /// The values of a read from disk are in memory during this call.
    Fetched(Ticket),
    /// The seal with this ticket is durable, and everything before it is applied.
    Sealed(u64),
    /// A partition may be purged.
    PurgeAgreed(PartitionMark),
    /// A purge was applied, and dropped this many records.
    Purged(usize),
    /// The last record of a transfer is durable.
    Transferred(BucketId),
    /// This node is no longer a replica of the bucket.
    MovedAway(BucketId),
    /// A hint for a node of another data centre goes to disk. Its write is from this wall time.
    RemoteHintKept { target: NodeId, written_ms: u64 },
    /// The hints on disk for a node have changed. The oldest was stored at this wall time.
    HintsStored { target: NodeId, oldest_ms: Option<u64> },
    /// Some hints for this node may never be delivered.
    HintsDropped(NodeId),
    /// All buckets that this shard compares were identical as of this wall time.
    Identical { as_of_ms: u64 },
    /// A bucket was removed from the store.
    Dropped(BucketId),
    /// The replica accepted a write as a stand-in, as record `sequence` of the log.
    StoodIn { bucket: BucketId, stamp: Timestamp, sequence: u64 },
}
