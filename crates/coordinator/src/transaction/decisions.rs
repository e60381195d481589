//! The decision keys of a shard.
//!
//! A key serves one transaction after another, because a new key for each would fill the memory with tombstones while a node is
//! down. It is free again once all intents of its commit are resolved. The next commit may then overwrite that one: a late finisher
//! finds a record above its id, and rolls back intents that no longer exist. So only a key that stays free needs a round to delete its
//! commit. A key whose commit has an unknown outcome is never used again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::intent::TransactionId;
use quorate_types::{KeyspaceId, Mono, Version};

/// How long a commit stays in a free key, well below the time after which replicas finish it.
const IDLE_MAX: Duration = Duration::from_millis(400);
/// The commits of this much time are forgotten together.
const IDLE_STEP: Duration = Duration::from_millis(100);

/// A decision key that one transaction may use.
#[derive(Clone, Copy, Debug)]
pub(super) struct FreeKey {
    /// The version that names it.
    pub(super) name: Version,
    /// The newest version that it is known to have.
    pub(super) newest: Version,
    /// Since when it has a resolved commit, whose id is `newest`.
    pub(super) committed: Option<Mono>,
}

#[derive(Debug, Default)]
pub(super) struct Decisions {
    /// The last key is used next, so that those which are not needed stay free.
    free: BTreeMap<KeyspaceId, Vec<FreeKey>>,
    /// No commit in a free key is older.
    oldest: Option<Mono>,
    /// The commits whose keys a finisher of this shard is resolving.
    pub(super) finished: BTreeSet<TransactionId>,
}

impl Decisions {
    pub(super) fn take(&mut self, keyspace: KeyspaceId) -> Option<FreeKey> {
        self.free.get_mut(&keyspace)?.pop()
    }

    pub(super) fn give_back(&mut self, keyspace: KeyspaceId, key: FreeKey) {
        let keys = self.free.entry(keyspace).or_default();
        keys.insert(if key.committed.is_some() { keys.len() } else { 0 }, key);
        self.oldest = self.oldest.into_iter().chain(key.committed).min();
    }

    /// When [`Decisions::take_idle`] is due.
    pub(super) fn idle_at(&self) -> Option<Mono> {
        self.oldest.map(|oldest| oldest + IDLE_MAX + IDLE_STEP)
    }

    /// Removes the keys that have had their commits for long enough, and returns those.
    pub(super) fn take_idle(&mut self, now: Mono) -> Vec<(KeyspaceId, TransactionId)> {
        let mut idle = Vec::new();
        for (keyspace, keys) in &mut self.free {
            let taken =
                keys.extract_if(.., |key| key.committed.is_some_and(|since| now.since(since) >= IDLE_MAX));
            idle.extend(
                taken.map(|key| (*keyspace, TransactionId { version: key.newest, decision: key.name })),
            );
        }
        self.oldest = self.free.values().flatten().filter_map(|key| key.committed).min();
        idle
    }

    pub(super) fn has_commit_in(&self, keyspace: KeyspaceId) -> bool {
        self.free.get(&keyspace).is_some_and(|keys| keys.iter().any(|key| key.committed.is_some()))
    }
}
