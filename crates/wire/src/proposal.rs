//! The Paxos messages of a change of one key, and the chain that proposers keep with its record.

use bytes::Bytes;
use quorate_types::{EncodedChain, KeyspaceId, Record, Timestamp, Version};
use serde::{Deserialize, Serialize};

/// More than a chain has with a round of each member of the largest cluster.
pub const CHAIN_BYTES_MAX: usize = 32 << 10;

/// A proposer's request to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: Bytes,
    /// The ballot.
    pub ballot: Version,
    /// What to accept; `None` asks for a promise.
    pub accept: Option<ChainedRecord>,
}

/// The record of a key with the newest chain, which is older if a put has written over its record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainedRecord {
    /// The record.
    pub record: Option<Record>,
    /// The chain.
    pub chain: Option<EncodedChain>,
}

impl ChainedRecord {
    /// Whether a change made the record. It must not reach a replica without its chain, unless a majority has accepted it.
    pub fn is_of_change(&self) -> bool {
        self.record
            .as_ref()
            .zip(self.chain.as_ref())
            .is_some_and(|(record, chain)| record.version == chain.ballot)
    }
}

/// What a replica held when it promised. Empty in the answer to an accept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// Record and chain.
    pub held: ChainedRecord,
    /// It has purged the chains of its partition up to this time.
    pub purged: Timestamp,
}

/// What the record of a change rests on, so that nothing is made twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// The last changes, oldest first, for clients that send one again.
    pub changes: Vec<MadeChange>,
    /// Changes with ids up to this time may be missing in `changes`.
    pub horizon: Timestamp,
    /// The last ballot of each coordinator, for one that tries again.
    pub rounds: Vec<Version>,
    /// The newest put. Older ones count as overwritten.
    pub last_put: Option<Version>,
    /// Nothing is known up to this time.
    pub purged: Timestamp,
    /// The version that wrote the value. Later rounds proposed it unchanged.
    pub written: Option<Version>,
}

/// A change in a [`Chain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeChange {
    /// The version with which it was first proposed.
    pub id: Version,
    /// The version that it wrote, if that is another one.
    pub version: Option<Version>,
    /// The first integer in its results.
    pub number: Option<i64>,
}

impl Chain {
    /// As it is sent and stored with the record of `ballot`.
    pub fn encode(&self, ballot: Version) -> EncodedChain {
        let bytes = Vec::with_capacity(96 + 32 * self.changes.len());
        EncodedChain { ballot, bytes: postcard::to_extend(self, bytes).expect("a vector has room").into() }
    }

    /// Invalid bytes give a chain that knows nothing up to its ballot.
    pub fn decode(encoded: &EncodedChain) -> Chain {
        postcard::from_bytes(&encoded.bytes)
            .unwrap_or(Chain { purged: encoded.ballot.timestamp, ..Chain::default() })
    }
}
