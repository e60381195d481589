//! Counts expired values without reading them.
//!
//! A value is counted under its expiry time, rounded up: to a second at least, and for long TTLs by up to 1/64 of the TTL.
//! So a keyspace has at most a few thousand future entries, however many values it has.

use std::collections::BTreeMap;

use quorate_types::Expiry;

/// Shortest distance of two moments: 2^10 ms.
const STEP_BITS_MIN: u32 = 10;
/// A step is at most 2^-6 of the time to live.
const PRECISION_BITS: u32 = 6;

/// The number of values for each rounded expiry time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expiries(BTreeMap<u64, u64>);

impl Expiries {
    pub fn add(&mut self, expiry: Expiry) {
        if let Some(moment) = moment(expiry) {
            *self.0.entry(moment).or_default() += 1;
        }
    }

    pub fn subtract(&mut self, expiry: Expiry) {
        let Some(moment) = moment(expiry) else { return };
        let count = self.0.get_mut(&moment).expect("what is subtracted was added");
        *count -= 1;
        if *count == 0 {
            self.0.remove(&moment);
        }
    }

    /// Values that have expired at `wall_ms`, except those of the last step.
    pub fn expired(&self, wall_ms: u64) -> u64 {
        self.0.range(..=wall_ms).map(|(_, count)| count).sum()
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

    fn expiry(written_ms: u64, at_ms: u64) -> Expiry {
        let version = Version::new(Timestamp::from_parts(written_ms, 0), NodeId(1));
        Expiry { version, at_ms: Some(at_ms) }
    }

    #[test]
    fn a_value_counts_as_expired_within_a_second_or_a_32nd_of_its_time_to_live_and_never_early() {
        for ttl_ms in [0, 1, 500, 60_000, 86_400_000, 31_536_000_000] {
            let end = 1_700_000_000_123 + ttl_ms;
            let mut expiries = Expiries::default();
            expiries.add(expiry(1_700_000_000_123, end));
            assert_eq!(expiries.expired(end - 1), 0, "{ttl_ms}");
            assert_eq!(expiries.expired(end + (ttl_ms / 32).max(1_024)), 1, "{ttl_ms}");
            expiries.subtract(expiry(1_700_000_000_123, end));
            assert!(expiries.0.is_empty());
        }
    }

    #[test]
    fn a_million_values_of_all_times_to_live_take_some_thousand_moments() {
        let year_ms = 31_536_000_000;
        let mut expiries = Expiries::default();
        for i in 0..1_000_000u64 {
            expiries.add(expiry(year_ms, year_ms + i * (year_ms / 1_000_000)));
        }
        assert!(expiries.0.len() < 2_000, "{}", expiries.0.len());
        assert_eq!(expiries.expired(u64::MAX), 1_000_000);
    }

    #[test]
    fn an_end_that_no_clock_reaches_is_no_overflow() {
        let mut expiries = Expiries::default();
        expiries.add(expiry(0, u64::MAX));
        assert_eq!((expiries.expired(u64::MAX - 1), expiries.expired(u64::MAX)), (0, 1));
    }
}
