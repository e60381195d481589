//! The messages by which the node that serves a watch asks one shard of a replica for changed keys.
//!
//! The requests of one watch to one shard form a *stream*, in which one request is in flight at a time. A *pass* reports all keys
//! that changed after a [`Position`], in one or more pages. The next pass starts from the position of its first page.

use bytes::Bytes;
use quorate_types::{KeyspaceId, PartitionId, Refusal, Token, TruncationMark};
use serde::{Deserialize, Serialize};

use crate::WatchFilter;

/// A point in the order in which changes arrived at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The low bits of the node's disk id, XOR the 32-bit id of the node's start. Other disks, and older copies of this one, use
    /// the same checkpoint numbers for other changes.
    pub disk: u64,
    /// A published checkpoint.
    pub checkpoint: u64,
    /// The epoch of the node's topology. The position says nothing about partitions that moved to the node later.
    pub epoch: u64,
}

impl Position {
    /// Whether both are of one disk, though perhaps of different starts.
    pub fn has_disk_of(self, other: Position) -> bool {
        self.disk >> u32::BITS == other.disk >> u32::BITS
    }
}

/// Which changes a pass reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Since {
    /// None: the pass only returns a position.
    Now,
    /// All matching keys, including deleted ones.
    Beginning,
    /// Those after this position.
    Position(Position),
}

/// Where a pass continues, in the order of token and key. Everything before it has been reported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NextPage {
    /// The token of `key`, or the first token of a partition.
    pub token: Token,
    /// The first key that the page may have. It is empty at the start of a partition.
    pub key: Bytes,
}

/// A message of a stream to the replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangesAsk {
    /// Asks for the next page.
    Next(Box<ChangesRequest>),
    /// Has the request that waits answered now, if there is one.
    Hurry,
    /// Ends the stream without an answer.
    Close,
}

/// Asks for one page of changed keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesRequest {
    /// It starts at 0 in each stream, and rises by one.
    pub sequence: u64,
    /// The keyspace, which is the same throughout the stream.
    pub keyspace: KeyspaceId,
    /// The keys, which are the same throughout the stream.
    pub filter: WatchFilter,
    /// It is the same for all pages of a pass.
    pub since: Since,
    /// Where the pass continues; `None` begins a pass.
    pub page: Option<NextPage>,
    /// The limit on the sum of [`ChangedKey::bytes_for`]. One key is reported even if it is larger.
    pub bytes_max: u32,
    /// How long the replica may wait for a change. It waits only if it has collected all changes since the previous pass.
    pub wait_ms: u32,
}

/// The answer to a [`ChangesRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesReply {
    /// The stream of the request.
    pub stream: u64,
    /// The sequence number of the request.
    pub sequence: u64,
    /// The page. A refusal ends the stream. `CursorForeign` says that the
    /// replica's disk has gone back to a time before the request's position.
    pub result: Result<ChangedKeys, Refusal>,
}

/// One page of a pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedKeys {
    /// The shard's position when it made this page.
    pub position: Position,
    /// The last truncation of the keyspace that the shard has applied.
    pub mark: Option<TruncationMark>,
    /// The keys, in the order of token and key.
    pub keys: Vec<ChangedKey>,
    /// Where the pass continues, unless this is its last page.
    pub next: Option<NextPage>,
    /// The partitions that end in this page. `None` stands for all partitions of the previous pass, and vouches for them.
    pub coverage: Option<Coverage>,
}

/// A key that has changed, with its current state at the replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedKey {
    /// The key.
    pub key: Bytes,
    /// The low bits of the digest of its record, which covers the expiry too. It is 0 if there is no record.
    pub digest: u64,
    /// The length of its value.
    pub value_bytes: u32,
}

impl ChangedKey {
    /// The memory that a report of `key` takes, approximately.
    pub fn bytes_for(key: &[u8]) -> usize {
        key.len() + 48
    }
}

/// The partitions of which a shard has a complete copy, each list in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The pass has reported every change of these after the request's position.
    pub vouched: Vec<PartitionId>,
    /// In these, a key may have disappeared without a report.
    pub unvouched: Vec<PartitionId>,
}
