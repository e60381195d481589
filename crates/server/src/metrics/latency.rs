//! A histogram of latencies.

use quorate_status::LATENCY_BOUNDS_US;

/// Counts latencies in the buckets of [`LATENCY_BOUNDS_US`], with one more bucket for all longer ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct LatencyHistogram {
    pub(super) buckets: [u64; LATENCY_BOUNDS_US.len() + 1],
    sum_ns: u64,
    /// The last latency and its bucket. The requests of a pipeline begin and end in the same ticks, and so share one search.
    last: (u64, usize),
}

impl LatencyHistogram {
    #[inline]
    pub(crate) fn record(&mut self, nanos: u64) {
        if nanos != self.last.0 {
            let micros = nanos.div_ceil(1_000);
            self.last = (nanos, LATENCY_BOUNDS_US.iter().take_while(|&&end| end < micros).count());
        }
        self.buckets[self.last.1] += 1;
        self.sum_ns = self.sum_ns.saturating_add(nanos);
    }

    pub(crate) fn add(&mut self, other: &LatencyHistogram) {
        self.buckets.iter_mut().zip(&other.buckets).for_each(|(sum, more)| *sum += more);
        self.sum_ns = self.sum_ns.saturating_add(other.sum_ns);
    }

    pub(crate) fn sum_seconds(&self) -> f64 {
        self.sum_ns as f64 / 1e9
    }

    /// The upper bound of each bucket in seconds, and its count (not cumulative).
    pub(crate) fn buckets(&self) -> Vec<(f64, u64)> {
        let ends = LATENCY_BOUNDS_US.iter().map(|&micros| micros as f64 / 1e6).chain([f64::INFINITY]);
        ends.zip(self.buckets).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upper_bounds_are_inclusive_and_larger_values_are_counted() {
        let mut latency = LatencyHistogram::default();
        for nanos in [0, 25_000, 25_001, 10_000_000_000, 10_000_000_001] {
            latency.record(nanos);
        }
        let filled: Vec<_> = latency.buckets().into_iter().filter(|&(_, count)| count > 0).collect();
        assert_eq!(filled, [(0.000_025, 2), (0.000_05, 1), (10.0, 1), (f64::INFINITY, 1)]);
        assert_eq!(latency.buckets.iter().sum::<u64>(), 5);
        assert!((latency.sum_seconds() - 20.000_050_002).abs() < 1e-9);
    }
}
