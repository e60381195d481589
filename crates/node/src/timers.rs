//! Arithmetic on deadlines.

use quorate_types::{Mono, Now};

/// The earliest of `timers`. It runs after every tick, where `flatten().min()` of an array took a thousand instructions more.
#[inline]
pub(crate) fn earliest(timers: &[Option<Mono>]) -> Option<Mono> {
    timers.iter().fold(None, |first, &at| first.zip(at).map(|(a, b)| b.min(a)).or(first).or(at))
}

/// Milliseconds until `deadline`, rounded up: the time that the other side may still use.
pub(crate) fn time_left_ms(now: Mono, deadline: Mono) -> u32 {
    let left = deadline.since(now);
    u32::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

/// The monotonic time at which the wall clock shows `wall_ms`; 0 if that was before the monotonic clock began.
pub(crate) fn mono_at(now: Now, wall_ms: u64) -> Mono {
    let ahead_ns = (i128::from(wall_ms) - i128::from(now.wall_ms)) * 1_000_000;
    Mono((i128::from(now.mono.0) + ahead_ns).clamp(0, u64::MAX.into()) as u64)
}
