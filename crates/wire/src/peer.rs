//! Messages between nodes, after the handshake.
//!
//! Invariants:
//! - a link is directed: the node that dialled sends `Ping`, `Writes`, `Read`, `ReadPage`, the last three also as
//!   `Traced`; the other one answers on the same connection;
//! - `Compare`, `Outline` and `Truncate` are also sent by the dialler, `Truncated` both ways;
//! - `Topology`, `Vote` and `Gossip` go both ways between the shards 0;
//! - `id` is chosen by the sender of a request, and is valid only on that link.

use bytes::Bytes;
use quorate_types::{KeyspaceId, PageStart, PartitionId, Refusal, Timestamp, TruncationMark};
use serde::{Deserialize, Serialize};

use crate::{
    Acks, Broadcast, BroadcastReply, CombinedProposal, Compare, CompareSum, Difference, DotRequest, FullIf,
    Gossip, Inventory, IssuedDot, OutlineRequest, Outlined, PageResult, Promise, Proposal, ReadResult, Room,
    ScanScope, TopologyMessage, Traced, Vote, WriteBatch,
};

/// When the mark of a truncation has reached the log of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MarkArrival {
    /// Before any promise of a higher ballot.
    InTime,
    /// Possibly after such a promise, or not at all.
    Late,
}

/// One message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMessage {
    /// A liveness probe.
    Ping {
        /// The ping's number.
        number: u64,
        /// The sender's wall clock.
        wall_ms: u64,
    },
    /// The reply to a `Ping`.
    Pong {
        /// The number of the ping that it answers.
        number: u64,
        /// The sender's wall clock.
        wall_ms: u64,
    },
    /// Records to log and apply.
    Writes(WriteBatch),
    /// The reply to `Writes`.
    Acks(Acks),
    /// Reads one key.
    Read {
        /// The request's id.
        id: u64,
        /// The sender's ring hash.
        ring_hash: u64,
        /// The keyspace of the key.
        keyspace: KeyspaceId,
        /// The key.
        key: Bytes,
        /// When to send the value itself.
        full: FullIf,
        /// Time until the deadline, milliseconds.
        time_left_ms: u32,
    },
    /// The reply to a `Read`.
    ReadReply {
        /// The `id` of the `Read`.
        id: u64,
        /// The record, its digest, or a refusal.
        result: ReadResult,
    },
    /// Reads one page of a partition.
    ReadPage {
        /// The request's id.
        id: u64,
        /// The sender's ring hash.
        ring_hash: u64,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The partition.
        partition: PartitionId,
        /// Where the page begins.
        start: PageStart,
        /// Most entries.
        limit: u32,
        /// Most bytes of keys and values; one entry is sent even if it is larger.
        bytes_max: u32,
        /// Time until the deadline, milliseconds.
        time_left_ms: u32,
        /// What a scan adds. `None` takes no byte.
        scope: Option<Box<ScanScope>>,
    },
    /// Reads a shard's part of a page of a range.
    ReadRange {
        /// The request's id.
        id: u64,
        /// The range.
        ask: Box<crate::range::RangeAsk>,
    },
    /// The reply to a `ReadPage` or a `ReadRange`.
    PageReply {
        /// The `id` of the request.
        id: u64,
        /// The page, or a refusal.
        result: PageResult,
    },
    /// A `Writes`, `Read` or `ReadPage` with trace contexts.
    Traced(Box<Traced>),
    /// Compares bucket digests.
    Compare(Box<Compare>),
    /// The reply to a `Compare`.
    Compared {
        /// The `id` of the `Compare`.
        id: u64,
        /// The buckets that differ.
        result: Result<Vec<Difference>, Refusal>,
    },
    /// Requests the range digests or keys of a bucket.
    Outline(Box<OutlineRequest>),
    /// The reply to an `Outline`.
    Outlined {
        /// The `id` of the `Outline`.
        id: u64,
        /// The digests or keys, or a refusal.
        result: Outlined,
    },
    /// Deletes all records of a keyspace up to a mark.
    Truncate {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// Up to where.
        mark: TruncationMark,
        /// Time until the deadline, milliseconds.
        time_left_ms: u32,
    },
    /// A truncation is durable on the sender's shard. Sent to all peers, and first on each new link.
    Truncated {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// Up to where.
        mark: TruncationMark,
        /// Why that `Truncate` was not applied and will not be.
        refused: Option<Refusal>,
        /// The epoch of the sender's topology. `None` up to the founding, which takes no byte: protocol 3 lacks the field.
        epoch: Option<u64>,
    },
    /// Asks for the newest timestamp of a keyspace, before it is truncated.
    AskNewest {
        /// The id of the request.
        id: u64,
        /// The keyspace.
        keyspace: KeyspaceId,
    },
    /// The reply to an `AskNewest`.
    Newest {
        /// The id of the request.
        id: u64,
        /// No record or ballot of the sender's shard in that keyspace is newer.
        newest: Timestamp,
    },
    /// Ends the pause of promises that an `AskNewest` has begun. It follows the `Truncate` on its link.
    Resume {
        /// The id of the `AskNewest`, if there was one.
        id: u64,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The mark of the truncation.
        mark: TruncationMark,
    },
    /// The reply to a `Resume`.
    Resumed {
        /// The id of the request.
        id: u64,
        /// When the mark reached the sender's shard.
        arrival: MarkArrival,
    },
    /// The latest seal that the sender has heard of. It goes both ways.
    LatestSeal {
        /// The sender knows of no partition that is sealed beyond this time.
        through: Timestamp,
    },
    /// The reply to a `Compare` or `Outline` of inventory buckets.
    Inventory(Box<Inventory>),
    /// Sent to the dialler with each `Pong`, and when memory becomes full.
    Room(Room),
    /// Sent to the dialler with each `Pong`, and when the disk becomes full, while a keyspace is serial.
    Health(crate::Health),
    /// What the sender's node holds of each keyspace with a quota. Sent to the dialler after changes, and each second.
    Quotas(Vec<crate::room::QuotaPart>),
    /// The part of that which has an expiry, for each keyspace that evicts only such keys. Sent with `Quotas`. Needs protocol 12.
    Expiring(Vec<crate::room::QuotaPart>),
    /// Sent by the dialler to the shard of the keys. Needs protocol 12.
    Hold(Box<crate::Hold>),
    /// For each serial keyspace that evicts, how many keys it may have before they fill the sender's memory. Sent every 200 ms
    /// while the list is not empty, and once when it has become empty.
    KeysThatFit(Vec<(KeyspaceId, u64)>),
    /// Sent by the dialler's shard 0 to that of the peer each second, while any node has a delay to report.
    Delays(Box<crate::Delays>),
    /// The names of the sender's own reasons for attention, for the dashboard of the receiver. Sent each second while there
    /// are any.
    Reasons(Vec<String>),
    /// Sent by the dialler's shard 0 twice a second and after each change, if it has `sentinel_addr` or `resp.cluster`.
    Readiness(Box<crate::Readiness>),
    /// A step of the snapshots before a truncation or a drop.
    Undelete(Box<crate::UndeleteMessage>),
    /// Sent by the dialler's shard 0 on a new link, after each change, and each second.
    Settings(Box<crate::Settings>),
    /// Sent to the dialler first on each link, and by the dialler each second while it holds large values.
    ValueSizes {
        /// The largest value that the sender's own settings and memory allow.
        bytes_max: u32,
        /// The total size of the values above 1 MiB that it holds, and at least 1 MiB if it holds any above 256 KiB.
        large_bytes: u64,
    },
    /// A request to the whole node, sent on one link in either direction.
    Broadcast {
        /// The id of the request.
        id: u64,
        /// The request.
        request: Box<Broadcast>,
    },
    /// The reply to a `Broadcast`.
    BroadcastReply {
        /// The id of the request.
        id: u64,
        /// The answer of the node.
        reply: Box<BroadcastReply>,
    },
    /// Compares many buckets by one checksum. The reply is a `Compared`.
    CompareSum(Box<CompareSum>),
    /// The result of the sender's anti-entropy. It is sent by the dialler, and only if there are several data centres.
    Identical {
        /// All buckets that the sender's node compares were identical on all replicas as of this wall time, milliseconds.
        as_of_ms: u64,
    },
    /// Asks for a promise, or to accept.
    Propose {
        /// The id of the request.
        id: u64,
        /// The sender's topology tag.
        tag: u64,
        /// The proposal.
        proposal: Box<Proposal>,
        /// Time until the deadline, milliseconds.
        time_left_ms: u32,
    },
    /// The answer, once it is durable.
    ProposeReply {
        /// The id of the request.
        id: u64,
        /// What the replica holds, or why it refuses.
        result: Box<Result<Promise, Refusal>>,
    },
    /// Asks a replica in the home to coordinate a change.
    Delegate {
        /// The id of the request.
        id: u64,
        /// The change.
        delegation: Box<crate::Delegation>,
    },
    /// The reply to a `Delegate`.
    Decided {
        /// The id of the request.
        id: u64,
        /// The outcome of the change.
        decision: Box<crate::Decision>,
    },
    /// A message of a serial keyspace.
    Serial {
        /// It rises on each link, so that no message is handled twice.
        number: u64,
        /// The message.
        message: Box<crate::SerialMessage>,
    },
    /// Asks for the dot of a write.
    IssueDot {
        /// The id of the request.
        id: u64,
        /// The write.
        request: Box<DotRequest>,
    },
    /// The reply to an `IssueDot`.
    DotIssued {
        /// The id of the request.
        id: u64,
        /// The dot, or why there is none.
        result: Box<Result<IssuedDot, Refusal>>,
    },
    /// Asks a replica to promise and accept in one step. It answers with `Accepted`, and refuses with `ProposeReply`.
    ProposeCombined {
        /// The tag of the sender's topology.
        tag: u64,
        /// At most [`CombinedProposal::PER_MESSAGE_MAX`] proposals, each with the id for its answer.
        proposals: Vec<(u64, CombinedProposal)>,
    },
    /// The ids of combined proposals that are accepted and durable.
    Accepted(Vec<u64>),
    /// Asks a replica whether it has the same records as the sender.
    ConfirmReads(crate::ConfirmReads),
    /// The reply to a `ConfirmReads`.
    ReadsConfirmed {
        /// The id of the request.
        id: u64,
        /// The reads that are not confirmed, in ascending order.
        except: Vec<crate::UnconfirmedRead>,
    },
    /// Asks for the keys of a watch that have changed.
    Changes {
        /// The stream. The sender uses a new number after any failure.
        stream: u64,
        /// What the sender asks for.
        ask: crate::ChangesAsk,
    },
    /// The reply to a `Changes`.
    Changed(Box<crate::ChangesReply>),
    /// The sender's topology.
    Topology(Box<TopologyMessage>),
    /// A Paxos message about the next topology.
    Vote(Box<Vote>),
    /// Heartbeats and addresses.
    Gossip(Box<Gossip>),
    /// Repeated to the first member while the sender is ready for the next step by which a keyspace becomes serial.
    Conversion(Box<crate::ConversionReport>),
}
