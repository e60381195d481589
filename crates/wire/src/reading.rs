//! Replica reads: their options and results.
//!
//! Invariants:
//! - a replica also returns tombstones and expired records: only the coordinator evaluates expiry;
//! - a [`ReadDigest`] covers every field of a record, so that equal digests mean equal records, and the
//!   larger hash of two values under one version is that of the winner.

use bytes::Bytes;
use quorate_types::{Expiry, Record, Refusal, Timestamp, Version, value_hash};
use serde::{Deserialize, Deserializer, Serialize};

/// When the answer to a read carries the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FullIf {
    /// Always.
    Always,
    /// If the value has at most this many bytes; a larger one is answered by a [`ReadDigest`]. 0: always a digest,
    /// but for tombstones, absent keys and empty values.
    UpTo(u32),
    /// Always, for a session that has seen a version that it waits for: see [`ReadResult::Purged`].
    Session,
}

/// A record without its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReadDigest {
    /// The version of the value or of the deletion.
    pub version: Version,
    /// The expiry and the version that set it.
    pub expiry: Expiry,
    /// The value's length; 0 for a tombstone.
    pub value_bytes: u32,
    /// Whether it is a deletion.
    pub tombstone: bool,
    /// The [`value_hash`] of the value; 0 for a tombstone.
    #[serde(deserialize_with = "low_half")]
    pub hash: u64,
}

/// Release 0.1.0 sends all 128 bits of the hash; a number of 64 bits has the same bytes in either width.
fn low_half<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    u128::deserialize(deserializer).map(|hash| hash as u64)
}

impl ReadDigest {
    /// The digest of `record`; costs one pass over the value.
    pub fn of(record: &Record) -> ReadDigest {
        let value = record.value.as_deref();
        ReadDigest {
            version: record.version,
            expiry: record.expiry,
            value_bytes: value.map_or(0, |v| v.len() as u32),
            tombstone: value.is_none(),
            hash: value.map_or(0, value_hash),
        }
    }

    /// Its record, with an empty value unless it is a tombstone.
    pub fn without_value(&self) -> Record {
        Record { version: self.version, value: (!self.tombstone).then(Bytes::new), expiry: self.expiry }
    }

    /// The newer of the two versions in it, as [`Record::newest`].
    pub fn newest(&self) -> Version {
        self.version.max(self.expiry.version)
    }
}

/// A replica's answer to a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadResult {
    /// The stored record; `None`: not even a tombstone.
    Record(Option<Record>),
    /// The digest of a record whose value exceeds the requested size.
    Digest(ReadDigest),
    /// The read was refused.
    Refused(Refusal),
    /// The record of a key that was changed recently.
    Chained(Box<crate::ChainedRecord>),
    /// To [`FullIf::Session`]: the record, and up to when its partition is purged. The replica has seen all writes up to then.
    Purged(Box<(crate::ChainedRecord, Timestamp)>),
}

impl ReadResult {
    /// The record, if it has a whole one.
    #[inline]
    pub fn record(&self) -> Option<&Record> {
        match self {
            ReadResult::Record(record) => record.as_ref(),
            ReadResult::Chained(held) => held.record.as_ref(),
            ReadResult::Purged(answer) => answer.0.record.as_ref(),
            ReadResult::Digest(_) | ReadResult::Refused(_) => None,
        }
    }

    /// The same by value.
    #[inline]
    pub fn into_record(self) -> Option<Record> {
        if let ReadResult::Record(record) = self { record } else { self.record().cloned() }
    }

    /// The result for a stored `record`: in full or as a digest, according to `full`.
    pub fn of(record: Option<Record>, full: FullIf) -> ReadResult {
        let FullIf::UpTo(bytes) = full else { return ReadResult::Record(record) };
        match record {
            Some(held) if held.value.as_ref().is_some_and(|v| v.len() > bytes as usize) => {
                ReadResult::Digest(ReadDigest::of(&held))
            }
            other => ReadResult::Record(other),
        }
    }
}

/// Keys with their records.
pub type Entries = Vec<(Bytes, Record)>;

/// A replica's reply to a page read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageResult {
    /// Records in the order of (token, key), tombstones and expired ones included.
    Page {
        /// Keys with their records.
        entries: Vec<(Bytes, Record)>,
        /// Whether the partition ends here.
        done: bool,
    },
    /// The read was refused.
    Refused(Refusal),
    /// As `Page`, if some records were made by recent changes.
    WithChanges {
        /// Keys with their records.
        entries: Vec<(Bytes, Record)>,
        /// Whether the partition ends here.
        done: bool,
        /// The indexes of those records, ascending. A pull reads them with their chains.
        changed: Box<[u32]>,
    },
    /// A page that ends its partition, and the first of the further partitions of a scan.
    WithFurther {
        /// The page.
        entries: Entries,
        /// The records of each further partition, unordered.
        further: Box<[Entries]>,
    },
    /// A shard's part of a page of a range.
    Range(Box<crate::range::RangePage>),
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, Timestamp};

    use super::*;

    fn at(t: u64) -> Version {
        Version::new(Timestamp(t), NodeId(1))
    }

    #[test]
    fn a_value_above_the_bound_is_answered_by_its_digest_and_everything_else_in_full() {
        let record = Record::put(at(5), "hello", Some(9));
        let digest = ReadDigest {
            version: at(5),
            expiry: Expiry { version: at(5), at_ms: Some(9) },
            value_bytes: 5,
            tombstone: false,
            hash: 0xc779_cfaa_5e52_3818,
        };
        let full = ReadResult::Record(Some(record.clone()));
        assert_eq!(ReadResult::of(Some(record.clone()), FullIf::UpTo(4)), ReadResult::Digest(digest));
        assert_eq!(ReadResult::of(Some(record.clone()), FullIf::UpTo(5)), full);
        assert_eq!(ReadResult::of(Some(record), FullIf::Always), full);
        let tombstone = Some(Record::tombstone(at(6)));
        assert_eq!(ReadResult::of(tombstone.clone(), FullIf::UpTo(0)), ReadResult::Record(tombstone));
        assert_eq!(ReadResult::of(None, FullIf::UpTo(0)), ReadResult::Record(None));
    }
}
