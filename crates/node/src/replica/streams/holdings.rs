//! The partitions of a keyspace that a shard reports to watches, and since when.
//!
//! A partition that moves here is reported only from the epoch that ends its move. Its records arrived earlier, so their checkpoint
//! numbers can't show that they were never reported. The epoch of a position does, also after a restart.

use std::collections::BTreeMap;

use quorate_membership::Placement;
use quorate_types::PartitionId;

use crate::context::Context;

/// Each partition of which this shard is a replica, with an epoch from which it has been one without interruption.
#[derive(Debug, Default)]
pub(super) struct Holdings(BTreeMap<PartitionId, u64>);

impl Holdings {
    /// Earlier topologies are unknown, so each partition counts as held since its last change.
    pub(super) fn new(cx: &Context, placement: Placement<'_>) -> Holdings {
        Holdings(held(cx, placement).map(|partition| (partition, placement.changed(partition))).collect())
    }

    /// Follows a new topology. Returns whether the shard has gained or lost a partition, or its history.
    pub(super) fn update(&mut self, cx: &Context, placement: Placement<'_>) -> bool {
        // It has missed deletions, so its history can't vouch for a position from before its return.
        if placement.is_set_aside(cx.config.node) {
            *self = Holdings::new(cx, placement);
            return true;
        }
        if held(cx, placement).eq(self.0.keys().copied()) {
            return false;
        }
        let since = |partition| self.held_since(partition).unwrap_or(cx.topology.current().epoch());
        self.0 = held(cx, placement).map(|partition| (partition, since(partition))).collect();
        true
    }

    pub(super) fn held_since(&self, partition: PartitionId) -> Option<u64> {
        self.0.get(&partition).copied()
    }

    /// The partitions from `first` on, with their epochs.
    pub(super) fn starting_at(&self, first: PartitionId) -> impl Iterator<Item = (PartitionId, u64)> {
        self.0.range(first..).map(|(partition, since)| (*partition, *since))
    }
}

fn held<'a>(cx: &Context, placement: Placement<'a>) -> impl Iterator<Item = PartitionId> + use<'a> {
    let node = cx.config.node;
    cx.topology.partitions().filter(move |partition| placement.replicas(*partition).contains(&node))
}
