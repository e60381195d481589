//! The limit on the rate of a backup, which all its threads share, or of an import.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Spaces out transfers so that they stay below a rate. Time in which nothing is transferred is not saved up for a burst.
pub struct RateLimit {
    bytes_per_second: u64,
    /// When all transfers so far would have ended at that rate.
    busy_until: Mutex<Instant>,
}

impl RateLimit {
    /// `bytes_per_second` is not 0.
    pub fn new(bytes_per_second: u64) -> RateLimit {
        RateLimit { bytes_per_second, busy_until: Mutex::new(Instant::now()) }
    }

    /// Waits until `bytes`, which were requested at `began`, are within the rate.
    pub fn wait(&self, began: Instant, bytes: usize) {
        std::thread::sleep(self.end_of(began, bytes).saturating_duration_since(Instant::now()));
    }

    fn end_of(&self, began: Instant, bytes: usize) -> Instant {
        let mut busy_until = self.busy_until.lock().unwrap_or_else(PoisonError::into_inner);
        *busy_until =
            began.max(*busy_until) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        *busy_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_transfers_share_the_rate_and_a_pause_allows_no_burst() {
        let (limit, start) = (RateLimit::new(1_000), Instant::now());
        let end_ms =
            |(at_ms, bytes)| (limit.end_of(start + Duration::from_millis(at_ms), bytes) - start).as_millis();
        assert_eq!(
            [(0, 500), (0, 500), (900, 250), (60_000, 2_000)].map(end_ms),
            [500, 1_000, 1_250, 62_000]
        );
    }
}
