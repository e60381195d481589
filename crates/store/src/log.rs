//! Log entries: mutations, votes, clock ceilings, seals, purges, drops and truncations, as payloads of [`quorate_wal`] records.
//!
//! The byte layout is in docs/internals/formats.md, "Log records", and frozen by golden files. Missing or trailing bytes are an
//! error. The log checks integrity (a CRC per frame); this module checks the contents.

use bytes::BufMut;
use quorate_types::{
    BucketId, KeyspaceId, PARTITIONS, PartitionId, Record, RecordRef, Timestamp, TruncationMark,
};
use thiserror::Error;

use crate::held::closed_vote;
use crate::packed;

/// Kind of a record that holds a mutation: keyspace, key, record.
pub const KIND_MUTATION: u8 = 1;
/// Kind of a record that holds a clock ceiling: no stamp at or above it was issued before it was durable.
pub const KIND_CLOCK_CEILING: u8 = 2;
/// Kind of a record that seals a partition: [`Store::seal`](crate::Store::seal).
pub const KIND_SEAL: u8 = 3;
/// Kind of a record that purges a partition: [`Store::purge`](crate::Store::purge).
pub const KIND_PURGE: u8 = 4;
/// Kind of a record that drops a bucket: [`Store::drop_bucket`](crate::Store::drop_bucket).
pub const KIND_DROP: u8 = 5;
/// Kind of a record that holds a promise, or an accepted record with its chain.
pub const KIND_VOTE: u8 = 6;
/// Kind of a record that holds the truncation of a keyspace.
pub const KIND_TRUNCATION: u8 = 7;
/// Kind of a record that holds an accepted record with its vote embedded.
pub const KIND_EMBEDDED_VOTE: u8 = 8;
/// Kind of a record of a hint log that holds a hint.
pub const KIND_HINT: u8 = 16;
/// Kind of a record of a hint log that holds the delivery progress.
pub const KIND_HINTS_DELIVERED: u8 = 17;

/// One record of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEntry<'a> {
    /// A record to merge into the store.
    Mutation {
        /// Its keyspace, which the configuration may not know any more.
        keyspace: KeyspaceId,
        /// Its key.
        key: &'a [u8],
        /// The record.
        record: RecordRef<'a>,
    },
    /// A [`KeyVote`](quorate_types::KeyVote) to merge, and in the same step the record that was accepted.
    Vote {
        /// The keyspace of the key.
        keyspace: KeyspaceId,
        /// The key.
        key: &'a [u8],
        /// The key's promise and its chain of recent changes, encoded as a record.
        vote: RecordRef<'a>,
        /// The record.
        record: Option<RecordRef<'a>>,
    },
    /// Stamps below this may have been issued.
    ClockCeiling(Timestamp),
    /// A partition is sealed.
    Seal(PartitionMark),
    /// The dead records of a partition are dropped.
    Purge(PartitionMark),
    /// This node no longer holds a bucket.
    Drop(BucketId),
    /// Everything of the keyspace that was stamped up to the mark is deleted, on every shard.
    Truncation {
        /// The keyspace, which the configuration may not know any more.
        keyspace: KeyspaceId,
        /// The time up to which its records are deleted.
        mark: TruncationMark,
    },
}

/// The partition and timestamp of a seal or purge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionMark {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The partition.
    pub partition: PartitionId,
    /// The timestamp, inclusive.
    pub through: Timestamp,
}

/// An invalid log entry, checkpoint record or hint. Nothing of it was applied.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum EntryInvalid {
    /// A kind that this release does not write.
    #[error("kind {kind} is unknown to this release")]
    UnknownKind {
        /// The kind.
        kind: u8,
    },
    /// The bytes end too early.
    #[error("the bytes end too early")]
    TooShort,
    /// Flags that this release does not write.
    #[error("flags {flags:#04x} are unknown to this release")]
    UnknownFlags {
        /// The flags.
        flags: u8,
    },
    /// An empty or too long key.
    #[error("a key of {bytes} bytes, outside 1 to {}", quorate_types::limits::KEY_BYTES_MAX)]
    KeyLength {
        /// Its length.
        bytes: usize,
    },
    /// A value longer than any configuration allows.
    #[error("a value of {bytes} bytes, more than {}", quorate_types::limits::VALUE_BYTES_MAX)]
    ValueLength {
        /// Its length.
        bytes: usize,
    },
    /// A tombstone with bytes after its key.
    #[error("a tombstone with {bytes} bytes of value")]
    TombstoneWithValue {
        /// The number of bytes.
        bytes: usize,
    },
    /// A partition that the ring does not have.
    #[error("partition {partition} is out of range; there are {PARTITIONS}")]
    Partition {
        /// Its number.
        partition: PartitionId,
    },
    /// Bytes after an entry of fixed size.
    #[error("{bytes} bytes too many")]
    TooLong {
        /// The number of bytes.
        bytes: usize,
    },
}

/// Appends the payload of a mutation.
#[inline]
pub fn encode_mutation(out: &mut Vec<u8>, keyspace: KeyspaceId, key: &[u8], record: &Record) {
    encode_mutation_view(out, keyspace, key, record.view());
}

/// [`encode_mutation`] for a borrowed record.
pub fn encode_mutation_view(out: &mut Vec<u8>, keyspace: KeyspaceId, key: &[u8], record: RecordRef<'_>) {
    out.reserve(mutation_len(key, record));
    out.put_u32_le(keyspace.0);
    packed::write(out, key, record);
}

/// Bytes that [`encode_mutation`] appends.
pub fn mutation_len(key: &[u8], record: RecordRef<'_>) -> usize {
    4 + packed::len(key, record)
}

/// Appends the payload of a vote.
pub fn encode_vote(
    out: &mut Vec<u8>,
    keyspace: KeyspaceId,
    key: &[u8],
    vote: &Record,
    record: Option<&Record>,
) {
    out.put_u32_le(mutation_len(key, vote.view()) as u32);
    encode_mutation(out, keyspace, key, vote);
    if let Some(record) = record {
        packed::write(out, key, record.view());
    }
}

/// Appends the payload of an accepted record, with the chain from [`Store::chain_to_embed`](crate::Store::chain_to_embed).
pub fn encode_embedded_vote(
    out: &mut Vec<u8>,
    keyspace: KeyspaceId,
    key: &[u8],
    record: &Record,
    chain: &[u8],
) {
    out.put_u32_le(keyspace.0);
    packed::write_with_chain(out, key, record.view(), chain);
}

/// Appends the payload of a clock ceiling.
pub fn encode_ceiling(out: &mut Vec<u8>, ceiling: Timestamp) {
    out.put_u64_le(ceiling.0);
}

/// Appends the payload of a seal or a purge.
pub fn encode_partition_mark(out: &mut Vec<u8>, mark: PartitionMark) {
    out.put_u32_le(mark.keyspace.0);
    out.put_u16_le(mark.partition.0);
    out.put_u64_le(mark.through.0);
}

/// Appends the payload of a drop.
pub fn encode_drop(out: &mut Vec<u8>, bucket: BucketId) {
    out.put_u32_le(bucket.keyspace.0);
    out.put_u16_le(bucket.partition.0);
}

/// Appends the payload of a truncation.
pub fn encode_truncation(out: &mut Vec<u8>, keyspace: KeyspaceId, mark: TruncationMark) {
    out.put_u32_le(keyspace.0);
    out.put_u64_le(mark.0.0);
}

/// The entry of `kind` in `payload`, borrowed from it.
pub fn decode(kind: u8, payload: &[u8]) -> Result<LogEntry<'_>, EntryInvalid> {
    match kind {
        KIND_MUTATION => decode_mutation(payload).map(|(keyspace, key, record)| LogEntry::Mutation {
            keyspace,
            key,
            record,
        }),
        KIND_CLOCK_CEILING => {
            sized::<8>(payload).map(|ceiling| LogEntry::ClockCeiling(Timestamp(packed::read_u64(ceiling))))
        }
        KIND_TRUNCATION => sized::<12>(payload).map(|payload| LogEntry::Truncation {
            keyspace: KeyspaceId(packed::read_u32(payload)),
            mark: TruncationMark(Timestamp(packed::read_u64(&payload[4..]))),
        }),
        KIND_VOTE => decode_vote(payload),
        KIND_EMBEDDED_VOTE => decode_embedded_vote(payload),
        KIND_SEAL => decode_partition_mark(payload).map(LogEntry::Seal),
        KIND_PURGE => decode_partition_mark(payload).map(LogEntry::Purge),
        KIND_DROP => decode_bucket(sized::<6>(payload)?).map(|(bucket, _)| LogEntry::Drop(bucket)),
        kind => Err(EntryInvalid::UnknownKind { kind }),
    }
}

pub(crate) fn decode_mutation(payload: &[u8]) -> Result<(KeyspaceId, &[u8], RecordRef<'_>), EntryInvalid> {
    let (keyspace, packed) = payload.split_at_checked(4).ok_or(EntryInvalid::TooShort)?;
    let (key, record) = packed::parse(packed)?;
    Ok((KeyspaceId(packed::read_u32(keyspace)), key, record))
}

fn decode_vote(payload: &[u8]) -> Result<LogEntry<'_>, EntryInvalid> {
    let (bytes, rest) = payload.split_at_checked(4).ok_or(EntryInvalid::TooShort)?;
    let (vote, rest) =
        rest.split_at_checked(packed::read_u32(bytes) as usize).ok_or(EntryInvalid::TooShort)?;
    let (keyspace, key, vote) = decode_mutation(vote)?;
    let record = if rest.is_empty() { None } else { Some(packed::parse(rest)?.1) };
    Ok(LogEntry::Vote { keyspace, key, vote, record })
}

fn decode_embedded_vote(payload: &[u8]) -> Result<LogEntry<'_>, EntryInvalid> {
    let (keyspace, packed) = payload.split_at_checked(4).ok_or(EntryInvalid::TooShort)?;
    let (key, record, chain) = packed::parse_with_chain(packed)?;
    if chain.is_empty() {
        return Err(EntryInvalid::TooShort);
    }
    let (keyspace, vote) = (KeyspaceId(packed::read_u32(keyspace)), closed_vote(record.version, chain));
    Ok(LogEntry::Vote { keyspace, key, vote, record: Some(record) })
}

/// A payload that has `BYTES` bytes.
fn sized<const BYTES: usize>(payload: &[u8]) -> Result<&[u8], EntryInvalid> {
    match payload.len().checked_sub(BYTES) {
        None => Err(EntryInvalid::TooShort),
        Some(0) => Ok(payload),
        Some(bytes) => Err(EntryInvalid::TooLong { bytes }),
    }
}

/// The bucket at the start of `payload`, and the bytes after it.
fn decode_bucket(payload: &[u8]) -> Result<(BucketId, &[u8]), EntryInvalid> {
    let (keyspace, rest) = payload.split_at_checked(4).ok_or(EntryInvalid::TooShort)?;
    let (partition, rest) = rest.split_at_checked(2).ok_or(EntryInvalid::TooShort)?;
    let partition = PartitionId(u16::from_le_bytes([partition[0], partition[1]]));
    if usize::from(partition.0) >= PARTITIONS {
        return Err(EntryInvalid::Partition { partition });
    }
    Ok((BucketId { keyspace: KeyspaceId(packed::read_u32(keyspace)), partition }, rest))
}

fn decode_partition_mark(payload: &[u8]) -> Result<PartitionMark, EntryInvalid> {
    let (BucketId { keyspace, partition }, rest) = decode_bucket(payload)?;
    Ok(PartitionMark { keyspace, partition, through: Timestamp(packed::read_u64(sized::<8>(rest)?)) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_types::{EncodedChain, Expiry, KeyVote, NodeId, Version};

    use super::*;
    use crate::testing::records;

    fn at(wall_ms: u64, counter: u16, node: u32) -> Version {
        Version::new(Timestamp::from_parts(wall_ms, counter), NodeId(node))
    }

    fn golden_mutations() -> Vec<(KeyspaceId, Vec<u8>, Record)> {
        let expiring = Record {
            version: at(1000, 1, 9),
            value: Some("v".into()),
            expiry: Expiry { version: at(1002, 0, 8), at_ms: Some(6000) },
        };
        vec![
            (KeyspaceId(7), b"key".to_vec(), Record::put(at(1000, 1, 9), "value", None)),
            (KeyspaceId(7), vec![b'k'; 200], Record::put(at(1000, 1, 9), "", Some(5000))),
            (KeyspaceId(u32::MAX), b"gone".to_vec(), Record::tombstone(at(1001, 0, 9))),
            (KeyspaceId(7), b"k".to_vec(), expiring),
        ]
    }

    #[test]
    fn the_layout_is_frozen_because_it_is_on_disk() {
        let mut bytes = Vec::new();
        for (keyspace, key, record) in golden_mutations() {
            let start = bytes.len();
            encode_mutation(&mut bytes, keyspace, &key, &record);
            let entry = LogEntry::Mutation { keyspace, key: &key, record: record.view() };
            assert_eq!(decode(KIND_MUTATION, &bytes[start..]), Ok(entry));
        }
        assert_eq!(bytes, include_bytes!("../tests/golden/mutations.bin"));

        let mut ceiling = Vec::new();
        encode_ceiling(&mut ceiling, Timestamp::from_parts(2000, 0));
        assert_eq!(ceiling, include_bytes!("../tests/golden/ceiling.bin"));

        let through = Timestamp::from_parts(2000, 1);
        let mark = PartitionMark { keyspace: KeyspaceId(7), partition: PartitionId(4095), through };
        let mut bytes = Vec::new();
        encode_partition_mark(&mut bytes, mark);
        assert_eq!(bytes, [7, 0, 0, 0, 0xff, 0x0f, 1, 0, 0xd0, 7, 0, 0, 0, 0]);
        assert_eq!(decode(KIND_SEAL, &bytes), Ok(LogEntry::Seal(mark)));
        assert_eq!(decode(KIND_PURGE, &bytes), Ok(LogEntry::Purge(mark)));
        bytes[5] = 0x10;
        assert_eq!(decode(KIND_PURGE, &bytes), Err(EntryInvalid::Partition { partition: PartitionId(4351) }));
        let (mut truncation, mark) = (Vec::new(), TruncationMark(Timestamp::from_parts(2000, 1)));
        encode_truncation(&mut truncation, KeyspaceId(7), mark);
        assert_eq!(truncation, [7, 0, 0, 0, 1, 0, 0xd0, 7, 0, 0, 0, 0]);
        let entry = LogEntry::Truncation { keyspace: KeyspaceId(7), mark };
        assert_eq!(decode(KIND_TRUNCATION, &truncation), Ok(entry));
    }

    #[test]
    fn a_vote_is_its_length_its_mutation_and_the_accepted_record() {
        let (keyspace, key, ballot) = (KeyspaceId(7), &b"k"[..], at(0, 5, 9));
        let version = &[5, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0][..];
        let promised = [&[31, 0, 0, 0, 7, 0, 0, 0, 2][..], &[0; 12], version, b"\x01k"].concat();
        let accepted =
            [&[28, 0, 0, 0, 7, 0, 0, 0, 4], version, &[0; 8], b"\x01kc\0", version, b"\x01kv"].concat();
        let closed = KeyVote::closed(ballot, Some(EncodedChain { ballot, bytes: "c".into() }));
        for (vote, record, frozen) in [
            (KeyVote::open(ballot), None, promised),
            (closed, Some(Record::put(ballot, "v", None)), accepted),
        ] {
            let mut bytes = Vec::new();
            encode_vote(&mut bytes, keyspace, key, &vote, record.as_ref());
            assert_eq!(bytes, frozen);
            let (vote, record) = (vote.view(), record.as_ref().map(Record::view));
            assert_eq!(decode(6, &bytes), Ok(LogEntry::Vote { keyspace, key, vote, record }));
            assert_eq!(decode(6, &bytes[..30]), Err(EntryInvalid::TooShort));
        }
    }

    #[test]
    fn an_embedded_vote_is_its_record_with_the_chain_and_decodes_as_a_separate_one() {
        let (keyspace, key, ballot) = (KeyspaceId(7), &b"k"[..], at(0, 5, 9));
        let (record, mut bytes) = (Record::put(ballot, "v", None), Vec::new());
        encode_embedded_vote(&mut bytes, keyspace, key, &record, b"c");
        assert_eq!(bytes, b"\x07\0\0\0\x08\x05\0\0\0\0\0\0\0\x09\0\0\0\x01k\x01cv");
        let vote = KeyVote::closed(ballot, Some(EncodedChain { ballot, bytes: "c".into() }));
        let entry = LogEntry::Vote { keyspace, key, vote: vote.view(), record: Some(record.view()) };
        assert_eq!(decode(8, &bytes), Ok(entry));
        assert_eq!(decode(8, &bytes[..20]), Err(EntryInvalid::TooShort));
        assert_eq!(decode(KIND_MUTATION, &bytes), Err(EntryInvalid::UnknownFlags { flags: 8 }));
    }

    #[test]
    fn a_drop_is_a_keyspace_and_a_partition_and_nothing_else() {
        let (mut bytes, bucket) =
            (Vec::new(), BucketId { keyspace: KeyspaceId(7), partition: PartitionId(4095) });
        encode_drop(&mut bytes, bucket);
        assert_eq!(bytes, [7, 0, 0, 0, 0xff, 0x0f]);
        assert_eq!(decode(5, &bytes), Ok(LogEntry::Drop(bucket)));
        assert_eq!(decode(5, &bytes[..5]), Err(EntryInvalid::TooShort));
        assert_eq!(decode(5, &[0; 7]), Err(EntryInvalid::TooLong { bytes: 1 }));
        assert_eq!(
            decode(5, &[7, 0, 0, 0, 0, 0x10]),
            Err(EntryInvalid::Partition { partition: PartitionId(4096) })
        );
    }

    #[test]
    fn what_no_release_wrote_is_refused_by_name() {
        let mut bytes = Vec::new();
        encode_mutation(&mut bytes, KeyspaceId(1), b"k", &Record::tombstone(at(1, 0, 1)));
        assert_eq!(decode(9, &bytes), Err(EntryInvalid::UnknownKind { kind: 9 }));
        assert_eq!(decode(KIND_CLOCK_CEILING, &[0; 9]), Err(EntryInvalid::TooLong { bytes: 1 }));
        assert_eq!(decode(KIND_TRUNCATION, &[0; 11]), Err(EntryInvalid::TooShort));
        assert_eq!(decode(KIND_MUTATION, &bytes[..bytes.len() - 1]), Err(EntryInvalid::TooShort));
        bytes.push(0);
        assert_eq!(decode(KIND_MUTATION, &bytes), Err(EntryInvalid::TombstoneWithValue { bytes: 1 }));
        bytes[4] |= 0x80;
        assert_eq!(decode(KIND_MUTATION, &bytes), Err(EntryInvalid::UnknownFlags { flags: 0x81 }));
    }

    proptest! {
        #[test]
        fn a_mutation_survives_the_round_trip(
            key in prop::collection::vec(any::<u8>(), 1..300),
            record in records(),
            keyspace in any::<u32>(),
        ) {
            let mut bytes = Vec::new();
            encode_mutation(&mut bytes, KeyspaceId(keyspace), &key, &record);
            let entry = LogEntry::Mutation { keyspace: KeyspaceId(keyspace), key: &key, record: record.view() };
            prop_assert_eq!(decode(KIND_MUTATION, &bytes), Ok(entry));
            prop_assert_eq!(bytes.len(), mutation_len(&key, record.view()));
        }

        #[test]
        fn any_bytes_are_decoded_or_refused(kind in 0u8..9, bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = decode(kind, &bytes);
        }
    }
}
