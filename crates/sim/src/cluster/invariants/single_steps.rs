//! C5: a change that takes fewer steps writes only what a full round could have written.
//!
//! - A combined proposal is sent after the promise of its sender is durable. The first node to accept it is another one, which has
//!   logged nothing above its base, and has that base if it is a put.
//! - A change without any promise is made by the only replica. It builds on the newest record in that replica's log, and is
//!   answered when it is durable.
//!
//! The commit of a transaction needs no promise, and has the rules of [`intents`](super::intents).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_node::Topology;
use quorate_store::log::LogEntry;
use quorate_types::intent::Commit;
use quorate_types::{KeyVote, KeyspaceId, Version};
use quorate_wire::{Base, PeerMessage, ResponseBody};

use super::Context;
use crate::cluster::node_id;
use crate::cluster::tasks::ShardId;

type KeyId = (KeyspaceId, Bytes);

#[derive(Default)]
pub(super) struct SingleSteps {
    /// The newest value that each node has logged since its start.
    newest: BTreeMap<(usize, KeyId), Version>,
    /// All ballots that any node has logged.
    ballots: BTreeSet<Version>,
    /// The promises of proposers that wait for a sync, each with the last sequence number of its tick.
    unsynced: BTreeMap<Version, (ShardId, u64)>,
    /// The combined proposals that no node has accepted.
    combined: BTreeMap<Version, Base>,
    /// The direct changes that are not answered, with the version that they must build on.
    direct: BTreeMap<Version, (KeyId, Option<Version>)>,
}

impl SingleSteps {
    pub fn on_started(&mut self, k: usize) {
        self.newest.retain(|(node, _), _| *node != k);
    }

    pub fn on_durable(&mut self, shard: ShardId, through: u64) {
        self.unsynced.retain(|_, (of, last)| *of != shard || *last > through);
    }

    pub fn check_sent(&mut self, cx: &mut Context<'_>, k: usize, message: &PeerMessage) {
        let PeerMessage::ProposeCombined { proposals, .. } = message else { return };
        for (_, proposal) in proposals {
            let is_promised =
                self.ballots.contains(&proposal.ballot) && !self.unsynced.contains_key(&proposal.ballot);
            if !is_promised && proposal.base != Base::Older {
                cx.violated(format!("n{k} proposes {} before its own promise is durable", proposal.ballot));
            }
            self.combined.insert(proposal.ballot, proposal.base);
        }
    }

    /// Checks an entry of a tick that began in `epoch`, and whose last sequence number is `through`.
    pub fn check_entry(
        &mut self,
        cx: &mut Context<'_>,
        (shard, epoch): (ShardId, u64),
        through: u64,
        entry: &LogEntry<'_>,
    ) {
        let (keyspace, key, vote, record) = match *entry {
            LogEntry::Mutation { keyspace, key, record } => (keyspace, key, None, Some(record)),
            LogEntry::Vote { keyspace, key, vote, record } => (keyspace, key, Some(KeyVote(vote)), record),
            _ => return,
        };
        let (k, id) = (shard.0, (keyspace, Bytes::copy_from_slice(key)));
        if let Some(vote) = vote {
            let ballot = vote.promise();
            let commit = record.and_then(|it| Commit::id_in(it.value?)).filter(|it| it.version == ballot);
            let is_own_first = self.ballots.insert(ballot) && ballot.node == node_id(k) && commit.is_none();
            if is_own_first && vote.is_open() {
                self.unsynced.insert(ballot, (shard, through));
            } else if is_own_first && record.is_some() {
                check_only_replica(cx, (shard, epoch), &id, ballot);
                self.direct.insert(ballot, (id.clone(), self.newest_kept(cx, k, &id)));
            } else if let Some(base) = record.and_then(|_| self.combined.remove(&ballot)) {
                self.check_first_accept(cx, k, &id, ballot, base);
            }
        }
        if let Some(record) = record {
            let newest = self.newest.entry((k, id)).or_insert(record.version);
            *newest = record.version.max(*newest);
        }
    }

    pub fn check_answer(&mut self, cx: &mut Context<'_>, k: usize, body: &ResponseBody) {
        let ResponseBody::Changed(changed) = body else { return };
        let Some(version) = changed.version.filter(|_| changed.is_written && !changed.is_repeated) else {
            return;
        };
        let Some((id, newest)) = self.direct.remove(&version) else { return };
        // A key has no record once its corrupt value is given up.
        if changed.based_on.is_some() && changed.based_on < newest {
            cx.violated(format!(
                "the change {version} of n{k} does not build on the newest record of its log"
            ));
        } else if cx.logged.newest_durable(node_id(k), &id) < Some(version) {
            cx.violated(format!("n{k} answers the change {version} before it is durable"));
        }
    }

    /// The newest value that node `k` has logged, unless it may have purged or dropped it.
    fn newest_kept(&self, cx: &Context<'_>, k: usize, id: &KeyId) -> Option<Version> {
        let newest = *self.newest.get(&(k, id.clone()))?;
        let sealed = cx.store_of(k, &id.1).sealed(id.0, cx.partition_of(&id.1));
        (newest.timestamp > sealed && !cx.has_dropped(k, id, newest)).then_some(newest)
    }

    fn check_first_accept(&self, cx: &mut Context<'_>, k: usize, id: &KeyId, ballot: Version, base: Base) {
        let (version, is_put) = match base {
            Base::Change(version) => (Some(version), false),
            Base::Other { versions, .. } => (versions.map(|(value, _)| value), true),
            Base::Older => return,
        };
        let is_truncated =
            cx.store_of(k, &id.1).truncation(id.0).is_some_and(|mark| version <= Some(mark.version()));
        if ballot.node == node_id(k) {
            cx.violated(format!("n{k} is the first to accept its own combined proposal {ballot}"));
        } else if self.newest_kept(cx, k, id) > version {
            cx.violated(format!("n{k} accepts {ballot}, though it has a record above the base"));
        } else if is_put && !is_truncated && cx.logged.newest_appended(node_id(k), id) < version {
            cx.violated(format!("n{k} accepts {ballot}, though it lacks the put that is the base"));
        }
    }
}

fn check_only_replica(cx: &mut Context<'_>, (shard, epoch): (ShardId, u64), id: &KeyId, ballot: Version) {
    let is_alone = |topology: &Arc<Topology>| {
        let sets = topology.keyspace(id.0).map(|keyspace| keyspace.replica_sets(cx.partition_of(&id.1)));
        sets.is_some_and(|sets| sets.replicas().eq([node_id(shard.0)]))
    };
    let mut topologies = cx.topologies.range(epoch..=cx.replicas.topology_of(shard).epoch());
    if !topologies.any(|(_, topology)| is_alone(topology)) {
        cx.violated(format!(
            "n{} makes the change {ballot} without a promise, though the key has other replicas",
            shard.0
        ));
    }
}
