//! A few dozen neighbouring keys in order, in 16 bytes each however long they are.
//!
//! An entry has the key's token, by which the tables find the whole key, and the place where the key differs from the one before it:
//!
//! ```text
//! key               shared  next
//! order:17          (the leaf's border)
//! order:17:2026-01       8  :202
//! order:17:2026-03      15  3     whole
//! order:23:2025-12       6  23:2
//! ```
//!
//! Those bytes decide most comparisons, so a search reads few whole keys, and usually none.
//!
//! Invariants:
//! - `shared` is exactly the length of the common prefix with the key before, or with the border for the first entry;
//! - no two entries have the same token.
//!
//! Source: Bohannon, McIlroy and Rastogi, Main-Memory Index Structures with Fixed-Size Partial Keys (SIGMOD 2001).

use quorate_types::limits::KEY_BYTES_MAX;
use quorate_types::{Token, prefetch};

use crate::bucket::HashedKey;

const NEXT_BYTES: usize = 4;
/// A leaf grows and shrinks by so many entries, which gives sizes that allocators don't round up.
const GROWTH: usize = 8;

const _: () = assert!(KEY_BYTES_MAX <= u16::MAX as usize && size_of::<Entry>() == 16);

/// Finds the whole key of an entry by its token.
pub(super) trait WholeKeys {
    fn key(&self, token: Token) -> &[u8];

    /// Prefetches the keys of a batch of tokens.
    fn prefetch(&self, tokens: impl Iterator<Item = Token>);
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    token: Token,
    shared: u16,
    /// The bytes of the key after the shared ones. Only the first `known` are valid.
    next: [u8; NEXT_BYTES],
    known: u8,
    /// Whether the key is known to end with them.
    is_whole: bool,
}

impl Entry {
    /// The entry of a key that continues with `rest` after the `shared` bytes.
    #[inline]
    fn new(token: Token, shared: usize, rest: &[u8]) -> Entry {
        let next = std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0));
        let (known, is_whole) = (rest.len().min(NEXT_BYTES) as u8, rest.len() <= NEXT_BYTES);
        Entry { token, shared: shared as u16, next, known, is_whole }
    }

    #[inline]
    fn shared(&self) -> usize {
        self.shared.into()
    }

    #[inline]
    fn next(&self) -> &[u8] {
        &self.next[..self.known.into()]
    }

    /// The same key after a new one, which also has the first `more` of its known bytes.
    #[inline]
    fn after_insertion(self, more: usize) -> Entry {
        Entry {
            is_whole: self.is_whole,
            ..Entry::new(self.token, self.shared() + more, &self.next()[more..])
        }
    }

    /// The same key once the one before it is `removed`.
    fn after_removal(self, removed: Entry) -> Entry {
        if self.shared <= removed.shared {
            return self;
        }
        // It continues as the removed key did, up to the place where they differed. Its own bytes follow if those are all known.
        let inherited = removed.next().get(..self.shared() - removed.shared());
        let (first, second) = inherited.map_or((removed.next(), &[][..]), |first| (first, self.next()));
        let mut rest = [0; 2 * NEXT_BYTES];
        rest[..first.len()].copy_from_slice(first);
        rest[first.len()..][..second.len()].copy_from_slice(second);
        let entry = Entry::new(self.token, removed.shared(), &rest[..first.len() + second.len()]);
        Entry { is_whole: entry.is_whole && self.is_whole && inherited.is_some(), ..entry }
    }
}

#[derive(Debug, Default)]
pub(super) struct Leaf(Vec<Entry>);

impl Leaf {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// The memory of its entries.
    pub fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<Entry>()
    }

    /// The tokens, in the order of their keys.
    pub fn tokens(&self) -> impl Iterator<Item = Token> {
        self.0.iter().map(|entry| entry.token)
    }

    pub fn prefetch(&self) {
        prefetch(&self.0[..]);
    }

    /// The token of the first whole key that inserting `key` will read, if any.
    #[inline]
    pub fn first_needed(&self, border: &[u8], key: &[u8]) -> Option<Token> {
        self.search(key, &mut (0, common_len(border, key)))
    }

    /// Advances `at` over the entries before `key`, and updates how many bytes the key has `shared` with the last of them. Returns the
    /// token of the next entry if its bytes don't show which is first.
    #[inline]
    fn search(&self, key: &[u8], (at, shared): &mut (usize, usize)) -> Option<Token> {
        loop {
            // An entry that shares more with its predecessor has the byte at which that sorts before the key.
            *at += self.0[*at..].iter().take_while(|entry| entry.shared() > *shared).count();
            // One that shares less has a larger byte where its predecessor equals the key.
            let entry = self.0.get(*at).filter(|entry| entry.shared() == *shared)?;
            let (ours, theirs) = (&key[*shared..], entry.next());
            let common = common_len(ours, theirs);
            if common == theirs.len() && !entry.is_whole {
                return Some(entry.token);
            }
            if ours.get(common) < theirs.get(common) {
                return None;
            }
            (*at, *shared) = (*at + 1, *shared + common);
        }
    }

    /// Adds a key that it does not have, and that is not before its `border`.
    pub fn insert(&mut self, border: &[u8], new: HashedKey<'_>, keys: &impl WholeKeys) {
        let mut position = (0, common_len(border, new.key));
        while let Some(token) = self.search(new.key, &mut position) {
            let (at, shared) = position;
            let (ours, theirs) = (&new.key[shared..], &keys.key(token)[shared..]);
            let common = common_len(ours, theirs);
            if ours.get(common) < theirs.get(common) {
                self.0[at] = Entry::new(token, shared + common, &theirs[common..]);
                break;
            }
            // Insertions before it may have used up its bytes.
            self.0[at] = Entry::new(token, shared, theirs);
            position = (at + 1, shared + common);
        }
        let (at, shared) = position;
        if let Some(entry) = self.0.get_mut(at).filter(|entry| entry.shared() == shared) {
            *entry = entry.after_insertion(common_len(&new.key[shared..], entry.next()));
        }
        if self.len() == self.0.capacity() {
            self.0.reserve_exact(GROWTH);
        }
        self.0.insert(at, Entry::new(new.token, shared, &new.key[shared..]));
    }

    /// Removes the key with this token. It reads no whole key, so others may have left the tables too.
    pub fn remove(&mut self, token: Token) {
        let at = self.tokens().position(|it| it == token).expect("the index has each key of the tables");
        let removed = self.0.remove(at);
        if let Some(entry) = self.0.get_mut(at) {
            *entry = entry.after_removal(removed);
        }
        if self.0.capacity() - self.len() > GROWTH {
            self.shrink();
        }
    }

    /// Takes the upper half of its keys. Returns them with the shortest border that separates them from the lower half.
    pub fn split<'k>(&mut self, keys: &'k impl WholeKeys) -> (&'k [u8], Leaf) {
        let half = self.len() / 2;
        let mut upper = Vec::with_capacity((self.len() - half).next_multiple_of(GROWTH));
        upper.extend(self.0.drain(half..));
        self.shrink();
        let first = &mut upper[0];
        let (border, rest) = keys.key(first.token).split_at(first.shared() + 1);
        *first = Entry::new(first.token, border.len(), rest);
        (border, Leaf(upper))
    }

    /// Takes over the keys of the next leaf. `border` is its own.
    pub fn join(&mut self, border: &[u8], mut upper: Leaf, keys: &impl WholeKeys) {
        if let Some(first) = upper.0.first_mut() {
            let (before, key) =
                (self.0.last().map_or(border, |last| keys.key(last.token)), keys.key(first.token));
            let shared = common_len(before, key);
            *first = Entry::new(first.token, shared, &key[shared..]);
        }
        self.0.reserve_exact((self.len() + upper.len()).next_multiple_of(GROWTH) - self.len());
        self.0.append(&mut upper.0);
    }

    /// Moves to a smaller allocation. An allocator may keep the whole block of a vector that only shrinks.
    fn shrink(&mut self) {
        let mut smaller = Vec::with_capacity(self.len().next_multiple_of(GROWTH));
        smaller.append(&mut self.0);
        self.0 = smaller;
    }

    /// Whether each entry describes its key, and the keys ascend from `border` on.
    pub fn is_valid(&self, border: &[u8], keys: &impl WholeKeys) -> bool {
        let mut before = border;
        self.0.iter().all(|entry| {
            let key = keys.key(entry.token);
            let before = std::mem::replace(&mut before, key);
            before <= key
                && entry.shared() == common_len(before, key)
                && key[entry.shared()..].starts_with(entry.next())
                && (!entry.is_whole || key[entry.shared()..] == *entry.next())
        })
    }
}

/// The length of the common prefix.
#[inline]
fn common_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
