//! The state of a key under `conflict = "siblings"`: its concurrent values, and the context of all writes that it has seen.
//!
//! It is stored and sent as the value of a [`Record`], so logs, checkpoints, hints and digests treat it as any other.
//!
//! Invariants:
//! - the context contains the dot of each value;
//! - a merge keeps a value unless the other side has seen it and no longer has it;
//! - a write is such a state too: its value, with the client's context and its own dot;
//! - the record expires with its last value, so one without values is purged like a tombstone.
//!
//! Source: Almeida, Shoker and Baquero, Delta State Replicated Data Types (2018): the multi-value register.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::limits::VALUE_BYTES_MAX;
use crate::{
    Actor, CausalContext, Dot, DotRange, Expiry, NodeId, Record, RecordRef, Timestamp, TruncationMark,
    Version, mutant,
};

/// The first bytes of the encoded state: a marker and the format.
pub(crate) const HEADER: [u8; 2] = [0xd7, 1];

/// One of the concurrent values of a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Sibling {
    /// The version of its write.
    pub version: Version,
    /// The dot of its write.
    pub dot: Dot,
    /// The value.
    pub value: Bytes,
    /// When it expires, wall milliseconds.
    pub expires_at_ms: Option<u64>,
}

impl Sibling {
    /// Whether a reader at `wall_ms` must not see it.
    pub fn is_expired(&self, wall_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|at| at <= wall_ms)
    }

    /// The value as a record under last write wins.
    pub fn to_record(&self) -> Record {
        Record::put(self.version, self.value.clone(), self.expires_at_ms)
    }
}

/// The concurrent values of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Siblings {
    /// The values, newest first; none if the key is absent or deleted.
    pub values: Vec<Sibling>,
    /// A write with this context replaces them.
    pub context: CausalContext,
}

impl TruncationMark {
    /// `record` without the siblings that the mark hides; `None` if it has no such siblings.
    #[inline]
    pub fn over_siblings(self, record: RecordRef<'_>) -> Option<Record> {
        let mut siblings = record.siblings()?;
        siblings.truncate(self).then(|| siblings.into_record(record.version))
    }
}

impl<'a> RecordRef<'a> {
    /// Each of its siblings as a record under last write wins, without a copy. A record of another kind has none.
    pub fn each_sibling(self) -> impl Iterator<Item = RecordRef<'a>> {
        let encoded = self.value.filter(|_| self.has_siblings());
        let list = encoded.and_then(|bytes| postcard::take_from_bytes(&bytes[HEADER.len()..]).ok());
        let (count, mut rest): (usize, &[u8]) = list.unwrap_or_default();
        (0..count).map_while(move |_| {
            let fields: (Version, Dot, &[u8], Option<u64>);
            (fields, rest) = postcard::take_from_bytes(rest).ok()?;
            let (version, _, value, at_ms) = fields;
            Some(RecordRef { version, value: Some(value), expiry: Expiry { version, at_ms } })
        })
    }
}

impl Siblings {
    /// The state in `record`, with copies of its values. Any other record counts as a write that replaces older ones
    /// of its kind.
    pub fn of(record: RecordRef<'_>) -> Siblings {
        let encoded = record.value.filter(|_| record.has_siblings());
        let decoded = encoded.and_then(|bytes| postcard::from_bytes(&bytes[HEADER.len()..]).ok());
        let mut siblings = decoded.unwrap_or_else(|| Siblings::of_lww(record));
        siblings.context.version = Some(record.newest());
        siblings
    }

    fn of_lww(RecordRef { version, value, expiry }: RecordRef<'_>) -> Siblings {
        let (dot, mut context) = (Dot { actor: Actor::LWW, at: version.timestamp }, CausalContext::default());
        context.extend([DotRange { after: Timestamp(0), ..dot.into() }]);
        let sibling = |value| Sibling { version, dot, value, expires_at_ms: expiry.at_ms };
        Siblings { values: value.map(Bytes::copy_from_slice).map(sibling).into_iter().collect(), context }
    }

    /// The record of this state, whose newest write has `version`. Drops the oldest values beyond [`VALUE_BYTES_MAX`].
    pub fn into_record(mut self, version: Version) -> Record {
        (self.context.version, self.context.key_hash) = (None, None);
        let bytes = loop {
            let bytes = postcard::to_extend(&self, HEADER.to_vec()).expect("a vector has room");
            if bytes.len() <= VALUE_BYTES_MAX {
                break bytes;
            }
            if self.values.pop().is_none() {
                self.context.prune(|_| false);
            }
        };
        let at_ms = self.values.iter().try_fold(0, |last, sibling| Some(sibling.expires_at_ms?.max(last)));
        let expiry = Expiry { version: Version::new(version.timestamp, NodeId(0)), at_ms };
        Record { version, value: Some(bytes.into()), expiry }
    }

    /// The merge of two records, of which at least one has siblings.
    #[cold]
    pub fn merged(ours: RecordRef<'_>, theirs: RecordRef<'_>) -> Record {
        let mut siblings = Siblings::of(ours);
        siblings.merge(Siblings::of(theirs));
        siblings.into_record(ours.newest().max(theirs.newest()))
    }

    fn merge(&mut self, mut other: Siblings) {
        other.values.retain(|sibling| !self.has_replaced(sibling.dot));
        mutant!(ReplacedSiblingsKept => other.values.extend(self.values.clone()));
        self.values.retain(|sibling| !other.has_replaced(sibling.dot));
        self.values.append(&mut other.values);
        // A write that was stamped again has one dot and two versions.
        self.values.sort_unstable_by(|a, b| (b.dot, b).cmp(&(a.dot, a)));
        self.values.dedup_by_key(|sibling| sibling.dot);
        self.values.sort_unstable_by(|a, b| b.cmp(a));
        mutant!(NewestSiblingWins => self.values.truncate(1));
        self.context.merge(&other.context);
        self.prune();
    }

    /// Bounds the context. The dots of its values stay.
    pub fn prune(&mut self) {
        self.context.prune(|range| self.values.iter().any(|sibling| range.contains(sibling.dot)));
    }

    /// Removes the values that `mark` hides; whether there were any. Their dots go too: such a write may come again with a
    /// version above the mark, and must not count as replaced.
    fn truncate(&mut self, mark: TruncationMark) -> bool {
        self.forget(|version| version.timestamp <= mark.0)
    }

    /// Removes the values with these versions and their dots, as if they had never arrived; whether there were any.
    pub fn forget(&mut self, is_forgotten: impl Fn(Version) -> bool) -> bool {
        let before = self.values.len();
        for hidden in self.values.extract_if(.., |sibling| is_forgotten(sibling.version)) {
            self.context.remove(hidden.dot);
        }
        self.values.len() < before
    }

    fn has_replaced(&self, dot: Dot) -> bool {
        self.context.contains(dot) && self.values.iter().all(|sibling| sibling.dot != dot)
    }

    /// What a client sees: no expired or truncated values, and a write that got a second dot in a retry only once.
    #[must_use]
    pub fn visible(mut self, wall_ms: u64, mark: Option<TruncationMark>) -> Siblings {
        if let Some(mark) = mark {
            self.truncate(mark);
        }
        self.values.retain(|sibling| !sibling.is_expired(wall_ms));
        self.values.dedup_by(|a, b| (a.version, &a.value) == (b.version, &b.value));
        self
    }
}

#[cfg(test)]
mod tests;
