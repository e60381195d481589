//! Shuttle's primitives, plus timeouts, which it does not model.
//!
//! A timed wait starts a timer thread that eventually fires, at any point the scheduler picks, before or after a
//! notification. The duration is ignored; the clock belongs to [`Io`](crate::Io).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LockResult, PoisonError};
use std::time::Duration;

pub(crate) use shuttle::sync::{Mutex, MutexGuard, atomic, mpsc};
pub(crate) use shuttle::thread;

/// As the standard library's.
#[derive(Default)]
pub(crate) struct Condvar(Arc<shuttle::sync::Condvar>);

/// Whether the timer fired.
pub(crate) struct WaitTimeoutResult(bool);

/// Shared by timer and waiter. Uses the atomics of `std`, so it adds no scheduling points.
#[derive(Default)]
struct Timer {
    fired: AtomicBool,
    over: AtomicBool,
}

impl Condvar {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        self.0.wait(guard)
    }

    pub(crate) fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        _timeout: Duration,
    ) -> LockResult<(MutexGuard<'a, T>, WaitTimeoutResult)> {
        let timer = Arc::new(Timer::default());
        let (condvar, shared) = (Arc::clone(&self.0), Arc::clone(&timer));
        thread::spawn(move || {
            // Repeats, as it may fire before the wait begins. Late notifications are legal spurious wake-ups.
            while !shared.over.load(Ordering::Relaxed) {
                shared.fired.store(true, Ordering::Relaxed);
                condvar.notify_all();
                thread::yield_now();
            }
        });
        let waited = self.0.wait(guard);
        timer.over.store(true, Ordering::Relaxed);
        let result = WaitTimeoutResult(timer.fired.load(Ordering::Relaxed));
        match waited {
            Ok(guard) => Ok((guard, result)),
            Err(poisoned) => Err(PoisonError::new((poisoned.into_inner(), result))),
        }
    }

    pub(crate) fn notify_one(&self) {
        self.0.notify_one();
    }

    pub(crate) fn notify_all(&self) {
        self.0.notify_all();
    }
}

impl WaitTimeoutResult {
    pub(crate) fn timed_out(&self) -> bool {
        self.0
    }
}
