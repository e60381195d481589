//! The arrival time of a request, which travels with it.

use std::time::Duration;

use quorate_types::Mono;

/// The arrival time of a request and a byte for the driver, in one number: nanoseconds without their highest byte,
/// above the driver's byte. Durations below a year are correct.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag(u64);

/// The bits of the time that [`Tag::with_slot`] replaces.
const SLOT_MASK: u64 = 0x7ff << 8;

impl Tag {
    /// The tag of a request that arrived at `came`.
    pub fn new(came: Mono, own: u8) -> Tag {
        Tag(came.0 << 8 | u64::from(own))
    }

    /// The same tag with a further number of the driver, below 2,048. It replaces the lowest bits of the time, which is then
    /// exact to about 2 µs.
    #[must_use]
    #[inline]
    pub fn with_slot(self, slot: usize) -> Tag {
        debug_assert!((slot as u64) << 8 <= SLOT_MASK, "slot {slot} does not fit into a tag");
        Tag(self.0 & !SLOT_MASK | (slot as u64) << 8)
    }

    /// The number that was given to [`Tag::with_slot`].
    #[inline]
    pub fn slot(self) -> usize {
        ((self.0 & SLOT_MASK) >> 8) as usize
    }

    /// The driver's byte.
    pub fn own(self) -> u8 {
        self.0 as u8
    }

    /// The time from its arrival to `now`. Zero if `now` is earlier: the shard that takes over a request may have
    /// read the clock just before the one that received it.
    pub fn elapsed(self, now: Mono) -> Duration {
        Duration::from_nanos(self.elapsed_ns(now))
    }

    /// The same in nanoseconds.
    #[inline]
    pub fn elapsed_ns(self, now: Mono) -> u64 {
        let elapsed = (now.0 << 8).wrapping_sub(self.0 & !0xff).cast_signed() >> 8;
        elapsed.max(0).cast_unsigned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_gives_back_its_byte_and_the_time_since_over_the_end_of_its_numbers_too() {
        for came in [0, 77, (1 << 56) - 1, u64::MAX - 5_000] {
            let tag = Tag::new(Mono(came), 0xa5);
            assert_eq!((tag.own(), tag.elapsed(Mono(came + 1_000))), (0xa5, Duration::from_micros(1)));
        }
    }

    #[test]
    fn a_moment_before_it_came_is_no_time_at_all() {
        assert_eq!(Tag::new(Mono(1_000), 0xff).elapsed(Mono(999)), Duration::ZERO);
    }
}
