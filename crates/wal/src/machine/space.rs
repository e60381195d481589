//! Handling of a full disk.
//!
//! Invariant: a postponed batch is written, at its original offset, before anything else.

use std::io;
use std::sync::Arc;

use super::{InFlight, Machine};
use crate::batch::Batch;
use crate::{Error, Lsn, space};

/// A batch that hit a full copy-on-write file system. It may be partly written, and is safe to repeat.
pub(super) struct Postponed {
    batch: Batch,
    source: Arc<io::Error>,
}

impl Machine {
    /// The error, if a full disk blocks a batch, or it or a lack of descriptors blocks a task. In the second case records still go
    /// into the active segment until it is full, and [`Machine::take_task_now`] retries.
    pub fn no_room(&self) -> Option<Error> {
        let of_segment = || {
            self.prepare_failed
                .as_ref()
                .filter(|source| space::is_full(source) || space::is_lack_of_descriptors(source))
        };
        let source = self.postponed.as_ref().map(|postponed| &postponed.source).or_else(of_segment)?;
        Some(Error::NoRoom { dir: self.dir.clone(), written: self.marks.written, source: source.clone() })
    }

    /// Whether a batch can't be written, or the next segment can't be made and little is left of the active one.
    pub fn is_out_of_room(&self) -> bool {
        let is_nearly_full = self.active.offset > self.active.header.segment_bytes / 4 * 3;
        self.is_postponed() || is_nearly_full && self.no_room().is_some()
    }

    /// Whether the pending record `lsn` must wait for the next segment or for a postponed batch.
    pub(crate) fn is_blocked(&self, lsn: Lsn) -> bool {
        self.is_postponed() || lsn > self.marks.written && !self.is_busy() && self.needs_segment()
    }

    /// Instead of [`Machine::completed`], for a batch whose write found no space: it is kept.
    pub(crate) fn postpone(&mut self, batch: Batch, source: io::Error) {
        assert!(self.in_flight != InFlight::None, "postponed without a batch in flight");
        self.in_flight = InFlight::None;
        // A watermark can be dropped.
        if batch.control.is_none() {
            self.postponed = Some(Postponed { batch, source: source.into() });
        }
    }

    /// Whether a batch waits for space.
    pub(crate) fn is_postponed(&self) -> bool {
        self.postponed.is_some()
    }

    /// The postponed batch, to be written again from its start.
    pub(crate) fn take_postponed(&mut self) -> Option<Batch> {
        let Postponed { batch, .. } = self.postponed.take().filter(|_| self.stopped.is_none())?;
        self.in_flight = if batch.rotates() { InFlight::Rotation } else { InFlight::Batch };
        Some(batch)
    }
}
