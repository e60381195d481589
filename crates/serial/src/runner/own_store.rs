//! Lets a small run read the store of its own shard, if that has the only copy of each key.
//!
//! The only copy is a majority. So such a read gives what a read at `QUORUM` would, but at once: the run need not guess, and the
//! runner needs no second copy in its cache. Whatever the store can't answer at once is guessed and read as usual.

use std::fmt::Debug;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_commands::{Need, Stored};
use quorate_types::{Timestamp, Token, mutant};

use super::kept::Kept;
use super::key_map::Hashed;

/// Beyond this size, the keys of a run are guessed, so that the limits on reads apply to them.
const RUN_BYTES_MAX: usize = 32 << 20;
/// Reading a value up to this size again costs less than keeping it. A larger one may have to be decompressed each time.
const UNKEPT_BYTES_MAX: usize = 4 << 10;

/// The records of one keyspace in a store that has the only copy of each.
pub trait OwnStore: Debug + Send + Sync {
    /// The state of `key`, also if it has expired. `None` if its value is on disk.
    fn get(&self, token: Token, key: &[u8]) -> Option<Stored>;

    /// Loads the records of these tokens into the processor's cache.
    fn prefetch(&self, tokens: &[Token]);

    /// The number of the clients' keys besides `others`, if all records up to `flushed` are gone, and whether it is exact. It is not
    /// if some keys expire, because their times are rounded.
    fn count(&self, others: &mut dyn Iterator<Item = &[u8]>, flushed: Timestamp) -> Option<(u64, bool)>;
}

type Place = OnceLock<Box<Node>>;

/// A tree by the bits of the hash, which grows while requests hold references into it.
#[derive(Debug)]
struct Node {
    hash: u64,
    key: Box<[u8]>,
    kept: Kept,
    children: [Place; 4],
}

/// The store while it is lent, and what the current run has read from it.
#[derive(Debug, Default)]
pub(super) struct OwnReads {
    /// With the time of the last flush.
    pub(super) store: Option<(Arc<dyn OwnStore>, Timestamp)>,
    /// A value up to this size is kept even if only its summary is needed.
    pub(super) small_bytes_max: usize,
    root: Place,
    bytes: AtomicUsize,
}

impl OwnReads {
    /// Reads `key` without keeping it.
    #[inline]
    fn read(&self, Hashed { hash, key }: Hashed) -> Option<Stored> {
        let (store, flushed) =
            self.store.as_ref().filter(|_| self.bytes.load(Ordering::Relaxed) < RUN_BYTES_MAX)?;
        let state = store.get(Token(hash), key)?;
        // The mark of a flush reaches the store only after its commit.
        let mut is_flushed = state.version.is_some_and(|version| version.timestamp <= *flushed);
        mutant!(alone::OwnStoreIgnoresFlush => is_flushed &= state.value.is_none());
        Some(if is_flushed { Stored::default() } else { state })
    }

    /// What is needed of `key`. It stays right for the whole run, because only puts change the store, and their keys are found earlier.
    #[inline]
    pub(super) fn get(&self, hashed: Hashed, need: Need) -> Option<&Kept> {
        match self.find(hashed, need) {
            Ok(kept) => Some(kept),
            Err(place) => Some(self.keep(place, hashed, self.read(hashed)?, need)),
        }
    }

    /// The same for a request that holds no reference, so that only a large value is kept.
    #[inline]
    pub(super) fn get_once(&self, hashed: Hashed, need: Need) -> Option<Stored> {
        let place = match self.find(hashed, need) {
            Ok(kept) => return kept.to_state(need),
            Err(place) => place,
        };
        let state = self.read(hashed)?;
        let is_small = state.value.as_ref().is_none_or(|value| value.len() <= UNKEPT_BYTES_MAX);
        if is_small { Some(state) } else { self.keep(place, hashed, state, need).to_state(need) }
    }

    /// What is kept of a key, or else the place for it.
    #[inline]
    fn find(&self, Hashed { hash, key }: Hashed, need: Need) -> Result<&Kept, &Place> {
        let (mut place, mut bits) = (&self.root, hash);
        while let Some(node) = place.get() {
            // A node can't change, so a key whose value is needed after its summary gets a second one.
            if node.hash == hash
                && *node.key == *key
                && (need == Need::Summary || node.kept.whole().is_some())
            {
                return Ok(&node.kept);
            }
            (place, bits) = (&node.children[bits as usize % 4], bits.rotate_right(2));
        }
        Err(place)
    }

    fn keep<'a>(
        &self,
        place: &'a Place,
        Hashed { hash, key }: Hashed,
        state: Stored,
        need: Need,
    ) -> &'a Kept {
        let kept = Kept::at_most(state, if need == Need::Value { usize::MAX } else { self.small_bytes_max });
        self.bytes.fetch_add(kept.bytes(key), Ordering::Relaxed);
        let node = Box::new(Node { hash, key: key.into(), kept, children: [const { Place::new() }; 4] });
        &place.get_or_init(|| node).kept
    }
}
