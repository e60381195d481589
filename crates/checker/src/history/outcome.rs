//! The outcome of an operation: like the types of `quorate_types`, with values as a history stores them.

use quorate_types::{Key, ReadOutcome, Receipt, Record, Version, WriteOutcome};
use quorate_wire::{Failure, PageOutcome};
use serde::{Deserialize, Serialize};

use super::{Value, blob, text};

/// A record that a read returned or a replica holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredRecord {
    /// The version of the write that set or deleted the value.
    #[serde(with = "text")]
    pub version: Version,
    /// The value; `None`: a tombstone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// The version of the write that set the expiry, if it is another write.
    #[serde(default, with = "text::option", skip_serializing_if = "Option::is_none")]
    pub expiry_version: Option<Version>,
    /// When it expires, milliseconds since 1970; `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
}

impl StoredRecord {
    /// The newer of its two versions.
    pub fn newest(&self) -> Version {
        self.version.max(self.expiry_version.unwrap_or(self.version))
    }
}

impl From<&Record> for StoredRecord {
    fn from(record: &Record) -> StoredRecord {
        let Record { version, value, expiry } = record;
        StoredRecord {
            version: *version,
            value: value.as_deref().map(Value::of),
            expiry_version: (expiry.version != *version).then_some(expiry.version),
            expires_at_ms: expiry.at_ms,
        }
    }
}

/// One record of a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The key.
    #[serde(with = "blob::key")]
    pub key: Key,
    /// Its record.
    pub record: StoredRecord,
}

/// A key that lies within a page of a range, and that the page does not have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absent(#[serde(with = "blob::key")] pub Key);

/// The answer to an operation. The variants mean the same as those of [`WriteOutcome`] and [`ReadOutcome`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Outcome {
    /// `required` replicas have the write on disk.
    Written {
        /// Its version.
        #[serde(with = "text")]
        version: Version,
        /// The expiry that was stored.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expires_at_ms: Option<u64>,
        /// Replicas that acknowledged.
        acked: u8,
        /// Replicas that the level needed.
        required: u8,
    },
    /// The write may have been applied.
    Indeterminate {
        /// Replicas that acknowledged.
        acked: u8,
        /// Replicas that the level needed.
        required: u8,
        /// Its version, if that is known.
        #[serde(default, with = "text::option", skip_serializing_if = "Option::is_none")]
        version: Option<Version>,
    },
    /// A value was found.
    Found(StoredRecord),
    /// A deletion was found.
    Deleted {
        /// Its version.
        #[serde(with = "text")]
        version: Version,
    },
    /// Nothing was found, or only an expired value.
    NotFound {
        /// The version of the expired value.
        #[serde(default, with = "text::option", skip_serializing_if = "Option::is_none")]
        expired: Option<Version>,
    },
    /// The records of a part of a keyspace, without tombstones and expired values.
    Scanned {
        /// The records.
        entries: Vec<Entry>,
        /// The keys that it has read without finding a value, as far as they are known.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        absent: Vec<Absent>,
    },
    /// Too few replicas answered in time.
    TimedOut {
        /// Replicas that answered.
        answered: u8,
        /// Replicas that the level needed.
        required: u8,
    },
    /// Too few replicas are alive: nothing was sent.
    Unavailable {
        /// Replicas that the level needed.
        required: u8,
        /// Replicas that are alive.
        alive: u8,
    },
    /// It was not applied and never will be.
    Rejected {
        /// Why.
        reason: String,
    },
}

impl Outcome {
    /// Its name in the file.
    pub fn kind(&self) -> &'static str {
        match self {
            Outcome::Written { .. } => "written",
            Outcome::Indeterminate { .. } => "indeterminate",
            Outcome::Found(_) => "found",
            Outcome::Deleted { .. } => "deleted",
            Outcome::NotFound { .. } => "not_found",
            Outcome::Scanned { .. } => "scanned",
            Outcome::TimedOut { .. } => "timed_out",
            Outcome::Unavailable { .. } => "unavailable",
            Outcome::Rejected { .. } => "rejected",
        }
    }

    /// Whether a write with this answer was not applied and never will be.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Outcome::Unavailable { .. } | Outcome::Rejected { .. })
    }

    /// This outcome as a history records it if its answer has `receipt`.
    ///
    /// A repeated write that is acknowledged as superseded may never have been visible, so it stays indeterminate.
    #[must_use]
    pub fn with_receipt(self, receipt: Option<&Receipt>) -> Outcome {
        match self {
            Outcome::Written { version, acked, required, .. }
                if receipt.is_some_and(Receipt::is_superseded) =>
            {
                Outcome::Indeterminate { acked, required, version: Some(version) }
            }
            other => other,
        }
    }

    /// The version of a write with this answer, if it is known.
    pub fn written_version(&self) -> Option<Version> {
        match self {
            Outcome::Written { version, .. } => Some(*version),
            Outcome::Indeterminate { version, .. } => *version,
            _ => None,
        }
    }
}

impl From<&Failure> for Outcome {
    fn from(failure: &Failure) -> Outcome {
        match *failure {
            Failure::Refused(ref reason) => Outcome::Rejected { reason: reason.to_string() },
            Failure::Unavailable { required, alive } => Outcome::Unavailable { required, alive },
            Failure::TimedOut { answered, required } => Outcome::TimedOut { answered, required },
        }
    }
}

impl From<&WriteOutcome> for Outcome {
    fn from(outcome: &WriteOutcome) -> Outcome {
        match *outcome {
            WriteOutcome::Written { version, expires_at_ms, acked, required } => {
                Outcome::Written { version, expires_at_ms, acked, required }
            }
            WriteOutcome::Indeterminate { acked, required, version, .. } => {
                Outcome::Indeterminate { acked, required, version }
            }
        }
    }
}

impl From<&PageOutcome> for Outcome {
    fn from(outcome: &PageOutcome) -> Outcome {
        let listed = |entries: &quorate_wire::Entries| -> Vec<Entry> {
            let entries = entries.iter().map(|(key, record)| Entry {
                key: Key::new(key.clone()).expect("a store holds only valid keys"),
                record: record.into(),
            });
            entries.collect()
        };
        let entries = match outcome {
            PageOutcome::Page { entries, .. } => listed(entries),
            PageOutcome::WithFurther { entries, further, .. } => {
                let pages = std::iter::once(entries).chain(further.iter().map(|(_, entries)| entries));
                pages.flat_map(listed).collect()
            }
        };
        Outcome::Scanned { entries, absent: Vec::new() }
    }
}

impl From<&ReadOutcome> for Outcome {
    fn from(outcome: &ReadOutcome) -> Outcome {
        match *outcome {
            ReadOutcome::Found { ref record } => Outcome::Found(record.into()),
            ReadOutcome::Deleted { version } => Outcome::Deleted { version },
            ReadOutcome::NotFound { expired } => Outcome::NotFound { expired },
        }
    }
}
