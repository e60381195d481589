//! What a replica keeps for compare-and-set, beside the record of a key.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Expiry, NodeId, Record, RecordRef, Timestamp, Version};

/// Below every ballot.
const NO_BALLOT: Version = Version { timestamp: Timestamp(0), node: NodeId(0) };

/// The list of changes that a record rests on. Only proposers decode it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncodedChain {
    /// The ballot that made it, which is the version of its record.
    pub ballot: Version,
    /// The list.
    pub bytes: Bytes,
}

/// A replica's promise and chain for one key.
///
/// It is stored as a record under [`KeyspaceId::for_votes`](crate::KeyspaceId::for_votes): the chain as the value and the
/// promise as the expiry. So each merges by its highest ballot, and a purge drops it once the promise is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyVote<'a>(pub RecordRef<'a>);

impl KeyVote<'_> {
    /// The record of a promise whose proposal has not arrived.
    pub fn open(promise: Version) -> Record {
        Record {
            version: NO_BALLOT,
            value: Some(Bytes::new()),
            expiry: Expiry { version: promise, at_ms: None },
        }
    }

    /// The record of a promise whose proposal was accepted or overwritten.
    pub fn closed(promise: Version, chain: Option<EncodedChain>) -> Record {
        let (version, bytes) = chain.map_or((NO_BALLOT, Bytes::new()), |chain| (chain.ballot, chain.bytes));
        Record { version, value: Some(bytes), expiry: Expiry { version: promise, at_ms: Some(0) } }
    }

    /// The highest ballot that was promised or accepted.
    pub fn promise(self) -> Version {
        self.0.expiry.version
    }

    /// Whether other replicas may have accepted the promised ballot, and this one has not.
    pub fn is_open(self) -> bool {
        self.0.expiry.at_ms.is_none()
    }

    /// The ballot of the newest chain.
    pub fn ballot(self) -> Option<Version> {
        Some(self.0.version).filter(|ballot| *ballot != NO_BALLOT)
    }

    /// A copy of the newest chain.
    pub fn chain(self) -> Option<EncodedChain> {
        Some(EncodedChain { ballot: self.ballot()?, bytes: Bytes::copy_from_slice(self.0.value?) })
    }
}
