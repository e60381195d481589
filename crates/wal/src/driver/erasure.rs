//! Removes the bytes of old records from all files of a log that is in use.

use std::sync::PoisonError;

use crate::options::Durability;
use crate::{Error, Lsn, Wal};

#[doc(hidden)]
impl Wal {
    /// Continues the log in a segment that has no byte of the records that are written by now. Returns the LSN that must be
    /// checkpointed for [`Wal::finish_erasure`]. Blocks on the disk, while writers go on.
    ///
    /// # Errors
    /// [`Error::NoRoom`], or why the log has stopped. No record was removed.
    pub fn begin_erasure(&self) -> Result<Lsn, Error> {
        let shared = self.shared();
        shared.state().machine.begin_erasure();
        loop {
            let mut state = shared.state();
            state.machine.check_running()?;
            if state.machine.is_active_clean() {
                return Ok(state.machine.marks().written);
            } else if state.machine.is_busy() {
                drop(shared.wait_queued(state, Lsn::ZERO, Durability::Written));
            } else if state.machine.is_postponed() {
                drop(state);
                shared.write_postponed()?;
            } else if let Some(batch) = state.machine.take_rotation() {
                shared.run(state, batch);
            } else if state.machine.task_in_flight() {
                drop(shared.task_done.wait(state).unwrap_or_else(PoisonError::into_inner));
            } else {
                drop(state);
                shared.make_segment_now()?;
            }
        }
    }

    /// Removes the spares, and returns true, if all segments from before [`Wal::begin_erasure`] are retired.
    ///
    /// # Errors
    /// [`Error::Io`], or why the log has stopped. Some old records may be left.
    pub fn finish_erasure(&self) -> Result<bool, Error> {
        let shared = self.shared();
        let state = shared.state();
        state.machine.check_running()?;
        if !state.machine.are_all_clean() {
            return Ok(false);
        }
        drop(state);
        shared.remove_spares(0)?;
        shared.directory.reserve.renew(&*shared.io, &shared.dir);
        shared.io.sync_dir(&shared.dir).map_err(Error::io("sync", &shared.dir))?;
        Ok(true)
    }
}
