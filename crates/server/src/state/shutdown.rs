//! How far a node has come towards its end: announced, draining, drained, killed or failed. No step is ever undone.
//!
//! This only records the steps. `NodeState::drain`, `kill` and `fail` also tell the threads and the subscribers of events.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, PoisonError};
use std::time::{Duration, Instant};

use quorate_node::Drain;
use tokio::sync::watch;

use crate::mutex::Mutex;
use crate::state::run_state::RunState;

#[derive(Default)]
pub(crate) struct Shutdown {
    is_killed: AtomicBool,
    /// Whether the node will drain soon; it still serves.
    ends_soon: AtomicBool,
    /// Whose requests are refused. Never changes from [`Drain::All`] back to [`Drain::Clients`].
    refused: watch::Sender<Option<Drain>>,
    /// For each shard: whose requests are all finished.
    drained: Mutex<Vec<Option<Drain>>>,
    drained_changed: Condvar,
    failure: watch::Sender<Option<String>>,
}

impl Shutdown {
    pub(super) fn new(shards: usize) -> Shutdown {
        Shutdown { drained: Mutex::new(vec![None; shards]), ..Shutdown::default() }
    }

    /// Reports the node as not ready; it still serves.
    pub(crate) fn set_ends_soon(&self) {
        self.ends_soon.store(true, Ordering::Relaxed);
    }

    /// Whether clients should use another node.
    pub(crate) fn ends_soon(&self) -> bool {
        self.ends_soon.load(Ordering::Relaxed) || self.is_draining()
    }

    pub(super) fn refuse(&self, drain: Drain) {
        self.refused.send_modify(|refused| *refused = (*refused).max(Some(drain)));
    }

    /// Whether clients are refused.
    pub(crate) fn is_draining(&self) -> bool {
        self.refused.borrow().is_some()
    }

    /// Whether peers are refused as well.
    pub(crate) fn is_ending(&self) -> bool {
        *self.refused.borrow() == Some(Drain::All)
    }

    /// Resolves when clients are refused.
    pub(crate) async fn draining(&self) {
        // Can't fail: `self` has the sender.
        let _ = self.refused.subscribe().wait_for(Option::is_some).await;
    }

    /// Records that `shard` has finished all requests that `drain` covers.
    pub(crate) fn drained(&self, shard: usize, drain: Drain) {
        let mut drained = self.drained.lock();
        drained[shard] = drained[shard].max(Some(drain));
        self.drained_changed.notify_all();
    }

    /// Whether all requests of clients are finished.
    pub(crate) fn is_drained(&self) -> bool {
        self.drained.lock().iter().all(Option::is_some)
    }

    /// Waits until all requests are finished, `timeout` at most, and only while the node runs. Returns whether they are.
    pub(crate) fn wait_drained(&self, timeout: Duration, run_state: &RunState) -> bool {
        let deadline = Instant::now() + timeout;
        let mut drained = self.drained.lock();
        while !drained.iter().all(|done| *done == Some(Drain::All)) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || run_state.is_stopped() {
                return false;
            }
            let waited = self.drained_changed.wait_timeout(drained, left.min(Duration::from_millis(100)));
            drained = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        true
    }

    pub(super) fn set_killed(&self) {
        self.is_killed.store(true, Ordering::Release);
    }

    pub(crate) fn is_killed(&self) -> bool {
        self.is_killed.load(Ordering::Acquire)
    }

    /// Keeps `why` if it is the first reason. Returns whether it is.
    pub(super) fn set_failure(&self, why: &str) -> bool {
        self.failure.send_if_modified(|failure| {
            let is_first = failure.is_none();
            failure.get_or_insert_with(|| why.to_owned());
            is_first
        })
    }

    pub(crate) fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }
}
