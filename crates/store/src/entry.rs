//! The entries of a run: the state of one key, or the marks of one bucket.
//!
//! ```text
//! length of the body × 8 + kind u32 | body
//! ```
//!
//! An entry is a whole state, not a difference: of the entries of a key, only the newest counts.

use bytes::BufMut;
use quorate_types::{PartitionId, RecordRef, Timestamp, Token, value_hash};

use crate::bucket::HashedKey;
use crate::error::Damage;
use crate::held::{Held, Residency, stub_of};
use crate::packed::{self, read_u32, read_u64};
use crate::siblings::has_stub_length;

const HEAD_BYTES: usize = 4;
const KIND_BITS: u32 = 3;

/// What an entry is. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A packed record that is always in memory.
    Pinned = 0,
    /// A packed record whose value can be evicted; in blocks only.
    Value = 1,
    /// The same with a stub for its value; in indexes only.
    Cold = 2,
    /// A packed record with a stub for a value that was corrupt.
    Lost = 3,
    /// A key that has no record any more.
    Removed = 4,
    /// Up to when the bucket is sealed and purged, two u64.
    Marks = 5,
}

/// One entry of a run, whose encoding has been checked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry<'a> {
    /// Empty for [`Kind::Marks`], which thus comes first.
    pub hashed: HashedKey<'a>,
    pub kind: Kind,
    /// What follows its length and kind.
    pub body: &'a [u8],
    /// The last checkpoint of its run.
    pub checkpoint: u64,
}

impl<'a> Entry<'a> {
    /// The entry with the `bytes` that [`Entry::split`] has returned.
    #[inline]
    pub fn new(hashed: HashedKey<'a>, kind: Kind, bytes: &'a [u8], checkpoint: u64) -> Entry<'a> {
        Entry { hashed, kind, body: &bytes[HEAD_BYTES..], checkpoint }
    }

    /// The bytes that [`Entry::write`] appends.
    pub fn len(&self) -> usize {
        HEAD_BYTES + self.body.len()
    }

    #[inline]
    pub fn write(self, out: &mut Vec<u8>) {
        write_head(out, self.kind, self.body.len());
        out.extend_from_slice(self.body);
    }

    /// Takes the first entry off `rest`, and returns its kind, key and bytes.
    #[inline]
    pub fn split(rest: &mut &'a [u8]) -> Result<(Kind, &'a [u8], &'a [u8]), Damage> {
        let head = read_u32(rest.get(..HEAD_BYTES).ok_or(Damage::Fields)?);
        let bytes = rest.split_off(..HEAD_BYTES + (head >> KIND_BITS) as usize).ok_or(Damage::Fields)?;
        let kinds = [Kind::Pinned, Kind::Value, Kind::Cold, Kind::Lost, Kind::Removed, Kind::Marks];
        let kind = *kinds.get(head as usize % (1 << KIND_BITS)).ok_or(Damage::Fields)?;
        let body = &bytes[HEAD_BYTES..];
        let key = match kind {
            Kind::Marks if body.len() == 16 => &[],
            Kind::Removed if !body.is_empty() => body,
            Kind::Marks | Kind::Removed => return Err(Damage::Fields),
            _ => match (kind, packed::parse_with_chain(body).map_err(Damage::Entry)?) {
                (Kind::Pinned, (key, ..)) | (Kind::Value, (key, RecordRef { value: Some(_), .. }, _)) => key,
                (_, (key, record, _)) if has_stub_length(record) => key,
                _ => return Err(Damage::Fields),
            },
        };
        Ok((kind, key, bytes))
    }

    /// Takes the first entry off `rest`, which has entries of `partition`.
    #[inline]
    pub fn take(
        rest: &mut &'a [u8],
        partition: PartitionId,
        seed: u64,
        checkpoint: u64,
    ) -> Result<Entry<'a>, Damage> {
        let (kind, key, bytes) = Entry::split(rest)?;
        let token = if kind == Kind::Marks { partition.first_token() } else { Token::of(key, seed) };
        if token.partition() != partition {
            return Err(Damage::NotTheOne);
        }
        Ok(Entry::new(HashedKey { token, key }, kind, bytes, checkpoint))
    }

    /// Its record, if it has one.
    pub fn held(self) -> Option<Held<'a>> {
        let residency = match self.kind {
            Kind::Pinned => Residency::Pinned,
            Kind::Value => Residency::Cached,
            Kind::Cold | Kind::Lost => Residency::Cold,
            Kind::Removed | Kind::Marks => return None,
        };
        let (_, record, chain) = packed::unpack(self.body);
        Some(Held { chain, ..Held::new(record, residency, self.checkpoint) })
    }

    /// The seal and the purge mark of a [`Kind::Marks`].
    pub fn marks(self) -> Option<(Timestamp, Timestamp)> {
        let at = |offset| Timestamp(read_u64(&self.body[offset..]));
        (self.kind == Kind::Marks).then(|| (at(0), at(8)))
    }

    /// Appends it as an index has it: without a value that can be evicted.
    pub fn write_to_index(self, out: &mut Vec<u8>) {
        if self.kind != Kind::Value {
            return self.write(out);
        }
        let value = packed::value_of(self.body);
        let head = &self.body[..self.body.len() - value.len()];
        let mut write = |stub: &[u8]| {
            write_head(out, Kind::Cold, head.len() + stub.len());
            out.extend_from_slice(head);
            out.extend_from_slice(stub);
        };
        // Most records can't have siblings, and need not be unpacked.
        if packed::has_expiry_version(self.body) {
            write(&self.held().expect("it has a value").whole_stub());
        } else {
            write(&stub_of(value_hash(value), value.len()));
        }
    }
}

/// Appends the entry of a changed record. If it is cold, its value is lost.
#[inline]
pub(crate) fn write_record(out: &mut Vec<u8>, key: &[u8], held: Held<'_>) {
    let kind = match held.residency {
        Residency::Pinned => Kind::Pinned,
        Residency::Cached => Kind::Value,
        Residency::Cold => Kind::Lost,
        Residency::Compressed => unreachable!("a change is recorded before its value is compressed"),
    };
    write_head(out, kind, packed::len(key, held.record) + packed::chain_len(held.chain));
    packed::write_with_chain(out, key, held.record, held.chain);
}

pub(crate) fn write_removal(out: &mut Vec<u8>, key: &[u8]) {
    write_head(out, Kind::Removed, key.len());
    out.put_slice(key);
}

pub(crate) fn write_marks(out: &mut Vec<u8>, sealed: Timestamp, purged: Timestamp) {
    write_head(out, Kind::Marks, 16);
    out.put_u64_le(sealed.0);
    out.put_u64_le(purged.0);
}

fn write_head(out: &mut Vec<u8>, kind: Kind, body_bytes: usize) {
    out.put_u32_le((body_bytes as u32) << KIND_BITS | kind as u32);
}

/// Sorts entries by token and key, and keeps the first of each key.
pub(crate) fn keep_first(entries: &mut Vec<Entry<'_>>) {
    // Sorting numbers is several times as fast. Each has the first bits of a token, and the position of its entry.
    let positions = entries.len().next_power_of_two() as u64 - 1;
    let mut order: Vec<u64> =
        entries.iter().zip(0..).map(|(entry, at)| entry.hashed.token.0 & !positions | at).collect();
    order.sort_unstable();
    let mut kept: Vec<Entry<'_>> = Vec::with_capacity(entries.len());
    for entry in order.iter().map(|number| &entries[(number & positions) as usize]) {
        if kept.last().is_none_or(|last| last.hashed != entry.hashed) {
            kept.push(*entry);
        }
    }
    // They can be out of order only if the tokens of two keys have the same first bits.
    if !kept.is_sorted_by(|a, b| a.hashed < b.hashed) {
        kept.sort_by(|a, b| a.hashed.cmp(&b.hashed));
        kept.dedup_by(|a, b| a.hashed == b.hashed);
    }
    *entries = kept;
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_are_parsed_or_refused(kind in 0u32..8, body in prop::collection::vec(0u8..20, 0..60)) {
            let bytes = [&((body.len() as u32) << KIND_BITS | kind).to_le_bytes()[..], &body].concat();
            if let Ok((kind, key, all)) = Entry::split(&mut &bytes[..]) {
                let entry = Entry::new(HashedKey { token: Token(0), key }, kind, all, 1);
                let mut index = Vec::new();
                entry.write_to_index(&mut index);
                prop_assert_eq!(Entry::split(&mut &index[..]).unwrap().1, key);
                prop_assert_eq!(entry.marks().is_some(), key.is_empty());
            }
        }
    }

    #[test]
    fn the_first_entry_of_each_key_is_kept_even_if_tokens_are_equal_or_close() {
        let keys = [(1 << 40, b"d"), (1, b"c"), (0, b"b"), (0, b"a"), (1, b"c"), (0, b"b"), (1 << 40, b"d")];
        let entries = keys.iter().zip(0..).map(|(&(token, key), checkpoint)| Entry {
            hashed: HashedKey { token: Token(token), key },
            kind: Kind::Removed,
            body: &[],
            checkpoint,
        });
        let mut entries = entries.collect();
        keep_first(&mut entries);
        assert_eq!(entries.iter().map(|entry| entry.checkpoint).collect::<Vec<_>>(), [3, 2, 1, 0]);
    }
}
