//! Returns free memory to the system after a burst of requests.
//!
//! Fast allocators keep freed memory, and release it only during later allocations, which an idle thread does not make. So a task
//! on each thread that serves connections measures once a second how busy the thread was, and calls [`ReleaseMemory`]. The program
//! provides that function, since this crate does not depend on the allocator.
//!
//! Invariants:
//! - requests never wait for it;
//! - an idle thread is not called again until it has worked.

use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{MissedTickBehavior, interval};

/// The time between two measurements.
const MEASURE_EVERY: Duration = Duration::from_secs(1);
/// A thread that worked less between two measurements is quiet.
const QUIET_MAX: Duration = Duration::from_millis(50);
/// After less work there is nothing to release.
const WORK_MIN: Duration = Duration::from_millis(1);

/// How busy a thread was during the last second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Almost idle after a burst, or short of memory: release all free memory.
    Quiet,
    /// Busy: most of the free memory will be used again.
    Busy,
}

/// Makes the allocator release memory that the calling thread has freed. Each thread calls it at most once a second, except
/// while the node is short of memory.
pub type ReleaseMemory = fn(Pace);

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
