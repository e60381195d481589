//! Pauses or stops all threads of a node.
//!
//! Invariants:
//! - *stopped* is final;
//! - while the node is paused, [`RunState::may_run`] blocks;
//! - while it runs, the check costs one relaxed load.

use std::sync::Condvar;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::mutex::Mutex;

const RUNNING: u8 = 0;
const PAUSED: u8 = 1;
const STOPPED: u8 = 2;

#[derive(Debug, Default)]
pub(crate) struct RunState {
    state: AtomicU8,
    paused: Mutex<()>,
    changed: Condvar,
}

impl RunState {
    /// Blocks while the node is paused. `false`: it is stopped, the thread must end at once.
    pub(crate) fn may_run(&self) -> bool {
        self.state.load(Ordering::Relaxed) == RUNNING || self.wait()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state.load(Ordering::Acquire) == STOPPED
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state.load(Ordering::Acquire) == PAUSED
    }

    pub(crate) fn pause(&self) {
        self.set(PAUSED);
    }

    pub(crate) fn resume(&self) {
        self.set(RUNNING);
    }

    pub(crate) fn stop(&self) {
        self.set(STOPPED);
    }

    fn set(&self, next: u8) {
        let _guard = self.paused.lock();
        if !self.is_stopped() {
            self.state.store(next, Ordering::Release);
        }
        self.changed.notify_all();
    }

    #[cold]
    fn wait(&self) -> bool {
        let _guard = self.changed.wait_while(self.paused.lock(), |()| self.is_paused());
        !self.is_stopped()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::thread;

    use super::*;

    #[test]
    fn a_stopped_node_stays_stopped() {
        let state = RunState::default();
        state.stop();
        state.resume();
        assert!(!state.may_run());
    }

    #[test]
    fn a_paused_thread_waits_until_it_is_resumed_or_stopped() {
        for (wake, expected) in [(RunState::resume as fn(&RunState), true), (RunState::stop, false)] {
            let state = Arc::new(RunState::default());
            state.pause();
            let paused = Arc::clone(&state);
            let thread = thread::spawn(move || paused.may_run());
            wake(&state);
            assert_eq!(thread.join().unwrap(), expected);
        }
    }
}
