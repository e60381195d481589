//! Counts the confirmations of the truncations that this shard coordinates.
//!
//! Invariants:
//! - a node counts as truncated when each of its shards has confirmed it, the coordinator's node included;
//! - it counts only if the mark was in time on each of them (`replica/voting/pauses.rs`), and in the process that confirms it;
//! - the level is met by the active topology and by the one that the truncation began with, since rounds may have used either;
//! - only marks at least as large as that of the truncation count;
//! - a confirmation counts once this shard has the sender's epoch: a copy may have been pulled from the sender before it had
//!   the mark. One from before the sender got its disk does not count.

pub(crate) mod query;

use std::collections::BTreeMap;

use quorate_coordinator::{Origin, Truncation};
use quorate_membership::Topology;
use quorate_types::limits::SHARDS_MAX;
use quorate_types::{KeyspaceId, Mono, NodeId, Refusal, TruncationMark, Version, WriteOutcome};
use quorate_wire::MarkArrival;

use self::query::Queries;
use crate::event::LinkPeer;

/// Truncations that one shard coordinates at a time; beyond it: `Exhausted`.
pub(crate) const TRUNCATIONS_MAX: usize = 64;

/// A truncation that this shard coordinates.
#[derive(Debug)]
pub(crate) struct Task {
    id: u64,
    pub(crate) origin: Origin,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) started: Mono,
    deadline: Mono,
    stamp: Version,
    replicas: Truncation,
    /// The same by the topology with which it began.
    first_replicas: Truncation,
    /// The epoch by which `replicas` counts; 0 before the first count, as it may have waited for its timestamp.
    epoch: u64,
    nodes: BTreeMap<NodeId, Answers>,
    refusals: Vec<(NodeId, Refusal)>,
    /// Whether it was sent in this epoch.
    is_sent: bool,
}

/// What the shards of one process have answered.
#[derive(Debug)]
struct Answers {
    peer: LinkPeer,
    /// The epoch of each shard that has confirmed the mark.
    epochs: BTreeMap<u16, u64>,
    /// When the mark has arrived, for each shard that has said so.
    arrivals: BTreeMap<u16, MarkArrival>,
}

impl Answers {
    fn is_late(&self) -> bool {
        self.arrivals.values().any(|arrival| *arrival != MarkArrival::InTime)
    }
}

/// What the replicas receive in the second phase.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Order {
    pub(crate) id: u64,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) mark: TruncationMark,
    pub(crate) deadline: Mono,
}

/// A truncation without a timestamp.
#[derive(Debug)]
pub(crate) struct Unstamped {
    pub(crate) id: u64,
    pub(crate) origin: Origin,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) deadline: Mono,
    pub(crate) replicas: Truncation,
}

impl Task {
    pub(crate) fn new(started: Mono, unstamped: Unstamped, stamp: Version) -> Task {
        let Unstamped { id, origin, keyspace, deadline, replicas } = unstamped;
        Task {
            id,
            first_replicas: replicas.clone(),
            origin,
            keyspace,
            started,
            deadline,
            stamp,
            replicas,
            epoch: 0,
            nodes: BTreeMap::new(),
            refusals: Vec::new(),
            is_sent: false,
        }
    }

    fn mark(&self) -> TruncationMark {
        TruncationMark(self.stamp.timestamp)
    }

    /// A shard has deleted everything up to `mark`.
    fn on_held(&mut self, peer: LinkPeer, epoch: u64, mark: TruncationMark) {
        if mark >= self.mark() {
            self.answers_of(peer).epochs.insert(peer.shard, epoch);
        }
    }

    /// A shard has ended its pause. When it is asked again it may have promised more since, so a mark that was in time stays so.
    fn on_resumed(&mut self, peer: LinkPeer, arrival: MarkArrival) {
        let known = self.answers_of(peer).arrivals.entry(peer.shard).or_insert(arrival);
        if *known != MarkArrival::InTime {
            *known = arrival;
        }
    }

    /// Forgets the answers of an earlier process, which may have lost a mark that was in time before it was durable.
    fn answers_of(&mut self, peer: LinkPeer) -> &mut Answers {
        let new = || Answers { peer, epochs: BTreeMap::new(), arrivals: BTreeMap::new() };
        let answers = self.nodes.entry(peer.node).or_insert_with(new);
        if answers.peer.generation != peer.generation {
            *answers = new();
        }
        answers
    }

    fn order(&self) -> Order {
        Order { id: self.id, keyspace: self.keyspace, mark: self.mark(), deadline: self.deadline }
    }

    /// Counts the confirmations that are valid in `topology`. In a new epoch all nodes are asked again.
    fn count(&mut self, topology: &Topology) {
        if self.epoch != topology.epoch()
            && let Some(keyspace) = topology.keyspace(self.keyspace)
        {
            self.replicas.replan(topology, keyspace);
            (self.epoch, self.is_sent) = (topology.epoch(), false);
        }
        for answers @ Answers { peer, epochs, arrivals } in self.nodes.values() {
            let valid = topology.member(peer.node).map_or(0, |member| member.since)..=topology.epoch();
            let confirmed = epochs.values().filter(|epoch| valid.contains(epoch)).count();
            if confirmed.min(arrivals.len()) < usize::from(peer.shards) {
                continue;
            }
            for replicas in [&mut self.replicas, &mut self.first_replicas] {
                if answers.is_late() { replicas.on_refused(peer.node) } else { replicas.on_acked(peer.node) }
            }
        }
    }

    /// `node` refused the truncation.
    fn on_refused(&mut self, node: NodeId, why: Refusal) {
        self.refusals.push((node, why));
        self.replicas.on_refused(node);
        self.first_replicas.on_refused(node);
    }

    /// The outcome, once it is decided or the deadline has passed. Never `Refused`: some node may have applied it.
    ///
    /// Always waits for `own`, so that a client sees the truncation on the node that it asked.
    fn outcome(&self, now: Mono, own: NodeId) -> Option<WriteOutcome> {
        let is_decided = self.replicas.is_decided()
            && self.first_replicas.is_decided()
            && self.replicas.is_answered_by(own);
        if !is_decided && now < self.deadline {
            return None;
        }
        let acked = self.replicas.acked().min(self.first_replicas.acked());
        let (required, version) = (self.replicas.required(), self.mark().version());
        Some(if acked >= required {
            WriteOutcome::Written { version, expires_at_ms: None, acked, required }
        } else {
            // A mark that was late stays so. Only a new truncation can succeed, so the client gets no version for a retry.
            let version = (!self.nodes.values().any(Answers::is_late)).then_some(version);
            WriteOutcome::Indeterminate { acked, required, version, expires_at_ms: None }
        })
    }

    /// The nodes that confirmed it, and those that refused and why.
    pub(crate) fn replies(&self) -> (Vec<NodeId>, &[(NodeId, Refusal)]) {
        (
            self.nodes.values().filter(|it| !it.epochs.is_empty()).map(|it| it.peer.node).collect(),
            &self.refusals,
        )
    }
}

/// The truncations of a shard.
#[derive(Debug)]
pub(crate) struct Truncations {
    pub(crate) queries: Queries,
    tasks: Vec<Task>,
    last_id: u64,
}

impl Truncations {
    pub(crate) fn new(shard: usize) -> Truncations {
        Truncations { queries: Queries::default(), tasks: Vec::new(), last_id: shard as u64 }
    }

    /// An id that no other shard of this node uses, because all of them hear the answers of each.
    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += SHARDS_MAX as u64;
        self.last_id
    }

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
    pub(crate) fn take_unsent(&mut self) -> Vec<Order> {
        let unsent = self.tasks.iter_mut().filter(|task| !task.is_sent);
        let sent = unsent.map(|task| {
            task.is_sent = true;
            task.order()
        });
        sent.collect()
    }

    /// Truncations already sent, for a node that links later.
    pub(crate) fn sent(&self) -> impl Iterator<Item = Order> {
        self.tasks.iter().filter(|task| task.is_sent).map(Task::order)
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

    pub(crate) fn on_resumed(&mut self, peer: LinkPeer, id: u64, arrival: MarkArrival) {
        self.tasks.iter_mut().filter(|task| task.id == id).for_each(|task| task.on_resumed(peer, arrival));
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
