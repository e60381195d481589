//! The disks that a run has lost so far, and when each had caught up. Every rule that allows for them asks here.

use std::collections::BTreeSet;

use quorate_types::{BucketId, Level, Mono, NodeId};

use super::context::Context;
use super::recorder::Key;
use super::timeline::{NEVER, Span};
use crate::cluster::{Cluster, counted_groups, node_id};

/// How a node has lost copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LossKind {
    Emptied,
    /// Its disk was replaced by an older copy.
    WentBack,
    /// It has lost single records, and has no reason to pull its partitions.
    Damaged,
    /// The cluster has given the member up.
    GivenUp,
}

#[derive(Clone, Copy)]
struct Loss {
    node: NodeId,
    kind: LossKind,
    /// Until the node has pulled all its partitions. A loss that it does not notice never ends.
    span: Span,
}

/// All losses of a run, in the order of time.
#[derive(Default)]
pub(super) struct LostDisks {
    all: Vec<Loss>,
    /// The indexes of those that may still end, and whether their node has noticed them.
    open: Vec<(usize, bool)>,
}

impl LostDisks {
    pub fn on_loss(&mut self, now: Mono, k: usize, kind: LossKind) {
        if matches!(kind, LossKind::Emptied | LossKind::WentBack) {
            self.open.push((self.all.len(), false));
        }
        self.all.push(Loss { node: node_id(k), kind, span: Span::since(now) });
    }

    /// Ends the losses whose nodes say that they have caught up.
    ///
    /// docs/operations/failures.md: "The node takes writes at once, and pulls each partition from all other replicas."
    /// docs/operations/failures.md: "An old copy counts as sound while every peer that knows its later state is down or cut off."
    pub fn observe(&mut self, cluster: &Cluster) {
        self.open.retain_mut(|(index, is_noticed)| {
            let loss = &mut self.all[*index];
            let k = cluster.number_of(loss.node);
            let active = cluster.is_up(k).then(|| cluster.active_topology(k));
            let Some(active) = active.filter(|active| active.is_disk_verified) else { return true };
            *is_noticed |= !active.behind.is_empty();
            let is_complete = active.behind.is_empty() && active.is_disk_registered;
            if is_complete && *is_noticed {
                loss.span.to = cluster.now().mono;
            }
            !is_complete
        });
    }

    /// The node and the span of each loss that has ended.
    pub fn ended(&self) -> impl Iterator<Item = (NodeId, Span)> {
        self.all.iter().filter(|loss| loss.span.to != NEVER).map(|loss| (loss.node, loss.span))
    }

    /// Whether a node other than `k` has lost a disk and not caught up.
    pub fn is_other_incomplete(&self, k: usize) -> bool {
        self.all.iter().any(|loss| loss.node != node_id(k) && loss.span.to == NEVER)
    }
}

/// The losses of some nodes.
#[derive(Default)]
pub(super) struct Losses {
    all: Vec<Loss>,
    /// Whether a majority of the replicas always was more than one.
    is_replicated: bool,
}

impl Losses {
    pub fn of_cluster(cx: &Context<'_>) -> Losses {
        Losses { all: cx.timeline.disks.all.clone(), is_replicated: false }
    }

    /// Those of the nodes that were ever replicas of `bucket`.
    pub fn of_replicas(cx: &Context<'_>, bucket: BucketId) -> Losses {
        let losses = Losses::of_cluster(cx);
        if losses.all.is_empty() {
            return losses;
        }
        let (replicas, topologies) = (cx.replicas_ever(bucket), cx.topologies().after(0));
        let is_replicated = topologies
            .filter(|topology| topology.keyspace(bucket.keyspace).is_some())
            .flat_map(|topology| counted_groups(topology, bucket, Level::Quorum, None))
            .all(|voters| voters.len() > 1);
        Losses { is_replicated, ..losses }.of_nodes(|node| replicas.contains(&node))
    }

    /// Those of the replicas of `key` that count for the majority of a round. Disks outside the home do not matter.
    pub fn of_voters(cx: &Context<'_>, key: &Key) -> Losses {
        let voters = cx.groups_ever_counted(key, Level::Quorum, 1).flatten();
        let datacenters: BTreeSet<_> = voters.map(|k| cx.plan.datacenters.of(k)).collect();
        cx.losses_of(key)
            .of_nodes(|node| datacenters.contains(cx.plan.datacenters.of(cx.cluster.number_of(node))))
    }

    /// Those of all nodes, for a keyspace in which every key has as many replicas as `key`.
    pub fn of_keyspace(cx: &Context<'_>, key: &Key) -> Losses {
        Losses { all: cx.timeline.disks.all.clone(), ..cx.losses_of(key) }
    }

    fn of_nodes(mut self, is_meant: impl Fn(NodeId) -> bool) -> Losses {
        self.all.retain(|loss| is_meant(loss.node));
        self
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn includes(&self, node: NodeId) -> bool {
        self.all.iter().any(|loss| loss.node == node)
    }

    /// Whether a disk was lost or still incomplete during `span`.
    pub fn during(&self, span: Span) -> bool {
        self.all.iter().any(|loss| loss.span.overlaps(span))
    }

    /// Whether all other replicas were complete while `loss` lasted.
    fn is_alone(&self, loss: &Loss) -> bool {
        self.is_replicated && self.all.iter().filter(|other| other.span.overlaps(loss.span)).count() == 1
    }

    /// Whether its node has got back every write that another replica had too.
    fn is_repaired(&self, loss: &Loss) -> bool {
        loss.span.to != NEVER && self.is_alone(loss)
    }

    /// How many losses are not repaired.
    pub fn lasting(&self) -> usize {
        self.all.iter().filter(|loss| !self.is_repaired(loss)).count()
    }

    /// How many of the `copies` that acknowledged a write may be missing by the end of a read.
    ///
    /// docs/consistency.md: "it survives the loss of `W - 1` disks"
    pub fn missing_copies(&self, write: Span, copies: usize, read: Span) -> usize {
        let is_back = |loss: &Loss| {
            copies > 1 && self.is_repaired(loss) && write.to < loss.span.from && loss.span.to < read.from
        };
        self.all
            .iter()
            .filter(|loss| (write.from..=read.to).contains(&loss.span.from) && !is_back(loss))
            .count()
    }

    /// From the first to the last loss that may have taken an acknowledged change, or disordered one of the `puts`.
    ///
    /// docs/consistency.md: "it survives the loss of `W - 1` disks"
    /// docs/consistency.md: "The order is not guaranteed with stand-ins, while a replaced disk is still catching up"
    /// docs/operations/failures.md: "Nobody notices the loss of the last 250 ms."
    pub fn beyond_changes(&self, puts: &[Span]) -> Option<Span> {
        let is_survived = |loss: &Loss| {
            let is_known =
                loss.span.to != NEVER || matches!(loss.kind, LossKind::Emptied | LossKind::GivenUp);
            is_known && self.is_alone(loss) && !puts.iter().any(|put| put.overlaps(loss.span))
        };
        let others = self.all.iter().filter(|loss| !is_survived(loss)).map(|loss| loss.span);
        others.reduce(|first, later| Span::new(first.from, first.to.max(later.to)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(from: u64, to: u64) -> Span {
        Span::new(Mono(from), Mono(to))
    }

    fn emptied(spans: &[Span]) -> Losses {
        let loss =
            |(k, span): (usize, &Span)| Loss { node: node_id(k + 1), kind: LossKind::Emptied, span: *span };
        Losses { all: spans.iter().enumerate().map(loss).collect(), is_replicated: true }
    }

    #[test]
    fn disks_that_catch_up_one_after_the_other_excuse_only_single_copies_and_requests_meanwhile() {
        let losses = emptied(&[span(10, 20), span(30, 40)]);
        let missing = |write, copies, read| losses.missing_copies(write, copies, read);
        assert_eq!(missing(span(1, 2), 2, span(50, 51)), 0);
        assert_eq!(missing(span(1, 2), 1, span(50, 51)), 2);
        assert_eq!(missing(span(9, 11), 2, span(35, 36)), 2);
        assert_eq!(losses.beyond_changes(&[span(1, 2)]), None);
        assert_eq!(losses.beyond_changes(&[span(35, 36)]), Some(span(30, 40)));
    }

    #[test]
    fn disks_that_are_incomplete_together_excuse_earlier_writes_and_no_later_ones() {
        let losses = emptied(&[span(10, 35), span(30, 40)]);
        assert_eq!(losses.missing_copies(span(1, 2), 2, span(50, 51)), 2);
        assert_eq!(losses.missing_copies(span(41, 42), 2, span(50, 51)), 0);
        assert_eq!(losses.beyond_changes(&[]), Some(span(10, 40)));
    }
}
