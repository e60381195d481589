//! The wall clock of a node, right or with an error.
//!
//! Invariant: only the wall clock can be wrong. Monotonic time (`Mono`) is the same for all nodes.

use quorate_types::Mono;
use serde::{Deserialize, Serialize};

/// The error of a wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ClockError {
    /// None.
    #[default]
    None,
    /// It is ahead, or behind if negative.
    Step {
        /// By how much, milliseconds.
        ms: i64,
    },
    /// It runs too fast, or too slow if negative.
    Drift {
        /// By how many millionths.
        ppm: i64,
    },
    /// It jumps ahead and back.
    Strobe {
        /// How far it is ahead half of the time, milliseconds.
        ms: i64,
        /// How long each half lasts, milliseconds; not 0.
        every_ms: u64,
    },
}

impl ClockError {
    /// The largest error within `run_ms`, milliseconds.
    pub fn most_ms(self, run_ms: u64) -> u64 {
        match self {
            ClockError::None => 0,
            ClockError::Step { ms } | ClockError::Strobe { ms, .. } => ms.unsigned_abs(),
            ClockError::Drift { ppm } => {
                (u128::from(ppm.unsigned_abs()) * u128::from(run_ms) / 1_000_000) as u64
            }
        }
    }
}

/// Wall time at the virtual time 0, milliseconds since 1970.
pub(crate) const EPOCH_MS: u64 = 1_700_000_000_000;

/// A node's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct WallClock {
    error: ClockError,
    /// When the error began.
    since: Mono,
}

impl WallClock {
    /// Sets its error from `now` on.
    pub fn set(&mut self, now: Mono, error: ClockError) {
        *self = WallClock { error, since: now };
    }

    /// Its time, milliseconds since 1970.
    pub fn wall_ms(&self, now: Mono) -> u64 {
        let right = EPOCH_MS + now.0 / 1_000_000;
        let passed_ms = now.since(self.since).as_millis() as u64;
        let ahead = match self.error {
            ClockError::Step { ms } => ms,
            ClockError::Drift { ppm } => (i128::from(passed_ms) * i128::from(ppm) / 1_000_000) as i64,
            ClockError::Strobe { ms, every_ms } if (passed_ms / every_ms.max(1)).is_multiple_of(2) => ms,
            ClockError::None | ClockError::Strobe { .. } => 0,
        };
        right.saturating_add_signed(ahead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ahead(error: ClockError, after_ms: u64) -> i64 {
        let mut clock = WallClock::default();
        clock.set(Mono(1_000_000_000), error);
        let now = Mono(1_000_000_000 + after_ms * 1_000_000);
        clock.wall_ms(now).cast_signed() - WallClock::default().wall_ms(now).cast_signed()
    }

    #[test]
    fn each_error_is_what_it_says() {
        assert_eq!(ahead(ClockError::None, 5_000), 0);
        assert_eq!(ahead(ClockError::Step { ms: -70_000 }, 5_000), -70_000);
        assert_eq!(ahead(ClockError::Drift { ppm: 2_000 }, 5_000), 10);
        assert_eq!(ahead(ClockError::Drift { ppm: -2_000 }, 5_000), -10);
        let strobe = ClockError::Strobe { ms: 40, every_ms: 100 };
        assert_eq!([0, 99, 100, 199, 200].map(|ms| ahead(strobe, ms)), [40, 40, 0, 0, 40]);
    }
}
