//! What nodes tell each other about slow disks and late answers.

use std::time::Duration;

use quorate_types::{NodeId, Suspicion};
use serde::{Deserialize, Serialize};

/// What one node has measured in the last second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delays {
    /// The speed of its disk.
    pub sync: SyncTime,
    /// The peers in its data centre that answer it late, and the node itself if its disk is slow.
    pub suspects: Vec<SlowNode>,
}

/// How long records wait for the log. A recent time is greater than any other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SyncTime {
    /// Whether a record has waited within the last few seconds.
    pub is_recent: bool,
    /// The wait for the last commit, or that of the oldest record if it is longer.
    pub ms: u32,
}

impl SyncTime {
    /// The time.
    pub fn time(self) -> Duration {
        Duration::from_millis(self.ms.into())
    }

    /// The time, if the fixed waits of the protocols don't allow for it.
    pub fn long(self) -> Option<Duration> {
        Some(self.time()).filter(|time| *time >= Suspicion::SYNC_MIN)
    }
}

/// A node that is much slower than the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowNode {
    /// The node.
    pub node: NodeId,
    /// What is slow.
    pub cause: SlowCause,
    /// How long that took when it was last slow.
    pub ms: u32,
    /// Whether it was slow within the last few seconds.
    pub is_current: bool,
}

/// What makes a node slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SlowCause {
    /// It answers pings late, because of its network or its processor.
    Pings,
    /// Records wait long for its log.
    Disk,
    /// It has recovered when its clients left, and is slow again since they have returned. So it is not avoided.
    Load,
}
