//! Records with siblings whose values are on disk.
//!
//! Such a record is evicted like any other, and a merge fetches it first. Three questions can't wait for the disk: the digest of
//! the siblings up to a time, whether a truncation hides some of them, and whether a late one is already here. So the stub of the
//! record goes on with each *older* sibling, which is one without the version of the record. Most records have none.
//!
//! ```text
//! hash u64 | length u24 | for each older sibling: hash u64 | length u24 | version 12 | expires u8 | expires at u64
//! ```
//!
//! Invariants:
//! - siblings that were stored beside a manifest before version 4 are pinned until they are [rewritten](rewrite);
//! - no merge takes siblings that can't be read for none;
//! - a record that a truncation has shortened is pinned, because no run has its new value, until it is [rewritten](rewrite).

mod rewrite;

use quorate_types::{
    Expiry, KeyspaceId, Record, RecordRef, Siblings, Timestamp, Token, TruncationMark, Version,
};
use smallvec::SmallVec;

pub(crate) use self::rewrite::Rewrite;
pub use self::rewrite::RewriteStep;
use crate::bucket::HashedKey;
use crate::damage::LostValue;
use crate::fetch::Unreadable;
use crate::held::{Held, Residency, STUB_BYTES, ValueNeeded};
use crate::memory::{Access, Store};
use crate::packed::{self, VERSION_BYTES};

/// The bytes of one older sibling in a stub.
const LISTED_BYTES: usize = STUB_BYTES + VERSION_BYTES + 1 + 8;

/// Whether the value of `record` has the length of a stub.
#[inline]
pub(crate) fn has_stub_length(record: RecordRef<'_>) -> bool {
    match record.value.and_then(|stub| stub.len().checked_sub(STUB_BYTES)) {
        Some(0) => true,
        Some(listed) => record.expiry.marks_siblings(record.version) && listed.is_multiple_of(LISTED_BYTES),
        None => false,
    }
}

/// One older sibling of a stub, as a cold record.
fn listed_sibling(bytes: &[u8]) -> Held<'_> {
    let (stub, rest) = bytes.split_at(STUB_BYTES);
    let version = packed::read_version(rest);
    let at_ms = (rest[VERSION_BYTES] != 0).then(|| packed::read_u64(&rest[VERSION_BYTES + 1..]));
    Held::new(RecordRef { version, value: Some(stub), expiry: Expiry { version, at_ms } }, Residency::Cold, 0)
}

impl<'a> Held<'a> {
    /// Whether its value is encoded [`Siblings`], in memory or on disk.
    #[inline]
    pub fn has_siblings(self) -> bool {
        self.expiry().marks_siblings(self.version()) && (self.is_cold() || self.record.has_siblings())
    }

    /// Its siblings, if they are in memory. A value from before its keyspace had siblings is one, which is empty if it is on disk.
    pub fn siblings(self) -> Result<Siblings, ValueNeeded> {
        match self.resident() {
            Some(record) => Ok(Siblings::of(record)),
            None => self.without_value().map(|record| Siblings::of(record.view())).ok_or(ValueNeeded),
        }
    }

    /// The version of the record, and those of its older siblings. This replica has merged each of these writes.
    pub fn merged_versions(self) -> impl Iterator<Item = Version> {
        self.older_siblings().map(Held::version).chain([self.version()])
    }

    /// Its siblings that don't have its version, each as a record under last write wins.
    pub(crate) fn older_siblings(self) -> impl Iterator<Item = Held<'a>> {
        let decoded = self.resident().into_iter().flat_map(RecordRef::each_sibling);
        let older = decoded.filter(move |sibling| sibling.version != self.version());
        let listed = self.record.value.filter(|_| self.is_cold()).map_or(&[][..], |stub| &stub[STUB_BYTES..]);
        older
            .map(|sibling| Held::new(sibling, Residency::Pinned, 0))
            .chain(listed.chunks_exact(LISTED_BYTES).map(listed_sibling))
    }

    /// Appends its older siblings to its stub.
    #[cold]
    pub(crate) fn list_older_siblings(self, stub: &mut SmallVec<[u8; STUB_BYTES]>) {
        for sibling in self.older_siblings() {
            let at_ms = sibling.expiry().at_ms;
            stub.extend(sibling.stub());
            stub.extend(packed::version_bytes(sibling.version()));
            stub.push(u8::from(at_ms.is_some()));
            stub.extend(at_ms.unwrap_or(0).to_le_bytes());
        }
    }

    /// What stays in memory of its value, and the version that marks it.
    #[cold]
    pub(crate) fn unevictable_bytes_of_siblings(self) -> usize {
        VERSION_BYTES
            + match self.residency {
                Residency::Pinned => self.value_bytes(),
                _ => STUB_BYTES + LISTED_BYTES * self.older_siblings().count(),
            }
    }

    /// Its record without the siblings that `mark` hides; `None` if it has no such siblings in memory.
    #[inline]
    pub(crate) fn shortened_by(self, mark: TruncationMark) -> Option<Record> {
        mark.over_siblings(self.resident()?)
    }

    /// It with the `shortened` record, if there is one. No run has that, so it is pinned.
    #[inline]
    pub(crate) fn or_shortened(self, shortened: Option<&'a Record>) -> Held<'a> {
        shortened.map_or(self, |record| Held { record: record.view(), residency: Residency::Pinned, ..self })
    }

    /// Whether it has a sibling from `time` or before. The record must be later.
    pub(crate) fn has_sibling_through(self, time: Timestamp) -> bool {
        self.older_siblings().any(|sibling| sibling.version().timestamp <= time)
    }
}

impl Store {
    /// The siblings of a key, which are fetched as by [`Store::get`] if they are on disk.
    pub fn get_siblings(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Access<Result<Siblings, Unreadable>> {
        if let Ok(siblings) = self.siblings_in_memory(keyspace, token, key) {
            return Access::Ready(Ok(siblings));
        }
        let decode = |record: Option<Record>| Siblings::of(record.expect("it is on disk").view());
        self.get(keyspace, token, key).map(|record| record.map(decode))
    }

    /// The siblings of a key, unless they are on disk. An absent key has none.
    pub fn siblings_in_memory(
        &self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Result<Siblings, ValueNeeded> {
        self.held(keyspace, token, key).map_or_else(|| Ok(Siblings::default()), Held::siblings)
    }

    /// Replaces lost siblings by the merge of the records of all `others`; whether they were still lost.
    ///
    /// This replica had every sibling from before its last purge that is not deleted. Any other one comes from an old disk, or
    /// from a write that `Store::note_unmerged` has skipped. It is left out, and repair brings it back in the second case.
    pub fn replace_lost_siblings(&mut self, lost: &LostValue, others: RecordRef<'_>) -> bool {
        let is_lost = |held: &Held<'_>| held.is_cold() && self.lost_values().contains_key(lost);
        let Some(held) = self.unchecked(lost.keyspace, lost.hashed()).filter(is_lost) else { return false };
        let purged = self.purged(lost.keyspace, lost.token.partition());
        let mut siblings = Siblings::of(others);
        siblings.forget(|version| {
            version.timestamp <= purged && held.merged_versions().all(|own| own != version)
        });
        let record = siblings.into_record(others.newest());
        self.replace(lost.keyspace, lost.hashed(), Some(Held::new(record.view(), Residency::Cached, 0)));
        true
    }

    /// An acknowledged write could not be replayed, because the siblings of its key can't be read. They stay lost under another
    /// hash, so that neither the disk nor one stale replica restores them without that write.
    #[cold]
    pub(crate) fn note_unmerged(&mut self, keyspace: KeyspaceId, hashed: HashedKey<'_>) {
        let held = self.unchecked(keyspace, hashed).expect("the merge found a cold record");
        let mut stub = held.whole_stub();
        stub[..size_of::<u64>()].fill(0);
        self.replace(keyspace, hashed, Some(held.with(&stub, Residency::Cold)));
        self.damage.add_lost(keyspace, hashed, Unreadable::Corrupt);
    }
}
