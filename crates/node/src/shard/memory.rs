//! The shard's memory: eviction, the refusal of new keys, and the changes that a checkpoint takes.

use quorate_store::{Changes, MemoryLimits, Store};
use quorate_types::{KeyedRecord, KeyspaceId, Mono, Refusal, Token};

use super::Shard;
use crate::effects::Effects;

/// Cached records that eviction looks at in a tick, well under a millisecond.
const EVICTION_RECORDS: usize = 2_048;

#[derive(Debug)]
pub(super) struct MemoryState {
    /// Whether the store needs another tick.
    pub(super) has_work: bool,
    /// [`Store::is_full`] at the end of the last tick.
    is_full: bool,
    /// The records applied so far, and since when.
    applied: (u64, Mono),
}

impl MemoryState {
    pub(super) fn new(store: &Store) -> MemoryState {
        MemoryState { has_work: store.is_loading(), is_full: false, applied: (0, Mono(0)) }
    }
}

impl Shard {
    /// Sets the limits of the store's memory.
    pub fn set_memory_limits(&mut self, limits: MemoryLimits) {
        self.replica.store.set_limits(limits);
    }

    /// What has changed through [`Shard::applied_through`], for a checkpoint. End a tick afterwards: writes may have waited for this.
    pub fn take_changes(&mut self, spare: Changes) -> Changes {
        self.replica.store.take_changes(spare)
    }

    /// Evicts values, and starts the reads from disk of this tick.
    pub(super) fn maintain_store(&mut self, out: &mut Effects) {
        let (store, memory) = (&mut self.replica.store, &mut self.replica.memory);
        (memory.has_work, memory.is_full) = (store.evict(EVICTION_RECORDS), store.is_full());
        store.take_fetches(&mut out.fetches);
    }

    /// Frees the store's buffers if nothing was written for [`Changes::KEPT_FOR`].
    pub(super) fn trim_store(&mut self, now: Mono) {
        let (applied, since) = self.replica.memory.applied;
        if applied != self.counters.applied {
            self.replica.memory.applied = (self.counters.applied, now);
        } else if now.since(since) >= Changes::KEPT_FOR {
            self.replica.store.trim();
        }
    }

    /// Refuses a value for a new key while memory is full.
    #[inline]
    pub(super) fn check_room(&mut self, write: &KeyedRecord) -> Result<(), Refusal> {
        if write.record.value.is_none() {
            Ok(())
        } else {
            self.check_memory(write.keyspace, write.token, &write.key)
        }
    }

    /// Refuses a key without a value while memory is full.
    #[inline]
    pub(super) fn check_memory(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Result<(), Refusal> {
        if !self.replica.memory.is_full
            || self.replica.store.held(keyspace, token, key).is_some_and(|it| !it.is_tombstone())
        {
            return Ok(());
        }
        self.counters.limit_memory += 1;
        Err(Refusal::memory_full())
    }
}
