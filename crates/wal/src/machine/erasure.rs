//! Gets rid of the bytes of old records, which a checkpoint leaves in the active segment, in spares and in reused files.
//!
//! Invariant: no segment from `clean_from` on has a byte of a segment before it.

use super::{InFlight, Machine};
use crate::batch::Batch;

impl Machine {
    /// Chooses the first segment that must have no byte of the records that are written by now.
    pub(crate) fn begin_erasure(&mut self) {
        let active = &self.active.header;
        if active.index == self.clean_from && self.marks.written < active.first_lsn {
            return;
        }
        // A next segment that exists or is being prepared may be a reused file, so the log passes through it.
        let may_have_next = !self.can_prepare() || self.task_in_flight;
        self.clean_from = active.index + 1 + u64::from(may_have_next);
    }

    /// Whether the log has reached that segment.
    pub(crate) fn is_active_clean(&self) -> bool {
        self.active.header.index >= self.clean_from
    }

    /// Whether all segments before it are retired.
    pub(crate) fn are_all_clean(&self) -> bool {
        let oldest = self.kept.front().map_or(self.active.header.index, |kept| kept.index);
        oldest >= self.clean_from && !self.task_in_flight && self.unfinished.is_none()
    }

    /// A batch that only changes to the next segment, if that is prepared. It leaves the files as a crash before the first
    /// frame of any other rotation does.
    pub(crate) fn take_rotation(&mut self) -> Option<Batch> {
        assert!(!self.is_busy() && !self.is_postponed(), "a rotation overtakes another batch");
        let next = self.next.take()?;
        self.in_flight = InFlight::Rotation;
        Some(self.rotate(&next))
    }
}
