//! The record on which all commits of a keyspace are made.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commands::Stored;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{KeyspaceId, NodeId, Timestamp, Version};
use quorate_wire::{BatchId, WorkResult};
use serde::{Deserialize, Serialize};

const FORMAT: u8 = 1;
/// The most that a write takes in the journal besides its key and value.
const WRITE_OVERHEAD_BYTES: usize = 40;

/// The key of the journal. It includes the keyspace, so that different keyspaces have different runners.
pub fn journal_key(keyspace: KeyspaceId) -> Bytes {
    [&RESERVED_KEY_PREFIX[..], b"j", &keyspace.0.to_be_bytes()].concat().into()
}

/// The content of the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Journal {
    /// The timestamps of the last commit, the last write and the last flush.
    pub times: Times,
    /// The committed states that a majority of their replicas may lack.
    pub writes: BTreeMap<Bytes, Stored>,
    pub(crate) batches: Batches,
}

/// The timestamps in a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Times {
    /// That of the commit, which differs between any two journals. No record and no page id has a later one.
    pub top: Timestamp,
    /// That of the last commit that changed any data.
    pub written: Timestamp,
    /// Records up to this one count as absent.
    pub flushed: Timestamp,
}

/// The last batch of each node that could write.
pub(crate) type Batches = BTreeMap<NodeId, Recorded>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recorded {
    pub(crate) id: BatchId,
    pub(crate) committed: Timestamp,
    /// Empty once its sender has them, or has had time enough to ask.
    pub(crate) results: Vec<WorkResult>,
}

type EncodedWrite<B> = (B, Option<B>, Option<u64>, Option<Version>);

impl Journal {
    /// The timestamps of the journal in `value`, without the work of decoding the rest.
    pub(crate) fn decode_times(value: &[u8]) -> Option<Times> {
        postcard::from_bytes(value.strip_prefix(&[FORMAT])?).ok()
    }

    /// The nodes whose batches its own commit has recorded, each with the results, unless those were too large.
    pub fn newest_batches(&self) -> impl Iterator<Item = (NodeId, &[WorkResult])> {
        let newest = self.batches.iter().filter(|(_, batch)| batch.committed == self.times.top);
        newest.map(|(node, batch)| (*node, &batch.results[..]))
    }

    /// The journal in `value`, or `None` if this release can't read it.
    pub fn decode(value: &[u8]) -> Option<Journal> {
        let (times, batches, writes): (_, _, Vec<EncodedWrite<Bytes>>) =
            postcard::from_bytes(value.strip_prefix(&[FORMAT])?).ok()?;
        let writes = writes
            .into_iter()
            .map(|(key, value, expires_at_ms, version)| (key, Stored { value, expires_at_ms, version }));
        Some(Journal { times, writes: writes.collect(), batches })
    }
}

/// The value of a journal with these parts.
pub(crate) fn encode<'a>(
    times: Times,
    batches: &Batches,
    writes: impl Iterator<Item = (&'a Bytes, &'a Stored)> + Clone,
) -> Bytes {
    let mut value =
        Vec::with_capacity(writes.clone().map(|(key, state)| write_bytes(key, state)).sum::<usize>() + 1024);
    value.push(FORMAT);
    let writes: Vec<EncodedWrite<&Bytes>> =
        writes.map(|(key, state)| (key, state.value.as_ref(), state.expires_at_ms, state.version)).collect();
    postcard::to_extend(&(times, batches, writes), value).expect("a vector takes any number of bytes").into()
}

/// An upper bound on the size of a write in the journal.
pub(crate) fn write_bytes(key: &[u8], state: &Stored) -> usize {
    WRITE_OVERHEAD_BYTES + key.len() + state.value.as_ref().map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests {
    use quorate_types::Generation;

    use super::*;

    #[test]
    fn a_journal_keeps_its_bytes() {
        let times = Times { top: Timestamp(9), written: Timestamp(8), flushed: Timestamp(2) };
        let results = vec![WorkResult::Forgotten];
        let recorded = Recorded { id: BatchId::new(Generation(3), 4), committed: Timestamp(9), results };
        let version = Some(Version::new(Timestamp(8), NodeId(1)));
        let state = Stored { value: Some("v".into()), expires_at_ms: Some(7), version };
        let journal =
            Journal { times, writes: [("k".into(), state)].into(), batches: [(NodeId(5), recorded)].into() };
        let bytes = [1, 9, 8, 2, 1, 5, 3, 4, 9, 1, 7, 1, 1, b'k', 1, 1, b'v', 1, 7, 1, 8, 1];
        assert_eq!(encode(times, &journal.batches, journal.writes.iter()), bytes[..]);
        assert_eq!(Journal::decode(&bytes), Some(journal));
        assert!((0..bytes.len()).all(|end| Journal::decode(&bytes[..end]).is_none()));
    }
}
