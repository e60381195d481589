//! The fault settings of a link.

use std::time::Duration;

/// A probability in millionths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probability(u32);

impl Probability {
    /// It never happens.
    pub const NEVER: Probability = Probability(0);
    /// It always happens.
    pub const ALWAYS: Probability = Probability(1_000_000);

    /// `millionths` of 1,000,000; more is always.
    pub fn per_million(millionths: u32) -> Probability {
        Probability(millionths.min(1_000_000))
    }

    /// `percent` of 100; more is always.
    pub fn percent(percent: u32) -> Probability {
        Probability::per_million(percent.saturating_mul(10_000))
    }

    /// Whether it happens for the random number `drawn`.
    pub(super) fn happens(self, drawn: u64) -> bool {
        drawn % 1_000_000 < u64::from(self.0)
    }
}

/// The distribution of a frame's delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    /// Every frame takes the same time.
    Fixed(Duration),
    /// Anything in between, evenly.
    Uniform {
        /// The shortest.
        least: Duration,
        /// The longest.
        most: Duration,
    },
    /// Mostly near `least`, sometimes much longer: half of the frames take up to two thirds of `mean` more, half of
    /// the others up to twice that, and so on; at most 64 steps.
    Tailed {
        /// The shortest.
        least: Duration,
        /// The mean additional delay.
        mean: Duration,
    },
}

impl Delay {
    /// The delay for the random number `drawn`.
    pub(super) fn of(self, drawn: u64) -> Duration {
        match self {
            Delay::Fixed(delay) => delay,
            Delay::Uniform { least, most } => least + uniform(most.saturating_sub(least), drawn),
            // Geometric steps of even spread: an exponential distribution without floating point. The mean of
            // steps 0, 1, 2… (1 on average) and of the spread within one (a half) is one and a half steps.
            Delay::Tailed { least, mean } => {
                let step = mean * 2 / 3;
                let steps = drawn.leading_zeros();
                least + step * steps + uniform(step, drawn.wrapping_mul(0x9e37_79b9_7f4a_7c15))
            }
        }
    }
}

/// Up to `whole`, evenly by `drawn`.
pub(super) fn uniform(whole: Duration, drawn: u64) -> Duration {
    let nanos = u64::try_from(whole.as_nanos()).unwrap_or(u64::MAX);
    Duration::from_nanos(drawn % nanos.saturating_add(1).max(1))
}

/// The faults of a directed link, apart from cuts and clogs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkFaults {
    /// The delay of each frame.
    pub delay: Delay,
    /// The probability that a frame is lost.
    pub loss: Probability,
    /// A second copy is made, with a delay of its own.
    pub duplication: Probability,
    /// It is held back and may be overtaken; other frames between the same two endpoints arrive in order.
    pub reordering: Probability,
    /// How long it is held back at most.
    pub reorder_by: Duration,
}

impl Default for LinkFaults {
    /// A link without faults: 100 µs.
    fn default() -> Self {
        LinkFaults {
            delay: Delay::Fixed(Duration::from_micros(100)),
            loss: Probability::NEVER,
            duplication: Probability::NEVER,
            reordering: Probability::NEVER,
            reorder_by: Duration::from_millis(10),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_happen_with_the_given_probability() {
        let happened = (0..1_000_000).filter(|drawn| Probability::percent(3).happens(*drawn)).count();
        assert_eq!(happened, 30_000);
        assert!(!Probability::NEVER.happens(0));
        assert!(Probability::ALWAYS.happens(999_999));
    }

    #[test]
    fn a_tailed_delay_has_its_mean_and_a_tail() {
        let (least, mean) = (Duration::from_millis(1), Duration::from_millis(3));
        let delay = Delay::Tailed { least, mean };
        let drawn = |i: u64| i.wrapping_mul(0xd605_1a31_a5d4_7e35).rotate_left(17) ^ (i << 40);
        let delays: Vec<u128> = (1..=100_000).map(|i| delay.of(drawn(i)).as_micros()).collect();
        let average = delays.iter().sum::<u128>() / 100_000;
        assert!((3_900..4_100).contains(&average), "{average} µs");
        assert!(delays.iter().any(|d| *d > 16_000), "a few take five times the mean");
        assert!(delays.iter().all(|d| *d >= 1_000));
    }
}
