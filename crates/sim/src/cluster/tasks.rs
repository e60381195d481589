//! Scheduled tasks.

use quorate_node::LinkId;
use quorate_types::NodeId;

/// A scheduled task. One with an `incarnation` does nothing after a restart of its node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Task {
    /// Does nothing but advance the time.
    Nothing,
    /// A shard handles the events that have arrived.
    Tick { k: usize, incarnation: u64, shard: usize },
    /// A sync of the log ends.
    Synced { k: usize, incarnation: u64 },
    /// A checkpoint takes its next step.
    Checkpoint { k: usize, incarnation: u64 },
    /// A merge takes its next step.
    Merge { k: usize, incarnation: u64 },
    /// A checkpoint interval ends.
    Interval { k: usize, incarnation: u64 },
    /// A replica measures its free disk space.
    CheckSpace { k: usize, incarnation: u64 },
    /// A read from the runs ends.
    Fetch { k: usize, incarnation: u64, shard: usize, number: u64 },
    /// The state of the agreement on the topology is saved.
    SaveTopology { k: usize, incarnation: u64 },
    /// A sync of the hint logs ends.
    HintsSynced { k: usize, incarnation: u64, target: NodeId },
    /// A shard connects to a shard of a peer, unless there is a link.
    Dial { from: (usize, usize), to: (usize, usize) },
    /// The remaining end of a half-open link learns that it is closed.
    CloseHalfOpen { link: LinkId },
}
