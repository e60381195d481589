//! Counts the confirmations of the truncations that this shard coordinates.
//!
//! Invariants:
//! - a node counts as truncated when each of its shards has confirmed it, the coordinator's node included;
//! - only marks at least as large as that of the truncation count;
//! - a confirmation counts once this shard has the sender's epoch: a copy may have been pulled from the sender before it had
//!   the mark. One from before the sender got its disk does not count.

pub(crate) mod query;

use std::collections::BTreeMap;

use quorate_coordinator::{Origin, Truncation};
use quorate_membership::Topology;
use quorate_types::{KeyspaceId, Mono, NodeId, Refusal, TruncationMark, Version, WriteOutcome};

use self::query::Queries;
use crate::event::LinkPeer;

/// Truncations that one shard coordinates at a time; beyond it: `Overloaded`.
pub(crate) const TRUNCATIONS_MAX: usize = 64;
/// How often a truncation gets a larger timestamp because a replica of an older release holds a version from the future.
const RESTAMPS_MAX: u8 = 3;

/// A truncation that this shard coordinates.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) origin: Origin,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) started: Mono,
    deadline: Mono,
    stamp: Version,
    replicas: Truncation,
    /// The epoch by which `replicas` counts; 0 before the first count, as it may have waited for its timestamp.
    epoch: u64,
    /// The shards that confirmed it, each with its epoch, by node.
    shards: BTreeMap<NodeId, (LinkPeer, BTreeMap<u16, u64>)>,
    refusals: Vec<(NodeId, Refusal)>,
    restamps_left: u8,
    /// Whether it was sent with this timestamp.
    is_sent: bool,
}

/// A truncation without a timestamp.
#[derive(Debug)]
pub(crate) struct Unstamped {
    pub(crate) origin: Origin,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) deadline: Mono,
    pub(crate) replicas: Truncation,
}

impl Task {
    pub(crate) fn new(started: Mono, unstamped: Unstamped, stamp: Version) -> Task {
        let Unstamped { origin, keyspace, deadline, replicas } = unstamped;
        Task {
            origin,
            keyspace,
            started,
            deadline,
            stamp,
            replicas,
            epoch: 0,
            shards: BTreeMap::new(),
            refusals: Vec::new(),
            restamps_left: RESTAMPS_MAX,
            is_sent: false,
        }
    }

    /// Marks a retry, which keeps its timestamp: the first attempt may have been applied, and a larger timestamp
    /// would delete newer writes.
    pub(crate) fn keeping_its_stamp(self) -> Task {
        Task { restamps_left: 0, ..self }
    }

    fn mark(&self) -> TruncationMark {
        TruncationMark(self.stamp.timestamp)
    }

    /// A shard has deleted everything up to `mark`.
    fn on_held(&mut self, peer: LinkPeer, epoch: u64, mark: TruncationMark) {
        if mark < self.mark() {
            return;
        }
        let (known, epochs) = self.shards.entry(peer.node).or_insert_with(|| (peer, BTreeMap::new()));
        if known.generation != peer.generation {
            (*known, *epochs) = (peer, BTreeMap::new());
        }
        epochs.insert(peer.shard, epoch);
    }

    /// Counts the confirmations that are valid in `topology`. In a new epoch all nodes are asked again.
    fn count(&mut self, topology: &Topology) {
        if self.epoch != topology.epoch()
            && let Some(keyspace) = topology.keyspace(self.keyspace)
        {
            self.replicas.replan(topology, keyspace);
            (self.epoch, self.is_sent) = (topology.epoch(), false);
        }
        for (peer, epochs) in self.shards.values() {
            let valid = topology.member(peer.node).map_or(0, |member| member.since)..=topology.epoch();
            if epochs.values().filter(|epoch| valid.contains(epoch)).count() >= usize::from(peer.shards) {
                self.replicas.on_acked(peer.node);
            }
        }
    }

    /// `node` refused the truncation.
    fn on_refused(&mut self, node: NodeId, why: Refusal) {
        self.refusals.push((node, why));
        self.replicas.on_refused(node);
    }

    /// Starts again with a timestamp above the newest version of a replica.
    fn restamp(&mut self, stamp: Version) {
        self.restamps_left -= 1;
        self.shards.clear();
        self.replicas.begin_again();
        (self.stamp, self.is_sent) = (stamp, false);
    }

    /// The outcome, once it is decided or the deadline has passed. Never `Rejected`: some node may have applied it.
    ///
    /// Always waits for `own`, so that a client sees the truncation on the node that it asked.
    fn outcome(&self, now: Mono, own: NodeId) -> Option<WriteOutcome> {
        let is_decided = self.replicas.is_decided() && self.replicas.is_answered_by(own);
        if !is_decided && now < self.deadline {
            return None;
        }
        let (acked, required, version) =
            (self.replicas.acked(), self.replicas.required(), self.mark().version());
        Some(if acked >= required {
            WriteOutcome::Written { version, expires_at_ms: None, acked, required }
        } else {
            WriteOutcome::Indeterminate { acked, required, version: Some(version), expires_at_ms: None }
        })
    }

    /// The nodes that confirmed it, and those that refused and why.
    pub(crate) fn replies(&self) -> (Vec<NodeId>, &[(NodeId, Refusal)]) {
        (self.shards.keys().copied().collect(), &self.refusals)
    }
}

/// The truncations of a shard.
#[derive(Debug, Default)]
pub(crate) struct Truncations {
    pub(crate) queries: Queries,
    tasks: Vec<Task>,
}

impl Truncations {
    pub(crate) fn is_full(&self) -> bool {
        self.len() >= TRUNCATIONS_MAX
    }

    /// Truncations in progress.
    pub(crate) fn len(&self) -> usize {
        self.queries.len() + self.tasks.len()
    }

    pub(crate) fn begin(&mut self, task: Task) {
        self.tasks.push(task);
    }

    /// Counts the confirmations so far by the active topology.
    pub(crate) fn count(&mut self, topology: &Topology) {
        self.tasks.iter_mut().for_each(|task| task.count(topology));
    }

    /// Truncations to send now.
    pub(crate) fn take_unsent(&mut self) -> Vec<(KeyspaceId, TruncationMark, Mono)> {
        let unsent = self.tasks.iter_mut().filter(|task| !task.is_sent);
        let sent = unsent.map(|task| {
            task.is_sent = true;
            (task.keyspace, task.mark(), task.deadline)
        });
        sent.collect()
    }

    /// Truncations already sent, for a node that links later.
    pub(crate) fn sent(&self) -> impl Iterator<Item = (KeyspaceId, TruncationMark, Mono)> {
        self.tasks.iter().filter(|task| task.is_sent).map(|task| (task.keyspace, task.mark(), task.deadline))
    }

    /// Truncations that are finished, each with its outcome.
    pub(crate) fn take_ended(&mut self, now: Mono, own: NodeId) -> Vec<(Task, WriteOutcome)> {
        if self.tasks.is_empty() {
            return Vec::new();
        }
        let (ended, open): (Vec<_>, Vec<_>) = std::mem::take(&mut self.tasks)
            .into_iter()
            .map(|task| (task.outcome(now, own), task))
            .partition(|(outcome, _)| outcome.is_some());
        self.tasks = open.into_iter().map(|(_, task)| task).collect();
        ended.into_iter().filter_map(|(outcome, task)| Some((task, outcome?))).collect()
    }

    /// A shard with this epoch has deleted everything of `keyspace` up to `mark`.
    pub(crate) fn on_held(&mut self, peer: LinkPeer, epoch: u64, keyspace: KeyspaceId, mark: TruncationMark) {
        for task in self.tasks.iter_mut().filter(|task| task.keyspace == keyspace) {
            task.on_held(peer, epoch, mark);
        }
    }

    /// `node` refuses `mark`.
    pub(crate) fn on_refused(
        &mut self,
        node: NodeId,
        keyspace: KeyspaceId,
        mark: TruncationMark,
        why: &Refusal,
    ) {
        for task in self.under(keyspace, mark) {
            task.on_refused(node, why.clone());
        }
    }

    /// Whether a truncation with this mark may get a larger one.
    pub(crate) fn may_restamp(&mut self, keyspace: KeyspaceId, mark: TruncationMark) -> bool {
        self.under(keyspace, mark).any(|task| task.restamps_left > 0)
    }

    pub(crate) fn restamp(&mut self, keyspace: KeyspaceId, mark: TruncationMark, stamp: Version) {
        for task in self.under(keyspace, mark).filter(|task| task.restamps_left > 0) {
            task.restamp(stamp);
        }
    }

    fn under(&mut self, keyspace: KeyspaceId, mark: TruncationMark) -> impl Iterator<Item = &mut Task> {
        self.tasks.iter_mut().filter(move |task| task.keyspace == keyspace && task.mark() == mark)
    }

    /// When the next deadline is due.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.tasks.iter().map(|task| task.deadline).chain(self.queries.next_timer()).min()
    }
}

#[cfg(test)]
mod tests;
