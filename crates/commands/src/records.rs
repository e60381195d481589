//! What the runner of a serial keyspace gives to a request: the records that it knows, and the conditions of the run.

use std::collections::BTreeSet;
use std::fmt::Debug;

use bytes::Bytes;
use quorate_types::{Timestamp, Token, Version};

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

/// The records that a runner knows.
pub trait Records: Debug + Send + Sync {
    /// The state of `key`, or `None` if it has not been read.
    fn get(&self, key: &[u8]) -> Option<&Stored>;

    /// What a scan for the keys with `prefix` has found from the token `from` on, in the order of the ring, and further keys with that
    /// prefix which the records may lack. `None` if there was no such scan.
    fn keys_with_prefix(&self, _from: Token, _prefix: &[u8]) -> Option<(&[Bytes], Vec<Bytes>)> {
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
