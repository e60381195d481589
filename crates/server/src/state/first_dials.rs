//! Delays clients until the node has dialled each peer once. Before that, all peers count as down, and it would refuse writes
//! as unavailable.

use std::time::Duration;

use tokio::sync::watch;

/// The longest delay, if a peer neither accepts nor refuses. Shorter than the timeouts of health checks.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Counts the first dials that have neither succeeded nor failed yet.
pub(crate) struct FirstDials {
    missing: watch::Sender<usize>,
}

impl FirstDials {
    /// `links` have to be dialled.
    pub(crate) fn new(links: usize) -> FirstDials {
        FirstDials { missing: watch::Sender::new(links) }
    }

    /// A peer has more shards than known: `links` more have to be dialled.
    pub(crate) fn more(&self, links: usize) {
        self.missing.send_modify(|missing| *missing += links);
    }

    /// One of the dials that were counted. Drop it when its shard has the result.
    pub(crate) fn pending(&self) -> PendingDial<'_> {
        PendingDial(self)
    }

    /// Resolves when all links were dialled, or after [`WAIT_MAX`].
    pub(crate) async fn done(&self) {
        let mut missing = self.missing.subscribe();
        let _ = tokio::time::timeout(WAIT_MAX, missing.wait_for(|missing| *missing == 0)).await;
    }
}

/// A first dial in progress, which counts as finished when this is dropped.
pub(crate) struct PendingDial<'a>(&'a FirstDials);

impl Drop for PendingDial<'_> {
    fn drop(&mut self) {
        self.0.missing.send_modify(|missing| *missing = missing.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn dials_are_done_when_every_link_was_dialled_those_added_later_too() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let _guard = runtime.enter();
        let dials = FirstDials::new(1);
        let mut done = pin!(dials.done());
        let mut context = Context::from_waker(Waker::noop());
        dials.more(1);
        drop(dials.pending());
        assert!(done.as_mut().poll(&mut context).is_pending());
        drop(dials.pending());
        assert!(done.as_mut().poll(&mut context).is_ready());
    }
}
