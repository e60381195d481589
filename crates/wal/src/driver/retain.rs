//! A guard for a pin.

use std::sync::Arc;

use super::Shared;
use crate::{Error, Lsn};

/// Keeps records from being recycled until dropped ([`Wal::retain`](crate::Wal::retain)).
///
/// Dropping or advancing it frees the segments that nothing else holds; with [`Maintenance::Inline`](crate::Maintenance::Inline) in
/// this thread.
#[must_use = "dropping it releases the records"]
pub struct Retention {
    shared: Arc<Shared>,
    pin: u64,
    lsn: Lsn,
}

impl Retention {
    pub(crate) fn take(shared: &Arc<Shared>, name: &str, lsn: Lsn) -> Result<Self, Error> {
        let pin = shared.state().machine.pin(name, lsn)?;
        Ok(Self { shared: Arc::clone(shared), pin, lsn: lsn.max(Lsn::new(1)) })
    }

    /// The records from here on stay.
    pub fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// Releases the records below `lsn`. A lower LSN than before has no effect.
    pub fn advance(&mut self, lsn: Lsn) {
        if lsn <= self.lsn {
            return;
        }
        self.lsn = lsn;
        let mut state = self.shared.state();
        state.machine.move_pin(self.pin, lsn);
        self.shared.dispatch_tasks(state);
    }
}

impl Drop for Retention {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.machine.unpin(self.pin);
        self.shared.dispatch_tasks(state);
    }
}
