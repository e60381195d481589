//! Arithmetic on deadlines.

use quorate_types::Mono;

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
