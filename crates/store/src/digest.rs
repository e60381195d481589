//! Bucket digests, by which replicas compare their copies of a partition.
//!
//! Invariants:
//! - a bucket's digest is the wrapping sum of [`record_digest`] over its records, so it does not depend on the
//!   order of arrival, and one write changes it by one subtraction and one addition;
//! - equal sets of records have equal digests on every node, version and machine: the hash is frozen by a test.
//!
//! Source: Bellare & Micciancio, A New Paradigm for Collision-Free Hashing (1997), AdHash: not proof against an
//! adversary who picks records, which no node of a cluster is.

use quorate_types::{RecordRef, value_hash};
use xxhash_rust::xxh3::xxh3_128;

/// The sum over one bucket's records; zero for an empty bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketDigest(pub u128);

impl BucketDigest {
    pub(crate) fn add(&mut self, record: u128) {
        self.0 = self.0.wrapping_add(record);
    }

    pub(crate) fn subtract(&mut self, record: u128) {
        self.0 = self.0.wrapping_sub(record);
    }
}

const INPUT_BYTES: usize = 16 + 12 + 12 + 9 + 1 + 8;

/// xxh3-128 of one record: key hash, both versions, expiry, value mark, [`value_hash`] (58 bytes, little-endian).
///
/// Reads key and value once; about 25 ns for 16 + 100 bytes.
pub fn record_digest(key: &[u8], record: RecordRef<'_>) -> u128 {
    KeyDigest::of(key).with(record, record.value.map(value_hash))
}

/// The part of a record's digest that does not change with the record.
#[derive(Clone, Copy)]
pub(crate) struct KeyDigest([u8; 16]);

impl KeyDigest {
    pub fn of(key: &[u8]) -> KeyDigest {
        KeyDigest(xxh3_128(key).to_le_bytes())
    }

    /// The digest of `record` under this key. Of its value only the hash is used.
    pub fn with(self, record: RecordRef<'_>, value_hash: Option<u64>) -> u128 {
        let mut input = [0u8; INPUT_BYTES];
        input[..16].copy_from_slice(&self.0);
        for (at, version) in [(16, record.version), (28, record.expiry.version)] {
            input[at..at + 8].copy_from_slice(&version.timestamp.0.to_le_bytes());
            input[at + 8..at + 12].copy_from_slice(&version.node.0.to_le_bytes());
        }
        input[40] = u8::from(record.expiry.at_ms.is_some());
        input[41..49].copy_from_slice(&record.expiry.at_ms.unwrap_or(0).to_le_bytes());
        input[49] = u8::from(value_hash.is_some());
        input[50..].copy_from_slice(&value_hash.unwrap_or(0).to_le_bytes());
        xxh3_128(&input)
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{Expiry, NodeId, Record, Timestamp, Version};

    use super::*;

    #[test]
    fn every_field_counts() {
        let at = |t| Version::new(Timestamp(t), NodeId(1));
        let base = Record::put(at(1), "v", Some(5));
        let variants = [
            (b"k".as_slice(), base.clone()),
            (b"l", base.clone()),
            (b"k", Record { version: at(2), ..base.clone() }),
            (b"k", Record { version: Version::new(Timestamp(1), NodeId(2)), ..base.clone() }),
            (b"k", Record { value: Some("w".into()), ..base.clone() }),
            (b"k", Record { value: Some("".into()), ..base.clone() }),
            (b"k", Record { value: None, ..base.clone() }),
            (b"k", Record { expiry: Expiry { version: at(1), at_ms: None }, ..base.clone() }),
            (b"k", Record { expiry: Expiry { version: at(1), at_ms: Some(0) }, ..base.clone() }),
            (b"k", Record { expiry: Expiry { version: at(2), at_ms: Some(5) }, ..base }),
        ];
        let digests: std::collections::BTreeSet<u128> =
            variants.iter().map(|(key, record)| record_digest(key, record.view())).collect();
        assert_eq!(digests.len(), variants.len());
    }

    #[test]
    fn the_digest_is_frozen_because_nodes_compare_it() {
        let record =
            Record::put(Version::new(Timestamp(0x0102_0304_0506_0708), NodeId(9)), "value", Some(77));
        assert_eq!(record_digest(b"key", record.view()), 240_031_620_590_119_007_094_004_110_827_711_460_283);
    }
}
