//! C3: a replica keeps its promises, over restarts too.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_node::LinkId;
use quorate_types::{BucketId, KeyVote, KeyspaceId, RecordRef, Timestamp, Version};
use quorate_wire::{Base, PeerMessage};

use super::{Context, ReadId};
use crate::cluster::node_id;

type KeyId = (KeyspaceId, Bytes);

#[derive(Default)]
pub(crate) struct Promises {
    /// Unanswered proposals.
    sent: BTreeMap<ReadId, (KeyId, Version)>,
    /// The highest ballot that each node has answered.
    answered: BTreeMap<usize, BTreeMap<KeyId, Version>>,
    /// The open promises that each incarnation of a node has logged.
    open: BTreeMap<(usize, u64, KeyId), Version>,
    /// The timestamps of all ballots that were logged.
    ballots: BTreeMap<KeyId, BTreeSet<Timestamp>>,
}

impl Promises {
    /// The timestamps of the ballots that any replica has promised for a key.
    pub fn ballots(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<&BTreeSet<Timestamp>> {
        self.ballots.get(&(keyspace, Bytes::copy_from_slice(key)))
    }

    /// Node `k` has lost its disk.
    pub fn forget_promises(&mut self, k: usize) {
        self.answered.remove(&k);
    }

    /// Notes the proposals that node `k` sends and answers.
    pub fn note_proposal(&mut self, link: LinkId, k: usize, message: &PeerMessage) {
        let Promises { sent, answered, .. } = self;
        match message {
            PeerMessage::Propose { id, proposal, .. } => {
                let promise = proposal.next.unwrap_or(proposal.ballot);
                sent.insert((link, *id), ((proposal.keyspace, proposal.key.clone()), promise));
            }
            PeerMessage::ProposeReply { id, result } => {
                answered.entry(k).or_default().extend(sent.remove(&(link, *id)).filter(|_| result.is_ok()));
            }
            PeerMessage::ProposeCombined { proposals, .. } => {
                for (id, proposal) in proposals {
                    let promise = ((proposal.keyspace, proposal.key.clone()), proposal.ballot);
                    // It stands for the promise of its sender, unless it is the commit of a transaction.
                    let is_commit = proposal.base == Base::Older;
                    answered.entry(k).or_default().extend((!is_commit).then(|| promise.clone()));
                    sent.insert((link, *id), promise);
                }
            }
            PeerMessage::Accepted(ids) => {
                answered.entry(k).or_default().extend(ids.iter().filter_map(|id| sent.remove(&(link, *id))));
            }
            _ => {}
        }
    }

    /// Checks that node `k`, which has started, still has every promise that it answered.
    pub fn check_promises(&mut self, cx: &mut Context<'_>, k: usize) {
        let is_lost = |(id @ (keyspace, key), ballot): (&KeyId, &Version)| {
            let (store, token) = (cx.store_of(k, key), cx.ring.token(key));
            store.vote(*keyspace, token, key).map(KeyVote::promise) < Some(*ballot)
                && store.sealed(keyspace.for_votes(), token.partition()) < ballot.timestamp
                && !cx.has_dropped(k, id, *ballot)
        };
        if self.answered.get(&k).into_iter().flatten().any(is_lost) {
            cx.violated(format!("n{k} has lost a promise in its restart"));
        }
    }

    /// Checks that a vote which node `k` logs does not lower its promise, and is for a complete copy.
    pub fn check_key_vote(
        &mut self,
        cx: &mut Context<'_>,
        k: usize,
        keyspace: KeyspaceId,
        key: &[u8],
        vote: KeyVote<'_>,
    ) {
        let id = (k, cx.replicas[k].machine.incarnation(), (keyspace, Bytes::copy_from_slice(key)));
        let stored = cx.store_of(k, key).vote(keyspace, cx.ring.token(key), key);
        let is_open = stored.is_none_or(|stored| stored.is_open() || stored.promise() < vote.promise());
        self.ballots.entry(id.2.clone()).or_default().insert(vote.promise().timestamp);
        let open = &mut self.open;
        let before = open.remove(&id);
        if !vote.is_open() || !is_open {
            return;
        }
        open.insert(id.clone(), vote.promise());
        if before.is_some_and(|before| before > vote.promise() && !cx.has_dropped(k, &id.2, before)) {
            cx.violated(format!("the promise of n{k} falls to {}", vote.promise()));
        } else if cx.replicas.is_behind(k, cx.partition_of(key))
            && cx.replicas[k].shards()[0].active_topology().is_disk_registered
        {
            cx.violated(format!("n{k} promises though its copy is incomplete"));
        }
    }

    /// Checks that a new write which node `k` logs is not below its open promise.
    pub fn check_write(
        &mut self,
        cx: &mut Context<'_>,
        k: usize,
        keyspace: KeyspaceId,
        key: &[u8],
        record: RecordRef<'_>,
    ) {
        let id = (k, cx.replicas[k].machine.incarnation(), (keyspace, Bytes::copy_from_slice(key)));
        let Some(&promise) = self.open.get(&id) else { return };
        // What a truncation hides changes no round, and a read repair may bring its mark as a tombstone.
        let mark = cx.store_of(k, key).truncation(keyspace);
        let is_truncated =
            mark.is_some_and(|mark| record.newest() <= mark.version() || record.version.is_of_mark());
        // A disk that turns out to be old must catch up, whatever it has promised before: no round would end these promises.
        // The same holds for a member that was set aside.
        let (partition, shards) = (cx.partition_of(key), cx.replicas[k].shards());
        let (shard, version) = (&shards[partition.shard(shards.len())], record.newest());
        let is_incomplete =
            cx.replicas.is_behind(k, partition) || shard.is_outdated(BucketId { keyspace, partition });
        // A conversion ends all rounds, and does not compare tombstones. So repair may still bring one below a late promise.
        let known = shard.active_topology().topology.keyspace(keyspace);
        let is_void = record.value.is_none() && known.is_some_and(|it| it.spec().converted_at().is_some());
        if cx.logged.newest_appended(node_id(k), &id.2) < Some(version)
            && version < promise
            && !is_incomplete
            && !is_truncated
            && !is_void
            && !cx.has_dropped(k, &id.2, promise)
        {
            cx.violated(format!("n{k} takes the write {version} below its promise {promise}"));
        }
    }
}
