//! The messages that the shards of one node send each other.

use std::sync::Arc;

use bytes::Bytes;
use quorate_coordinator::{
    AccessResult, AccessTicket, Origin, PageHandle, RequestTarget, RunnerTicket, WatchRead, WatchReadResult,
    WriteResult,
};
use quorate_membership::{Contacts, PartitionSet, Topology};
use quorate_serial::{Access, Accessed, Route};
use quorate_types::{KeyedRecord, KeyspaceId, Mono, NodeId, PartitionId, Timestamp, Token, TruncationMark};
use quorate_wire::{
    ChangesAsk, ChangesReply, ConversionReport, Hold, PageResult, PeerMessage, PlaceId, QuotaPart, RangeAsk,
    Request, SyncTime, Work, WorkResult,
};

use crate::delays::KnownDelays;

/// The active topology, as shard 0 sends it to the other shards and to the driver.
#[derive(Clone, Debug, PartialEq)]
pub struct ActiveTopology {
    /// The topology that the members agreed on. The driver keeps links to all of them.
    pub topology: Arc<Topology>,
    /// The addresses that the other members reported.
    pub contacts: Arc<Contacts>,
    /// Partitions that are incomplete on this node.
    pub behind: Arc<PartitionSet>,
    /// Whether this node's disk was compared with the reports of peers: it is the same one, or registered as new.
    pub is_disk_verified: bool,
    /// Whether the topology contains this node's disk. Only then does a pulled partition count as complete.
    pub is_disk_registered: bool,
    /// Whether new or edited `[[keyspace]]` entries of this node's configuration wait for a decision.
    pub has_pending_edits: bool,
}

impl ActiveTopology {
    /// Whether the data with which this node has started may be an older copy, with keys that the other replicas have deleted and
    /// purged since. That holds until its peers have confirmed the disk, or it has caught up.
    pub fn may_be_old_copy(&self) -> bool {
        quorate_types::mutant!(old_disks::OldDiskBackedUp => return false);
        self.topology.is_founded() && !(self.is_disk_verified && self.behind.is_empty())
    }

    /// With all partitions complete.
    pub(crate) fn fixed(topology: Arc<Topology>) -> ActiveTopology {
        ActiveTopology {
            topology,
            contacts: Arc::default(),
            behind: Arc::new(PartitionSet::EMPTY),
            is_disk_verified: true,
            is_disk_registered: true,
            has_pending_edits: false,
        }
    }
}

/// The shards that get a message. They never include its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// All other shards of the node.
    Others,
    /// The shard with this number.
    Shard(usize),
}

impl Recipient {
    /// The shard that takes part in the agreement on the topology.
    pub(crate) const FIRST: Recipient = Recipient::Shard(0);

    /// Their numbers, if `sender` is one of `shards`.
    pub fn among(self, shards: usize, sender: usize) -> impl Iterator<Item = usize> {
        let range = if let Recipient::Shard(shard) = self { shard..shard + 1 } else { 0..shards };
        assert!(self != Recipient::Shard(sender), "a shard sends a message to itself");
        range.filter(move |shard| *shard != sender)
    }
}

/// The writes that a shard has logged since the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteCounts {
    /// Records and truncations of any keyspace.
    pub(crate) all: u64,
    /// The puts and commits of serial keyspaces, without pulled ones.
    pub(crate) serial: u64,
}

/// A message from one shard of a node to others.
#[derive(Clone, Debug, PartialEq)]
pub enum CrossShardMessage {
    /// From shard 0: the topology that is active from now on. The driver follows it too.
    Topology(ActiveTopology),
    /// From shard 0: no member holds an older write as a stand-in.
    HandedOver(Timestamp),
    /// To shard 0: this partition was pulled from all its other replicas.
    Pulled(PartitionId),
    /// To shard 0: the state of the sender's copies.
    Progress(Box<Progress>),
    /// From shard 0: how many writes has the receiver taken since the start?
    AskWrites,
    /// The answer to that.
    Writes(WriteCounts),
    /// From shard 0 of a node that has started as the only voter: this peer knows no later topology.
    Confirmed(NodeId),
    /// From shard 0: these copies must be dropped before the next topology is saved.
    DropFormerCopies(Arc<FormerCopies>),
    /// The answer to that, once it is durable.
    FormerCopiesDropped,
    /// To the shard of its key: a hint whose partition has moved to this node.
    Hint(HintSlot, KeyedRecord),
    /// To the shard that has sent that hint: its result.
    HintResult(HintSlot, WriteResult),
    /// The buckets that the sender compares were identical as of this wall time, milliseconds.
    Identical(u64),
    /// Between a watch and the shard of some of its keys.
    Watches(Vec<WatchMessage>),
    /// A step of a truncation, which the other shards take like those of other nodes.
    Truncation(PeerMessage),
    /// The same for the count of keys that precedes it.
    Undelete(Box<quorate_wire::UndeleteMessage>),
    /// Between the shard that hosts a serial keyspace, and those of its requests and records.
    Serial(Vec<SerialStep>),
    /// Between the shard that coordinates a transaction, and those of its keys.
    Transactions(Vec<TransactionStep>),
    /// What the sender has of a cache, if that has changed.
    Cache(KeyspaceId, CachePart),
    /// The same for all keyspaces with a quota.
    Quotas(Counted, Vec<QuotaPart>),
    /// To shard 0: how long records wait for the log at the sender.
    SyncTime(SyncTime),
    /// From shard 0: which nodes are slow, and how long their disks take.
    Delays(Box<KnownDelays>),
    /// From the coordinator of a range, which asks the other shards like those of other nodes.
    ReadRange(PageHandle, Box<RangeAsk>),
    /// The answer to that.
    RangePage(PageHandle, Box<PageResult>),
}

/// The serial keyspaces of which a node may have records that no runner has written.
#[derive(Debug, PartialEq)]
pub struct FormerCopies {
    /// The topology in which they are serial.
    pub(crate) topology: Arc<Topology>,
    /// Those that have the name of a dropped keyspace.
    pub(crate) recreated: Vec<KeyspaceId>,
    /// Those that the node knew as ordinary ones.
    pub(crate) converted: Vec<KeyspaceId>,
}

/// What a shard has of a cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CachePart {
    /// The mark under which it was measured.
    pub(crate) mark: Option<TruncationMark>,
    /// The bytes of its keys and values, without the expired ones.
    pub(crate) bytes: u64,
    pub(crate) expired_bytes: u64,
    /// The bytes that it would have without evictions.
    pub(crate) added_bytes: u64,
    /// The number of partitions of which it is a replica.
    pub(crate) held: usize,
    /// The number of other partitions of which it still has records.
    pub(crate) surplus: usize,
}

/// A message between the shard that serves a watch and a shard that owns some of its keys.
#[derive(Clone, Debug, PartialEq)]
pub enum WatchMessage {
    /// To the replica, in the stream with this number.
    Changes(u64, ChangesAsk),
    Changed(Box<ChangesReply>),
    /// To the coordinator.
    Read(ReadTicket, WatchRead),
    Result {
        ticket: ReadTicket,
        key: (Token, Bytes),
        result: WatchReadResult,
        digest: u64,
    },
}

/// A step of a serial keyspace that another shard takes.
#[derive(Clone, Debug, PartialEq)]
pub enum SerialStep {
    /// To the host: a request.
    Submit(Box<Ticket>, Work, Route),
    /// From the host: its result.
    Answer(Box<Ticket>, WorkResult),
    /// From the host, to the shard of the record.
    Access(RunnerTicket, Access),
    /// To the host.
    Accessed(RunnerTicket, Accessed),
    /// To shard 0: the runner asks for the node's allowance for a large run.
    Borrow(RunnerId),
    /// From shard 0: the runner has an allowance of these bytes.
    Lent(RunnerId, usize),
    /// To shard 0: the runner gives the allowance back, or stops waiting for it.
    Release(RunnerId),
}

/// A step of a transaction that another shard takes.
#[derive(Clone, Debug, PartialEq)]
pub enum TransactionStep {
    /// To the shard of the key.
    Access(quorate_coordinator::Access),
    /// To the shard of the transaction.
    Result(AccessTicket, AccessResult),
    /// To the shard of the keys, which passes it on to the other nodes.
    Hold(Hold),
}

/// Identifies a runner among all that a node has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunnerId {
    pub(crate) shard: usize,
    pub(crate) keyspace: KeyspaceId,
    /// The epoch of the topology in which it was created.
    pub(crate) epoch: u64,
}

/// Where the result of a request in a serial keyspace goes, and which form it gets.
#[derive(Clone, Debug, PartialEq)]
pub struct Ticket {
    /// The shard that has received the request.
    pub(crate) shard: usize,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) origin: Origin,
    pub(crate) form: Form,
    /// What to report if it is slow; `None` for a blocking command, which is meant to wait.
    pub(crate) target: Option<RequestTarget>,
}

/// The kind of a request in a serial keyspace, as far as its answer depends on that.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Form {
    Read,
    /// A put, a deletion, a change of the expiry, or a truncation.
    Write,
    /// A change or a program.
    Change,
    /// This request for a page, which starts when the result arrives, unless this deadline has passed.
    Page(Box<Request>, Mono),
    /// The pause that precedes the snapshots for this drop.
    Drop(Box<crate::deletion::PlannedDeletion>),
}

/// One read of one watch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ReadTicket {
    pub(crate) watch: u32,
    pub(crate) number: u64,
}

/// The state of one shard's copies in one epoch.
#[derive(Clone, Debug, PartialEq)]
pub struct Progress {
    pub(crate) shard: usize,
    pub(crate) epoch: u64,
    /// The moving places that it has pulled, in all their keyspaces.
    pub(crate) pulled: Vec<PlaceId>,
    /// Partitions of which it still has an outdated copy. They must not move here: it may hold purged keys.
    pub(crate) outdated: PartitionSet,
    /// Whether anything is left to hand over or drop.
    pub(crate) has_surplus: bool,
    pub(crate) is_writable: bool,
    /// As in [`Heartbeat`](quorate_wire::Heartbeat).
    pub(crate) handed_over: Timestamp,
    /// Set once it is ready for the next step by which a keyspace becomes serial.
    pub(crate) conversion: Option<ConversionReport>,
}

/// One hint of one page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HintSlot {
    pub(crate) target: NodeId,
    pub(crate) page: u64,
    pub(crate) index: u32,
}

/// The records that a [`QuotaPart`] counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// All that have not expired.
    All,
    /// Those among them that have an expiry.
    Expiring,
}
