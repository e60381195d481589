//! The disks that a run has lost so far. Every rule that allows for them asks here.

use std::collections::BTreeSet;

use quorate_types::{Consistency, Mono, NodeId};

use super::context::Context;
use super::recorder::Key;
use crate::cluster::node_id;
use crate::history::NodeEventKind;

/// Lost disks, in the order of time.
pub(super) struct Losses(Vec<Loss>);

struct Loss {
    /// A time of the history.
    at: Mono,
    node: NodeId,
    /// Whether the disk went back to an older state. Otherwise it was emptied.
    is_rollback: bool,
}

impl Losses {
    pub fn of_cluster(cx: &Context<'_>) -> Losses {
        let losses = cx.recorder.history.observed().nodes.iter().filter_map(|event| {
            let is_rollback = event.what == NodeEventKind::OldDisk;
            let loss = Loss { at: Mono(event.at_ns), node: event.node, is_rollback };
            (is_rollback || event.what == NodeEventKind::Wipe).then_some(loss)
        });
        Losses(losses.collect())
    }

    /// Those of the nodes that were ever replicas of `key`.
    pub fn of_replicas(cx: &Context<'_>, key: &Key) -> Losses {
        let replicas: Vec<_> =
            cx.groups_ever_counted(key, Consistency::All, 1).flatten().map(node_id).collect();
        Losses::of_cluster(cx).of_nodes(|node| replicas.contains(&node))
    }

    fn of_nodes(mut self, is_meant: impl Fn(NodeId) -> bool) -> Losses {
        self.0.retain(|loss| is_meant(loss.node));
        self
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The time of the first one, or the end of time.
    pub fn first_at(&self) -> Mono {
        self.0.first().map_or(Mono(u64::MAX), |loss| loss.at)
    }

    pub fn includes(&self, node: NodeId) -> bool {
        self.0.iter().any(|loss| loss.node == node)
    }
}

/// Whether an acknowledged change of `key` may be lost, if a key with several replicas survives `emptied_max` empty disks.
///
/// docs/consistency.md: "it survives the loss of `W - 1` disks"
/// docs/internals/rare-cases.md: "only a peer that saw its node go notices that, and not for the last 250 ms"
pub(super) fn may_lose_changes(cx: &Context<'_>, key: &Key, emptied_max: usize) -> bool {
    let voters: Vec<_> = cx.groups_ever_counted(key, Consistency::Quorum, 1).collect();
    let is_replicated = voters.iter().all(|group| group.len() > 1);
    // Disks outside the home do not matter.
    let datacenters: BTreeSet<_> = voters.iter().flatten().map(|k| cx.plan.datacenters.of(*k)).collect();
    let may_vote = |node| datacenters.contains(cx.plan.datacenters.of(cx.cluster.number_of(node)));
    let losses = cx.losses_of(key).of_nodes(may_vote);
    losses.count() > emptied_max * usize::from(is_replicated) || losses.0.iter().any(|loss| loss.is_rollback)
}
