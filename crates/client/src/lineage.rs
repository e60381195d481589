//! Keeps a client with the lineage of the endpoint that it reached first.
//!
//! A node that has lost its disk and founded a cluster of its own has the name and address of a member, but none of the data.

use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_transport::TransportError;
use quorate_wire::{HandshakeRefusal, Lineage};

use crate::Client;
use crate::error::Failure;

/// The lineage of a client; none until a founded node has answered.
#[derive(Default)]
pub(crate) struct KnownLineage(Mutex<Option<u64>>);

impl KnownLineage {
    /// Accepts a node of this lineage, or of one that was restored from it, which then becomes the client's.
    pub(crate) fn admit(&self, theirs: Lineage) -> Result<(), HandshakeRefusal> {
        let mut known = self.lock();
        if known.is_some_and(|id| !theirs.continues(id)) {
            return Err(HandshakeRefusal::OtherLineage { node: theirs.node_name });
        }
        *known = theirs.id.or(*known);
        Ok(())
    }

    /// Lets the next node that answers decide the lineage.
    pub(crate) fn forget(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// The id of the lineage whose nodes this client uses; `None` until a node has named one.
    pub fn lineage(&self) -> Option<u64> {
        *self.inner.dialler.lineage.lock()
    }
}

/// Whether a node answered, but was not used because of its lineage.
pub(crate) fn is_other_lineage(failure: &Failure) -> bool {
    let Failure::NotReached(error) = failure else { return false };
    matches!(**error, TransportError::HandshakeRefused { refusal: HandshakeRefusal::OtherLineage { .. }, .. })
}
