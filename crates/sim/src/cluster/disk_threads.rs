//! What the simulated threads for checkpoints, merges and hints share, and when each takes its next step.
//!
//! The steps themselves are those of a server. Each is a task in the kernel's queue, with other events in between.

use std::sync::Arc;
use std::time::Duration;

use quorate_store::disk::DiskSpace;
use quorate_store::{DiskContext, DiskSettings, Erasures};
use quorate_types::Mono;
use quorate_wal::Wal;

use super::machine::Host;
use super::tasks::Work;

/// A log of so many segments triggers a checkpoint.
const LOG_SEGMENTS_MAX: u64 = 32;

pub(crate) struct SharedDisk {
    pub wal: Wal,
    pub space: Arc<DiskSpace>,
    pub erasures: Erasures,
}

impl SharedDisk {
    /// The time and the settings for a step that begins now.
    pub fn context(&self, host: &Host<'_>) -> DiskContext<'_> {
        let (storage, tuning) = (host.storage, host.tuning());
        let settings = DiskSettings {
            checkpoint_interval: storage.checkpoint_interval_ms.map(Duration::from_millis),
            light_checkpoint_interval: storage.light_checkpoint_interval_ms.map(Duration::from_millis),
            wal_bytes_max: LOG_SEGMENTS_MAX * tuning.wal_segment_bytes,
            step_bytes: 4 * tuning.slice_bytes as u64,
            scrub_interval: storage.scrub_interval_ms.map(Duration::from_millis),
            erasure_interval: storage.erasure_interval_ms.map(Duration::from_millis),
            hint_window: Duration::from_millis(tuning.hint_window_ms),
            hint_bytes_per_target_max: tuning.hint_bytes_per_target_max,
            hint_segment_bytes: tuning.hint_segment_bytes,
        };
        DiskContext {
            now: host.now(),
            wal: &self.wal,
            space: &self.space,
            erasures: &self.erasures,
            settings,
        }
    }
}

/// The time of a thread's next step. A task can't be taken back, so one that comes at another time is ignored.
pub(super) struct Wakeup {
    work: Work,
    due: Option<Mono>,
}

impl Wakeup {
    pub fn new(work: Work) -> Wakeup {
        Wakeup { work, due: None }
    }

    pub fn set(&mut self, host: &mut Host<'_>, due: Mono) {
        self.due = Some(due);
        host.schedule(due.since(host.kernel.now()), self.work);
    }

    /// Makes the next step come after `wait` at the latest.
    pub fn within(&mut self, host: &mut Host<'_>, wait: Duration) {
        let due = host.kernel.now() + wait;
        if self.due.is_none_or(|earlier| due < earlier) {
            self.set(host, due);
        }
    }

    /// Whether the step is due. If so, the caller must take it, and set the time of the next one.
    pub fn take_due(&mut self, host: &Host<'_>) -> bool {
        self.due.take_if(|due| *due <= host.kernel.now()).is_some()
    }
}
