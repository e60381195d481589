//! The value under the key of a large collection or a stream, which only a serial keyspace has.
//!
//! ```text
//! mark (8 bytes) | kind u8 | format u8 = 2 | len u64 | expiry u64 | bytes of the first root u32 | roots
//! ```
//!
//! `quorate-commands` reads the roots and the pages below them. docs/internals/formats.md has the details.

use bytes::{Buf, BufMut, Bytes};

use super::{Kind, MARK};

const FORMAT: u8 = 2;
const HEADER_BYTES: usize = MARK.len() + 2 + 8 + 8 + 4;
/// No keyspace can hold this many elements. The bound keeps sums of lengths from overflowing.
const LEN_MAX: u64 = 1 << 48;

/// The head of a collection whose elements are in other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head<'a> {
    /// Its kind, or `None` for a stream.
    pub kind: Option<Kind>,
    /// The number of elements. For a stream, this includes the elements that describe it and its consumer groups.
    pub len: usize,
    /// When it expires, in milliseconds since 1970. Its record has no expiry.
    pub expires_at_ms: Option<u64>,
    /// The root pages of its trees. Only a sorted set has a second one.
    pub roots: [&'a [u8]; 2],
}

impl<'a> Head<'a> {
    /// The code of a stream, which follows those of [`Kind`].
    pub(super) const STREAM: u8 = 5;

    /// The head with these parts.
    pub fn new(kind: Option<Kind>, len: usize, expires_at_ms: Option<u64>, roots: [&'a [u8]; 2]) -> Head<'a> {
        Head { kind, len, expires_at_ms, roots }
    }

    /// The head in `value`, or `None` if it is any other value. The roots are not validated.
    pub fn parse(value: &'a [u8]) -> Option<Head<'a>> {
        let (&[code, FORMAT], mut rest) = value.strip_prefix(&MARK)?.split_first_chunk()? else {
            return None;
        };
        let kind = if code == Head::STREAM { None } else { Some(Kind::from_code(code)?) };
        let len = rest.try_get_u64_le().ok().filter(|len| (1..LEN_MAX).contains(len))?;
        let expires_at_ms = Some(rest.try_get_u64_le().ok()?).filter(|at_ms| *at_ms > 0);
        let first_bytes = rest.try_get_u32_le().ok()?;
        let roots = rest.split_at_checked(first_bytes as usize)?.into();
        Some(Head { kind, len: len.try_into().ok()?, expires_at_ms, roots })
    }

    /// The value.
    pub fn encode(&self) -> Bytes {
        let [first, second] = self.roots;
        let mut value = Vec::with_capacity(HEADER_BYTES + first.len() + second.len());
        value.put_slice(&MARK);
        value.put_slice(&[self.kind.map_or(Head::STREAM, |kind| kind as u8), FORMAT]);
        value.put_u64_le(self.len as u64);
        value.put_u64_le(self.expires_at_ms.unwrap_or(0));
        value.put_u32_le(first.len() as u32);
        value.put_slice(first);
        value.put_slice(second);
        value.into()
    }
}
