//! Lets a small run read the store of its own shard, if that has the only copy of each key.
//!
//! The only copy is a majority. So such a read gives what a read at `QUORUM` would, but at once: the run need not guess, and the
//! runner needs no second copy in its cache. Whatever the store can't answer at once is guessed and read as usual.

use std::fmt::Debug;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_commands::{Need, Stored};
use quorate_types::{Timestamp, Token, mutant};

use super::kept::Kept;
use super::key_map::Hashed;

/// Beyond this size, the keys of a run are guessed, so that the limits on reads apply to them.
const RUN_BYTES_MAX: usize = 32 << 20;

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

/// A tree by the bits of the hash, which grows while requests hold references into it.
#[derive(Debug)]
struct Node {
    key: Bytes,
    kept: Kept,
    children: [OnceLock<Box<Node>>; 4],
}

/// The store while it is lent, and what the current run has read from it.
#[derive(Debug, Default)]
pub(super) struct OwnReads {
    /// With the time of the last flush.
    pub(super) store: Option<(Arc<dyn OwnStore>, Timestamp)>,
    /// A value up to this size is kept even if only its summary is needed.
    pub(super) small_bytes_max: usize,
    root: OnceLock<Box<Node>>,
    bytes: AtomicUsize,
}

impl OwnReads {
    /// Reads `key` without keeping it.
    #[inline]
    pub(super) fn read(&self, Hashed { hash, key }: Hashed) -> Option<Stored> {
        let (store, flushed) = self.store.as_ref()?;
        let state = store.get(Token(hash), key)?;
        // The mark of a flush reaches the store only after its commit.
        let mut is_flushed = state.version.is_some_and(|version| version.timestamp <= *flushed);
        mutant!(alone::OwnStoreIgnoresFlush => is_flushed &= state.value.is_none());
        Some(if is_flushed { Stored::default() } else { state })
    }

    /// What is needed of `key`. It stays right for the whole run, because only puts change the store, and their keys are found earlier.
    #[inline]
    pub(super) fn get(&self, hashed: Hashed, need: Need) -> Option<&Kept> {
        let (mut place, mut bits) = (&self.root, hashed.hash);
        while let Some(node) = place.get() {
            // A node can't change, so a key whose value is needed after its summary gets a second one.
            if node.key == hashed.key && (need == Need::Summary || node.kept.whole().is_some()) {
                return Some(&node.kept);
            }
            (place, bits) = (&node.children[bits as usize % 4], bits.rotate_right(2));
        }
        let state = (self.bytes.load(Ordering::Relaxed) < RUN_BYTES_MAX).then(|| self.read(hashed))??;
        let kept = Kept::at_most(state, if need == Need::Value { usize::MAX } else { self.small_bytes_max });
        self.bytes.fetch_add(kept.bytes(hashed.key), Ordering::Relaxed);
        let node = Node { key: Bytes::copy_from_slice(hashed.key), kept, children: Default::default() };
        Some(&place.get_or_init(|| Box::new(node)).kept)
    }
}
