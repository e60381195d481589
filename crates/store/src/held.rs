//! A record as a bucket holds it: with its value, or *cold*, with the value's hash and length only.
//!
//! ```text
//! state u8 | checkpoint u40 | packed record; in a cold one the value is: hash u64 | length u24
//!                                          and in a compressed one: hash u64 | length u24 | LZ4 block
//! ```
//!
//! The stub of a record with [siblings](crate::siblings) may go on with a list of them.
//!
//! Invariants:
//! - `checkpoint` is that of the record's last change: the run that covers this number has the record, or will have it;
//! - a *pinned* record is never cold: tombstones, small values, votes, intents, and siblings until they are [rewritten](crate::siblings).

use bytes::{BufMut, Bytes};
use quorate_types::intent::Intent;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{
    Expiry, Merge, Record, RecordKind, RecordRef, Timestamp, TruncationMark, Version, value_hash,
};
use smallvec::SmallVec;

use crate::cache::Heat;
use crate::digest::KeyDigest;
use crate::slab::{Pool, SMALL_BYTES_MAX, Slab, Slot};
use crate::{due, packed};

const HEAD_BYTES: usize = 6;
pub(crate) const STUB_BYTES: usize = 11;
const _: () = assert!(VALUE_BYTES_MAX < 1 << 24, "a stub has three bytes for the length");
/// Evicting a value up to this size would free nothing.
const PINNED_BYTES_MAX: usize = 16;

/// Where a record's value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Residency {
    /// The value is in memory and is never evicted.
    Pinned,
    /// The value is in memory and may be evicted.
    Cached,
    /// In a run only, or in the changes that will be one.
    Cold,
    /// As `Cached`, but [compressed](crate::compression). Only records in a bucket have this form.
    Compressed,
}

/// A key's record, whose value may be on disk.
#[derive(Clone, Copy, Debug)]
pub struct Held<'a> {
    /// If it is cold, its value is the stub. If it is compressed, its value begins with the stub.
    pub(crate) record: RecordRef<'a>,
    pub(crate) residency: Residency,
    pub(crate) heat: Heat,
    pub(crate) checkpoint: u64,
    /// The chain of its [embedded vote](crate::memory::votes); empty if it has none.
    pub(crate) chain: &'a [u8],
}

/// The answer depends on the value of a cold record.
#[derive(Clone, Copy, Debug)]
pub struct ValueNeeded;

impl<'a> Held<'a> {
    /// The write that set the value or deleted it.
    pub fn version(self) -> Version {
        self.record.version
    }

    /// When it expires.
    pub fn expiry(self) -> Expiry {
        self.record.expiry
    }

    /// The newer of its two versions.
    pub fn newest(self) -> Version {
        self.record.newest()
    }

    /// As [`RecordRef::dead_from`].
    pub fn dead_from(self) -> Option<Timestamp> {
        self.record.dead_from()
    }

    /// Whether it is a deletion.
    pub fn is_tombstone(self) -> bool {
        self.record.value.is_none()
    }

    /// Whether it is an intent. A later write of only the expiry takes its reserved one, so it is pinned, and its value shows that.
    #[inline]
    pub(crate) fn is_intent(self) -> bool {
        self.residency == Residency::Pinned && self.record.value.is_some_and(Intent::marks)
    }

    /// Whether it is an intent, or another value with the reserved expiry, such as a commit.
    #[inline]
    pub fn is_unfinished(self) -> bool {
        self.is_intent() || self.expiry().is_unfinished() && !self.record.is_deleted()
    }

    /// The whole record, if it is in memory and not compressed.
    pub fn resident(self) -> Option<RecordRef<'a>> {
        (!self.has_stub()).then_some(self.record)
    }

    /// The length of its value; 0 for a tombstone.
    pub fn value_bytes(self) -> usize {
        match self.record.value {
            Some(stub) if self.has_stub() => (packed::read_u32(&stub[STUB_BYTES - 4..]) >> 8) as usize,
            value => value.map_or(0, <[u8]>::len),
        }
    }

    /// The bytes of its chain and of its value, or of the value's stub, that stay in memory after an eviction.
    pub(crate) fn unevictable_bytes(self) -> usize {
        let bytes = self.record.value.map_or(0, <[u8]>::len);
        let kept = match RecordKind::of(self.version(), self.expiry()) {
            RecordKind::Plain if bytes <= PINNED_BYTES_MAX || self.is_intent() => bytes,
            RecordKind::Plain => STUB_BYTES,
            _ => self.unevictable_bytes_of_siblings(),
        };
        packed::chain_len(self.chain) + kept
    }

    /// Its record with an empty value in place of its own, for a caller that asks only whether the key exists and until when.
    /// `None` for siblings and intents, whose versions and expiries are in the value.
    pub(crate) fn without_value(self) -> Option<Record> {
        let value = self.record.value.map(|_| Bytes::new());
        (!self.has_siblings() && !self.is_intent()).then_some(Record {
            version: self.version(),
            value,
            expiry: self.expiry(),
        })
    }

    /// The [`value_hash`] of its value; `None` for a tombstone.
    pub fn value_hash(self) -> Option<u64> {
        self.record.value.map(if self.has_stub() { packed::read_u64 } else { value_hash })
    }

    /// Whether its value is `value`, judged by their hashes.
    pub fn has_value(self, value: Option<&[u8]>) -> bool {
        self.value_hash() == value.map(value_hash)
    }

    /// Its [`record_digest`](crate::record_digest).
    pub fn digest(self, key: &[u8]) -> u128 {
        KeyDigest::of(key).with(self.record, self.value_hash())
    }

    /// Whether it equals `other`; a cold or compressed value is compared by its hash.
    pub fn is(self, other: RecordRef<'_>) -> bool {
        if !self.has_stub() {
            return self.record == other;
        }
        (self.version(), self.expiry()) == (other.version, other.expiry)
            && self.value_hash() == other.value.map(value_hash)
    }

    /// Whether a merge with `other` is known to change nothing.
    pub fn includes(self, other: RecordRef<'a>) -> bool {
        if self.has_stub() { matches!(self.merge_cold(other), Ok(None)) } else { self.record.includes(other) }
    }

    /// `record`, as changed in `checkpoint`. It is pinned if it must be, or `residency` says so.
    #[inline]
    pub(crate) fn new(record: RecordRef<'a>, residency: Residency, checkpoint: u64) -> Held<'a> {
        let stays = record.value.is_none_or(|value| value.len() <= PINNED_BYTES_MAX || Intent::marks(value));
        // Deleted siblings are a tombstone, and only the value shows whether a record with their mark has siblings at all.
        let is_marked = || record.expiry.marks_siblings(record.version);
        let must_pin = residency == Residency::Cached
            && (stays || is_marked() && (record.is_deleted() || !record.has_siblings()));
        let residency = if must_pin { Residency::Pinned } else { residency };
        Held { record, residency, heat: Heat::default(), checkpoint, chain: &[] }
    }

    /// The vote that is embedded in it, which may be purged.
    #[inline]
    pub(crate) fn vote(self) -> Option<RecordRef<'a>> {
        (!self.chain.is_empty()).then(|| closed_vote(self.version(), self.chain))
    }

    pub(crate) fn is_cold(self) -> bool {
        self.residency == Residency::Cold
    }

    pub(crate) fn has_stub(self) -> bool {
        matches!(self.residency, Residency::Cold | Residency::Compressed)
    }

    /// Whether its value is in memory and may be evicted.
    pub(crate) fn is_cached(self) -> bool {
        matches!(self.residency, Residency::Cached | Residency::Compressed)
    }

    /// The memory that compression saves.
    pub(crate) fn saved_bytes(self) -> usize {
        let stored = self.record.value.filter(|_| self.residency == Residency::Compressed);
        stored.map_or(0, |stored| self.value_bytes() - stored.len())
    }

    /// What stands for its value in a cold record without siblings.
    pub(crate) fn stub(self) -> [u8; STUB_BYTES] {
        stub_of(self.value_hash().unwrap_or_default(), self.value_bytes())
    }

    /// What stands for its value in a cold record of any kind.
    pub(crate) fn whole_stub(self) -> SmallVec<[u8; STUB_BYTES]> {
        let mut stub = SmallVec::from_buf(self.stub());
        if self.has_siblings() {
            self.list_older_siblings(&mut stub);
        }
        stub
    }

    /// The same record with its value or its stub, and without its chain.
    pub(crate) fn with(self, value: &[u8], residency: Residency) -> Held<'_> {
        let RecordRef { version, expiry, .. } = self.record;
        let record = RecordRef { version, value: Some(value), expiry };
        Held { record, residency, heat: self.heat, checkpoint: self.checkpoint, chain: &[] }
    }

    /// What `mark` leaves of it.
    #[inline]
    pub(crate) fn over(self, mark: Option<TruncationMark>) -> Option<Held<'a>> {
        let Some(mark) = mark else { return Some(self) };
        let record = mark.over(self.record)?;
        let residency = if record.value.is_none() { Residency::Pinned } else { self.residency };
        let chain = if self.version().timestamp > mark.0 { self.chain } else { &[] };
        Some(Held { record, residency, chain, ..self })
    }

    /// The merge of this cold or compressed record with `incoming`; `None` if that changes nothing.
    pub(crate) fn merge_cold(self, incoming: RecordRef<'_>) -> Result<Option<RecordRef<'_>>, ValueNeeded> {
        if self.has_siblings() || incoming.has_siblings() {
            return if self.is(incoming) { Ok(None) } else { Err(ValueNeeded) };
        }
        let mut merged = RecordRef { value: None, ..self.record };
        let _: Merge = merged.merge(RecordRef { value: None, ..incoming });
        // As in `RecordRef::merge`: the version, then a tombstone, then the larger hash.
        let by_content = || {
            incoming
                .value
                .map_or(std::cmp::Ordering::Greater, |value| Some(value_hash(value)).cmp(&self.value_hash()))
        };
        let order = incoming.version.cmp(&self.version()).then_with(by_content);
        if order.is_le() && merged.expiry == self.expiry() {
            return Ok(None);
        }
        if order.is_lt() {
            return Err(ValueNeeded);
        }
        Ok(Some(RecordRef { version: merged.version, value: incoming.value, expiry: merged.expiry }))
    }

    /// The key and record in `bytes` that [`Held::write`] wrote.
    #[expect(clippy::inline_always, reason = "a call would return the record through memory")]
    #[inline(always)]
    pub(crate) fn unpack(bytes: &'a [u8]) -> (&'a [u8], Held<'a>) {
        let (key, record, chain) = packed::unpack(&bytes[HEAD_BYTES..]);
        let residency = match bytes[0] & 3 {
            0 => Residency::Pinned,
            1 => Residency::Cached,
            2 => Residency::Cold,
            _ => Residency::Compressed,
        };
        (key, Held { record, residency, heat: heat_of(bytes), checkpoint: checkpoint_of(bytes), chain })
    }

    /// The bytes that [`Held::write`] will write.
    pub(crate) fn len(self, key: &[u8]) -> usize {
        HEAD_BYTES + packed::len(key, self.record) + packed::chain_len(self.chain)
    }

    pub(crate) fn write(self, mut out: impl BufMut, key: &[u8]) {
        out.put_u8(self.residency as u8 | self.heat.0 << 2);
        out.put_slice(&self.checkpoint.to_le_bytes()[..HEAD_BYTES - 1]);
        packed::write_with_chain(&mut out, key, self.record, self.chain);
    }

    pub(crate) fn pool(self) -> Pool {
        if self.is_cached() { Pool::Cache } else { Pool::Index }
    }

    /// Stores it in `slab`; the slot's note is that of a new record.
    pub(crate) fn insert(self, slab: &mut Slab, key: &[u8]) -> Slot {
        let mut slot = match self.len(key) {
            len @ ..=SMALL_BYTES_MAX => slab.insert(self.pool(), len, |out| self.write(out, key)),
            _ => slab.insert_large(self.pool(), self.to_vec(key)),
        };
        slot.set_note(due::note_of(self.record));
        slot
    }

    #[inline(never)]
    fn to_vec(self, key: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.len(key));
        self.write(&mut bytes, key);
        bytes
    }

    /// Its value, if that is plain and so long that readers [share](crate::sharing) it.
    #[inline]
    pub(crate) fn large_value(self) -> Option<&'a [u8]> {
        self.record.value.filter(|value| value.len() > SMALL_BYTES_MAX && !self.has_stub())
    }

    /// [`Held::value_hash`] of this record at `slot`, without reading a large value again.
    #[inline]
    pub(crate) fn value_hash_at(self, slab: &Slab, slot: Slot) -> Option<u64> {
        slab.large(slot)
            .and_then(|large| Some(large.hash_of(self.large_value()?)))
            .or_else(|| self.value_hash())
    }

    /// The current heat of this record at `slot`. The bytes of a large one have only the heat with which it was stored.
    #[inline]
    pub(crate) fn heat_at(self, slab: &Slab, slot: Slot) -> Heat {
        slab.large(slot).map_or(self.heat, |large| heat_of(&[large.state]))
    }
}

/// The [`KeyVote`](quorate_types::KeyVote) of a replica that has accepted `chain` with `ballot`, and has promised nothing higher.
#[inline]
pub(crate) fn closed_vote(ballot: Version, chain: &[u8]) -> RecordRef<'_> {
    RecordRef { version: ballot, value: Some(chain), expiry: Expiry { version: ballot, at_ms: Some(0) } }
}

/// The stub of a value with this hash and length.
pub(crate) fn stub_of(hash: u64, bytes: usize) -> [u8; STUB_BYTES] {
    let mut stub = [0; STUB_BYTES];
    stub[..8].copy_from_slice(&hash.to_le_bytes());
    stub[8..].copy_from_slice(&bytes.to_le_bytes()[..3]);
    stub
}

/// The key in `bytes` that [`Held::write`] wrote, which may be followed by padding.
#[inline]
pub(crate) fn key_of(bytes: &[u8]) -> &[u8] {
    packed::key_of(&bytes[HEAD_BYTES..])
}

/// The packed record in `bytes` that [`Held::write`] wrote.
pub(crate) fn packed_of(bytes: &[u8]) -> &[u8] {
    &bytes[HEAD_BYTES..]
}

#[inline]
pub(crate) fn checkpoint_of(bytes: &[u8]) -> u64 {
    packed::read_u64(bytes) >> 8 & ((1 << 40) - 1)
}

pub(crate) fn heat_of(bytes: &[u8]) -> Heat {
    Heat(bytes[0] >> 2)
}

pub(crate) fn set_heat(bytes: &mut [u8], heat: Heat) {
    bytes[0] = bytes[0] & 3 | heat.0 << 2;
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::records;

    proptest! {
        #[test]
        fn a_cold_record_merges_as_it_would_with_its_value(ours in records(), theirs in records()) {
            prop_assume!(ours.value.is_some());
            let resident = Held::new(ours.view(), Residency::Pinned, 1);
            let stub = resident.stub();
            let cold = resident.with(&stub, Residency::Cold);
            prop_assert_eq!((cold.digest(b"k"), cold.value_bytes()), (resident.digest(b"k"), resident.value_bytes()));
            prop_assert_eq!(cold.is(theirs.view()), ours == theirs);
            let merged = ours.clone().merged(&theirs);
            match cold.merge_cold(theirs.view()) {
                Ok(changed) => prop_assert_eq!(changed, (merged != ours).then(|| merged.view())),
                Err(ValueNeeded) => prop_assert!(merged.value == ours.value && merged.expiry != ours.expiry),
            }
        }
    }
}
