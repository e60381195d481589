//! Which nodes are slow, and how long their disks take. `background/slowness.rs` keeps this current in all shards.

use std::time::Duration;

use quorate_membership::Topology;
use quorate_types::{BucketId, NodeId, mutant};
use quorate_wire::internal::SlowNode;

use super::rooms::is_majority;

/// A longer wait is that of a disk which hangs, and no request has time for it.
pub(crate) const SYNC_TIME_MAX: Duration = Duration::from_secs(2);

/// What a node has concluded from its own measurements and those of its peers. It is empty while all nodes are fast.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownDelays {
    /// The live nodes, including this one, whose logs take longer than the fixed waits allow for.
    pub(crate) sync_times: Vec<(NodeId, Duration)>,
    /// The verdict, with at most one node of each data centre.
    pub(crate) slow: Vec<SlowNode>,
    /// Whether any node has a delay to report. The others then report too, so that it can compare itself with them.
    pub(crate) are_exchanged: bool,
}

impl KnownDelays {
    /// The nodes that are much slower than the others of their data centres.
    pub fn slow_nodes(&self) -> &[SlowNode] {
        &self.slow
    }

    /// Whether `node` is among them.
    pub fn is_slow(&self, node: NodeId) -> bool {
        self.slow.iter().any(|slow| slow.node == node)
    }

    /// How long records wait for the log of `node`; zero if that is short or unknown.
    pub fn sync_time(&self, node: NodeId) -> Duration {
        self.sync_times.iter().find(|(known, _)| *known == node).map_or(Duration::ZERO, |(_, time)| *time)
    }

    /// The time in which a majority of the replicas of `bucket` logs a record, if only the `usable` ones answer; zero if that is short.
    ///
    /// One slow disk of three does not raise it, so the waits that end a failure stay short.
    #[inline]
    pub(crate) fn majority_sync_time(
        &self,
        topology: &Topology,
        bucket: BucketId,
        usable: impl Fn(NodeId) -> bool,
    ) -> Duration {
        mutant!(slow::WaitsIgnoreDisks => return Duration::ZERO);
        if self.sync_times.is_empty() {
            return Duration::ZERO;
        }
        let suffices = |time: &Duration| {
            is_majority(topology, bucket, |node| usable(node) && self.sync_time(node) <= *time)
        };
        let times = self.sync_times.iter().map(|(_, time)| *time).chain([Duration::ZERO]);
        times.filter(suffices).min().unwrap_or_default().min(SYNC_TIME_MAX)
    }
}
