//! The response to `explain`: a key's replicas and their copies.

use quorate_types::{Expiry, NodeId, PartitionId, Refusal, Token, Version};
use serde::{Deserialize, Serialize};

/// One key's copies, side by side.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The key's token.
    pub token: Token,
    /// The partition that the token falls into.
    pub partition: PartitionId,
    /// Copies that the keyspace asks for.
    pub n: u8,
    /// The replicas, nearest first on the ring.
    pub replicas: Vec<ReplicaView>,
    /// The newest version among the copies; `None`: no responding replica has the key.
    pub winner: Option<Version>,
}

/// One replica's copy, as the coordinator saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaView {
    /// The replica.
    pub node: NodeId,
    /// Whether the coordinator believes it alive.
    pub alive: bool,
    /// The round trip, or the time waited without a response, microseconds.
    pub elapsed_us: u32,
    /// Its copy.
    pub copy: CopyView,
    /// Hints for this replica that the coordinator holds, for any key.
    pub hints_here: u64,
}

/// A replica's copy of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyView {
    /// A value.
    Present {
        /// The value's version.
        version: Version,
        /// The expiry and the version that set it.
        expiry: Expiry,
        /// The value's length.
        value_bytes: u32,
    },
    /// A deletion.
    Tombstone {
        /// The deletion's version.
        version: Version,
    },
    /// Nothing.
    Absent,
    /// It refused the read.
    Refused(Refusal),
    /// It did not answer in time.
    Silent,
    /// A key of a keyspace with siblings. Equal copies have equal views.
    Siblings {
        /// The version of its newest write.
        version: Version,
        /// The version and length of each value, newest first; none: deleted.
        values: Vec<(Version, u32)>,
        /// Its vector clock.
        clock: Vec<(NodeId, u64)>,
    },
}

impl CopyView {
    /// Whether the key has the intent of an unfinished transaction. Its size and expiry are then not those of any value.
    pub fn is_in_transaction(&self) -> bool {
        matches!(self, CopyView::Present { expiry, .. } if expiry.is_unfinished())
    }
}
