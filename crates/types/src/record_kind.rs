//! The kinds of records, and what depends on the kind: how records merge, and what a client sees.
//!
//! Logs, hints and digests treat all records alike. The kind is marked in the version of the expiry, so it is also known for a
//! record whose value is on disk or of which only a digest was sent.

use crate::siblings::HEADER;
use crate::{Expiry, NodeId, Record, RecordRef, Sibling, Siblings, TruncationMark, Version};

/// What the value of a [`Record`] holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecordKind {
    /// The bytes that a client wrote, or a tombstone. The last write wins.
    Plain,
    /// Encoded [`Siblings`].
    Siblings,
}

impl RecordKind {
    /// The kind of the record with this version and expiry, for callers that don't have its value.
    #[inline]
    pub fn of(version: Version, expiry: Expiry) -> RecordKind {
        if expiry.marks_siblings(version) { RecordKind::Siblings } else { RecordKind::Plain }
    }

    /// Whether a newer version replaces an older one. If not, a merge needs both values.
    #[inline]
    pub fn merges_by_version(self) -> bool {
        match self {
            RecordKind::Plain => true,
            RecordKind::Siblings => false,
        }
    }
}

impl Expiry {
    /// Whether it marks the record of `version` as one with [`Siblings`]. The mark is the node 0, which no cluster has.
    #[inline]
    pub fn marks_siblings(self, version: Version) -> bool {
        self.version.node == NodeId(0)
            && version.node != NodeId(0)
            && self.version.timestamp == version.timestamp
    }
}

impl RecordRef<'_> {
    /// What its value holds.
    #[inline]
    pub fn kind(self) -> RecordKind {
        match (RecordKind::of(self.version, self.expiry), self.value) {
            (RecordKind::Siblings, Some(value)) if value.starts_with(&HEADER) => RecordKind::Siblings,
            (RecordKind::Siblings | RecordKind::Plain, _) => RecordKind::Plain,
        }
    }

    /// Whether its value is encoded [`Siblings`].
    #[inline]
    pub fn has_siblings(self) -> bool {
        self.kind() == RecordKind::Siblings
    }

    /// Its decoded siblings, if it is of that kind.
    #[inline]
    pub fn siblings(self) -> Option<Siblings> {
        self.has_siblings().then(|| Siblings::of(self))
    }

    /// Whether it stands for a deleted key. Deleted siblings still store their context as a value, which expires at time 0.
    #[inline]
    pub fn is_deleted(self) -> bool {
        match self.kind() {
            RecordKind::Plain => self.value.is_none(),
            RecordKind::Siblings => self.expiry.at_ms == Some(0),
        }
    }

    /// The merge with `other` if that combines their values; `None` if their versions decide, as in [`RecordRef::merge`].
    #[inline]
    pub fn combined(self, other: RecordRef<'_>) -> Option<Record> {
        match (self.kind(), other.kind()) {
            (RecordKind::Plain, RecordKind::Plain) => None,
            (RecordKind::Siblings, _) | (_, RecordKind::Siblings) => Some(Siblings::merged(self, other)),
        }
    }
}

impl Record {
    /// What its value holds.
    #[inline]
    pub fn kind(&self) -> RecordKind {
        self.view().kind()
    }

    /// The record for a client that takes one value. Of siblings, that is the newest visible one, or else a tombstone.
    #[must_use]
    pub fn into_plain(self, wall_ms: u64, mark: Option<TruncationMark>) -> Record {
        match self.kind() {
            RecordKind::Plain => self,
            RecordKind::Siblings => {
                let visible = Siblings::of(self.view()).visible(wall_ms, mark);
                visible.values.first().map_or(Record::tombstone(self.version), Sibling::to_record)
            }
        }
    }
}
