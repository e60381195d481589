//! Chooses the replica from which a difference is pulled, so that each record enters a data centre only once.
//!
//! Only the first live replica of a data centre pulls from other data centres. The others pull from that one, usually a round
//! later. If it makes no progress, for example because its disk is full, they pull from the remote replica themselves.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{BucketId, Mono, NodeId};

use crate::replica::Replica;

#[derive(Debug)]
pub(crate) struct Sources {
    node: NodeId,
    /// The time between two rounds. This node waits one and a half times as long for the first replica of its data centre.
    interval: Duration,
    /// Since when each bucket has differed from a replica in another data centre.
    differing: BTreeMap<BucketId, Mono>,
    /// When a pull from each node has last brought records.
    progress: BTreeMap<NodeId, Mono>,
}

impl Sources {
    pub(crate) fn new(node: NodeId, interval: Duration) -> Sources {
        Sources { node, interval, differing: BTreeMap::new(), progress: BTreeMap::new() }
    }

    pub(crate) fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    /// The replicas from which to pull `bucket`, which differs on `other`.
    pub(crate) fn choose(
        &mut self,
        now: Mono,
        replica: &dyn Replica,
        bucket: BucketId,
        other: NodeId,
    ) -> Vec<NodeId> {
        let local = replica.replicas(bucket).iter().copied().filter(|node| !replica.is_remote(*node));
        let first = local
            .take_while(|node| *node != self.node)
            .find(|node| replica.connection(*node, bucket.partition).is_some());
        let Some(first) = first.filter(|_| replica.is_remote(other)) else { return vec![other] };
        let since = *self.differing.entry(bucket).or_insert(now);
        let since = since.max(self.progress.get(&first).copied().unwrap_or_default());
        if now.since(since) < self.interval * 3 / 2 { vec![first] } else { vec![first, other] }
    }

    pub(crate) fn on_equal(&mut self, bucket: BucketId) {
        self.differing.remove(&bucket);
    }

    pub(crate) fn on_records_pulled(&mut self, now: Mono, from: NodeId) {
        self.progress.insert(from, now);
    }
}
