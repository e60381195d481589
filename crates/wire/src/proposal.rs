//! The Paxos messages of a change of one key, and the chain that proposers keep with its record.

use bytes::Bytes;
use quorate_types::{EncodedChain, Expiry, KeyspaceId, Record, Timestamp, Version};
use serde::{Deserialize, Serialize};

/// More than a chain has with a round of each member of the largest cluster.
pub const CHAIN_BYTES_MAX: usize = 32 << 10;

/// A chain up to this size is encoded on the stack.
const SHORT_CHAIN_BYTES: usize = 256;
/// Begins a compact chain. Older releases take it for a number of changes that such a short chain can't have.
const COMPACT: u8 = 127;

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
    /// A later ballot that the replica promises once it has accepted. It is encoded at the end of the message.
    #[serde(skip)]
    pub next: Option<Version>,
    /// Whether the promise may have an empty value in place of the real one. It is encoded in the same place.
    #[serde(skip)]
    pub omits_value: bool,
}

/// Both phases of a round in one request. The proposer's own replica has promised the ballot, and forms a quorum with the receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CombinedProposal<B = Bytes> {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: B,
    /// The ballot, which is the version of the value, the expiry and the chain.
    pub ballot: Version,
    /// What it was computed from.
    pub base: Base,
    /// The new value, or `None` for a tombstone.
    pub value: Option<B>,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at_ms: Option<u64>,
    /// The encoded [`Chain`].
    pub chain: B,
}

impl CombinedProposal {
    /// The most proposals in one message.
    pub const PER_MESSAGE_MAX: usize = 64;

    /// The bytes of its key, value and chain.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + self.chain.len()
    }

    /// The proposal of its second phase.
    #[inline]
    pub fn into_accept(self) -> Proposal {
        let CombinedProposal { keyspace, key, ballot, value, expires_at_ms, chain, .. } = self;
        let record =
            Record { version: ballot, value, expiry: Expiry { version: ballot, at_ms: expires_at_ms } };
        let accept =
            ChainedRecord { record: Some(record), chain: Some(EncodedChain { ballot, bytes: chain }) };
        Proposal { keyspace, key, ballot, accept: Some(accept), next: None, omits_value: false }
    }
}

/// What the proposer's replica held when it promised the ballot of a [`CombinedProposal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Base {
    /// The record and the chain of the change with this ballot.
    Change(Version),
    /// Any other record, or none.
    Other {
        /// The versions of its value and its expiry.
        versions: Option<(Version, Version)>,
        /// The ballot of its chain, or the time up to which the proposer takes chains for purged if that is later.
        chain: Timestamp,
    },
    /// Anything below the ballot. Only the commit of a transaction has it, which no replica has promised. Needs protocol 12.
    Older,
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
    /// The newest put that a round has built on.
    pub last_put: Option<Version>,
    /// Nothing is known up to this time.
    pub purged: Timestamp,
    /// The version that wrote the value. Later rounds proposed it unchanged.
    pub written: Option<Version>,
    /// The last puts that rounds have built on. They are encoded after the other fields, where older releases ignore them.
    #[serde(skip)]
    pub bases: Bases,
}

/// The puts that rounds of a key have built on, so that a put which continues as a change is not made twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Bases {
    /// The versions of the last ones, oldest first.
    pub listed: Vec<Version>,
    /// Puts up to this version may be missing in the list.
    pub horizon: Option<Version>,
}

impl Bases {
    /// What is known from a chain of a release that lists no puts.
    pub fn unlisted(last_put: Option<Version>) -> Bases {
        Bases { listed: Vec::new(), horizon: last_put }
    }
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
        let has_bases = self.bases != Bases::unlisted(self.last_put);
        let bytes = if has_bases { encode(&(self, &self.bases)) } else { encode(self) };
        EncodedChain { ballot, bytes }
    }

    /// As [`Chain::encode`], but if the round of `ballot` has written the value, a short chain does not repeat that ballot.
    pub fn encode_compact(&self, ballot: Version) -> EncodedChain {
        let compact = || {
            let (_, earlier_rounds) = self.rounds.split_last().filter(|(last, _)| **last == ballot)?;
            self.written.filter(|written| *written == ballot)?;
            let fields = (COMPACT, &self.changes, self.horizon, earlier_rounds, self.last_put, self.purged);
            let buffer = &mut [0; SHORT_CHAIN_BYTES];
            let bytes = if self.bases == Bases::unlisted(self.last_put) {
                postcard::to_slice(&fields, buffer)
            } else {
                postcard::to_slice(&(fields, &self.bases), buffer)
            };
            Some(EncodedChain { ballot, bytes: Bytes::copy_from_slice(bytes.ok()?) })
        };
        compact().unwrap_or_else(|| self.encode(ballot))
    }

    /// The fields of a compact chain that follow its first byte, and the bytes after them.
    fn take_compact(ballot: Version, bytes: &[u8]) -> postcard::Result<(Chain, &[u8])> {
        let ((changes, horizon, rounds, last_put, purged), rest) = postcard::take_from_bytes(bytes)?;
        let mut chain = Chain {
            changes,
            horizon,
            rounds,
            last_put,
            purged,
            written: Some(ballot),
            bases: Bases::default(),
        };
        chain.rounds.push(ballot);
        Ok((chain, rest))
    }

    /// Invalid bytes give a chain that knows nothing up to its ballot.
    pub fn decode(encoded: &EncodedChain) -> Chain {
        let taken = match &encoded.bytes[..] {
            [COMPACT, fields @ ..] if fields.len() < SHORT_CHAIN_BYTES => {
                Chain::take_compact(encoded.ballot, fields)
            }
            bytes => postcard::take_from_bytes::<Chain>(bytes),
        };
        let Ok((chain, rest)) = taken else {
            return Chain { purged: encoded.ballot.timestamp, ..Chain::default() };
        };
        let bases = postcard::from_bytes(rest).unwrap_or_else(|_| Bases::unlisted(chain.last_put));
        Chain { bases, ..chain }
    }
}

fn encode(fields: &impl Serialize) -> Bytes {
    match postcard::to_slice(fields, &mut [0; SHORT_CHAIN_BYTES]) {
        Ok(short) => Bytes::copy_from_slice(short),
        Err(_) => postcard::to_extend(fields, Vec::with_capacity(4 * SHORT_CHAIN_BYTES))
            .expect("a vector has room")
            .into(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::NodeId;

    use super::*;

    #[test]
    fn a_compact_chain_leaves_out_its_ballot_and_is_invalid_for_older_releases() {
        let [other, ballot] = [5, 9].map(|at| Version::new(Timestamp(at), NodeId(at as u32)));
        let first = Chain { rounds: vec![ballot], written: Some(ballot), ..Chain::default() };
        let later = Chain {
            changes: vec![MadeChange { id: other, version: None, number: Some(1) }],
            horizon: Timestamp(2),
            rounds: vec![other, ballot],
            last_put: Some(other),
            purged: Timestamp(3),
            bases: Bases { listed: vec![other], horizon: None },
            ..first.clone()
        };
        let frozen: [&[u8]; 2] =
            [&[127, 0, 0, 0, 0, 0], &[127, 1, 5, 5, 0, 1, 2, 2, 1, 5, 5, 1, 5, 5, 3, 1, 5, 5, 0]];
        for (chain, frozen) in [&first, &later].into_iter().zip(frozen) {
            let encoded = chain.encode_compact(ballot);
            assert_eq!((&encoded.bytes[..], &Chain::decode(&encoded)), (frozen, chain));
            assert!(postcard::take_from_bytes::<Chain>(frozen).is_err());
        }
        let unwritten = Chain { written: Some(other), ..first };
        let long = Chain { changes: later.changes.repeat(127), ..later };
        for chain in [unwritten, long] {
            assert_eq!(chain.encode_compact(ballot), chain.encode(ballot));
            assert_eq!(Chain::decode(&chain.encode(ballot)), chain);
        }
    }

    #[test]
    fn bases_follow_the_fields_of_protocol_5_and_a_chain_without_them_lists_no_put() {
        let version = |at| Version::new(Timestamp(at), NodeId(1));
        let last_put = Some(version(5));
        let older = Chain { last_put, bases: Bases::unlisted(last_put), ..Chain::default() };
        let bases = Bases { listed: vec![version(5)], horizon: Some(version(2)) };
        let newer = Chain { bases, ..older.clone() };
        let [older_bytes, newer_bytes] = [&older, &newer].map(|chain| chain.encode(version(9)));
        assert_eq!(older_bytes.bytes, postcard::to_stdvec(&older).unwrap());
        assert_eq!(newer_bytes.bytes, [&older_bytes.bytes[..], &[1, 5, 1, 1, 2, 1]].concat());
        assert_eq!([Chain::decode(&older_bytes), Chain::decode(&newer_bytes)], [older, newer]);
    }
}
