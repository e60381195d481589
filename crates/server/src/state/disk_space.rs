//! Whether the disk has space for writes.
//!
//! While it is full, writes are refused and reads are answered; that ends as soon as there is space. The log checks the
//! space for its next segment itself; the reserve is refilled here.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_store::DiskError;
use quorate_store::disk::Reserve;
use quorate_wal::Wal;
use tracing::{info, warn};

use crate::state::NodeState;

/// The least time between two attempts to refill the reserve.
const REFILL_EVERY: Duration = Duration::from_secs(1);

/// Shown to operators while the disk is full.
pub(crate) const DISK_FULL: &str = "the disk of the data directory is full: writes are refused, reads are answered. Free \
                                    some space: writes are then accepted again without a restart";

/// See the module.
pub(crate) struct DiskSpace {
    pub(crate) wal: Wal,
    pub(crate) reserve: Arc<Reserve>,
}

impl DiskSpace {
    /// Whether a checkpoint must free space of the log. Costs a relaxed load.
    pub(crate) fn is_low(&self) -> bool {
        self.wal.is_short_of_room()
    }

    /// Whether writes are refused. Costs two relaxed loads.
    pub(crate) fn is_full(&self) -> bool {
        self.wal.is_out_of_room() || self.reserve.is_spent()
    }
}

/// Refills the reserve and logs when the disk becomes full or has space again. Runs in a thread that may block on the disk.
#[derive(Default)]
pub(crate) struct DiskSpaceMonitor {
    refilled: Option<Instant>,
    was_full: bool,
}

impl DiskSpaceMonitor {
    /// `failure`: that of the last checkpoint. If it waits for space, it gets it before the reserve.
    pub(crate) fn check(&mut self, state: &NodeState, failure: Option<&DiskError>) {
        let disk_space = &state.info.disk_space;
        let is_due = |last: Instant| disk_space.reserve.is_spent() && last.elapsed() >= REFILL_EVERY;
        if !failure.is_some_and(DiskError::is_disk_full) && self.refilled.is_none_or(is_due) {
            if let Err(failure) = disk_space.reserve.refill() {
                warn!(%failure, "can't reserve disk space");
            }
            self.refilled = Some(Instant::now());
        }
        let is_full = disk_space.is_full();
        if std::mem::replace(&mut self.was_full, is_full) == is_full {
            return;
        }
        if is_full {
            warn!("{DISK_FULL}");
        } else {
            info!("the disk has space again: writes are accepted");
        }
    }
}
