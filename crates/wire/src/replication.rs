//! Replicated writes and their acknowledgements.
//!
//! Invariants:
//! - batches are numbered from 1 within a [`LinkEpoch`], and an epoch is never used twice: the generation is durable
//!   before the first frame, and the connection number grows within it; so an old acknowledgement never matches;
//! - a batch is in a [`BatchRange`] only if *every* write in it is durable and applied; one with a refused write
//!   is reported as a [`PartialBatch`]; a batch in neither is unanswered;
//! - the receiver executes a batch number of one epoch at most once, in whatever order and number frames arrive.

use bytes::Bytes;
use quorate_types::{Expiry, Generation, KeyedRecord, KeyspaceId, Record, Refusal, Token, Version};
use serde::{Deserialize, Serialize, Serializer};

/// Identifies one connection of a link; batches are numbered within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LinkEpoch {
    /// The sending process's incarnation.
    pub generation: Generation,
    /// The connection's number within that incarnation.
    pub connection: u64,
}

/// Why a record is sent to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Purpose {
    /// A client's write: refused if its stamp is too far ahead.
    Write,
    /// A write that the replica missed, kept by a coordinator meanwhile. Never refused for its stamp.
    Hint,
    /// The winner of a read, for a replica that was behind. Never refused for its stamp.
    Repair,
    /// A client's write for a node that is no replica, under [`KeyspaceId::for_stand_ins`].
    StandIn,
    /// A write from another data centre. The replica applies it as a hint, and passes it to the other replicas of its own data
    /// centre.
    Forward,
}

/// One record for one replica. Encoded: about 26 bytes over key and value if value and expiry have one
/// version, which is then sent once.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "SentWrite<B>")]
pub struct ReplicaWrite<B = Bytes> {
    /// The keyspace of the key.
    pub keyspace: KeyspaceId,
    /// The key, 1 to [`KEY_BYTES_MAX`](quorate_types::limits::KEY_BYTES_MAX) bytes.
    pub key: B,
    /// The version of the value or of the deletion.
    pub version: Version,
    /// The value; `None` is a tombstone.
    pub value: Option<B>,
    /// The expiry and the version that set it.
    pub expiry: Expiry,
    /// Why it is sent.
    pub purpose: Purpose,
    /// Time until the deadline, milliseconds. For hints and repairs too.
    pub time_left_ms: u32,
}

/// The body of a [`ReplicaWrite`] on the wire.
#[derive(Serialize, Deserialize)]
struct SentWrite<B> {
    keyspace: KeyspaceId,
    key: B,
    version: Version,
    value: Option<B>,
    /// `None`: no expiry, set by `version`.
    expiry: Option<Expiry>,
    purpose: Purpose,
    time_left_ms: u32,
}

impl<B> From<SentWrite<B>> for ReplicaWrite<B> {
    fn from(sent: SentWrite<B>) -> Self {
        let SentWrite { keyspace, key, version, value, expiry, purpose, time_left_ms } = sent;
        let expiry = expiry.unwrap_or(Expiry { version, at_ms: None });
        ReplicaWrite { keyspace, key, version, value, expiry, purpose, time_left_ms }
    }
}

impl<B: Serialize> Serialize for ReplicaWrite<B> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ReplicaWrite { keyspace, ref key, version, ref value, expiry, purpose, time_left_ms } = *self;
        let expiry = (expiry != Expiry { version, at_ms: None }).then_some(expiry);
        let sent = SentWrite { keyspace, key, version, value: value.as_ref(), expiry, purpose, time_left_ms };
        sent.serialize(serializer)
    }
}

impl ReplicaWrite {
    /// The write that carries `record` of `key`, with [`Purpose::Write`] and no time left; set both.
    pub fn from_record(keyspace: KeyspaceId, key: Bytes, record: Record) -> ReplicaWrite {
        let Record { version, value, expiry } = record;
        ReplicaWrite { keyspace, key, version, value, expiry, purpose: Purpose::Write, time_left_ms: 0 }
    }

    /// Key and record, with the token of the key.
    pub fn keyed(self, token: Token) -> KeyedRecord {
        let ReplicaWrite { keyspace, key, version, value, expiry, .. } = self;
        KeyedRecord { keyspace, token, key, record: Record { version, value, expiry } }
    }
}

/// The writes of one tick from one shard to another.
///
/// Decoding costs one allocation, the `Vec`; keys and values are slices of the frame and keep all of it in memory
/// as long as one of them exists: copy them to store them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteBatch<B = Bytes> {
    /// The link's epoch.
    pub epoch: LinkEpoch,
    /// The batch's number in it, from 1.
    pub batch: u64,
    /// The hash of the ring by which the sender chose the receiver.
    pub ring_hash: u64,
    /// The writes; an acknowledgement names them by index.
    pub writes: Vec<ReplicaWrite<B>>,
}

/// Batches `first ..= last`, both included. Never empty. May be as wide as `u64`: never iterate over it, clip it
/// to the batches that are waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BatchRange {
    /// The first batch, at least 1.
    pub first: u64,
    /// The last batch, at least `first`.
    pub last: u64,
}

/// A batch of which some writes were refused. All its other writes are durable and applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartialBatch {
    /// The batch.
    pub batch: u64,
    /// The indexes of the refused writes, and why. An index may lie beyond the batch's end if the peer is broken.
    pub refused: Vec<(u32, Refusal)>,
}

/// A replica's acknowledgements for batches of one epoch; they may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acks {
    /// The epoch of the batches.
    pub epoch: LinkEpoch,
    /// Batches whose every write is durable and applied.
    pub ranges: Vec<BatchRange>,
    /// Batches with refused writes.
    pub partial: Vec<PartialBatch>,
    /// Bytes of hints that the sender may have in flight.
    pub credit_bytes: u32,
}
