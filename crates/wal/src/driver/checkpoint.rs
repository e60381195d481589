//! Storing a checkpoint.
//!
//! Invariant: the checkpoint is durable before it lets any segment retire, and its records are durable before it.

use std::sync::{Arc, PoisonError};

use super::Shared;
use crate::mutants::mutant;
use crate::options::Durability;
use crate::{Error, Lsn, checkpoint, space};

impl Shared {
    /// Returns the LSN that is stored.
    pub(super) fn store_checkpoint(self: &Arc<Self>, lsn: Lsn) -> Result<Lsn, Error> {
        match self.wait_for(lsn, Durability::Durable) {
            // The checkpoint of the earlier records may free the space that these wait for.
            Ok(()) | Err(Error::NoRoom { .. }) => {}
            Err(error) => return Err(error),
        }
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        let state = self.state();
        state.machine.check_running()?;
        let lsn = lsn.min(state.machine.marks().durable);
        if lsn <= stored.lsn {
            return Ok(stored.lsn);
        }
        let (log_id, segment) = (state.machine.log_id(), state.machine.segment_of(lsn));
        drop(state);
        let Ok(segment) = segment else {
            // An earlier checkpoint has taken the record's segment, which only has to be durably gone.
            drop(stored);
            return self.finish_retirements().map(|()| lsn);
        };
        let name = checkpoint::name(log_id, segment.epoch, lsn);
        let mut result = self.directory.check_lock();
        if result.is_ok() {
            let (io, dir) = (&*self.io, &*self.dir);
            let mut rename = || self.directory.reserve.lend(io, dir, || stored.rename(io, dir, &name));
            let renamed = self.space.write(|| match rename() {
                // Another program has taken the space of the reserve.
                Err(error) if space::is_full(&error) && self.remove_spares(0).is_ok() => rename(),
                renamed => renamed,
            });
            renamed.map_err(Error::io("store a checkpoint in", &self.dir))?;
            mutant!(CheckpointNotSynced => return Ok(lsn));
            result = self.io.sync_dir(&self.dir);
        }
        match result {
            Ok(()) => stored.lsn = lsn,
            Err(error) if space::is_lack_of_descriptors(&error) => {
                return Err(Error::io("sync", &self.dir)(error));
            }
            Err(error) => {
                let mut state = self.state();
                state.machine.stop("store a checkpoint", error);
                let stopped = state.machine.check_running();
                drop(stored);
                self.report_stop(state);
                stopped?;
            }
        }
        Ok(lsn)
    }

    /// A program that stores its checkpoint just before it closes the log would otherwise never free a segment.
    pub(super) fn retire_below_stored_checkpoint(self: &Arc<Self>) {
        let stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner).lsn;
        if stored > Lsn::ZERO {
            // If this stops the log, closing reports it. Other failures leave their files to the next run.
            let _ = self.finish_retirements();
        }
    }
}
