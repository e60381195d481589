//! The last-write-wins record: a value or tombstone, and an expiry, each with the version that wrote it.
//!
//! Invariants:
//! - merge is commutative, associative and idempotent, and never looks at a clock;
//! - value and expiry merge separately, each by its highest version;
//! - a tie (equal versions with different content, which only a broken client can make) is broken by content:
//!   the tombstone, then the value with the larger [`value_hash`]; the earlier expiry. Hashes are used so that a node
//!   with only a digest can determine the winner.
//!
//! Source: CASSANDRA-14592 (a tie-break that looked at the clock changed its winner as time passed).

use std::cmp::Ordering;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::{KeyspaceId, Timestamp, Token, Version};

/// The hash by which nodes compare values: the low 64 bits of xxh3-128. One pass over the value.
///
/// Must not change: nodes exchange it. Older releases send all 128 bits, of which these are compared.
pub fn value_hash(value: &[u8]) -> u64 {
    xxh3_128(value) as u64
}

/// When a value expires, and the version that set it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Expiry {
    /// The write that set or cleared the expiry.
    pub version: Version,
    /// Wall milliseconds since the Unix epoch; `None` = never.
    pub at_ms: Option<u64>,
}

impl Expiry {
    /// Higher version first, then the earlier time; never expires last.
    #[inline]
    fn wins_over(self, other: Expiry) -> bool {
        let by_time = || other.at_ms.unwrap_or(u64::MAX).cmp(&self.at_ms.unwrap_or(u64::MAX));
        self.version.cmp(&other.version).then_with(by_time) == Ordering::Greater
    }
}

/// One key's state on one replica. Under `conflict = "siblings"` its value is encoded [`Siblings`](crate::Siblings).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record {
    /// The write that set the value or deleted it.
    pub version: Version,
    /// The value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// When it expires.
    pub expiry: Expiry,
}

/// A record with the place of its key, whose token is computed once: a write on its way from its request to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyedRecord {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key's token.
    pub token: Token,
    /// The key.
    pub key: Bytes,
    /// The record.
    pub record: Record,
}

impl KeyedRecord {
    /// The bucket of its key.
    #[inline]
    pub fn bucket(&self) -> crate::BucketId {
        crate::BucketId { keyspace: self.keyspace, partition: self.token.partition() }
    }

    /// Bytes of key and value.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.key.len() + self.record.value.as_ref().map_or(0, Bytes::len)
    }
}

/// What a merge changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// The incoming record brought something newer.
    Changed,
    /// Everything in it was already known or superseded.
    Unchanged,
}

impl Record {
    /// A value written by `version`, expiring at `expires_at_ms` wall milliseconds or never.
    #[inline]
    pub fn put(version: Version, value: impl Into<Bytes>, expires_at_ms: Option<u64>) -> Record {
        Record { version, value: Some(value.into()), expiry: Expiry { version, at_ms: expires_at_ms } }
    }

    /// A deletion written by `version`.
    pub fn tombstone(version: Version) -> Record {
        Record { version, value: None, expiry: Expiry { version, at_ms: None } }
    }

    /// Merges in the newer parts of `other`, or its [`Siblings`](crate::Siblings).
    #[inline]
    pub fn merge(&mut self, other: &Record) -> Merge {
        if let Some(merged) = self.view().combined(other.view()) {
            return if std::mem::replace(self, merged) == *self { Merge::Unchanged } else { Merge::Changed };
        }
        let value_wins = other.view().value_wins_over(self.view());
        let expiry_wins = other.expiry.wins_over(self.expiry);
        if value_wins {
            self.version = other.version;
            self.value.clone_from(&other.value);
        }
        if expiry_wins {
            self.expiry = other.expiry;
        }
        if value_wins || expiry_wins { Merge::Changed } else { Merge::Unchanged }
    }

    /// The same record with its value borrowed.
    #[inline]
    pub fn view(&self) -> RecordRef<'_> {
        RecordRef { version: self.version, value: self.value.as_deref(), expiry: self.expiry }
    }

    /// The merge of both.
    #[must_use]
    pub fn merged(mut self, other: &Record) -> Record {
        self.merge(other);
        self
    }

    /// The newer of its two versions; used by receipts, hints and freshness checks.
    #[inline]
    pub fn newest(&self) -> Version {
        self.version.max(self.expiry.version)
    }

    /// Whether a reader at `wall_ms` must not see the value. Only a coordinator may ask.
    #[inline]
    pub fn is_expired(&self, wall_ms: u64) -> bool {
        self.expiry.at_ms.is_some_and(|at| at <= wall_ms)
    }
}

/// A [`Record`] with a borrowed value, for comparing without copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// The write that set the value or deleted it.
    pub version: Version,
    /// The value; `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    /// When it expires.
    pub expiry: Expiry,
}

impl<'a> RecordRef<'a> {
    /// A deletion written by `version`.
    pub fn tombstone(version: Version) -> RecordRef<'a> {
        RecordRef { version, value: None, expiry: Expiry { version, at_ms: None } }
    }

    /// Whether a merge with `other` would change nothing.
    #[inline]
    pub fn includes(mut self, other: RecordRef<'a>) -> bool {
        if let Some(merged) = self.combined(other) {
            return merged.view() == self;
        }
        self.merge(other) == Merge::Unchanged
    }

    /// [`Record::merge`] without copying, for records without siblings.
    #[inline]
    pub fn merge(&mut self, other: RecordRef<'a>) -> Merge {
        let value_wins = other.value_wins_over(*self);
        let expiry_wins = other.expiry.wins_over(self.expiry);
        if value_wins {
            (self.version, self.value) = (other.version, other.value);
        }
        if expiry_wins {
            self.expiry = other.expiry;
        }
        if value_wins || expiry_wins { Merge::Changed } else { Merge::Unchanged }
    }

    /// As [`Record::newest`].
    #[inline]
    pub fn newest(self) -> Version {
        self.version.max(self.expiry.version)
    }

    /// The time from which it is *dead*: deleted or expired, with no later write. `None`: never.
    ///
    /// A purge drops the records that are dead at its timestamp, so equal replicas drop the same records.
    #[inline]
    pub fn dead_from(self) -> Option<Timestamp> {
        let newest = self.newest().timestamp;
        if self.value.is_none() {
            return Some(newest);
        }
        let end = Timestamp::from_parts(self.expiry.at_ms?.min(Timestamp(u64::MAX).wall_ms()), 0);
        Some(newest.max(end))
    }

    /// The record with a value of its own; one allocation when there is a value.
    pub fn to_record(self) -> Record {
        let value = self.value.map(Bytes::copy_from_slice);
        Record { version: self.version, value, expiry: self.expiry }
    }

    fn value_wins_over(self, other: RecordRef<'_>) -> bool {
        let by_content = || match (self.value, other.value) {
            (None, None) => Ordering::Equal,
            (None, Some(_)) => Ordering::Greater,
            (Some(_), None) => Ordering::Less,
            (Some(mine), Some(theirs)) => by_hash(mine, theirs),
        };
        self.version.cmp(&other.version).then_with(by_content) == Ordering::Greater
    }
}

/// Equal only if the bytes are; no hash is computed for those.
fn by_hash(mine: &[u8], theirs: &[u8]) -> Ordering {
    if mine == theirs {
        return Ordering::Equal;
    }
    value_hash(mine).cmp(&value_hash(theirs)).then_with(|| mine.cmp(theirs))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{NodeId, Timestamp};

    fn versions() -> impl Strategy<Value = Version> {
        (0u64..4, 1u32..3).prop_map(|(t, n)| Version::new(Timestamp(t), NodeId(n)))
    }

    fn records() -> impl Strategy<Value = Record> {
        let value = proptest::option::of(proptest::collection::vec(0u8..3, 0..2).prop_map(Bytes::from));
        (versions(), value, versions(), proptest::option::of(0u64..3)).prop_map(
            |(version, value, ev, at_ms)| Record { version, value, expiry: Expiry { version: ev, at_ms } },
        )
    }

    proptest! {
        #[test]
        fn merge_commutes_associates_and_is_idempotent(a in records(), b in records(), c in records()) {
            prop_assert_eq!(a.clone().merged(&b), b.clone().merged(&a));
            prop_assert_eq!(a.clone().merged(&b).merged(&c), a.clone().merged(&b.clone().merged(&c)));
            prop_assert_eq!(a.clone().merged(&a), a.clone());
        }

        #[test]
        fn merge_says_changed_exactly_when_it_changed(a in records(), b in records()) {
            let mut merged = a.clone();
            let said = merged.merge(&b);
            prop_assert_eq!(said == Merge::Changed, merged != a);
        }

        #[test]
        fn a_borrowed_record_merges_as_an_owned_one(a in records(), b in records()) {
            let mut view = a.view();
            let said = view.merge(b.view());
            let mut owned = a.clone();
            prop_assert_eq!(said, owned.merge(&b));
            prop_assert_eq!(view.to_record(), owned);
        }
    }

    #[test]
    fn a_record_is_dead_from_its_end_or_its_newest_version_on() {
        let at = |ms| Version::new(Timestamp::from_parts(ms, 3), NodeId(1));
        let dead_from = |record: Record| record.view().dead_from();
        assert_eq!(dead_from(Record::put(at(5), "v", None)), None);
        assert_eq!(dead_from(Record::tombstone(at(5))), Some(at(5).timestamp));
        assert_eq!(dead_from(Record::put(at(5), "v", Some(9))), Some(Timestamp::from_parts(9, 0)));
        assert_eq!(dead_from(Record::put(at(5), "v", Some(4))), Some(at(5).timestamp));
        assert_eq!(
            dead_from(Record::put(at(5), "v", Some(u64::MAX))),
            Some(Timestamp::from_parts(u64::MAX >> 16, 0))
        );
        let touched = Record { expiry: Expiry { version: at(8), at_ms: None }, ..Record::tombstone(at(5)) };
        assert_eq!(dead_from(touched), Some(at(8).timestamp));
    }

    #[test]
    fn of_two_values_under_one_version_the_larger_hash_wins() {
        assert_eq!(value_hash(b"hello"), 0xc779_cfaa_5e52_3818, "the low half of xxh3-128");
        assert!(value_hash(b"a") > value_hash(b"b"), "else the larger bytes would win, too");
        let put = |value: &'static str| Record::put(Version::new(Timestamp(1), NodeId(1)), value, None);
        assert_eq!(put("b").merged(&put("a")), put("a"));
        assert_eq!(put("a").merged(&put("b")), put("a"));
    }

    #[test]
    fn a_newer_value_keeps_an_even_newer_expiry() {
        let at = |t| Version::new(Timestamp(t), NodeId(1));
        let value = Record::put(at(5), "new", None);
        let expire = Record {
            version: at(1),
            value: Some("old".into()),
            expiry: Expiry { version: at(9), at_ms: Some(70) },
        };
        let both = value.merged(&expire);
        assert_eq!((both.version, both.value, both.expiry.at_ms), (at(5), Some("new".into()), Some(70)));
    }
}
