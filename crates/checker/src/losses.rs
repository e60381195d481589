//! Lost disks: each loses one copy of everything.
//!
//! These are wiped disks, disks with an older state, and, where writes are acknowledged before they are synced, power
//! cuts. From then on every earlier write counts as held by one replica less. That is too lenient where the node got
//! its copy back, or is no replica of the key. A history file does not tell, but a simulation does.

use std::ops::RangeInclusive;

use quorate_types::{Mono, NodeId};

use crate::history::{History, NodeEventKind, Sync};

pub(super) const NEVER: Mono = Mono(u64::MAX);

/// When each node lost its disk, in the order of time.
#[derive(Clone, Debug)]
pub(super) struct DiskLosses(Vec<(Mono, NodeId)>);

impl DiskLosses {
    pub(super) fn of(history: &History) -> DiskLosses {
        let synced_later = history.header().keyspaces.iter().any(|promise| promise.sync == Sync::Later);
        let is_loss = |what| match what {
            // docs/consistency.md: "it survives the loss of `W - 1` disks"
            NodeEventKind::Wipe | NodeEventKind::OldDisk => true,
            // docs/configs/all-settings.toml: "With the last two, a power loss can lose acknowledged writes."
            NodeEventKind::PowerCut => synced_later,
            _ => false,
        };
        let lost = history.observed().nodes.iter().filter(|event| is_loss(event.what));
        DiskLosses(lost.map(|event| (Mono(event.at_ns), event.node)).collect())
    }

    /// Those of some nodes.
    pub(super) fn of_nodes(&self, is_wanted: impl Fn(NodeId) -> bool) -> DiskLosses {
        DiskLosses(self.0.iter().filter(|(_, lost)| is_wanted(*lost)).copied().collect())
    }

    /// Each counted so many times.
    pub(super) fn repeated(&self, times: usize) -> DiskLosses {
        DiskLosses(self.0.iter().flat_map(|loss| std::iter::repeat_n(*loss, times)).collect())
    }

    /// Those that are not repaired, and the time that each of the others took. A loss is repaired if its node has caught up while all
    /// others were complete: it then has every write again that another replica had too.
    ///
    /// docs/operations/failures.md: "The node takes writes at once, and pulls each partition from all other replicas."
    pub(super) fn without_repaired(&self, history: &History) -> (DiskLosses, Vec<RangeInclusive<Mono>>) {
        let end = |&(at, node): &(Mono, NodeId)| history.caught_up(node, at).unwrap_or(NEVER);
        let is_repaired = |loss: &(Mono, NodeId)| {
            let is_apart =
                |other: &(Mono, NodeId)| other == loss || end(other) < loss.0 || end(loss) < other.0;
            end(loss) != NEVER && self.0.iter().all(is_apart)
        };
        let (repaired, lasting): (Vec<_>, Vec<_>) = self.0.iter().copied().partition(is_repaired);
        (DiskLosses(lasting), repaired.iter().map(|loss| loss.0..=end(loss)).collect())
    }

    pub(super) fn first(&self) -> Option<Mono> {
        self.0.first().map(|(at, _)| *at)
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn count_before(&self, time: Mono) -> usize {
        self.0.partition_point(|(at, _)| *at < time)
    }

    /// From `begun` to `end`, both included.
    pub(super) fn count_between(&self, begun: Mono, end: Mono) -> usize {
        self.count_before(Mono(end.0.saturating_add(1))).saturating_sub(self.count_before(begun))
    }

    /// Whether `node` lost its disk from `begun` to `end`, both included.
    pub(super) fn of_node(&self, node: NodeId, begun: Mono, end: Mono) -> bool {
        self.0.iter().any(|(at, lost)| *lost == node && (begun..=end).contains(at))
    }

    pub(super) fn times(&self) -> impl Iterator<Item = Mono> + '_ {
        self.0.iter().map(|(at, _)| *at)
    }
}
