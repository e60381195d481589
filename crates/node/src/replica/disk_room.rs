//! What a replica logs while its disk is nearly full.
//!
//! | record | refused |
//! |---|---|
//! | a value | from [`SpaceLevel::Full`] on |
//! | a deletion, an expiry, a promise, a seal, a purge | at [`SpaceLevel::Exhausted`] |
//! | a truncation, the drop of a bucket, a clock ceiling | never: they are few and small, and they are the way out |

use quorate_store::disk::{DiskRoom, SpaceLevel};
use quorate_types::Refusal;

use super::LocalReplica;
use crate::checks::overloaded;
use crate::counters::NodeCounters;

impl LocalReplica {
    /// Refuses if the log has failed, or the disk has reached `level`.
    #[inline]
    pub(crate) fn check_disk_below(&self, level: SpaceLevel) -> Result<(), Refusal> {
        self.log.check_running()?;
        if self.store.disk_room().level < level { Ok(()) } else { Err(Refusal::disk_full()) }
    }

    /// Refuses a write for which the disk has no room. `has_value` is called only if the disk is full.
    #[inline]
    pub(crate) fn check_disk(
        &self,
        counters: &mut NodeCounters,
        has_value: impl FnOnce() -> bool,
    ) -> Result<(), Refusal> {
        self.check_disk_below(SpaceLevel::Exhausted)?;
        if self.store.disk_room().level == SpaceLevel::Full && has_value() {
            return Err(Refusal::disk_full());
        }
        if self.store.exceeds_disk_room(self.log.bytes()) {
            counters.limit_disk_backlog += 1;
            return Err(overloaded("disk_backlog"));
        }
        Ok(())
    }

    /// For a driver that only knows whether the disk is full.
    pub(crate) fn set_disk_level(&mut self, level: SpaceLevel) {
        let mut room = DiskRoom::default();
        room.level = level;
        self.store.set_disk_room(room);
    }

    /// Sets what the node's disk has room for.
    pub(crate) fn set_disk_room(&mut self, room: DiskRoom) {
        self.store.set_disk_room(room);
    }

    /// Refuses if the log has failed, or the disk has no room even for deletions.
    pub(crate) fn check_log(&self) -> Result<(), Refusal> {
        self.check_disk_below(SpaceLevel::Exhausted)
    }
}
