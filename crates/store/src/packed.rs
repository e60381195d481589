//! The packed encoding of a key and record, used in buckets, the log, runs and hints.
//!
//! ```text
//! flags u8 | version 12 | [expiry version 12] | [expires at u64] | key length varint | key | [length u8 | chain] | value
//! ```
//!
//! Invariants:
//! - integers are little-endian, a version is its timestamp (u64) and node (u32);
//! - the expiry's version is written only when it differs from the value's, its time only when there is one;
//! - the value extends to the end;
//! - a chain stands for an [embedded vote](crate::memory::votes). It is never empty, and mutations and hints have none;
//! - parsing any bytes never panics; [`parse`] is the inverse of [`write`].

use bytes::BufMut;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{Expiry, NodeId, RecordRef, Timestamp, Version};

use crate::log::EntryInvalid;

const TOMBSTONE: u8 = 1;
const EXPIRY_VERSION: u8 = 2;
const EXPIRES: u8 = 4;
const CHAIN: u8 = 8;
const FLAGS_KNOWN: u8 = TOMBSTONE | EXPIRY_VERSION | EXPIRES | CHAIN;
pub(crate) const VERSION_BYTES: usize = 12;

/// The bytes that [`write`] will write for `key` and `record`.
pub(crate) fn len(key: &[u8], record: RecordRef<'_>) -> usize {
    let value = record.value.map_or(0, <[u8]>::len);
    head_len(flags(record)) + varint_len(key.len()) + key.len() + value
}

/// The bytes that a chain adds to a record.
#[inline]
pub(crate) fn chain_len(chain: &[u8]) -> usize {
    if chain.is_empty() { 0 } else { 1 + chain.len() }
}

/// Appends `record` under `key`; [`len`] bytes.
#[inline]
pub(crate) fn write(out: &mut impl BufMut, key: &[u8], record: RecordRef<'_>) {
    write_with_chain(out, key, record, &[]);
}

/// [`write`] with a chain of at most 255 bytes, or an empty one for none.
#[inline]
pub(crate) fn write_with_chain(out: &mut impl BufMut, key: &[u8], record: RecordRef<'_>, chain: &[u8]) {
    let flags = flags(record) | if chain.is_empty() { 0 } else { CHAIN };
    // The head of most records has a fixed size, so it takes one check for room and no call to copy it.
    let mut head = [flags; 1 + VERSION_BYTES + 1];
    head[1..=VERSION_BYTES].copy_from_slice(&version_bytes(record.version));
    if flags & (EXPIRY_VERSION | EXPIRES) == 0 && varint_len(key.len()) == 1 {
        head[1 + VERSION_BYTES] = key.len() as u8;
        out.put_slice(&head);
    } else {
        out.put_slice(&head[..=VERSION_BYTES]);
        write_rest_of_head(out, flags, record.expiry, key.len());
    }
    out.put_slice(key);
    if !chain.is_empty() {
        out.put_u8(u8::try_from(chain.len()).expect("only short chains are embedded"));
        out.put_slice(chain);
    }
    out.put_slice(record.value.unwrap_or_default());
}

#[inline]
fn write_rest_of_head(out: &mut impl BufMut, flags: u8, expiry: Expiry, key_bytes: usize) {
    if flags & EXPIRY_VERSION != 0 {
        out.put_slice(&version_bytes(expiry.version));
    }
    if let Some(at_ms) = expiry.at_ms {
        out.put_u64_le(at_ms);
    }
    write_varint(out, key_bytes);
}

/// The key and record in `bytes`, from first to last byte. A chain is refused.
#[inline]
pub(crate) fn parse(bytes: &[u8]) -> Result<(&[u8], RecordRef<'_>), EntryInvalid> {
    match bytes.first() {
        Some(&flags) if flags & CHAIN != 0 => Err(EntryInvalid::UnknownFlags { flags }),
        _ => parse_with_chain(bytes).map(|(key, record, _)| (key, record)),
    }
}

/// The key, record and chain in `bytes`, from first to last byte. The chain is empty if there is none.
#[inline(always)]
#[expect(clippy::inline_always, reason = "most callers need only a part of the result")]
pub(crate) fn parse_with_chain(bytes: &[u8]) -> Result<(&[u8], RecordRef<'_>, &[u8]), EntryInvalid> {
    let (&flags, _) = bytes.split_first().ok_or(EntryInvalid::TooShort)?;
    if flags & !FLAGS_KNOWN != 0 {
        return Err(EntryInvalid::UnknownFlags { flags });
    }
    let (head, rest) = bytes.split_at_checked(head_len(flags)).ok_or(EntryInvalid::TooShort)?;
    let (key, rest) = split_key(rest)?;
    let (chain, value) = if flags & CHAIN == 0 { (&[][..], rest) } else { split_chain(rest)? };
    let version = read_version(&head[1..]);
    let mut expiry = Expiry { version, at_ms: None };
    let mut at = 1 + VERSION_BYTES;
    if flags & EXPIRY_VERSION != 0 {
        expiry.version = read_version(&head[at..]);
        at += VERSION_BYTES;
    }
    if flags & EXPIRES != 0 {
        expiry.at_ms = Some(read_u64(&head[at..]));
    }
    let value = match (flags & TOMBSTONE != 0, value.len()) {
        (true, 0) => None,
        (true, bytes) => return Err(EntryInvalid::TombstoneWithValue { bytes }),
        (false, 0..=VALUE_BYTES_MAX) => Some(value),
        (false, bytes) => return Err(EntryInvalid::ValueLength { bytes }),
    };
    Ok((key, RecordRef { version, value, expiry }, chain))
}

/// The key in `bytes` that [`write`] wrote.
#[inline(always)]
#[expect(clippy::inline_always, reason = "each lookup compares a key")]
pub(crate) fn key_of(bytes: &[u8]) -> &[u8] {
    split_key(&bytes[head_len(bytes[0])..]).expect("a bucket holds only what this module packed").0
}

/// Whether the expiry of the record in `bytes` has a version of its own, as that of siblings always has.
#[inline]
pub(crate) fn has_expiry_version(bytes: &[u8]) -> bool {
    bytes[0] & EXPIRY_VERSION != 0
}

/// The value in `bytes` that [`write_with_chain`] wrote; empty for a tombstone.
#[inline]
pub(crate) fn value_of(bytes: &[u8]) -> &[u8] {
    let after_key = split_key(&bytes[head_len(bytes[0])..]);
    let split = after_key
        .and_then(|(key, rest)| if bytes[0] & CHAIN == 0 { Ok((key, rest)) } else { split_chain(rest) });
    split.expect("an entry was parsed before").1
}

/// The key, record and chain in `bytes` that [`write_with_chain`] wrote.
#[inline(always)]
#[expect(clippy::inline_always, reason = "it only adds a check to `parse_with_chain`")]
pub(crate) fn unpack(bytes: &[u8]) -> (&[u8], RecordRef<'_>, &[u8]) {
    parse_with_chain(bytes).expect("a bucket holds only what this module packed")
}

fn flags(record: RecordRef<'_>) -> u8 {
    let flag = |bit, is_set| if is_set { bit } else { 0 };
    flag(TOMBSTONE, record.value.is_none())
        | flag(EXPIRY_VERSION, record.expiry.version != record.version)
        | flag(EXPIRES, record.expiry.at_ms.is_some())
}

fn head_len(flags: u8) -> usize {
    let expiry_version = if flags & EXPIRY_VERSION != 0 { VERSION_BYTES } else { 0 };
    let expires = if flags & EXPIRES != 0 { 8 } else { 0 };
    1 + VERSION_BYTES + expiry_version + expires
}

#[inline]
fn split_key(bytes: &[u8]) -> Result<(&[u8], &[u8]), EntryInvalid> {
    let (key_bytes, rest) = read_varint(bytes)?;
    if key_bytes == 0 || key_bytes > KEY_BYTES_MAX {
        return Err(EntryInvalid::KeyLength { bytes: key_bytes });
    }
    rest.split_at_checked(key_bytes).ok_or(EntryInvalid::TooShort)
}

#[inline]
fn split_chain(bytes: &[u8]) -> Result<(&[u8], &[u8]), EntryInvalid> {
    let (&len, rest) = bytes.split_first().filter(|(len, _)| **len > 0).ok_or(EntryInvalid::TooShort)?;
    rest.split_at_checked(len.into()).ok_or(EntryInvalid::TooShort)
}

#[inline]
pub(crate) fn version_bytes(version: Version) -> [u8; VERSION_BYTES] {
    let mut bytes = [0; VERSION_BYTES];
    bytes[..8].copy_from_slice(&version.timestamp.0.to_le_bytes());
    bytes[8..].copy_from_slice(&version.node.0.to_le_bytes());
    bytes
}

#[inline]
pub(crate) fn read_version(bytes: &[u8]) -> Version {
    Version::new(Timestamp(read_u64(bytes)), NodeId(read_u32(&bytes[8..])))
}

/// The first eight bytes of `bytes`, which has them.
#[inline]
pub(crate) fn read_u64(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes[..8].try_into().expect("eight bytes were cut"))
}

/// The first four bytes of `bytes`, which has them.
#[inline]
pub(crate) fn read_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(bytes[..4].try_into().expect("four bytes were cut"))
}

fn varint_len(value: usize) -> usize {
    match value {
        0..0x80 => 1,
        0x80..0x4000 => 2,
        _ => 3,
    }
}

/// LEB128 of at most three bytes: key lengths end at 32,768.
fn write_varint(out: &mut impl BufMut, mut value: usize) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

#[inline]
fn read_varint(bytes: &[u8]) -> Result<(usize, &[u8]), EntryInvalid> {
    match bytes.split_first() {
        Some((&short, rest)) if short < 0x80 => Ok((short.into(), rest)),
        _ => read_long_varint(bytes),
    }
}

#[cold]
fn read_long_varint(bytes: &[u8]) -> Result<(usize, &[u8]), EntryInvalid> {
    let mut value = 0;
    for (i, &byte) in bytes.iter().take(3).enumerate() {
        value |= usize::from(byte & 0x7f) << (7 * i);
        if byte < 0x80 {
            return Ok((value, &bytes[i + 1..]));
        }
    }
    Err(if bytes.len() < 3 { EntryInvalid::TooShort } else { EntryInvalid::KeyLength { bytes: usize::MAX } })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::records;

    fn packed(key: &[u8], record: RecordRef<'_>) -> Vec<u8> {
        let mut bytes = Vec::new();
        write(&mut bytes, key, record);
        bytes
    }

    proptest! {
        #[test]
        fn what_was_written_is_parsed(key in prop::collection::vec(any::<u8>(), 1..300), record in records()) {
            let bytes = packed(&key, record.view());
            prop_assert_eq!(bytes.len(), len(&key, record.view()));
            prop_assert_eq!(parse(&bytes).unwrap(), (&key[..], record.view()));
            prop_assert_eq!(key_of(&bytes), &key[..]);
        }

        #[test]
        fn a_chain_is_parsed_only_where_one_is_expected(
            chain in prop::collection::vec(any::<u8>(), 1..=255),
            record in records(),
        ) {
            let mut bytes = Vec::new();
            write_with_chain(&mut bytes, b"k", record.view(), &chain);
            prop_assert_eq!(bytes.len(), len(b"k", record.view()) + chain_len(&chain));
            prop_assert_eq!(unpack(&bytes), (&b"k"[..], record.view(), &chain[..]));
            prop_assert_eq!(parse(&bytes), Err(EntryInvalid::UnknownFlags { flags: bytes[0] }));
        }

        #[test]
        fn any_bytes_are_parsed_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            if let Ok((key, record, chain)) = parse_with_chain(&bytes) {
                prop_assert!(len(key, record) + chain_len(chain) <= bytes.len());
            }
        }
    }

    #[test]
    fn the_longest_key_takes_a_three_byte_length_and_a_longer_one_is_refused() {
        let version = Version::new(Timestamp(1), NodeId(1));
        let record = RecordRef { version, value: None, expiry: Expiry { version, at_ms: None } };
        let bytes = packed(&vec![7; KEY_BYTES_MAX], record);
        assert_eq!(bytes.len(), 1 + 12 + 3 + KEY_BYTES_MAX);
        assert_eq!(parse(&bytes).unwrap().0.len(), KEY_BYTES_MAX);
        let longer = packed(&vec![7; KEY_BYTES_MAX + 1], record);
        assert_eq!(parse(&longer), Err(EntryInvalid::KeyLength { bytes: KEY_BYTES_MAX + 1 }));
    }
}
