//! Which timestamps are issued and which are accepted, by comparing the clocks of the nodes.
//!
//! A timestamp from far in the future would win against every later write of its key. For example, if this node's clock
//! jumps an hour ahead of the others, their pongs show that, and it refuses new writes until its clock is corrected.
//!
//! Invariants:
//! - a node is judged by its wall clock, as its pongs show it, and never by the newest timestamp that it issued:
//!   after the clocks were ahead and are corrected, timestamps continue from where they were and are accepted;
//! - if this node's clock is wrong, the wall time of an event is what most nodes' clocks show: for times to live
//!   and hints, and for timestamps unless they follow a faster clock;
//! - a write gets a timestamp above every version of its key that this node has seen. The clock follows such a
//!   version within `clock_skew_max`; above one that is further ahead, the timestamp comes from
//!   [`FutureStamps`](quorate_types::FutureStamps) and the clock does not move;
//! - timestamps follow the fastest clock within `clock_skew_max`, so that a write is newer than an earlier one
//!   through another node. That only saves second phases: the order of writes does not depend on it (`replica/order.rs`).

use quorate_types::{ClockSkew, Limit, NodeId, Now, Refusal, Timestamp, Version, crash_point};

use super::{Ahead, Clock};
use crate::counters::NodeCounters;
use crate::peers::Peers;

impl Clock {
    /// Refuses a new write, and counts it, while this node's clock is too far ahead.
    #[inline]
    pub(crate) fn check_not_ahead(
        &self,
        now: Now,
        peers: &Peers,
        counters: &mut NodeCounters,
    ) -> Result<(), Refusal> {
        let Some(refusal) = self.refusal_if_ahead(now, peers) else { return Ok(()) };
        counters.clock_ahead_refused += 1;
        counters.hits.add(Limit::ClockSkew);
        Err(refusal)
    }

    pub(crate) fn fastest_ms(&self, now: Now, peers: &Peers) -> u64 {
        peers.detector().clocks().fastest_us(now, self.skew_max_ms()) / 1_000
    }

    pub(crate) fn refusal_as_behind(&self, now: Now, newest: Timestamp) -> Refusal {
        let (newest_ms, ours_ms) = (newest.wall_ms(), now.wall_ms);
        Refusal::ClockBehind { newest_ms, ours_ms, skew_max_ms: self.skew_max_ms() }
    }

    /// The refusal of new writes while our clock is too far ahead of most others. Their nodes would refuse the
    /// timestamps, and our own replica and hints would later overwrite acknowledged writes through repair.
    pub(crate) fn refusal_if_ahead(&self, now: Now, peers: &Peers) -> Option<Refusal> {
        let ahead_ms = self.ahead_ms(now, peers)?;
        Some(Refusal::ClockAhead { ahead_ms, skew_max_ms: self.skew_max_ms() })
    }

    /// How far this node's clock is ahead of most others, milliseconds, if that is too far to accept new writes.
    pub(crate) fn ahead_ms(&self, now: Now, peers: &Peers) -> Option<u64> {
        let own_ms = peers.detector().clocks().by_own_clock(now).wall_ms;
        peers
            .detector()
            .clocks()
            .ahead_of_most(now.mono, own_ms)
            .filter(|ahead_ms| *ahead_ms > self.skew_max_ms())
    }

    pub(crate) fn skew_max_ms(&self) -> u64 {
        u64::try_from(self.config.skew_max.as_millis()).unwrap_or(u64::MAX)
    }

    /// Refuses a peer's new write whose timestamp is too far ahead, unless that peer's clock is right: then it had to
    /// be newer than another version. Our clock follows it only if it is as far ahead itself.
    pub(crate) fn check_stamp(
        &mut self,
        now: Now,
        peers: &Peers,
        counters: &mut NodeCounters,
        peer: NodeId,
        version: Version,
    ) -> Result<(), Refusal> {
        let bound_ms = now.wall_ms.saturating_add(self.skew_max_ms());
        let is_ahead = version.timestamp.wall_ms() > bound_ms;
        let theirs_ms =
            || peers.detector().wall_ms(now.mono, peer).or_else(|| peers.links().wall_ms_of(peer));
        if !is_ahead || theirs_ms().is_none_or(|theirs_ms| theirs_ms > bound_ms) {
            return self.advance_clock(now, counters, version);
        }
        let latest_ms = self.latest().wall_ms();
        if latest_ms > bound_ms {
            // An error means that it is still too far ahead, and our clock does not follow.
            let _ = self.observe(Now { wall_ms: latest_ms, ..now }, version.timestamp);
        }
        Ok(())
    }

    /// Advances the clock to a received timestamp, within the bound.
    pub(crate) fn advance_clock(
        &mut self,
        now: Now,
        counters: &mut NodeCounters,
        version: Version,
    ) -> Result<(), Refusal> {
        let observed = self.observe(now, version.timestamp);
        crash_point!("clock.followed");
        counters.hits.add_many(Limit::ClockSkewWarn, u64::from(observed == Ok(Ahead::Far)));
        counters.hits.add_many(Limit::ClockSkew, u64::from(observed.is_err()));
        observed.map(|_| ()).map_err(|ClockSkew { theirs_ms, ours_ms, skew_max_ms }| Refusal::ClockSkew {
            ahead_ms: theirs_ms - ours_ms,
            skew_max_ms,
        })
    }
}
