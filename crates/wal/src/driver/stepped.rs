//! A batch that the caller runs step by step, for drivers that complete disk work as events.
//!
//! Invariant: only written and synced records are acknowledged, even if the caller skips a step.
//!
//! Between [`Underway::write`] and [`Underway::complete`] others may stage, and the process may die: what was written
//! and not synced is then on the disk, or not, or in part. A simulated cluster spends most of its crashes there.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::lead::BatchStart;
use super::{Shared, Wal};
use crate::batch::Batch;
use crate::machine::Take;
use crate::{Error, Lsn};

/// A batch in flight. Dropping it before it is complete poisons the log, like a crash of its writer.
#[must_use = "blocks all other writes until it is complete"]
pub struct Underway {
    shared: Arc<Shared>,
    /// Gone once it is complete.
    batch: Option<Batch>,
    start: BatchStart,
    /// The result of the write, once it was tried.
    written: Option<io::Result<()>>,
}

impl Wal {
    /// Starts a syncing batch of all staged records, without writing it. `None`: all are durable, or another thread leads.
    ///
    /// # Errors
    /// [`Error::Poisoned`], [`Error::Closed`].
    pub fn begin_batch(&self) -> Result<Option<Underway>, Error> {
        let shared = self.shared();
        loop {
            let mut state = shared.state();
            state.machine.check_running()?;
            let staged = state.machine.marks().staged;
            state.machine.demand(staged);
            match state.machine.take_batch() {
                Take::Nothing | Take::Busy => return Ok(None),
                Take::Batch(batch) => {
                    let start = shared.start_batch(&mut state, &batch);
                    let shared = Arc::clone(shared);
                    return Ok(Some(Underway { shared, batch: Some(batch), start, written: None }));
                }
                Take::NeedsSegment => {
                    drop(state);
                    shared.make_segment()?;
                }
            }
        }
    }
}

impl Underway {
    /// The last record in it.
    pub fn last_lsn(&self) -> Lsn {
        self.batch.as_ref().map_or(Lsn::ZERO, Batch::last_lsn)
    }

    /// Writes it without a sync, except those of a rotation. A second call only repeats the result.
    ///
    /// # Errors
    /// Those of the disk; the log is poisoned by them when this is completed.
    pub fn write(&mut self) -> io::Result<()> {
        let Some(batch) = &mut self.batch else { return Ok(()) };
        let written = self.written.get_or_insert_with(|| batch.write());
        // `io::Error` is not `Clone`.
        written.as_ref().copied().map_err(|error| io::Error::new(error.kind(), error.to_string()))
    }

    /// Writes it if necessary, syncs it and reports the result to the log; returns the durable LSN.
    ///
    /// # Errors
    /// [`Error::Poisoned`]: what was not durable may or may not be on disk.
    pub fn complete(mut self) -> Result<Lsn, Error> {
        let written = self.write();
        if let Some(batch) = self.batch.take() {
            let begun = self.shared.io.monotonic();
            let result = match written {
                Err(error) => Err(("write", error)),
                Ok(()) => batch.sync().map_err(|error| ("sync", error)),
            };
            let sync_time = self.shared.io.monotonic().saturating_sub(begun);
            self.shared.finish_batch(batch, self.start, result, sync_time);
        }
        let state = self.shared.state();
        state.machine.check_running().map(|()| state.machine.marks().durable)
    }
}

impl Drop for Underway {
    fn drop(&mut self) {
        if let Some(batch) = self.batch.take() {
            let error = io::Error::other("its writer is gone");
            self.shared.finish_batch(batch, self.start, Err(("write", error)), Duration::ZERO);
        }
    }
}
