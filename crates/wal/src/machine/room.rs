//! A full disk: what can't be made or written for now.
//!
//! Invariant: a batch that found no room goes to its place before anything else is written.

use std::io;
use std::sync::Arc;

use super::{InFlight, Machine};
use crate::batch::Batch;
use crate::{Error, room};

/// A batch that found no room, where files are copied on write: perhaps in part on its way, nothing of it in doubt.
pub(super) struct Postponed {
    batch: Batch,
    source: Arc<io::Error>,
}

impl Machine {
    /// Why the next segment can't be made for now, if the disk is full: records go into the active one until that is full,
    /// too, and [`Machine::take_chore_now`] tries again. Or why a batch can't be written.
    pub fn no_room(&self) -> Option<Error> {
        let of_segment = || self.prepare_failed.as_ref().filter(|source| room::is_missing(source));
        let source = self.postponed.as_ref().map(|postponed| &postponed.source).or_else(of_segment)?;
        Some(Error::NoRoom { dir: self.dir.clone(), written: self.marks.written, source: source.clone() })
    }

    /// Whether a batch can't be written, or the next segment can't be made and little is left of the active one.
    pub fn is_out_of_room(&self) -> bool {
        let is_nearly_full = self.active.offset > self.active.header.segment_bytes / 4 * 3;
        self.is_postponed() || is_nearly_full && self.no_room().is_some()
    }

    /// Instead of [`Machine::completed`], for a batch whose write found no room: it is kept.
    pub(crate) fn postpone(&mut self, batch: Batch, source: io::Error) {
        assert!(self.in_flight != InFlight::None, "postponed without a batch in flight");
        self.in_flight = InFlight::None;
        // A mark is missed by nobody.
        if batch.control.is_none() {
            self.postponed = Some(Postponed { batch, source: source.into() });
        }
    }

    /// Whether a batch waits for room.
    pub(crate) fn is_postponed(&self) -> bool {
        self.postponed.is_some()
    }

    /// The batch that waits for room, to be written again from its begin.
    pub(crate) fn take_postponed(&mut self) -> Option<Batch> {
        let Postponed { batch, .. } = self.postponed.take().filter(|_| self.stopped.is_none())?;
        self.in_flight = if batch.rotates() { InFlight::Rotation } else { InFlight::Batch };
        Some(batch)
    }
}
