//! Orders the passes of the sources of a watch.

/// When a pass was requested, or a gap was reported.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Moment {
    /// The number of requests that the watch had made by then.
    pub(super) requests: u64,
    /// The epoch of the source's topology.
    pub(super) epoch: u64,
}

impl Moment {
    /// Whether a pass of this moment knows of all before `other`. With an older topology, its source may not know that it has stopped
    /// being a replica.
    pub(super) fn follows(self, other: Moment) -> bool {
        self.requests > other.requests && self.epoch >= other.epoch
    }
}
