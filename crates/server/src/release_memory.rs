//! Returns free memory to the system after a burst of requests.
//!
//! Fast allocators keep freed memory, and release it only during later allocations, which an idle thread does not make. So each
//! thread of a node measures once a second how busy it was, and calls [`ReleaseMemory`]. The program provides that function, since
//! this crate does not depend on the allocator.
//!
//! Every thread gets a [`ThreadMemory`] when the node starts it, and waits for its work through that.
//!
//! Invariants:
//! - requests never wait for it;
//! - an idle thread is not called again until it has worked.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, Runtime};
use tokio::time::{MissedTickBehavior, interval};

/// The time between two measurements.
const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// A thread that worked less between two measurements is quiet.
const QUIET_MAX: Duration = Duration::from_millis(50);
/// After less work there is nothing to release.
const WORK_MIN: Duration = Duration::from_millis(1);

/// A thread that has passed so many bytes to others does not wait for its next measurement.
const PASSED_BYTES_MAX: usize = 256 << 10;

/// How busy a thread was during the last second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Almost idle after a burst, or short of memory: release all free memory.
    Quiet,
    /// Busy: most of the free memory will be used again.
    Busy,
}

/// Makes the allocator release memory that the calling thread has freed. Each thread calls it at most once a second, except
/// while it reads values from disk, or the node is short of memory.
pub type ReleaseMemory = fn(Pace);

/// Releases the free memory of one thread, between its waits for work.
#[derive(Debug)]
pub(crate) struct ThreadMemory {
    release: ReleaseMemory,
    work: Work,
    /// The time outside of waits, until `woken`.
    busy: Duration,
    woken: Instant,
    measured: Instant,
    passed_bytes: usize,
}

impl ThreadMemory {
    pub(crate) fn new(release: Option<ReleaseMemory>) -> ThreadMemory {
        let now = Instant::now();
        ThreadMemory {
            release: release.unwrap_or(|_| {}),
            work: Work::default(),
            busy: Duration::ZERO,
            woken: now,
            measured: now,
            passed_bytes: 0,
        }
    }

    /// Releases memory if that is due, and calls `wait` with the time after which it must return. Hold no lock while calling this.
    pub(crate) fn wait<T>(&mut self, wait: impl FnOnce(Duration) -> T) -> T {
        let now = Instant::now();
        self.busy += now - self.woken;
        if now - self.measured >= MEASURE_EVERY {
            self.measured = now;
            if let Some(pace) = self.work.seen(self.busy) {
                (self.release)(pace);
            }
        }
        let result = wait(MEASURE_EVERY);
        self.woken = Instant::now();
        result
    }

    /// [`Receiver::recv_timeout`]. With [`Duration::MAX`] it never times out.
    pub(crate) fn receive<T>(
        &mut self,
        from: &Receiver<T>,
        mut timeout: Duration,
    ) -> Result<T, RecvTimeoutError> {
        loop {
            match self.wait(|longest| from.recv_timeout(timeout.min(longest))) {
                Err(RecvTimeoutError::Timeout) if timeout > MEASURE_EVERY => timeout -= MEASURE_EVERY,
                received => return received,
            }
        }
    }

    /// Counts memory that this thread has allocated and another one frees. Only this thread can release it.
    pub(crate) fn on_passed(&mut self, bytes: usize) {
        self.passed_bytes += bytes;
        if self.passed_bytes >= PASSED_BYTES_MAX {
            self.passed_bytes = 0;
            (self.release)(Pace::Busy);
        }
    }

    /// Runs `task` in `runtime`, which does the waiting.
    pub(crate) fn block_on<T>(&self, runtime: &Runtime, task: impl Future<Output = T>) -> T {
        runtime.spawn(report_pace(self.release));
        runtime.block_on(task)
    }
}

/// Calls `report` with the pace of this thread when there may be memory to release. Never returns.
pub(crate) async fn report_pace(report: impl Fn(Pace)) {
    let metrics = Handle::current().metrics();
    let mut timer = interval(MEASURE_EVERY);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut work = Work::default();
    loop {
        timer.tick().await;
        // The runtime has only this thread.
        if let Some(pace) = work.seen(metrics.worker_total_busy_duration(0)) {
            report(pace);
        }
    }
}

/// The work of a thread.
#[derive(Debug, Default)]
struct Work {
    total: Duration,
    since_quiet: Duration,
}

impl Work {
    /// `total`: its work since the start. `None`: it did too little since it was last quiet.
    fn seen(&mut self, total: Duration) -> Option<Pace> {
        let lately = total.saturating_sub(self.total);
        self.total = total;
        self.since_quiet += lately;
        if self.since_quiet < WORK_MIN {
            return None;
        }
        if lately > QUIET_MAX {
            return Some(Pace::Busy);
        }
        self.since_quiet = Duration::ZERO;
        Some(Pace::Quiet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_is_reported_quiet_once_after_each_burst() {
        let mut work = Work::default();
        let mut total = Duration::ZERO;
        let mut seen = |worked_us| {
            total += Duration::from_micros(worked_us);
            work.seen(total)
        };
        assert_eq!(seen(900), None, "too little");
        assert_eq!(seen(200), Some(Pace::Quiet), "a little, from several seconds, is enough");
        assert_eq!(seen(0), None);
        assert_eq!(seen(800_000), Some(Pace::Busy));
        assert_eq!(seen(50_001), Some(Pace::Busy));
        assert_eq!(seen(50_000), Some(Pace::Quiet));
        assert_eq!(seen(20), None);
        assert_eq!(seen(900_000), Some(Pace::Busy));
        assert_eq!(seen(0), Some(Pace::Quiet), "after a burst that ended with its second");
    }
}
