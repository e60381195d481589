//! The monotonic and the wall clock. A shard reads them once in each tick and passes the time on.
//!
//! Invariant: all shards of a node share one start, so that they can compare [`Mono`] times.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_types::{Mono, Now};

/// The node's source of monotonic time and wall time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock { start: Instant::now() }
    }

    pub(crate) fn now(self) -> Now {
        Now { mono: self.mono(), wall_ms: wall_ms() }
    }

    pub(crate) fn mono(self) -> Mono {
        Mono(nanos(self.start.elapsed()))
    }

    /// `mono` as an instant, for timers of the runtime.
    pub(crate) fn instant(self, mono: Mono) -> Instant {
        self.start + Duration::from_nanos(mono.0)
    }
}

/// Milliseconds since the Unix epoch; zero before it.
pub(crate) fn wall_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
}

/// The same in microseconds.
pub(crate) fn wall_us() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, |since| since.as_micros() as u64)
}

fn nanos(elapsed: Duration) -> u64 {
    u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
}
