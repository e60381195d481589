//! The work on a node's files that no shard waits for: checkpoints, merges, the scrub, hint logs and erasures.
//!
//! [`Checkpointer`], [`Compactor`] and [`HintKeeper`] decide what is due. Each gets the time and the settings in a [`DiskContext`], takes
//! one step that may block on the disk, and returns what has happened and when it is due again. A server gives each of them a thread. The
//! simulator calls the same steps from its queue, with crashes in and between them.

mod appended;
mod checkpointer;
mod compactor;
mod eraser;
mod erasure_schedule;
mod erasures;
mod hint_keeper;

use std::time::Duration;

use quorate_types::Now;
use quorate_wal::Wal;

use crate::disk::{DiskRoom, DiskSpace};
pub use appended::{Appended, AppendedRecords, LogMarks};
pub use checkpointer::{CheckpointStep, Checkpointer};
pub use compactor::{Compactor, CompactorEvent};
pub use eraser::Eraser;
pub use erasures::Erasures;
pub use hint_keeper::{
    HintBacklog, HintCommand, HintDeletion, HintEvent, HintKeeper, HintOperation, HintRefusal, HintResult,
};

/// What every step gets.
#[derive(Clone, Copy)]
pub struct DiskContext<'a> {
    /// The time at which the step begins.
    pub now: Now,
    /// The log of the node.
    pub wal: &'a Wal,
    /// The free space of its disk.
    pub space: &'a DiskSpace,
    /// The state of its erasures.
    pub erasures: &'a Erasures,
    /// Its settings, which may change between two steps.
    pub settings: DiskSettings,
}

impl DiskContext<'_> {
    fn room(&self) -> DiskRoom {
        self.space.room(self.wal)
    }
}

/// The settings of a node that the steps follow. A node has all intervals; the simulator leaves some out.
#[derive(Clone, Copy, Debug)]
pub struct DiskSettings {
    /// The time between two checkpoints.
    pub checkpoint_interval: Option<Duration>,
    /// The same while the changes are few and nothing waits for them; `None`: a light load makes no difference.
    pub light_checkpoint_interval: Option<Duration>,
    /// A larger log triggers a checkpoint.
    pub wal_bytes_max: u64,
    /// About how much one step of a merge, the scrub or an erasure reads.
    pub step_bytes: u64,
    /// Each run is verified within this time.
    pub scrub_interval: Option<Duration>,
    /// Each deleted value is erased within this time.
    pub erasure_interval: Option<Duration>,
    /// Older hints are not delivered.
    pub hint_window: Duration,
    /// The most bytes of hints for one target.
    pub hint_bytes_per_target_max: u64,
    /// A hint log takes this much space even if it is empty, so fewer hints are neither refused nor deleted.
    pub hint_segment_bytes: u64,
}
