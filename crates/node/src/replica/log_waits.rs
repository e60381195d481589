//! Measures how long records wait for the log, to find a disk that is slow or hangs.
//!
//! | the disk is | if | then |
//! |---|---|---|
//! | slow | [`SLOW_COMMITS`] commits in a row have each kept a record waiting for [`SLOW_AFTER`] | it is reported |
//! | stalled | a record has waited for [`STALLED_AFTER`], or the driver's buffer stays full | new writes are refused too |
//!
//! A refusal is safe because nothing of the write is logged. It bounds the records that wait in memory, and other
//! coordinators store a hint at once instead of waiting for their deadline.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_types::Mono;
use quorate_wire::SyncTime;

const SLOW_AFTER: Duration = Duration::from_secs(1);
const SLOW_COMMITS: u32 = 3;
/// A slow disk that gets no more records is reported for this long.
const SLOW_FOR: Duration = Duration::from_secs(10);
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// The last commit shows the present speed of the disk for this long. That is too short for one commit to make a node slow.
const RECENT_FOR: Duration = Duration::from_secs(3);
/// Until then, it is the best guess of how long the next commit takes.
const REMEMBERED_FOR: Duration = Duration::from_mins(1);
/// A longer time between two ticks was a pause of the process, which says nothing about the disk.
const TICK_GAP_MAX: Duration = Duration::from_secs(1);

/// How the disk keeps up with the log of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogWait {
    /// How long the oldest record has waited to become durable; zero if none waits.
    pub oldest: Duration,
    /// The wait for the last commit, if several in a row were slow.
    pub slow_commit: Option<Duration>,
    /// Whether new writes are refused.
    pub is_stalled: bool,
}

impl LogWait {
    /// The longer of the two waits.
    pub fn longest(self) -> Duration {
        self.oldest.max(self.slow_commit.unwrap_or_default())
    }
}

/// The times at which the records that are not durable yet were appended.
#[derive(Debug, Default)]
pub(super) struct LogWaits {
    last_tick: Mono,
    /// The time without pauses of the process. The times below are by this clock.
    running: Mono,
    /// For each tick, the sequence number of its last record and its time.
    appended: VecDeque<(u64, Mono)>,
    /// The number of slow commits in a row, and the wait and the end of the last one.
    slow: (u32, Duration, Mono),
    /// The records for which the buffer of the log has no room.
    overflow: usize,
}

impl LogWaits {
    /// At the end of a tick: the records up to `durable` are durable, and those up to `last` are appended.
    #[inline]
    pub(super) fn measure(&mut self, now: Mono, durable: u64, last: u64) {
        assert!(durable <= last, "record {durable} is durable, but the last one is {last}");
        self.running = self.running + now.since(self.last_tick).min(TICK_GAP_MAX);
        self.last_tick = now;
        if self.appended.front().is_some_and(|(sequence, _)| *sequence <= durable) {
            let wait = self.oldest();
            self.slow = (if wait < SLOW_AFTER { 0 } else { self.slow.0 + 1 }, wait, self.running);
            while self.appended.pop_front_if(|(sequence, _)| *sequence <= durable).is_some() {}
        }
        if last > self.appended.back().map_or(durable, |(sequence, _)| *sequence) {
            self.appended.push_back((last, self.running));
        }
    }

    pub(super) fn set_overflow(&mut self, records: usize) {
        self.overflow = records;
    }

    #[inline]
    pub(super) fn is_stalled(&self) -> bool {
        self.overflow > 0 || self.appended.front().is_some_and(|(_, at)| *at + STALLED_AFTER <= self.running)
    }

    pub(super) fn report(&self) -> LogWait {
        let (commits, wait, end) = self.slow;
        let is_slow = commits >= SLOW_COMMITS && self.running.since(end) < SLOW_FOR;
        LogWait { oldest: self.oldest(), slow_commit: is_slow.then_some(wait), is_stalled: self.is_stalled() }
    }

    pub(super) fn sync_time(&self) -> SyncTime {
        let (_, wait, end) = self.slow;
        let (age, oldest) = (self.running.since(end), self.oldest());
        let time = if age < REMEMBERED_FOR { wait.max(oldest) } else { oldest };
        SyncTime { is_recent: age < RECENT_FOR || !self.appended.is_empty(), ms: time.as_millis() as u32 }
    }

    fn oldest(&self) -> Duration {
        self.appended.front().map_or(Duration::ZERO, |(_, at)| self.running.since(*at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a tick every 100 ms for `ms`, and returns the report.
    fn run(waits: &mut LogWaits, ms: u64, durable: u64, last: u64) -> LogWait {
        for _ in 0..ms / 100 {
            waits.measure(waits.last_tick + Duration::from_millis(100), durable, last);
        }
        waits.report()
    }

    #[test]
    fn a_disk_is_stalled_from_three_seconds_without_a_commit_until_the_next_one() {
        let mut waits = LogWaits::default();
        run(&mut waits, 100, 0, 1);
        assert!(!run(&mut waits, 2_900, 0, 2).is_stalled);
        assert_eq!(
            run(&mut waits, 100, 0, 2),
            LogWait { oldest: STALLED_AFTER, slow_commit: None, is_stalled: true }
        );
        assert_eq!(run(&mut waits, 100, 2, 2), LogWait::default());
    }

    #[test]
    fn a_disk_is_slow_from_its_third_slow_commit_until_a_fast_one_or_ten_idle_seconds() {
        let mut waits = LogWaits::default();
        let slow: Vec<_> = (0..4).map(|done| run(&mut waits, 1_200, done, done + 1).slow_commit).collect();
        assert_eq!(slow, [None, None, None, Some(Duration::from_millis(1_200))]);
        assert!(run(&mut waits, 10_000, 4, 4).slow_commit.is_some());
        assert_eq!(run(&mut waits, 100, 4, 4).slow_commit, None);
        run(&mut waits, 1_200, 4, 5);
        assert!(run(&mut waits, 100, 5, 6).slow_commit.is_some());
        assert_eq!(run(&mut waits, 100, 6, 6).slow_commit, None);
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let mut waits = LogWaits::default();
        waits.measure(Mono(0), 0, 1);
        waits.measure(Mono(0) + Duration::from_mins(1), 0, 1);
        assert!(!waits.is_stalled());
    }
}
