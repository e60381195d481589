//! Estimates the bytes or the keys of a keyspace that evicts.
//!
//! The figure of the quota is up to a second old, and a client can write the whole size in less time. So the runner adds up its own
//! commits, and uses that figure only as a correction: it must lie among the recent estimates. If it does not, then keys have expired,
//! another runner has committed, or the sizes of pages were guessed wrongly, and all estimates move by the difference.
//!
//! Only the number of evictions and the waits of writes depend on it. No estimate can make an eviction take a part of a key.

use std::time::Duration;

use quorate_types::Mono;

/// A figure is compared with the estimates of at least this time, and at most twice as long.
const PERIOD: Duration = Duration::from_secs(1);
/// Evictions begin when less than the first share of the limit is free, and end at the second.
const FREE_PERCENT: [i64; 2] = [10, 11];

#[derive(Debug, Default)]
pub(super) struct Estimate {
    pub(super) used: i64,
    limit: i64,
    /// Writes wait above this. It exceeds the limit after that was lowered, so that they go on while the size falls.
    allowed: i64,
    /// The lowest and the highest estimate of the last period, and of the current one.
    ranges: [[i64; 2]; 2],
    period_ends: Mono,
}

impl Estimate {
    /// Takes the latest figure of the nodes, and the limit.
    pub(super) fn follow(&mut self, now: Mono, measured: i64, limit: i64) {
        if now >= self.period_ends {
            (self.ranges, self.period_ends) = ([self.ranges[1], [self.used; 2]], now + PERIOD);
        }
        let [last, current] = self.ranges;
        let error = measured - measured.clamp(last[0].min(current[0]), last[1].max(current[1]));
        self.ranges = self.ranges.map(|range| range.map(|used| used + error));
        (self.used, self.limit) = (self.used + error, limit);
        self.allowed = (self.allowed + error.max(0)).min(self.used).max(limit);
    }

    /// Counts a commit.
    pub(super) fn add(&mut self, growth: i64) {
        self.used += growth;
        let [lowest, highest] = self.ranges[1];
        self.ranges[1] = [lowest.min(self.used), highest.max(self.used)];
    }

    /// How much should be evicted.
    pub(super) fn excess(&self) -> i64 {
        let [begin, end] = FREE_PERCENT.map(|free| self.limit - self.limit * free / 100);
        if self.used > begin { self.used - end } else { 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.used > self.allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    #[test]
    fn a_late_figure_does_not_count_the_commits_again() {
        let mut size = Estimate::default();
        size.follow(at(0), 0, 1_000);
        size.add(950);
        for (ms, measured) in [(200, 0), (600, 400), (1_100, 950), (5_000, 950)] {
            size.follow(at(ms), measured, 1_000);
            assert_eq!((size.used, size.excess(), size.is_full()), (950, 60, false), "at {ms} ms");
        }
        size.add(51);
        assert!(size.is_full());
    }

    #[test]
    fn keys_that_have_expired_lower_the_estimate() {
        let mut size = Estimate::default();
        size.follow(at(0), 950, 1_000);
        size.follow(at(200), 300, 1_000);
        assert_eq!((size.used, size.excess()), (300, 0));
    }

    #[test]
    fn far_above_a_new_limit_writes_wait_only_until_evictions_have_caught_up_with_them() {
        let mut size = Estimate::default();
        let mut is_full_after = |growth| {
            size.add(growth);
            size.follow(at(0), 5_000, 1_000);
            size.is_full()
        };
        assert_eq!([0, 50, -30, -30, 5].map(&mut is_full_after), [false, true, true, false, true]);
    }
}
