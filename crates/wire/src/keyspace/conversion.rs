//! The states in which an ordinary keyspace becomes serial, and what the members report about them.
//!
//! Source: docs/internals/adr/0033-a-keyspace-becomes-serial-in-three-steps.md.

use quorate_types::Timestamp;
use serde::{Deserialize, Serialize};

/// How far an ordinary keyspace has become serial. `request` is the id of the operator's change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Conversion {
    /// New requests wait, and those in progress end.
    Draining { request: u64 },
    /// The replicas take records only from each other. They compare all except those that were dead by `dead_by`.
    Sealed { request: u64, dead_by: Timestamp },
    /// It is serial. No record, ballot or truncation from before has a timestamp above `top`.
    Done { top: Timestamp },
}

/// Says that some shards are ready for the next step of a [`Conversion`], or why they can't be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversionReport {
    /// The epoch of their topology.
    pub epoch: u64,
    /// None of their records, ballots and truncations of the keyspace has a later timestamp.
    pub newest: Timestamp,
    /// The lowest and the highest mark of a truncation among them; 0 stands for none.
    pub marks: (Timestamp, Timestamp),
    /// A weighted sum of their digests. That of all shards of all members is 0 if the replicas of each partition are equal.
    pub balance: u128,
    /// Whether one of them is still loading, pulling or handing over copies.
    pub is_incomplete: bool,
    /// Whether one of them has a key that is reserved in a serial keyspace.
    pub has_reserved_keys: bool,
}

impl ConversionReport {
    /// The report for the shards of both, which are of one epoch.
    #[must_use]
    pub fn merged(self, other: ConversionReport) -> ConversionReport {
        ConversionReport {
            epoch: self.epoch,
            newest: self.newest.max(other.newest),
            marks: (self.marks.0.min(other.marks.0), self.marks.1.max(other.marks.1)),
            balance: self.balance.wrapping_add(other.balance),
            is_incomplete: self.is_incomplete || other.is_incomplete,
            has_reserved_keys: self.has_reserved_keys || other.has_reserved_keys,
        }
    }
}
