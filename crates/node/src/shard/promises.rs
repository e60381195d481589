//! Ends the votes of this shard: finishes rounds whose proposer is gone, and purges old votes.
//!
//! Invariants:
//! - an open promise is never purged: another replica may have accepted its proposal;
//! - a chain is kept for two thirds of `purge_delay`. A change can be repeated for one third; the rest is for clock skew.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{ChangeKind, ClientChange, Tag};
use quorate_membership::Placement;
use quorate_store::log::PartitionMark;
use quorate_types::{
    KeyVote, KeyedRecord, KeyspaceId, Level, Mono, Now, PageStart, PartitionId, Timestamp, Token, Version,
};

use super::Shard;
use super::voting::VoteWaiter;
use crate::effects::Effects;

/// A replica whose promise is open for this long finishes the round itself.
const RECOVER_AFTER: Duration = Duration::from_secs(2);
/// An idle shard looks at its promises no more often.
const CHECK_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Promises {
    /// Whether the store has or had any vote. If not, no request looks for one.
    pub(super) are_used: bool,
    /// Promises that may be open, oldest first.
    watched: VecDeque<Watched>,
    purge_due: Mono,
}

#[derive(Debug)]
struct Watched {
    due: Mono,
    keyspace: KeyspaceId,
    token: Token,
    key: Bytes,
    ballot: Version,
}

impl Shard {
    /// Finds the votes of the store at a start, and the open ones once it is loaded.
    pub(super) fn find_promises(&mut self) {
        let store = &self.replica.store;
        for keyspace in self.topology.topology().keyspaces().map(Placement::id) {
            if store.stats().all(|(id, _)| id != keyspace.for_votes()) {
                continue;
            }
            self.promises.are_used = true;
            if store.is_loading() {
                return;
            }
            let page = |partition| {
                store.page(keyspace.for_votes(), partition, PageStart::First, usize::MAX, usize::MAX).ready()
            };
            for (key, vote) in self.partitions().filter_map(page).flat_map(|page| page.entries) {
                let (vote, token) = (KeyVote(vote.view()), self.topology.ring().token(&key));
                let watched = Watched { due: Mono(0), keyspace, token, key, ballot: vote.promise() };
                self.promises.watched.extend(vote.is_open().then_some(watched));
            }
        }
    }

    pub(super) fn watch_promise(&mut self, now: Now, promise: &KeyedRecord) {
        let KeyedRecord { keyspace, token, ref key, ref record } = *promise;
        // A client's key is a part of its frame, which it would keep in memory.
        let (due, key) = (now.mono + RECOVER_AFTER, Bytes::copy_from_slice(key));
        self.promises.watched.push_back(Watched { due, keyspace, token, key, ballot: record.newest() });
    }

    pub(super) fn next_promise(&self) -> Option<Mono> {
        let Promises { are_used, watched, purge_due } = &self.promises;
        (*are_used && self.clients.draining.is_none() && !self.replica.store.is_loading())
            .then(|| watched.front().map_or(*purge_due, |first| (first.due + CHECK_EVERY).min(*purge_due)))
    }

    pub(super) fn poll_promises(&mut self, now: Now, out: &mut Effects) {
        if self.next_promise().is_none() {
            return;
        }
        while let Some(watched) = self.promises.watched.pop_front_if(|first| first.due <= now.mono) {
            self.close_promise(now, watched, out);
        }
        if self.promises.purge_due <= now.mono {
            self.purge_votes(now);
        }
    }

    fn close_promise(&mut self, now: Now, watched: Watched, out: &mut Effects) {
        let Watched { keyspace, token, key, ballot, .. } = watched;
        let store = &self.replica.store;
        if !store.vote(keyspace, token, &key).is_some_and(|vote| vote.is_open() && vote.promise() == ballot) {
            return;
        }
        let is_overwritten = store.held(keyspace, token, &key).is_some_and(|held| held.version() >= ballot);
        let closed = KeyedRecord { keyspace, token, key, record: KeyVote::closed(ballot, None) };
        self.watch_promise(now, &closed);
        if self.check_log().is_err()
            || !self.topology.topology().is_held_by(closed.bucket(), self.config.node)
        {
            return;
        }
        if is_overwritten {
            return self.append_vote(closed, None, VoteWaiter::Nobody, out);
        }
        self.counters.promises_recovered += 1;
        self.start_empty_round(now, keyspace, token, closed.key);
    }

    /// Starts a round without commands, which ends open promises and gives all replicas the newest record with its chain.
    pub(super) fn start_empty_round(&mut self, now: Now, keyspace: KeyspaceId, token: Token, key: Bytes) {
        let change = ClientChange {
            origin: self.internal_origin(Tag::new(now.mono, 0)),
            keyspace,
            key,
            token,
            commands: Vec::new(),
            kind: ChangeKind::Change(None),
            level: Level::Linearizable,
            deadline: now.mono + RECOVER_AFTER,
            want_receipt: false,
        };
        self.coordinator.start_change(now, &self.peers, change, &mut self.scratch.effects);
    }

    fn purge_votes(&mut self, now: Now) {
        let kept = self.config.repair.purge_delay * 2 / 3;
        self.promises.purge_due = now.mono + kept / 4;
        let through = Timestamp::from_parts(now.wall_ms.saturating_sub(kept.as_millis() as u64), 0);
        let keyspaces: Vec<_> =
            self.topology.topology().keyspaces().map(|keyspace| keyspace.id().for_votes()).collect();
        for keyspace in keyspaces {
            let mut from = PartitionId(0);
            while let Some(partition) = self.replica.store.next_due(keyspace, from, through) {
                self.purge_agreed(PartitionMark { keyspace, partition, through });
                from = PartitionId(partition.0 + 1);
            }
        }
    }

    /// The keyspace whose votes are stored under `id`, if they are.
    pub(super) fn keyspace_of_votes(&self, id: KeyspaceId) -> Option<KeyspaceId> {
        let topology = self.topology.topology();
        Some(id.for_votes()).filter(|keyspace| {
            topology.keyspace(*keyspace).is_some() || topology.dropped().contains(keyspace)
        })
    }
}
