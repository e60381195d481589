//! Which nodes are slow, and how long their disks take. `background/slowness.rs` keeps this current in all shards.

use std::time::Duration;

use quorate_types::{NodeId, mutant};
use quorate_wire::SlowNode;

/// A longer wait is that of a disk which hangs, and no request has time for it.
pub(crate) const SYNC_TIME_MAX: Duration = Duration::from_secs(2);

/// What a node has concluded from its own measurements and those of its peers. It is empty while all nodes are fast.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownDelays {
    /// The live nodes, including this one, whose logs take longer than the fixed waits allow for.
    pub(crate) sync_times: Vec<(NodeId, Duration)>,
    /// The verdict, with at most one node of each data centre.
    pub(crate) slow: Vec<SlowNode>,
    /// The nodes that are slow only because they have the clients.
    pub(crate) overloaded: Vec<SlowNode>,
    /// Whether any node has a delay to report. The others then report too, so that it can compare itself with them.
    pub(crate) are_exchanged: bool,
}

impl KnownDelays {
    /// The nodes that are much slower than the others of their data centres.
    pub fn slow_nodes(&self) -> &[SlowNode] {
        &self.slow
    }

    /// The nodes that are slow only because they have the clients. Avoiding them would make others slow.
    pub fn overloaded_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.overloaded.iter().map(|it| it.node)
    }

    /// Whether `node` is much slower than the others of its data centre.
    pub fn is_slow(&self, node: NodeId) -> bool {
        self.slow.iter().any(|slow| slow.node == node)
    }

    /// How long records wait for the log of `node`; zero if that is short or unknown.
    pub fn sync_time(&self, node: NodeId) -> Duration {
        self.sync_times.iter().find(|(known, _)| *known == node).map_or(Duration::ZERO, |(_, time)| *time)
    }

    /// The shortest time in which enough nodes log a record; zero if that is short, or if no time `suffices`.
    #[inline]
    pub(crate) fn least_sync_time(&self, suffices: impl Fn(Duration) -> bool) -> Duration {
        mutant!(slow::WaitsIgnoreDisks => return Duration::ZERO);
        if self.sync_times.is_empty() {
            return Duration::ZERO;
        }
        let times = self.sync_times.iter().map(|(_, time)| *time).chain([Duration::ZERO]);
        times.filter(|time| suffices(*time)).min().unwrap_or_default().min(SYNC_TIME_MAX)
    }
}
