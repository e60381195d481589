//! The rule by which nodes and clients decide that one node is much slower than the others.
//!
//! The observer measures once a second. A single pause proves nothing, so a suspicion needs most of the last eight seconds. It ends
//! only after a long time without a slow second, because each change moves clients. A node that is slow from its own load recovers
//! when they leave, and would get them back again and again, so that time doubles with each repetition.

use std::time::Duration;

/// A node is slow only if it takes this many times as long as the others, so slowness that all share marks none of them.
const FACTOR: u32 = 10;
/// An overloaded node answers within this time, because requests wait before they start.
const ANSWER_MIN: Duration = Duration::from_millis(50);
/// A suspicion begins when this many of the last eight seconds were slow.
const SLOW_SECONDS_MIN: u32 = 5;
/// The seconds without a slow one after which the first suspicion ends, and the bound of that time.
const HOLD_SECONDS_MIN: u32 = 30;
const HOLD_SECONDS_MAX: u32 = 480;
/// After this many such seconds, the next suspicion counts as the first.
const FORGET_SECONDS: u32 = 3_600;

/// What one observer knows about the speed of one node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Suspicion {
    /// One bit for each of the last eight seconds, set if it was slow.
    recent: u8,
    last_slow: Duration,
    seconds_since_slow: u32,
    hold_seconds: u32,
    is_raised: bool,
}

impl Suspicion {
    /// The time between two observations.
    pub const OBSERVE_EVERY: Duration = Duration::from_secs(1);
    /// The fixed waits of the protocols allow for a log that keeps records waiting for less than this.
    pub const SYNC_MIN: Duration = Duration::from_millis(100);

    /// Whether the slowest answer of a node in one second is late, if that of the best other node took `best`.
    pub fn is_answer_late(time: Duration, best: Duration) -> bool {
        time > ANSWER_MIN.max(FACTOR * best)
    }

    /// Whether a disk is slow, if the other nodes usually wait for theirs for `median`.
    pub fn is_sync_slow(time: Duration, median: Duration) -> bool {
        time > Suspicion::SYNC_MIN.max(FACTOR * median)
    }

    /// Records one second, with what the node took if that was slow.
    pub fn observe(&mut self, slow: Option<Duration>) {
        let is_slow = slow.is_some();
        self.last_slow = slow.unwrap_or(self.last_slow);
        self.recent = self.recent << 1 | u8::from(is_slow);
        self.seconds_since_slow = if is_slow { 0 } else { self.seconds_since_slow.saturating_add(1) };
        if self.is_raised {
            self.is_raised = self.seconds_since_slow < self.hold_seconds;
        } else if self.recent.count_ones() >= SLOW_SECONDS_MIN {
            self.is_raised = true;
            self.hold_seconds = (2 * self.hold_seconds).clamp(HOLD_SECONDS_MIN, HOLD_SECONDS_MAX);
        } else if self.seconds_since_slow >= FORGET_SECONDS {
            self.hold_seconds = 0;
        }
    }

    /// What the node took in its last slow second.
    pub fn last_slow(self) -> Duration {
        self.last_slow
    }

    /// Whether the node is suspected.
    pub fn is_raised(self) -> bool {
        self.is_raised
    }

    /// Whether any of the last eight seconds was slow. Otherwise the node has probably recovered.
    pub fn is_current(self) -> bool {
        self.recent != 0
    }

    /// Whether at least two of the last three seconds were slow.
    pub fn is_ongoing(self) -> bool {
        (self.recent & 0b111).count_ones() >= 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW: Option<Duration> = Some(Duration::from_secs(1));

    /// The number of equal seconds after which the suspicion begins or ends.
    fn seconds_until_change(suspicion: &mut Suspicion, slow: Option<Duration>) -> Option<u32> {
        let before = suspicion.is_raised();
        (1..=2 * FORGET_SECONDS).find(|_| {
            suspicion.observe(slow);
            suspicion.is_raised() != before
        })
    }

    #[test]
    fn it_begins_after_five_seconds_and_lasts_twice_as_long_each_time_until_an_hour_has_passed() {
        let mut suspicion = Suspicion::default();
        for hold in [30, 60, 120, 240, 480, 480] {
            assert_eq!(seconds_until_change(&mut suspicion, SLOW), Some(5));
            assert_eq!(seconds_until_change(&mut suspicion, None), Some(hold));
        }
        assert_eq!(seconds_until_change(&mut suspicion, None), None);
        assert_eq!(seconds_until_change(&mut suspicion, SLOW), Some(5));
        assert_eq!(seconds_until_change(&mut suspicion, None), Some(30));
    }

    #[test]
    fn a_fault_that_comes_and_goes_every_few_seconds_changes_it_at_most_once() {
        for (slow, fast) in (1..12).flat_map(|slow| (1..12).map(move |fast| (slow, fast))) {
            let (mut suspicion, mut changes) = (Suspicion::default(), 0);
            for second in 0..300 {
                let before = suspicion.is_raised();
                suspicion.observe(SLOW.filter(|_| second % (slow + fast) < slow));
                changes += u32::from(suspicion.is_raised() != before);
            }
            assert!(changes <= 1, "{changes} changes with {slow} slow and {fast} fast seconds");
        }
    }

    #[test]
    fn only_what_is_both_long_and_much_longer_than_the_others_is_slow() {
        let ms = Duration::from_millis;
        let late =
            [(51, 5), (50, 0), (400, 40)].map(|(time, best)| Suspicion::is_answer_late(ms(time), ms(best)));
        let slow = [(101, 10), (100, 0), (400, 40)]
            .map(|(time, usual)| Suspicion::is_sync_slow(ms(time), ms(usual)));
        assert_eq!([late, slow], [[true, false, false]; 2]);
    }
}
