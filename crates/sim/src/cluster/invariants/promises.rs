//! C3: a replica keeps its promises, over restarts too.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_node::LinkId;
use quorate_store::Store;
use quorate_types::{BucketId, KeyVote, KeyspaceId, Timestamp, Version};
use quorate_wire::PeerMessage;

use super::ReadId;
use crate::cluster::{Cluster, node_id};

type KeyId = (KeyspaceId, Bytes);

#[derive(Default)]
pub(super) struct Promises {
    /// Unanswered proposals.
    sent: BTreeMap<ReadId, (KeyId, Version)>,
    /// The highest ballot that each node has answered.
    answered: BTreeMap<usize, BTreeMap<KeyId, Version>>,
    /// The open promises that each incarnation of a node has logged.
    open: BTreeMap<(usize, u64, KeyId), Version>,
    /// The timestamps of all ballots that were logged.
    ballots: BTreeMap<KeyId, BTreeSet<Timestamp>>,
}

impl Cluster {
    /// Whether a replica of a key waits for a proposal.
    pub fn has_open_promise(&self, space: usize, key: &[u8]) -> bool {
        let (keyspace, token) = (self.spec.keyspaces[space].id(), self.topology().ring().token(key));
        let mut replicas = self.replicas_in(space, key).into_iter().filter(|k| self.is_up(*k));
        replicas.any(|k| self.store_of(k, key).vote(keyspace, token, key).is_some_and(KeyVote::is_open))
    }

    /// The timestamps of the ballots that any replica has promised for a key.
    pub(crate) fn ballots(&self, space: usize, key: &[u8]) -> Option<&BTreeSet<Timestamp>> {
        self.invariants.promises.ballots.get(&(self.spec.keyspaces[space].id(), Bytes::copy_from_slice(key)))
    }

    fn store_of(&self, k: usize, key: &[u8]) -> &Store {
        self.running(k).store_of(self.partition_of(key))
    }

    fn has_moved_from(&self, k: usize, (keyspace, key): &KeyId) -> bool {
        self.has_dropped(k, BucketId { keyspace: *keyspace, partition: self.partition_of(key) })
    }

    /// Node `k` has lost its disk.
    pub(crate) fn forget_promises(&mut self, k: usize) {
        self.invariants.promises.answered.remove(&k);
    }

    /// Node `k` has started.
    pub(crate) fn check_promises(&mut self, k: usize) {
        let is_lost = |(id @ (keyspace, key), ballot): (&KeyId, &Version)| {
            let (store, token) = (self.store_of(k, key), self.topology().ring().token(key));
            store.vote(*keyspace, token, key).map(KeyVote::promise) < Some(*ballot)
                && store.sealed(keyspace.for_votes(), token.partition()) < ballot.timestamp
                && !self.has_moved_from(k, id)
        };
        if self.invariants.promises.answered.get(&k).into_iter().flatten().any(is_lost) {
            self.violated(format!("n{k} has lost a promise in its restart"));
        }
    }

    /// Node `k` sends a message.
    pub(super) fn note_proposal(&mut self, link: LinkId, k: usize, message: &PeerMessage) {
        let Promises { sent, answered, .. } = &mut self.invariants.promises;
        match message {
            PeerMessage::Propose { id, proposal, .. } => {
                sent.insert((link, *id), ((proposal.keyspace, proposal.key.clone()), proposal.ballot));
            }
            PeerMessage::ProposeReply { id, result } => {
                answered.entry(k).or_default().extend(sent.remove(&(link, *id)).filter(|_| result.is_ok()));
            }
            _ => {}
        }
    }

    /// Node `k` logs a vote.
    pub(super) fn check_key_vote(&mut self, k: usize, keyspace: KeyspaceId, key: &[u8], vote: KeyVote<'_>) {
        let id = (k, self.incarnation(k), (keyspace, Bytes::copy_from_slice(key)));
        let is_open = self
            .store_of(k, key)
            .vote(keyspace, self.topology().ring().token(key), key)
            .is_some_and(KeyVote::is_open);
        self.invariants.promises.ballots.entry(id.2.clone()).or_default().insert(vote.promise().timestamp);
        let open = &mut self.invariants.promises.open;
        let before = open.remove(&id);
        if !vote.is_open() || !is_open {
            return;
        }
        open.insert(id.clone(), vote.promise());
        if before > Some(vote.promise()) && !self.has_moved_from(k, &id.2) {
            self.violated(format!("the promise of n{k} falls to {}", vote.promise()));
        } else if self.is_behind(k, self.partition_of(key)) && self.active_topology(k).is_disk_registered {
            self.violated(format!("n{k} promises though its copy is incomplete"));
        }
    }

    /// Node `k` logs a write.
    pub(super) fn check_write(&mut self, k: usize, keyspace: KeyspaceId, key: &[u8], version: Version) {
        let id = (k, self.incarnation(k), (keyspace, Bytes::copy_from_slice(key)));
        let Some(&promise) = self.invariants.promises.open.get(&id) else { return };
        let is_truncated = self.store_of(k, key).truncation(keyspace).is_some();
        // A disk that turns out to be old must catch up, whatever it has promised before: no round would end these promises.
        let is_incomplete = self.is_behind(k, self.partition_of(key));
        if self.invariants.logged.newest_appended(node_id(k), &id.2) < Some(version)
            && version < promise
            && !is_incomplete
            && !is_truncated
            && !self.has_moved_from(k, &id.2)
        {
            self.violated(format!("n{k} takes the write {version} below its promise {promise}"));
        }
    }
}
