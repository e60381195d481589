//! Where the scans of large collections have stopped.
//!
//! A cursor has 64 bits, which can't hold a member, and a position would skip elements after a removal. So a cursor is the hash of
//! a member, and a runner remembers the members of recent cursors. An unknown cursor starts again, which only repeats elements.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// The size of a generation. Two are kept, so a cursor survives about 12,000 later ones.
const GENERATION_BYTES: usize = 1 << 20;
/// What a cursor takes besides its member.
const CURSOR_BYTES: usize = 64;
/// Lua and JavaScript lose the lowest bits of larger numbers.
const CURSOR_MAX: u64 = (1 << 53) - 1;

/// For recent cursors, the member at or after which their scans continue.
///
/// Clones share them. A large run needs those of its shard, because the calls of one scan may be small and large runs in turn.
#[derive(Clone, Debug, Default)]
pub struct Cursors(Arc<Mutex<Generations>>);

#[derive(Debug, Default)]
struct Generations {
    new: BTreeMap<u64, Bytes>,
    new_bytes: usize,
    old: BTreeMap<u64, Bytes>,
}

impl Cursors {
    fn generations(&self) -> MutexGuard<'_, Generations> {
        self.0.lock().expect("nothing panics while it is locked")
    }

    pub(super) fn member(&self, cursor: u64) -> Option<Bytes> {
        let all = self.generations();
        all.new.get(&cursor).or_else(|| all.old.get(&cursor)).cloned()
    }

    /// The cursor for `member`, which is never 0.
    pub(super) fn add(&self, member: Bytes) -> u64 {
        let all = &mut *self.generations();
        if all.new_bytes > GENERATION_BYTES {
            (all.old, all.new_bytes) = (std::mem::take(&mut all.new), 0);
        }
        let (cursor, bytes) = (xxh3_64(&member) % CURSOR_MAX + 1, CURSOR_BYTES + member.len());
        if all.new.insert(cursor, member).is_none() {
            all.new_bytes += bytes;
        }
        cursor
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_cursors_are_forgotten_and_recent_ones_are_not() {
        let (cursors, member) = (Cursors::default(), |number| Bytes::from(format!("{number:020}")));
        let added: Vec<_> = (0..30_000).map(|number| cursors.add(member(number))).collect();
        assert_eq!(cursors.member(added[0]), None);
        assert_eq!(cursors.member(added[18_000]), Some(member(18_000)));
    }
}
