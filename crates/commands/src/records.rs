//! What the runner of a serial keyspace gives to a request: the records that it knows, and the conditions of the run.

use std::collections::BTreeSet;
use std::fmt::Debug;

use bytes::Bytes;
use quorate_types::{Head, Timestamp, Token, Version};

use crate::allowance::Allowance;

/// The committed state of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Its value, or `None` if it is absent or deleted.
    pub value: Option<Bytes>,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at_ms: Option<u64>,
    /// The version of the value or the tombstone.
    pub version: Option<Version>,
}

impl Stored {
    /// Its summary.
    #[inline]
    pub fn summary(&self) -> Summary<'_> {
        Summary::new(self, 0)
    }
}

/// All that is known of a record without its value. It has the value only if that is a head, which has the expiry of its collection,
/// and names the pages that a deletion must free.
#[derive(Clone, Copy, Debug)]
pub struct Summary<'a> {
    state: &'a Stored,
    dropped_bytes: u32,
}

impl<'a> Summary<'a> {
    /// The summary of `state`, from which a value of `dropped_bytes` was removed unless that is 0.
    #[inline]
    pub fn new(state: &'a Stored, dropped_bytes: u32) -> Summary<'a> {
        Summary { state, dropped_bytes }
    }

    /// The version of the value or the tombstone.
    pub fn version(self) -> Option<Version> {
        self.state.version
    }

    /// The size of the value, or `None` if it is absent or deleted.
    pub(crate) fn value_bytes(self) -> Option<usize> {
        let dropped = (self.dropped_bytes > 0).then_some(self.dropped_bytes as usize);
        self.state.value.as_ref().map(Bytes::len).or(dropped)
    }

    pub(crate) fn head(self) -> Option<Head<'a>> {
        Head::parse(self.state.value.as_ref()?)
    }

    /// When the record expires. That of a head never does.
    pub(crate) fn record_expires_at_ms(self) -> Option<u64> {
        self.state.expires_at_ms
    }

    /// When the key expires.
    pub fn expires_at_ms(self) -> Option<u64> {
        self.head().map_or(self.state.expires_at_ms, |head| head.expires_at_ms)
    }
}

/// What a command needs of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Only its [`Summary`].
    Summary,
    /// Its value too.
    Value,
}

/// A record that a run has taken for absent without knowing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guess {
    /// Its key.
    pub key: Bytes,
    /// What the next attempt needs of it.
    pub need: Need,
}

impl Guess {
    /// The guess of a record whose value is needed.
    pub fn of_value(key: Bytes) -> Guess {
        Guess { key, need: Need::Value }
    }
}

/// The records that a runner knows.
pub trait Records: Debug + Send + Sync {
    /// The state of `key`, or `None` if it has not been read, or only for its summary.
    fn get(&self, key: &[u8]) -> Option<&Stored>;

    /// The summary of `key`, or `None` if it has not been read.
    fn summary(&self, key: &[u8]) -> Option<Summary<'_>> {
        self.get(key).map(Stored::summary)
    }

    /// The first version with which `key` had its present value, or `None` if that was not looked up. Only in an ordinary keyspace
    /// can a value get a later version.
    fn first_version(&self, key: &[u8]) -> Option<Version> {
        self.summary(key)?.version()
    }

    /// What the [scan](crate::listed_pattern) for `pattern` has found from the token `from` on, and further keys which the records may
    /// lack. Some of them may not match. `None` if there was no such scan.
    fn listed_keys(&self, _from: Option<Token>, _pattern: &[u8]) -> Option<(&[Bytes], Vec<Bytes>)> {
        None
    }

    /// The number of the clients' keys besides `others`, if that is known without a scan, and whether it is exact.
    fn count_keys(
        &self,
        _others: &BTreeSet<&[u8]>,
        _is_live: &dyn Fn(&Stored) -> bool,
    ) -> Option<(u64, bool)> {
        None
    }

    /// The seed of the token hash.
    fn hash_seed(&self) -> u64 {
        0
    }

    /// Whether the keyspace must not be flushed.
    fn is_protected(&self) -> bool {
        false
    }
}

/// The records of a run whose caller provides the keys.
#[derive(Debug)]
pub(crate) struct NoRecords;

impl Records for NoRecords {
    fn get(&self, _: &[u8]) -> Option<&Stored> {
        None
    }
}

/// What a run depends on besides the records.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// The current time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The size of the largest value that may be written.
    pub value_bytes_max: u32,
    /// The size at which a page of a large collection is split.
    pub page_bytes: usize,
    /// The version of its writes. The ids of its new pages have this timestamp, and count up from this node.
    pub version: Version,
    /// The time of the last flush.
    pub flushed: Timestamp,
    /// What a large run may use. A small run has none, and fixed limits instead.
    pub allowance: Option<Allowance>,
}

impl Conditions {
    /// The seed of the run's random numbers. Each key that it opens takes the next of them as its own seed.
    pub(crate) fn seed(&self) -> u64 {
        self.version.timestamp.0 ^ u64::from(self.version.node.0).rotate_left(40)
    }
}
