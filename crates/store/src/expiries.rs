//! Counts expired values without reading them.
//!
//! A value is counted under its expiry time, rounded up: to a second at least, and for long TTLs by up to 1/64 of the TTL.
//! So a keyspace has at most a few thousand future entries, however many values it has.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use quorate_types::Expiry;

/// Shortest distance of two moments: 2^10 ms.
const STEP_BITS_MIN: u32 = 10;
/// A step is at most 2^-6 of the time to live.
const PRECISION_BITS: u32 = 6;

/// Some values with their sizes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Amount {
    pub values: u64,
    /// The bytes of their keys and values.
    pub bytes: u64,
    /// The memory of those values that are cached.
    pub cached_bytes: u64,
}

impl Amount {
    fn plus(self, other: &Amount) -> Amount {
        Amount {
            values: self.values + other.values,
            bytes: self.bytes + other.bytes,
            cached_bytes: self.cached_bytes + other.cached_bytes,
        }
    }

    fn minus(self, other: &Amount) -> Amount {
        Amount {
            values: self.values - other.values,
            bytes: self.bytes - other.bytes,
            cached_bytes: self.cached_bytes - other.cached_bytes,
        }
    }
}

/// The values of each rounded expiry time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expiries {
    by_moment: BTreeMap<u64, Amount>,
    /// The sum of the moments up to `passed_ms`. While nothing is purged, there is one more of them in every second.
    passed: Amount,
    passed_ms: u64,
}

impl Expiries {
    pub fn add(&mut self, expiry: Expiry, amount: Amount) {
        let Some(moment) = moment(expiry) else { return };
        let sum = self.by_moment.entry(moment).or_default();
        *sum = sum.plus(&amount);
        if moment <= self.passed_ms {
            self.passed = self.passed.plus(&amount);
        }
    }

    pub fn subtract(&mut self, expiry: Expiry, amount: Amount) {
        let Some(moment) = moment(expiry) else { return };
        let sum = self.by_moment.get_mut(&moment).expect("what is subtracted was added");
        *sum = sum.minus(&amount);
        if sum.values == 0 {
            assert_eq!(*sum, Amount::default(), "a value is subtracted in another form than it was added");
            self.by_moment.remove(&moment);
        }
        if moment <= self.passed_ms {
            self.passed = self.passed.minus(&amount);
        }
    }

    /// Values that have expired at `wall_ms`, except those of the last step. O(moments since [`Expiries::pass_to`]).
    pub fn expired(&self, wall_ms: u64) -> u64 {
        self.at(wall_ms).values
    }

    /// Whether [`Expiries::expired`] may lack values. The moment of such a value is the next multiple of its step after `wall_ms`.
    pub fn may_lag(&self, wall_ms: u64) -> bool {
        (STEP_BITS_MIN..u64::BITS)
            .any(|bits| self.by_moment.contains_key(&(wall_ms | ((1 << bits) - 1)).wrapping_add(1)))
    }

    /// Sets the time of [`Expiries::passed`]. It may go back.
    pub fn pass_to(&mut self, wall_ms: u64) {
        (self.passed, self.passed_ms) = (self.at(wall_ms), wall_ms);
    }

    /// What had expired at the last [`Expiries::pass_to`].
    pub fn passed(&self) -> Amount {
        self.passed
    }

    /// What had not expired at the last [`Expiries::pass_to`]. O(future moments).
    pub fn pending(&self) -> Amount {
        self.by_moment
            .range((Excluded(self.passed_ms), Unbounded))
            .map(|(_, amount)| amount)
            .fold(Amount::default(), Amount::plus)
    }

    fn at(&self, wall_ms: u64) -> Amount {
        let times = (Excluded(wall_ms.min(self.passed_ms)), Included(wall_ms.max(self.passed_ms)));
        let between = self.by_moment.range(times).map(|(_, amount)| amount);
        between.fold(self.passed, if wall_ms >= self.passed_ms { Amount::plus } else { Amount::minus })
    }
}

/// The rounded-up expiry time under which a value is counted.
fn moment(expiry: Expiry) -> Option<u64> {
    let at_ms = expiry.at_ms?;
    let ttl_ms = at_ms.saturating_sub(expiry.version.timestamp.wall_ms());
    let step_bits = (u64::BITS - ttl_ms.leading_zeros()).saturating_sub(PRECISION_BITS).max(STEP_BITS_MIN);
    Some(at_ms.checked_add((1 << step_bits) - 1).map_or(u64::MAX, |up| up >> step_bits << step_bits))
}

#[cfg(test)]
mod tests {
    use quorate_types::{NodeId, Timestamp, Version};

    use super::*;

    const ONE: Amount = Amount { values: 1, bytes: 10, cached_bytes: 7 };

    fn expiry(written_ms: u64, at_ms: u64) -> Expiry {
        let version = Version::new(Timestamp::from_parts(written_ms, 0), NodeId(1));
        Expiry { version, at_ms: Some(at_ms) }
    }

    #[test]
    fn a_value_counts_as_expired_within_a_second_or_a_32nd_of_its_time_to_live_and_never_early() {
        for ttl_ms in [0, 1, 500, 60_000, 86_400_000, 31_536_000_000] {
            let end = 1_700_000_000_123 + ttl_ms;
            let mut expiries = Expiries::default();
            expiries.add(expiry(1_700_000_000_123, end), ONE);
            assert_eq!(expiries.expired(end - 1), 0, "{ttl_ms}");
            assert_eq!(expiries.expired(end + (ttl_ms / 32).max(1_024)), 1, "{ttl_ms}");
            expiries.subtract(expiry(1_700_000_000_123, end), ONE);
            assert!(expiries.by_moment.is_empty());
        }
    }

    #[test]
    fn a_million_values_of_all_times_to_live_take_some_thousand_moments() {
        let year_ms = 31_536_000_000;
        let mut expiries = Expiries::default();
        for i in 0..1_000_000u64 {
            expiries.add(expiry(year_ms, year_ms + i * (year_ms / 1_000_000)), ONE);
        }
        assert!(expiries.by_moment.len() < 2_000, "{}", expiries.by_moment.len());
        assert_eq!(expiries.expired(u64::MAX), 1_000_000);
    }

    #[test]
    fn the_sum_of_the_past_follows_late_changes_and_a_clock_that_goes_back() {
        let mut expiries = Expiries::default();
        expiries.add(expiry(0, 1_024), ONE);
        expiries.add(expiry(0, 4_096), ONE);
        expiries.pass_to(5_000);
        expiries.add(expiry(0, 2_048), ONE);
        expiries.subtract(expiry(0, 1_024), ONE);
        assert_eq!(expiries.passed(), Amount { values: 2, bytes: 20, cached_bytes: 14 });
        expiries.pass_to(2_048);
        assert_eq!((expiries.passed(), expiries.expired(2_047), expiries.expired(4_096)), (ONE, 0, 2));
    }

    #[test]
    fn an_end_that_no_clock_reaches_is_no_overflow() {
        let mut expiries = Expiries::default();
        expiries.add(expiry(0, u64::MAX), ONE);
        assert_eq!((expiries.expired(u64::MAX - 1), expiries.expired(u64::MAX)), (0, 1));
    }
}
