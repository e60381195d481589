//! Where the scans of large collections have stopped.
//!
//! A cursor has 64 bits, which can't hold a member, and a position would skip elements after a removal. So a cursor is the hash of
//! a member, and a runner remembers the members of recent cursors. An unknown cursor starts again, which only repeats elements.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// The size of a generation. Two are kept, so a cursor survives about 12,000 later ones.
const GENERATION_BYTES: usize = 1 << 20;
/// What a cursor takes besides its member.
const CURSOR_BYTES: usize = 64;
/// Lua and JavaScript lose the lowest bits of larger numbers.
const CURSOR_MAX: u64 = (1 << 53) - 1;

/// For recent cursors, the member at or after which their scans continue.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    new: BTreeMap<u64, Bytes>,
    new_bytes: usize,
    old: BTreeMap<u64, Bytes>,
}

impl Cursors {
    pub(super) fn member(&self, cursor: u64) -> Option<Bytes> {
        self.new.get(&cursor).or_else(|| self.old.get(&cursor)).cloned()
    }

    /// The cursor for `member`, which is never 0.
    pub(super) fn add(&mut self, member: Bytes) -> u64 {
        if self.new_bytes > GENERATION_BYTES {
            (self.old, self.new_bytes) = (std::mem::take(&mut self.new), 0);
        }
        let (cursor, bytes) = (xxh3_64(&member) % CURSOR_MAX + 1, CURSOR_BYTES + member.len());
        if self.new.insert(cursor, member).is_none() {
            self.new_bytes += bytes;
        }
        cursor
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_cursors_are_forgotten_and_recent_ones_are_not() {
        let (mut cursors, member) = (Cursors::default(), |number| Bytes::from(format!("{number:020}")));
        let added: Vec<_> = (0..30_000).map(|number| cursors.add(member(number))).collect();
        assert_eq!(cursors.member(added[0]), None);
        assert_eq!(cursors.member(added[18_000]), Some(member(18_000)));
    }
}
