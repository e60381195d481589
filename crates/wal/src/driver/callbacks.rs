//! Calls into user code: hooks, subscribers, wakers.
//!
//! Invariants:
//! - each call runs without the lock; a panic poisons the log, but skips no other call and unwinds no log thread;
//! - `on_poison` is called once, whatever the cause.

use std::sync::PoisonError;
use std::task::Waker;

use super::{Guard, Shared};
use crate::hooks::{Hooks, catch_panic};

impl Shared {
    /// Wakes the futures, calls the subscribers.
    pub(crate) fn notify(&self, wakers: Vec<Waker>) {
        self.wake(wakers);
        let committed = self.mark(self.durability);
        let callbacks = self.callbacks.lock().unwrap_or_else(PoisonError::into_inner).clone();
        for callback in callbacks {
            self.call("call a subscriber", || callback(committed));
        }
    }

    /// Wakes the futures.
    pub(crate) fn wake(&self, wakers: impl IntoIterator<Item = Waker>) {
        for waker in wakers {
            self.call("wake a future", || waker.wake());
        }
    }

    pub(crate) fn call_hooks(&self, call: impl FnOnce(&dyn Hooks)) {
        self.call("call a hook", || self.listener.notify(call));
    }

    /// A panic stops the log, because its owner may depend on the missed call.
    fn call(&self, action: &'static str, call: impl FnOnce()) {
        let Err(panic) = catch_panic(call) else { return };
        let mut state = self.state();
        if state.machine.stopped().is_none() {
            state.machine.stop(action, panic);
            self.report_stop(state);
        }
    }

    /// Notifies waiters, subscribers and hooks that the log has stopped.
    #[cold]
    pub(super) fn report_stop(&self, mut state: Guard<'_>) {
        let (wakers, cause) = (state.ready_wakers(), state.unreported_poison());
        drop(state);
        self.announce_stop();
        self.notify(wakers);
        if let Some(cause) = cause {
            self.call_hooks(|hooks| hooks.on_poison(&cause));
        }
    }
}
