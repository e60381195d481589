//! Calls to what is not ours: hooks, subscribers, wakers.
//!
//! Invariants:
//! - each call is made without the lock, and for itself: a panic in one of them keeps none of the others from being
//!   made, unwinds no thread of the log's, and stops the log by name;
//! - the hooks hear once that the log stopped, whatever stopped it.

use std::sync::PoisonError;
use std::task::Waker;

use super::{Guard, Shared};
use crate::hooks::{Hooks, caught};

impl Shared {
    /// Wakes the futures, calls the subscribers.
    pub(crate) fn tell(&self, wakers: Vec<Waker>) {
        self.wake(wakers);
        let committed = self.mark(self.durability);
        let callbacks = self.callbacks.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for callback in callbacks {
            self.call("call a subscriber", || callback(committed));
        }
    }

    /// Wakes the futures.
    pub(crate) fn wake(&self, wakers: Vec<Waker>) {
        for waker in wakers {
            self.call("wake a future", || waker.wake());
        }
    }

    pub(crate) fn tell_hooks(&self, what: impl FnOnce(&dyn Hooks)) {
        self.call("call a hook", || self.listener.tell(what));
    }

    /// A panic stops the log, because its owner may depend on the missed call.
    fn call(&self, action: &'static str, call: impl FnOnce()) {
        let Err(panic) = caught(call) else { return };
        let mut state = self.state();
        if state.machine.stopped().is_none() {
            state.machine.stop(action, panic);
            self.report_stop(state);
        }
    }

    /// Notifies waiters, subscribers and hooks that the log has stopped.
    #[cold]
    pub(super) fn report_stop(&self, mut state: Guard<'_>) {
        let (wakers, cause) = (state.ready_wakers(), state.poison_to_tell());
        drop(state);
        self.announce_stop();
        self.tell(wakers);
        if let Some(cause) = cause {
            self.tell_hooks(|hooks| hooks.on_poison(&cause));
        }
    }
}
