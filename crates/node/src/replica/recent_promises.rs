//! The promises that are in the log, but not in the store yet.
//!
//! Nearly every promise is closed within milliseconds, and the store then needs only the closed vote. The others move to the
//! store after [`KEPT_FOR`], and before anything that reads all votes: a checkpoint, a new topology, or the drop of a bucket.

use std::time::Duration;

use bytes::Bytes;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use quorate_types::{KeyedRecord, KeyspaceId, Mono, Timestamp, Token, Version, prefetch};

const KEPT_FOR: Duration = Duration::from_millis(250);

/// A promise that may still be open.
#[derive(Clone, Debug)]
pub(crate) struct OpenPromise {
    /// When it was made, or last checked.
    pub(crate) since: Mono,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) token: Token,
    pub(crate) key: Bytes,
    pub(crate) ballot: Version,
    /// Whether the local coordinator may answer its client before this replica has applied the proposal.
    pub(super) is_lagging: bool,
}

impl OpenPromise {
    pub(crate) fn of(vote: &KeyedRecord, since: Mono) -> OpenPromise {
        let KeyedRecord { keyspace, token, ref key, ref record } = *vote;
        OpenPromise {
            since,
            keyspace,
            token,
            key: key.clone(),
            ballot: record.expiry.version,
            is_lagging: false,
        }
    }

    fn is_for(&self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> bool {
        self.token == token && self.keyspace == keyspace && self.key == key
    }
}

/// The highest such promise of each key. The store never has a higher one.
#[derive(Debug, Default)]
pub(super) struct RecentPromises {
    table: HashTable<OpenPromise>,
    /// No ballot in the table is higher.
    newest: Timestamp,
    /// When the table last ceased to be empty.
    since: Mono,
}

impl RecentPromises {
    #[inline]
    pub(super) fn get(&self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Option<&OpenPromise> {
        self.table.find(token.0, |promise| promise.is_for(keyspace, token, key))
    }

    /// Prefetches the promise that is probably that of `token`.
    #[inline]
    pub(super) fn prefetch(&self, token: Token) {
        self.table.iter_hash(token.0).next().into_iter().for_each(prefetch);
    }

    /// Whether a client of this node may have the answer to a change of the key that still waits for the local log.
    #[inline]
    pub(super) fn is_lagging(&self, keyspace: KeyspaceId, token: Token, key: &[u8]) -> bool {
        !self.table.is_empty() && self.get(keyspace, token, key).is_some_and(|promise| promise.is_lagging)
    }

    pub(super) fn has_any_in(&self, keyspace: KeyspaceId) -> bool {
        self.table.iter().any(|promise| promise.keyspace == keyspace)
    }

    pub(super) fn newest(&self) -> Timestamp {
        self.newest
    }

    /// When they must move to the store.
    pub(super) fn due(&self) -> Option<Mono> {
        (!self.table.is_empty()).then(|| self.since + KEPT_FOR)
    }

    /// Adds the promise of `vote`, which is not below that of its key.
    pub(super) fn insert(&mut self, vote: &KeyedRecord, now: Mono) {
        let ballot = vote.record.expiry.version;
        self.newest = self.newest.max(ballot.timestamp);
        if self.table.is_empty() {
            self.since = now;
        }
        let is_same = |promise: &OpenPromise| promise.is_for(vote.keyspace, vote.token, &vote.key);
        match self.table.entry(vote.token.0, is_same, |promise| promise.token.0) {
            Entry::Occupied(entry) => {
                let promise = entry.into_mut();
                assert!(ballot >= promise.ballot, "a promise falls");
                (promise.since, promise.ballot) = (now, ballot);
            }
            Entry::Vacant(entry) => drop(entry.insert(OpenPromise::of(vote, now))),
        }
    }

    pub(super) fn set_lagging(&mut self, token: Token, ballot: Version) {
        if let Some(promise) =
            self.table.find_mut(token.0, |promise| promise.token == token && promise.ballot == ballot)
        {
            promise.is_lagging = true;
        }
    }

    /// The store has the closed `vote`, which replaces the promise of its key unless that is higher.
    pub(super) fn close(&mut self, vote: &KeyedRecord) {
        match self
            .table
            .find_entry(vote.token.0, |promise| promise.is_for(vote.keyspace, vote.token, &vote.key))
        {
            Ok(entry) if entry.get().ballot <= vote.record.expiry.version => drop(entry.remove()),
            Ok(entry) => entry.into_mut().is_lagging = false,
            Err(_) => {}
        }
    }

    /// Removes all, and returns the oldest first.
    pub(super) fn take_all(&mut self) -> Vec<OpenPromise> {
        let mut all: Vec<OpenPromise> = self.table.drain().collect();
        self.table.shrink_to(2 * all.len(), |promise| promise.token.0);
        all.sort_unstable_by_key(|promise| (promise.since, promise.ballot));
        all
    }
}
