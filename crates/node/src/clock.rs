//! The clock of a shard: a hybrid logical clock, and a ceiling for it that is logged ahead of use.
//!
//! A node must never issue a timestamp twice, even if its wall clock is set back while it restarts. Logging each timestamp
//! would cost a sync per write, so the shard logs a ceiling in advance and stays below it. For example, a shard whose last
//! durable ceiling is 12:00:05 crashes and restarts with its wall clock at 11:59:00. Its next timestamp is still above
//! 12:00:05.
//!
//! A node that has lost its disk has no ceiling. Timestamps that it reads from a clock differ from its earlier ones anyway.
//! But if it follows a timestamp that is ahead of all clocks, it counts up from there, as it may have done before. So a clock
//! that jumps ahead goes a little further, by a distance that depends on the time of the jump. So does one that starts at
//! a ceiling in the future, because an older copy of the disk may start there again. So does a timestamp above a version that
//! the clock must not follow.
//!
//! Invariants:
//! - no timestamp at or above a ceiling is issued before the ceiling is durable; a restart begins at the highest stored one;
//! - at most one ceiling is in flight to the log;
//! - a write without a timestamp waits in order, and a ceiling for it is logged in the same tick: after a start or a
//!   long pause, writes wait for two syncs at most. Their timestamps are as of their arrival. One is refused at its deadline
//!   (`disk_stall`), or beyond `clock_parked_max` (`clock_ceiling`).
//!
//! Source: Kulkarni et al., Logical Physical Clocks (2014).

mod skew;

use std::time::Duration;

use quorate_types::{ClockSkew, FutureStamps, Generation, Hlc, HlcExhausted, Mono, Now, Timestamp, mutant};

use crate::config::ClockConfig;

/// A clock jumps if it follows a timestamp that is further ahead than this. It is far above [`SKIP_MS`], so that the skip of
/// one node does not make the next one jump.
const JUMP_MS: u64 = 32;
/// After a jump, the clock continues within so many milliseconds.
const SKIP_MS: u64 = 4;
/// A clock stays in use for at least the time of so many syncs. On a slow disk, a write could miss its deadline if it waited for two.
const IN_USE_SYNCS: u32 = 20;

/// The clock of one shard.
#[derive(Debug)]
pub(crate) struct Clock {
    hlc: Hlc,
    /// Issues timestamps above versions that the clock must not follow.
    future: FutureStamps,
    config: ClockConfig,
    /// The number of its shard, until the first ceiling is logged.
    starting: Option<usize>,
    durable: Timestamp,
    /// Sequence number and value of the ceiling in flight to the log.
    pending: Option<(u64, Timestamp)>,
    /// When the last ceiling was logged, and for how long it was in flight.
    flight: (Mono, Duration),
    used: Option<Mono>,
    wanted: bool,
}

impl Clock {
    /// A clock that starts at `start`, the stored ceiling. Its first ceiling is logged after [`Clock::begin`] or
    /// when a write waits: by then peers may have shown that this node's clock is wrong.
    pub(crate) fn new(shard: usize, generation: Generation, start: Timestamp, config: ClockConfig) -> Clock {
        let hlc = Hlc::new(shard, start, config.skew_max);
        let future = FutureStamps::new(shard, generation);
        Clock {
            hlc,
            future,
            config,
            starting: Some(shard),
            durable: start,
            pending: None,
            flight: (Mono(0), Duration::ZERO),
            used: None,
            wanted: false,
        }
    }

    /// Marks the clock as in use.
    pub(crate) fn begin(&mut self, now: Mono) {
        self.wanted |= self.used.is_none();
        self.used.get_or_insert(now);
    }

    /// Issues a timestamp for a write that arrives now.
    pub(crate) fn issue(&mut self, now: Now) -> Result<Timestamp, HlcExhausted> {
        self.used = Some(now.mono);
        let issued = self.hlc.issue(now.wall_ms);
        // A restart begins at the durable ceiling, and would issue a timestamp above it again.
        assert!(
            issued.iter().all(|stamp| *stamp < self.durable),
            "a timestamp is issued above the durable ceiling"
        );
        self.wanted |= issued.is_err();
        issued
    }

    /// Advances the clock to the fastest node's, so that a write is newer than an earlier one through that node.
    ///
    /// The counter begins at the fraction of the millisecond, because writes can follow each other faster than that.
    pub(crate) fn follow_clock(&mut self, now: Now, wall_us: u64) {
        // An error means that it is too far ahead, and not followed.
        let _ = self.hlc.observe(Timestamp::from_wall_us(wall_us), now.wall_ms);
    }

    /// Issues a timestamp above a version that the clock must not follow; `None`: there is no larger one.
    pub(crate) fn issue_future(&mut self, now: Now, above: Timestamp) -> Option<Timestamp> {
        mutant!(old_disks::VersionRepeated => return self.future.issue(above));
        self.future.issue_at(above, now.wall_ms)
    }

    /// Advances the clock to a received timestamp, within the bound. Returns how far ahead that was.
    ///
    /// Counts as use of the clock: the next ceiling lies above it, so that a restart does not issue timestamps below
    /// a stored record.
    pub(crate) fn observe(&mut self, now: Now, stamp: Timestamp) -> Result<Ahead, ClockSkew> {
        let is_jump = stamp.wall_ms() > self.latest().wall_ms().max(now.wall_ms).saturating_add(JUMP_MS);
        self.hlc.observe(stamp, now.wall_ms)?;
        if is_jump {
            // An error means that the clock is at the bound, and must not go further.
            let _ = self.hlc.observe(after_jump(stamp, now), now.wall_ms);
        }
        self.used = Some(now.mono);
        // The clock may be idle again when a ceiling in flight is durable.
        self.wanted |= stamp >= self.ceiling();
        let warn = u64::try_from(self.config.skew_warn.as_millis()).unwrap_or(u64::MAX);
        let far = stamp.wall_ms() > now.wall_ms.saturating_add(warn);
        Ok(if far { Ahead::Far } else { Ahead::Little })
    }

    /// The newest timestamp issued or followed: the next one is larger.
    pub(crate) fn latest(&self) -> Timestamp {
        self.hlc.latest()
    }

    /// The newest timestamp that is known to come from a node.
    pub(crate) fn newest_issued(&self) -> Timestamp {
        self.hlc.latest().max(self.future.latest())
    }

    /// The ceiling to append to the log now as record `sequence`, if one is needed.
    pub(crate) fn ceiling_to_log(&mut self, now: Now, sequence: u64) -> Option<Timestamp> {
        let is_long = |pause| pause > self.config.idle_after && pause > IN_USE_SYNCS * self.flight.1;
        let idle = self.used.is_none_or(|used| is_long(now.mono.since(used)));
        if self.pending.is_some() {
            self.flight.1 = now.mono.since(self.flight.0);
            return None;
        }
        if idle && !self.wanted {
            return None;
        }
        mutant!(old_disks::VersionRepeated => self.starting = None);
        if let Some(shard) = self.starting.take().filter(|_| self.durable.wall_ms() >= now.wall_ms) {
            self.hlc =
                Hlc::new(shard, after_jump(self.durable, now).max(self.latest()), self.config.skew_max);
        }
        // On a slow disk, the timestamps of peers would pass each ceiling before it is durable. A restart begins at the
        // ceiling, which must therefore stay well within the skew that peers accept.
        let ahead = (2 * self.flight.1).min(self.config.skew_max / 2).max(self.config.ahead);
        let ceiling = self.hlc.ceiling_wanted(now.wall_ms, ahead)?;
        (self.wanted, self.flight) = (false, (now.mono, Duration::ZERO));
        self.pending = Some((sequence, ceiling));
        mutant!(CeilingNotAwaited => self.hlc.raise_ceiling(ceiling));
        Some(ceiling)
    }

    /// The log is durable up to `through`. Returns the ceiling that became durable, if one did.
    pub(crate) fn on_logged(&mut self, through: u64) -> Option<Timestamp> {
        let (_, ceiling) = self.pending.take_if(|(sequence, _)| *sequence <= through)?;
        self.hlc.raise_ceiling(ceiling);
        self.durable = self.durable.max(ceiling);
        Some(ceiling)
    }

    /// The highest ceiling handed to the log: a checkpoint must contain at least this.
    pub(crate) fn ceiling(&self) -> Timestamp {
        self.pending.map_or(self.durable, |(_, ceiling)| ceiling.max(self.durable))
    }
}

/// Where a clock continues that jumps to `stamp` at the time `now`.
#[cold]
fn after_jump(stamp: Timestamp, now: Now) -> Timestamp {
    // Fibonacci hashing: times that are close to each other give results that are far apart.
    let hash = now.wall_ms.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Timestamp::from_parts(stamp.wall_ms() + 1 + (hash >> 32) % SKIP_MS, (hash >> 49) as u16)
}

/// How far a timestamp was ahead of our wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ahead {
    Little,
    /// Further than `clock_skew_warn`.
    Far,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now(ms: u64) -> Now {
        Now { mono: Mono(ms * 1_000_000), wall_ms: 100_000 + ms }
    }

    /// A clock that a write waits for.
    fn stamps(start: Timestamp) -> Clock {
        let mut stamps = Clock::new(0, Generation(1), start, ClockConfig::default());
        assert_eq!(stamps.ceiling_to_log(now(0), 1), None, "nobody wants one");
        assert!(stamps.issue(now(0)).is_err());
        stamps
    }

    #[test]
    fn no_stamp_is_issued_before_the_first_ceiling_is_durable() {
        let mut stamps = stamps(Timestamp(0));
        let ceiling = stamps.ceiling_to_log(now(0), 5).unwrap();
        assert_eq!(stamps.ceiling_to_log(now(1), 6), None, "one at a time");
        assert_eq!(stamps.on_logged(4), None);
        assert!(stamps.issue(now(0)).is_err());
        assert_eq!(stamps.on_logged(5), Some(ceiling));
        assert!(stamps.issue(now(0)).unwrap() < ceiling);
    }

    #[test]
    fn after_a_slow_sync_the_next_ceiling_is_further_ahead_up_to_half_of_the_skew() {
        for (sync_ms, ahead_ms) in [(400, 1_000), (1_200, 2_400), (9_000, 2_500)] {
            let mut stamps = stamps(Timestamp(0));
            stamps.ceiling_to_log(now(0), 1).unwrap();
            assert_eq!(stamps.ceiling_to_log(now(sync_ms), 2), None);
            stamps.on_logged(1);
            assert_eq!(stamps.ceiling_to_log(now(9_000), 2).unwrap().wall_ms(), 109_000 + ahead_ms);
        }
    }

    #[test]
    fn a_restart_begins_above_every_stamp_that_the_last_life_issued() {
        let mut first = stamps(Timestamp(0));
        let ceiling = first.ceiling_to_log(now(0), 1).unwrap();
        first.on_logged(1);
        let issued = first.issue(now(900)).unwrap();
        let mut second = stamps(ceiling);
        second.ceiling_to_log(now(0), 1);
        second.on_logged(1);
        assert!(second.issue(now(0)).unwrap() > issued);
    }

    #[test]
    fn an_idle_clock_reserves_nothing_and_a_write_after_it_asks_again() {
        let mut stamps = stamps(Timestamp(0));
        stamps.ceiling_to_log(now(0), 1).unwrap();
        stamps.on_logged(1);
        stamps.issue(now(0)).unwrap();
        assert!(stamps.ceiling_to_log(now(9_000), 2).is_some(), "still in use");
        stamps.on_logged(2);
        assert_eq!(stamps.ceiling_to_log(now(60_000), 3), None);
        assert!(stamps.issue(now(60_000)).is_err());
        assert!(stamps.ceiling_to_log(now(60_000), 3).is_some());
        stamps.on_logged(3);
        stamps.issue(now(60_000)).unwrap();
    }

    #[test]
    fn a_lone_write_logs_no_second_ceiling_unless_the_disk_is_slow_or_the_first_is_too_low() {
        for (sync_ms, followed_ms, logs_another) in [(5, 0, false), (100, 0, true), (5, 3_000, true)] {
            let mut clock = stamps(Timestamp(0));
            clock.config = clock.config.with_early_idling();
            clock.ceiling_to_log(now(0), 1).unwrap();
            clock.observe(now(0), Timestamp::from_parts(100_000 + followed_ms, 0)).unwrap();
            assert_eq!(clock.ceiling_to_log(now(sync_ms), 2), None);
            clock.on_logged(1);
            assert_eq!((450..2_000).any(|ms| clock.ceiling_to_log(now(ms), 2).is_some()), logs_another);
        }
    }

    #[test]
    fn after_a_restart_nothing_is_stamped_below_what_was_followed() {
        let mut first = stamps(Timestamp(0));
        first.ceiling_to_log(now(0), 1).unwrap();
        first.on_logged(1);
        let followed = Timestamp::from_parts(100_000 + 64_000, 0);
        assert_eq!(first.observe(now(60_000), followed), Ok(Ahead::Far));
        let ceiling = first.ceiling_to_log(now(60_000), 2).unwrap();
        let mut second = stamps(ceiling);
        second.ceiling_to_log(now(60_000), 1);
        second.on_logged(1);
        assert!(second.issue(now(60_000)).unwrap() > followed);
    }

    #[test]
    fn clocks_that_jump_to_one_timestamp_at_different_times_do_not_repeat_each_other() {
        let ahead = Timestamp::from_parts(100_900, 8);
        let issued = (0..20).flat_map(|ms| {
            let mut clock = Clock::new(0, Generation(1), Timestamp(0), ClockConfig::default());
            clock.observe(now(ms), ahead).unwrap();
            clock.ceiling_to_log(now(ms), 1).unwrap();
            clock.on_logged(1);
            (0..50).map(move |_| clock.issue(now(ms)).unwrap())
        });
        let issued: std::collections::BTreeSet<_> = issued.collect();
        assert_eq!(issued.len(), 20 * 50);
        assert!(issued.iter().all(|stamp| *stamp > ahead && stamp.wall_ms() <= 100_901 + SKIP_MS));
    }

    #[test]
    fn starts_with_one_generation_do_not_repeat_each_other_above_a_version_that_is_hours_ahead() {
        let mut issued = std::collections::BTreeSet::new();
        for ms in 0..20 {
            let mut clock = Clock::new(0, Generation(1), Timestamp(0), ClockConfig::default());
            let mut last = Timestamp::from_parts(10_000_000, 8);
            for _ in 0..3 {
                let next = clock.issue_future(now(ms), last).unwrap();
                assert!(next > last && next.wall_ms() <= last.wall_ms() + 4 && FutureStamps::issued(next));
                assert!(issued.insert(next), "{next:?}");
                last = next;
            }
        }
    }

    #[test]
    fn a_stamp_far_ahead_is_followed_and_told_and_one_too_far_is_refused() {
        let mut stamps = stamps(Timestamp(0));
        let at = |ahead: u64| Timestamp::from_parts(100_000 + ahead, 0);
        assert_eq!(stamps.observe(now(0), at(500)), Ok(Ahead::Little));
        assert_eq!(stamps.observe(now(0), at(501)), Ok(Ahead::Far));
        assert_eq!(stamps.observe(now(0), at(5_001)).unwrap_err().theirs_ms, 105_001);
    }
}
