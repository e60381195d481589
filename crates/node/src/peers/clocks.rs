//! What pings and pongs show of the peers' wall clocks, and how ours compares with them.
//!
//! Each clock is kept as what it showed at our running time 0, so a jump of our own wall clock changes no estimate.
//!
//! Invariant: a pong changes an estimate only as far as its delay can't explain the difference. Otherwise a node that was
//! paused, or whose messages were held up, would take the other clocks for slow and refuse writes.

use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_types::{Mono, Now};

/// More than the latency of a message between nodes, milliseconds.
pub(crate) const MESSAGE_MS: u64 = 100;

/// How far a clock slewed by 500 ppm drifts in one ping interval.
const SLEWED_US: i64 = 125;

/// The error of a reading apart from the network, milliseconds: both nodes round their clocks, and read them once in a tick.
const READING_ERROR_MS: i64 = 5;

/// A wall clock at our running time 0.
#[derive(Clone, Copy, Debug)]
struct Reading {
    least_us: i64,
    likely_ms: i64,
    /// How far `likely_ms` may be off. It assumes that a message takes as long in each direction, which need not be so.
    error_ms: i64,
}

impl Reading {
    fn new(least_us: i64, likely_ms: i64, one_way: Duration) -> Reading {
        Reading { least_us, likely_ms, error_ms: one_way.as_millis() as i64 + READING_ERROR_MS }
    }
}

/// The wall clock of one peer.
#[derive(Debug, Default)]
pub(super) struct PeerClock {
    /// By the last pong or ping.
    latest: Option<Reading>,
    /// The estimate by pongs alone. The age of a ping has no upper bound.
    by_pongs_ms: Option<i64>,
    ahead_ms: i64,
}

impl PeerClock {
    /// The peer read `wall_ms` at some time within `age` before `now`, and `intervals` of pings after its previous pong.
    pub(super) fn on_pong(&mut self, now: Now, wall_ms: u64, age: RangeInclusive<Duration>, intervals: i64) {
        let ours_ms = at_start_ms(now.mono, now.wall_ms, Duration::ZERO);
        let [low_ms, high_ms] = [age.start(), age.end()].map(|age| at_start_ms(now.mono, wall_ms, *age));
        let likely_ms = self.by_pongs_ms.unwrap_or(ours_ms).min(high_ms).max(low_ms);
        let least_us = least_at_start_us(now.mono, wall_ms);
        let least_us =
            self.latest.map_or(least_us, |before| least_shown(before.least_us, least_us, intervals));
        self.latest = Some(Reading::new(least_us, likely_ms, *age.start()));
        (self.by_pongs_ms, self.ahead_ms) = (Some(likely_ms), likely_ms - ours_ms);
    }

    /// The peer read `wall_ms` at least `age` before `now`.
    pub(super) fn on_ping(&mut self, now: Mono, wall_ms: u64, age: Duration) {
        self.latest =
            Some(Reading::new(least_at_start_us(now, wall_ms), at_start_ms(now, wall_ms, age), age));
    }

    pub(super) fn is_known(&self) -> bool {
        self.latest.is_some()
    }

    pub(super) fn wall_ms(&self, now: Mono) -> Option<u64> {
        u64::try_from(self.latest?.likely_ms + millis(now)).ok()
    }

    /// How far it was ahead of ours at its last pong.
    pub(super) fn ahead_ms(&self) -> i64 {
        self.ahead_ms
    }
}

/// The wall clocks of this node and its live peers.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// Most nodes' wall clocks showed this or less at our running time 0; `None` until enough peers reported theirs.
    most_at_start_ms: Option<i64>,
    /// The same, with the error of each estimate added.
    bound_at_start_ms: Option<i64>,
    /// Lower bounds of the peers' wall clocks at that time, microseconds, slowest first.
    least_at_start_us: Vec<i64>,
    /// Our own clocks at the start of this tick.
    own: Now,
    /// Our own wall clock at running time 0, microseconds. Events show only its milliseconds, so this is the value that
    /// agrees with all of them, and it is exact once an event has come just after a millisecond began.
    own_at_start_us: i64,
}

impl Clocks {
    /// The time that is nearest to our clock, among those that most nodes' clocks may show.
    ///
    /// A clock that is ahead would end a lock while its holder still relies on it, and one that is behind would give a new lock
    /// too little time. A clock that is right within the error of the estimates stays as it is.
    #[inline]
    pub(crate) fn judge_clock(&mut self, now: Now) -> Now {
        if now != self.own {
            self.on_own_clock(now);
        }
        self.corrected(now)
    }

    #[inline(never)]
    fn on_own_clock(&mut self, now: Now) {
        self.own = now;
        let least = 1_000 * now.wall_ms.cast_signed() - micros(now.mono);
        let is_set_back = self.own_at_start_us >= least + 1_000;
        self.own_at_start_us = if is_set_back { least } else { self.own_at_start_us.max(least) };
    }

    /// What [`Clocks::judge_clock`] returns, without taking note of our clock.
    #[inline]
    pub(crate) fn corrected(&self, now: Now) -> Now {
        let shows = |at_start_ms: i64| u64::try_from(at_start_ms + millis(now.mono)).ok();
        let bound = self.bound_at_start_ms.and_then(shows).unwrap_or(u64::MAX);
        // Of the clocks of `k` peers and ours, more than half show this or more.
        let reported = &self.least_at_start_us;
        let least = (reported.len() / 2).checked_sub(1).map(|at| shown_us(reported[at], now.mono) / 1_000);
        Now { wall_ms: now.wall_ms.min(bound).max(least.unwrap_or(0)), ..now }
    }

    /// The lower bound of the fastest clock, ours included, among those at most `skew_max_ms` ahead of `now`; microseconds.
    pub(crate) fn fastest_us(&self, now: Now, skew_max_ms: u64) -> u64 {
        let shown = |at_start_us: &i64| shown_us(*at_start_us, now.mono);
        let is_near = |wall_us: &u64| wall_us / 1_000 <= now.wall_ms.saturating_add(skew_max_ms);
        let of_peers = self.least_at_start_us.iter().rev().map(shown).find(is_near);
        let own = Some(shown(&self.own_at_start_us)).filter(is_near);
        of_peers.max(own).unwrap_or(0).max(now.wall_ms.saturating_mul(1_000))
    }

    /// `now` with this node's own wall clock, even if that is wrong.
    pub(crate) fn by_own_clock(&self, now: Now) -> Now {
        Now { wall_ms: self.own.wall_ms, ..now }
    }

    /// How far `wall_ms` is ahead of the clocks of most live nodes, this one included, milliseconds. Measured by our
    /// running time, so that a jump of our own wall clock shows at once.
    ///
    /// `None`: unknown, because too few peers reported their clock; it takes two peers to outvote this node.
    pub(crate) fn ahead_of_most(&self, now: Mono, wall_ms: u64) -> Option<u64> {
        let most = self.most_at_start_ms? + millis(now);
        u64::try_from(wall_ms.cast_signed() - most).ok()
    }

    /// Whether enough peers have reported their clock to outvote ours.
    pub(super) fn are_compared(&self) -> bool {
        self.most_at_start_ms.is_some()
    }

    /// Sorts the peers' clocks and finds the time that more than half of all nodes' clocks show at most, whatever
    /// ours shows.
    pub(super) fn compare<'a>(&mut self, peers: impl Iterator<Item = &'a PeerClock>) {
        let reported = peers.filter_map(|peer| {
            let Reading { least_us, likely_ms, error_ms } = peer.latest?;
            let likely_ms = peer.by_pongs_ms.map_or(likely_ms, |by_pongs_ms| by_pongs_ms.max(likely_ms));
            Some((least_us, likely_ms, likely_ms + error_ms))
        });
        let (mut least, likely, bounds): (Vec<i64>, Vec<i64>, Vec<i64>) = reported.collect();
        let of_most = |mut times: Vec<i64>| {
            times.sort_unstable();
            times.get(times.len().div_ceil(2)).copied()
        };
        least.sort_unstable();
        self.most_at_start_ms = of_most(likely);
        self.bound_at_start_ms = of_most(bounds);
        self.least_at_start_us = least;
    }
}

/// What a clock showed at our running time 0, if it showed `wall_ms` at `age` before `now`.
fn at_start_ms(now: Mono, wall_ms: u64, age: Duration) -> i64 {
    wall_ms.saturating_add(age.as_millis() as u64).cast_signed() - millis(now)
}

/// The lower bound of a clock, microseconds, from the bound `before` and its last answer. A slower answer gives a
/// weaker bound, so the fastest one counts. It is relaxed by as much as a clock may be slewed between two answers,
/// and dropped at once if the clock was set back.
///
/// A client that learned of a write through another node and writes through this one took at least as long as that answer.
fn least_shown(before: i64, reported: i64, intervals: i64) -> i64 {
    if reported > before - 1_000 * MESSAGE_MS.cast_signed() {
        reported.max(before - intervals * SLEWED_US)
    } else {
        reported
    }
}

/// The lower bound at our running time 0 of a clock that shows `wall_ms` at `now`.
fn least_at_start_us(now: Mono, wall_ms: u64) -> i64 {
    1_000 * wall_ms.cast_signed() - micros(now) - 1
}

fn shown_us(at_start_us: i64, now: Mono) -> u64 {
    u64::try_from(at_start_us + micros(now)).unwrap_or(0)
}

fn micros(at: Mono) -> i64 {
    (at.0 / 1_000).cast_signed()
}

fn millis(at: Mono) -> i64 {
    (at.0 / 1_000_000).cast_signed()
}
