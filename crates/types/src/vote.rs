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
    #[inline]
    pub fn open(promise: Version) -> Record {
        Record {
            version: NO_BALLOT,
            value: Some(Bytes::new()),
            expiry: Expiry { version: promise, at_ms: None },
        }
    }

    /// The record of a promise whose proposal was accepted or overwritten.
    #[inline]
    pub fn closed(promise: Version, chain: Option<EncodedChain>) -> Record {
        let (version, bytes) = chain.map_or((NO_BALLOT, Bytes::new()), |chain| (chain.ballot, chain.bytes));
        Record { version, value: Some(bytes), expiry: Expiry { version: promise, at_ms: Some(0) } }
    }

    /// The highest ballot that was promised or accepted.
    #[inline]
    pub fn promise(self) -> Version {
        self.0.expiry.version
    }

    /// Whether other replicas may have accepted the promised ballot, and this one has not.
    #[inline]
    pub fn is_open(self) -> bool {
        self.0.expiry.at_ms.is_none()
    }

    /// The ballot of the newest chain.
    #[inline]
    pub fn ballot(self) -> Option<Version> {
        Some(self.0.version).filter(|ballot| *ballot != NO_BALLOT)
    }

    /// A copy of the newest chain.
    #[inline]
    pub fn chain(self) -> Option<EncodedChain> {
        Some(EncodedChain { ballot: self.ballot()?, bytes: Bytes::copy_from_slice(self.0.value?) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn votes_merge_to_the_highest_promise_and_the_newest_chain_and_are_purged_only_when_closed() {
        let [first, second] = [1, 2].map(|at| Version::new(Timestamp(at), NodeId(1)));
        let chain = Some(EncodedChain { ballot: first, bytes: "c".into() });
        let state = |record: &Record| {
            let vote = KeyVote(record.view());
            (vote.promise(), vote.is_open(), vote.chain(), vote.0.dead_from())
        };
        let open = KeyVote::open(second).merged(&KeyVote::closed(first, chain.clone()));
        assert_eq!(state(&open), (second, true, chain.clone(), None));
        assert_eq!(
            state(&KeyVote::closed(second, None).merged(&open)),
            (second, false, chain, Some(Timestamp(2)))
        );
    }
}
