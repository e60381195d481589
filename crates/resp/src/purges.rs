//! Whether `WATCH` of a missing key may have missed a write.
//!
//! `EXEC` compares the key with the state that `WATCH` read. If the key was written and deleted in between, only its tombstone
//! shows that, and a purge removes the tombstone. A partition is sealed before it is purged, and every node hears of the latest
//! seal. So the comparison is reliable if no seal has reached the time of the `WATCH`.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate_types::Mono;

/// No tombstone is purged sooner after its deletion: this is the smallest `purge_delay`.
const KEPT_MIN: Duration = Duration::from_secs(1);

/// The time up to which deletions may have been purged anywhere in the cluster. All connections of a node share it.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct PurgeHorizon(AtomicU64);

impl PurgeHorizon {
    /// Deletions up to `time` may have been purged.
    #[inline]
    pub fn raise(&self, time: Mono) {
        // It seldom rises, and a load leaves the cache line shared.
        if time.0 > self.0.load(Relaxed) {
            self.0.fetch_max(time.0, Relaxed);
        }
    }

    /// Whether a deletion after `time` may have been purged by `now`.
    pub(crate) fn has_passed(&self, time: Mono, now: Mono) -> bool {
        // The horizon includes a margin for the skew of clocks, so it can be in the future.
        time.0 < self.0.load(Relaxed) && now.since(time) >= KEPT_MIN
    }
}
