//! What nodes say to each other on a link, after the handshake.
//!
//! Invariants:
//! - a link is directed: the node that dialled sends `Ping`, `Writes`, `Read`, `ReadPage`, the last three also as
//!   `Traced`; the other one answers on the same connection;
//! - `Compare`, `Outline` and `Truncate` go the way of questions, `Truncated`, `Topology` and `Vote` both ways; none to peers
//!   of a protocol before [`PROTOCOL_REPAIR`](crate::PROTOCOL_REPAIR);
//! - `id` is chosen by the asker and only means something to it, within the life of the link.

use bytes::Bytes;
use quorate_types::{KeyspaceId, PageStart, PartitionId, Refusal, TruncationMark};

use crate::{
    Acks, Compare, Difference, FullIf, OutlineQuestion, Outlined, PageResult, ReadResult, TopologyNews,
    Traced, Vote, WriteBatch,
};

/// One message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerMessage {
    /// Are you there?
    Ping {
        /// The ping's number.
        number: u64,
        /// The sender's wall clock.
        wall_ms: u64,
    },
    /// I am.
    Pong {
        /// The number of the ping that it answers.
        number: u64,
        /// The sender's wall clock.
        wall_ms: u64,
    },
    /// Records to log and apply.
    Writes(WriteBatch),
    /// What became of them.
    Acks(Acks),
    /// What do you hold of this key?
    Read {
        /// The asker's name for it.
        id: u64,
        /// The asker's ring.
        ring_hash: u64,
        /// The keyspace of the key.
        keyspace: KeyspaceId,
        /// The key.
        key: Bytes,
        /// When to send the value itself.
        full: FullIf,
        /// How long the asker goes on waiting, milliseconds.
        time_left_ms: u32,
    },
    /// This.
    ReadReply {
        /// The `id` of the `Read`.
        id: u64,
        /// What the replica holds.
        result: ReadResult,
    },
    /// What do you hold of this partition?
    ReadPage {
        /// The asker's name for it.
        id: u64,
        /// The asker's ring.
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
        /// How long the asker goes on waiting, milliseconds.
        time_left_ms: u32,
    },
    /// This.
    PageReply {
        /// The `id` of the `ReadPage`.
        id: u64,
        /// What the replica holds.
        result: PageResult,
    },
    /// A `Writes`, `Read` or `ReadPage` that has to do with traced requests.
    Traced(Box<Traced>),
    /// Which of these buckets do you hold as I do? From [`PROTOCOL_REPAIR`](crate::PROTOCOL_REPAIR) on, as all that follows.
    Compare(Box<Compare>),
    /// All but these.
    Compared {
        /// The `id` of the `Compare`.
        id: u64,
        /// Those that differ, by index.
        result: Result<Vec<Difference>, Refusal>,
    },
    /// What do you hold in this bucket?
    Outline(Box<OutlineQuestion>),
    /// This.
    Outlined {
        /// The `id` of the `Outline`.
        id: u64,
        /// What was asked for.
        result: Outlined,
    },
    /// Delete everything of a keyspace that was stamped up to a mark.
    Truncate {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// Up to where.
        mark: TruncationMark,
        /// How long the asker goes on waiting, milliseconds.
        time_left_ms: u32,
    },
    /// The sender's shard has done so, durably: said to everybody when it has, and first of all on each new link.
    Truncated {
        /// The keyspace.
        keyspace: KeyspaceId,
        /// Up to where.
        mark: TruncationMark,
        /// Why it has not, and will not because of that `Truncate`.
        refused: Option<Refusal>,
    },
    /// What the sender holds of the topology. From [`PROTOCOL_REPAIR`](crate::PROTOCOL_REPAIR) on, either way.
    Topology(Box<TopologyNews>),
    /// A message of the agreement on the next topology. From [`PROTOCOL_REPAIR`](crate::PROTOCOL_REPAIR) on, either way.
    Vote(Box<Vote>),
}
