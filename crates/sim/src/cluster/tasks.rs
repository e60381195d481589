//! The tasks that wait in the kernel's queue.

use quorate_node::LinkId;

/// The number of a node and that of its shard.
pub(super) type ShardId = (usize, usize);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Task {
    /// Does nothing but advance the time.
    Nothing,
    /// Work of the process of node `k`. It is dropped if that incarnation has ended.
    Process { k: usize, incarnation: u64, work: Work },
    /// A shard connects to a shard of a peer, unless there is a link.
    Dial { from: ShardId, to: ShardId },
    /// A network with a limited rate has sent a packet from one node to another.
    PacketSent { from: usize, to: usize },
    /// The remaining end of a half-open link learns that it is closed.
    CloseHalfOpen { link: LinkId },
}

/// What the threads of a server would do.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    /// A shard handles the events that have arrived.
    Tick { shard: usize },
    /// A sync of the log ends.
    Synced,
    /// The checkpoint thread takes its next step.
    Checkpoint,
    /// The merge thread takes its next step.
    Merge,
    /// The hint thread takes its next step.
    Hints,
    /// A read from the runs ends.
    Fetch { shard: usize, number: u64 },
    /// An execution of a large run ends.
    Executed { shard: usize, number: u64 },
    /// The state of the agreement on the topology is saved.
    SaveTopology,
}
