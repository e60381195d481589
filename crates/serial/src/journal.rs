//! The record on which all commits of a keyspace are made.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commands::Stored;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{KeyspaceId, NodeId, Timestamp, Version};
use quorate_wire::{BatchId, WorkResult};
use serde::{Deserialize, Serialize};

/// Format 2 adds the time and the parts. It is written once all members can read it. Format 3 adds [`Expiries`], and is
/// written only while expired keys are announced.
const FORMATS: [u8; 3] = [1, 2, 3];
const PART_TAG: u8 = b's';
/// The most that a write takes in the journal besides its key and value.
const WRITE_OVERHEAD_BYTES: usize = 40;
/// What the result of a write usually takes there.
const RESULT_BYTES: usize = 32;

/// The key of the journal. It includes the keyspace, so that different keyspaces have different runners.
pub fn journal_key(keyspace: KeyspaceId) -> Bytes {
    const TAG_AT: usize = RESERVED_KEY_PREFIX.len();
    // Each command of a serial keyspace needs it, and `concat` takes twice as long.
    let mut key = [b'j'; TAG_AT + 1 + size_of::<KeyspaceId>()];
    key[..TAG_AT].copy_from_slice(&RESERVED_KEY_PREFIX);
    key[TAG_AT + 1..].copy_from_slice(&keyspace.0.to_be_bytes());
    Bytes::copy_from_slice(&key)
}

/// `serial_write_bytes_max`. The rest of the journal is for results.
pub(crate) fn write_bytes_max(value_bytes_max: usize) -> usize {
    value_bytes_max / 4 * 3
}

/// The size of the largest string that fits into a journal together with a long key.
pub fn string_bytes_max(value_bytes_max: usize) -> usize {
    let bytes = write_bytes_max(value_bytes_max);
    bytes.saturating_sub(2 * quorate_types::limits::KEY_BYTES_MAX).max(bytes / 2)
}

/// Whether `key` is that of a journal.
pub fn is_journal_key(key: &[u8]) -> bool {
    matches!(key.strip_prefix(&RESERVED_KEY_PREFIX), Some([b'j', ..]))
}

/// The key of a part of a large run.
pub(crate) fn part_key(index: u32) -> Bytes {
    [&RESERVED_KEY_PREFIX[..], &[PART_TAG], &index.to_be_bytes()].concat().into()
}

/// Whether `key` is that of a part of a large run.
pub fn is_part_key(key: &[u8]) -> bool {
    matches!(key.strip_prefix(&RESERVED_KEY_PREFIX), Some([PART_TAG, ..]))
}

/// The content of the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Journal {
    /// The timestamps of the last commit, the last write and the last flush.
    pub times: Times,
    /// The time of the last commit, in milliseconds since 1970; 0 in format 1.
    pub time_ms: u64,
    /// The parts of a large run that remain.
    pub parts: Parts,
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

/// The parts of a large run that were staged, and how far they are applied. All fields are zero if none remains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Parts {
    /// How many were staged.
    pub count: u32,
    /// How many of the first ones were applied and deleted.
    pub applied: u32,
    /// Whether the last one was staged, so that the run has taken effect.
    pub is_decided: bool,
}

/// How far `due` lists the keys that will expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Expiries {
    /// Every commit from this one on has listed the expiries that it has set, and removed those that it has ended.
    pub(crate) since: Timestamp,
    /// Whether the older ones are listed too.
    pub(crate) is_complete: bool,
}

/// A journal without its batches and writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) times: Times,
    pub(crate) time_ms: u64,
    pub(crate) parts: Parts,
    #[serde(skip)]
    pub(crate) expiries: Option<Expiries>,
}

impl Header {
    /// The header of the journal in `value`, and the bytes that follow it.
    pub(crate) fn decode(value: &[u8]) -> Option<(Header, &[u8])> {
        if let Some(rest) = value.strip_prefix(&[FORMATS[0]]) {
            let (times, rest) = postcard::take_from_bytes(rest).ok()?;
            return Some((Header { times, ..Header::default() }, rest));
        }
        let (header, rest): (Header, _) = if let Some(rest) = value.strip_prefix(&[FORMATS[2]]) {
            let ((header, expiries), rest) = postcard::take_from_bytes(rest).ok()?;
            (Header { expiries: Some(expiries), ..header }, rest)
        } else {
            postcard::take_from_bytes(value.strip_prefix(&[FORMATS[1]])?).ok()?
        };
        (header.parts.applied < header.parts.count || header.parts == Parts::default())
            .then_some((header, rest))
    }

    pub(crate) fn has_parts(&self) -> bool {
        self.parts.count > 0
    }
}

/// The last batch of each node that could write.
pub(crate) type Batches<Outcome = WorkResult> = BTreeMap<NodeId, Recorded<Outcome>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recorded<Outcome = WorkResult> {
    pub(crate) id: BatchId,
    pub(crate) committed: Timestamp,
    /// Empty once its sender has them, or has had time enough to ask.
    pub(crate) results: Vec<Outcome>,
}

type EncodedWrite<B> = (B, Option<B>, Option<u64>, Option<Version>);

impl Journal {
    /// The nodes whose batches its own commit has recorded, each with the results, unless those were too large.
    pub fn newest_batches(&self) -> impl Iterator<Item = (NodeId, &[WorkResult])> {
        let newest = self.batches.iter().filter(|(_, batch)| batch.committed == self.times.top);
        newest.map(|(node, batch)| (*node, &batch.results[..]))
    }

    /// The journal in `value`, or `None` if this release can't read it.
    pub fn decode(value: &[u8]) -> Option<Journal> {
        let (Header { times, time_ms, parts, .. }, rest) = Header::decode(value)?;
        let (mut batches, writes): (Batches, Vec<EncodedWrite<Bytes>>) = postcard::from_bytes(rest).ok()?;
        for batch in batches.values_mut() {
            batch.results = batch.results.drain(..).map(WorkResult::loaded).collect();
        }
        let writes = writes
            .into_iter()
            .map(|(key, value, expires_at_ms, version)| (key, Stored { value, expires_at_ms, version }));
        Some(Journal { times, time_ms, parts, writes: writes.collect(), batches })
    }
}

/// The value of a journal with these parts.
pub(crate) fn encode<'a>(
    header: Header,
    batches: &Batches<impl Serialize>,
    writes: impl Iterator<Item = (&'a Bytes, &'a Stored)>,
) -> Bytes {
    let mut bytes = batches.values().map(|batch| batch.results.len() * RESULT_BYTES).sum::<usize>() + 1024;
    let mut encoded: Vec<EncodedWrite<&Bytes>> = Vec::with_capacity(writes.size_hint().1.unwrap_or(0));
    for (key, state) in writes {
        bytes += write_bytes(key, state);
        encoded.push((key, state.value.as_ref(), state.expires_at_ms, state.version));
    }
    let (value, writes) = (Vec::with_capacity(bytes), encoded);
    let value = if let Some(expiries) = header.expiries {
        postcard::to_extend(&(FORMATS[2], header, expiries, batches, writes), value)
    } else {
        postcard::to_extend(&(FORMATS[1], header, batches, writes), value)
    };
    value.expect("a vector takes any number of bytes").into()
}

/// The value of a part. Its writes get their versions when they are applied.
pub(crate) fn encode_part<'a>(writes: impl Iterator<Item = &'a (Bytes, Stored)>) -> Bytes {
    let writes: Vec<_> = writes.map(|(key, state)| (key, &state.value, state.expires_at_ms)).collect();
    postcard::to_extend(&(FORMATS[1], writes), Vec::new()).expect("a vector takes any number of bytes").into()
}

pub(crate) fn decode_part(value: &[u8]) -> Option<Vec<(Bytes, Stored)>> {
    let writes: Vec<(Bytes, _, _)> = postcard::from_bytes(value.strip_prefix(&[FORMATS[1]])?).ok()?;
    let write = |(key, value, expires_at_ms)| (key, Stored { value, expires_at_ms, version: None });
    Some(writes.into_iter().map(write).collect())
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
        let (writes, batches) = ([("k".into(), state)].into(), [(NodeId(5), recorded)].into());
        let first = Journal { times, writes, batches, ..Journal::default() };
        let second =
            Journal { time_ms: 6, parts: Parts { count: 3, applied: 2, is_decided: true }, ..first.clone() };
        let listed = Some(Expiries { since: Timestamp(4), is_complete: true });
        for (journal, expiries, header) in [
            (first, None, &[1, 9, 8, 2][..]),
            (second.clone(), None, &[2, 9, 8, 2, 6, 3, 2, 1]),
            (second, listed, &[3, 9, 8, 2, 6, 3, 2, 1, 4, 1]),
        ] {
            let bytes = [header, &[1, 5, 3, 4, 9, 1, 7, 1, 1, b'k', 1, 1, b'v', 1, 7, 1, 8, 1]].concat();
            let header = Header { times, time_ms: journal.time_ms, parts: journal.parts, expiries };
            assert_eq!(Header::decode(&bytes).map(|(header, _)| header), Some(header));
            // Format 1 is only read.
            assert!(bytes[0] == 1 || encode(header, &journal.batches, journal.writes.iter()) == bytes);
            assert_eq!(Journal::decode(&bytes), Some(journal));
            assert!((0..bytes.len()).all(|end| Journal::decode(&bytes[..end]).is_none()));
        }
    }

    #[test]
    fn the_key_of_a_journal_keeps_its_bytes() {
        assert_eq!(journal_key(KeyspaceId(258)), [&RESERVED_KEY_PREFIX[..], b"j\0\0\x01\x02"].concat());
    }

    #[test]
    fn a_part_keeps_its_bytes() {
        let state = Stored { value: Some("v".into()), expires_at_ms: Some(7), version: None };
        let writes = vec![("k".into(), state), ("d".into(), Stored::default())];
        let bytes = [2, 2, 1, b'k', 1, 1, b'v', 1, 7, 1, b'd', 0, 0];
        assert_eq!(encode_part(writes.iter()), bytes[..]);
        assert_eq!(decode_part(&bytes), Some(writes));
        assert_eq!(part_key(258)[RESERVED_KEY_PREFIX.len()..], [b's', 0, 0, 1, 2]);
    }
}
