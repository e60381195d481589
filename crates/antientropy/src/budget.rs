//! Limits the bytes per second that this shard pulls: a token bucket that one answer may overdraw.

use std::time::Duration;

use quorate_types::Mono;

/// The largest burst: older unused budget expires.
const BURST: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    bytes_per_second: u64,
    /// When everything spent so far is paid for.
    paid: Mono,
}

impl Budget {
    pub(crate) fn new(bytes_per_second: u64) -> Budget {
        Budget { bytes_per_second: bytes_per_second.max(1), paid: Mono(0) }
    }

    /// Changes the rate, also for what was spent and is not paid for yet.
    pub(crate) fn set_rate(&mut self, now: Mono, bytes_per_second: u64) {
        let old = std::mem::replace(&mut self.bytes_per_second, bytes_per_second.max(1));
        if self.paid > now {
            self.paid = now + self.paid.since(now).mul_f64(old as f64 / self.bytes_per_second as f64);
        }
    }

    /// When the next request is allowed.
    pub(crate) fn next(&self) -> Mono {
        self.paid
    }

    pub(crate) fn spend(&mut self, now: Mono, bytes: usize) {
        let nanos = (bytes as u64).saturating_mul(1_000_000_000) / self.bytes_per_second;
        let from = self.paid.max(Mono(now.0.saturating_sub(BURST.as_nanos() as u64)));
        self.paid = from + Duration::from_nanos(nanos);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_spent_is_paid_for_at_the_rate() {
        let mut budget = Budget::new(1_000);
        let second = |seconds: u64| Mono(seconds * 1_000_000_000);
        budget.spend(second(10), 100);
        assert!(budget.next() <= second(10), "a burst of a tenth of a second is free");
        budget.spend(second(10), 2_000);
        assert_eq!(budget.next(), second(12));
        budget.spend(second(10), 1_000);
        assert_eq!(budget.next(), second(13));
        budget.set_rate(second(11), 2_000);
        assert_eq!(budget.next(), second(12), "a new rate applies to what is left to pay");
    }
}
