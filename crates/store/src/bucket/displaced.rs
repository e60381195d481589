//! Embedded votes whose records were replaced or removed. The store turns them into separate votes.

use quorate_types::{Record, RecordRef};

use crate::held::Held;

/// The displaced votes of one keyspace, each with its key. Empty between the calls of the store.
#[derive(Debug, Default)]
pub(crate) struct Displaced(pub Vec<(Vec<u8>, Record)>);

impl Displaced {
    /// Keeps the vote of `held`, if it has one.
    #[inline]
    pub fn add(&mut self, key: &[u8], held: Held<'_>) {
        if let Some(vote) = held.vote() {
            self.push(key, vote);
        }
    }

    #[cold]
    fn push(&mut self, key: &[u8], vote: RecordRef<'_>) {
        self.0.push((key.to_vec(), vote.to_record()));
    }

    /// `new` replaces `held`. Returns the chain of `held` if the version stays; otherwise keeps its vote and returns an empty one.
    #[cold]
    pub fn on_replaced(&mut self, key: &[u8], held: Held<'_>, new: RecordRef<'_>) -> Vec<u8> {
        if new.version == held.version() {
            return held.chain.to_vec();
        }
        self.add(key, held);
        Vec::new()
    }
}
