//! The snapshots that nodes take before a truncation or a drop. `node/undelete.rs` describes the protocol.

use quorate_types::{KeyspaceId, NodeId, Timestamp};
use serde::{Deserialize, Serialize};

/// A truncation or a drop that is about to begin. All its snapshots have the same description.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Deletion {
    /// The name of the keyspace. Its deletions are ordered by the next two fields, whatever the clocks show.
    pub keyspace: String,
    /// Records up to this timestamp were deleted earlier. A snapshot with a higher mark was taken too late.
    pub mark: Timestamp,
    /// The newest timestamp that the keyspace had.
    pub newest: Timestamp,
    /// When it began. For the flush of a serial keyspace, this is the timestamp of its commit.
    pub at: Timestamp,
    /// The node that asks for the snapshots, and its number for them.
    pub id: (NodeId, u64),
    /// An estimate of the keys that it deletes.
    pub keys: u64,
    /// Whether it drops the keyspace.
    pub is_drop: bool,
    /// What the records lack of a serial keyspace.
    pub journal: JournalState,
}

/// The journal of a keyspace when its snapshots were requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JournalState {
    /// The keyspace is not serial.
    Absent,
    /// All its writes were in their records. A snapshot with a record above [`Deletion::newest`] was taken too late.
    Stored,
    /// Its last writes could not be stored in time.
    Unstored,
}

/// A message between the shard that coordinates a deletion and the others. Each has the number of the deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UndeleteMessage {
    /// To every shard: what does it have of the keyspace?
    Count(u64, KeyspaceId),
    /// The answer to that.
    Counted(u64, KeyCount),
    /// To the first shard of every node: take a snapshot.
    Snapshot(Deletion),
    /// The snapshot is durable, or the node takes none.
    Ended(u64),
}

/// What one shard has of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyCount {
    /// The keys of clients.
    pub keys: u64,
    /// The partitions of which it is a replica.
    pub partitions: u16,
    /// The last truncation, or zero.
    pub mark: Timestamp,
    /// No record has a later timestamp.
    pub newest: Timestamp,
}

/// One node's snapshot of the time before a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptSnapshot {
    /// Its name, which is the same on all nodes.
    pub name: String,
    /// The deletion that has followed it.
    pub deletion: Deletion,
    /// When it was taken, in milliseconds since 1970 by the clock of its node.
    pub created_ms: u64,
    /// The user and the address of the client. Only the node that has received the request knows them.
    pub client: Option<(String, String)>,
}

impl KeptSnapshot {
    /// Its bytes on disk, which are the same as in a message.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_io(self, Vec::new()).expect("a vector takes any number of bytes")
    }

    /// What [`KeptSnapshot::encode`] has written, or `None` if `encoded` is invalid.
    pub fn decode(encoded: &[u8]) -> Option<KeptSnapshot> {
        postcard::from_bytes(encoded).ok()
    }
}

/// A deletion of which one node has no snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnkeptDeletion {
    /// The deletion.
    pub deletion: Deletion,
    /// When the node learned of it, in milliseconds since 1970 by its own clock.
    pub noted_ms: u64,
    /// As in a [`KeptSnapshot`].
    pub client: Option<(String, String)>,
    /// Why there is no snapshot.
    pub why: String,
}

impl UnkeptDeletion {
    /// The bytes of a list on disk, which are the same as in a message.
    pub fn encode_all(all: &[UnkeptDeletion]) -> Vec<u8> {
        postcard::to_io(all, Vec::new()).expect("a vector takes any number of bytes")
    }

    /// What [`UnkeptDeletion::encode_all`] has written, or `None` if `encoded` is invalid.
    pub fn decode_all(encoded: &[u8]) -> Option<Vec<UnkeptDeletion>> {
        postcard::from_bytes(encoded).ok()
    }
}
