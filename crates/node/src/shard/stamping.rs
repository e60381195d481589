//! Which timestamps are issued and which are accepted, by comparing the clocks of the nodes.
//!
//! Invariants:
//! - a node is judged by its wall clock, as its pongs show it, and never by the newest timestamp that it issued:
//!   after the clocks were ahead and are corrected, timestamps continue from where they were and are accepted;
//! - if this node's clock is wrong, the wall time of an event is what most nodes' clocks show: for timestamps, times
//!   to live and hints;
//! - a write gets a timestamp above every version of its key that this node has seen. The clock follows such a
//!   version within `clock_skew_max`; above one that is further ahead, the timestamp comes from
//!   [`FutureStamps`](quorate_types::FutureStamps) and the clock does not move;
//! - timestamps follow the fastest clock within `clock_skew_max`, so that a write is newer than an earlier one
//!   through another node. That only saves second phases: the order of writes does not depend on it ([`super::order`]).

use quorate_coordinator::{StampHandle, UnstampedWrite};
use quorate_store::Held;
use quorate_types::{ClockSkew, NodeId, Now, Refusal, Timestamp, Version, crash_point};

use super::Shard;
use super::requests::ParkedWrite;
use crate::liveness::MESSAGE_MS;
use crate::stamps::Ahead;

impl Shard {
    /// Issues a version larger than `above`. `None`: the write must wait for a clock ceiling, behind earlier ones, so
    /// that a client's writes keep their order.
    pub(super) fn issue(&mut self, now: Now, above: Option<Version>) -> Result<Option<Version>, Refusal> {
        self.check_clock(now)?;
        let version = |stamp| Some(Version::new(stamp, self.config.node));
        if let Some(Version { timestamp: above, .. }) = above
            && above > self.stamps.latest()
            && self.stamps.observe(now, above).is_err()
        {
            return self.stamps.issue_future(above).map(version).ok_or_else(|| self.behind(now, above));
        }
        if !self.clients.parked.is_empty() {
            return Ok(None);
        }
        self.stamps.follow_clock(now, self.peers.fastest_us(now, self.skew_max_ms()));
        Ok(self.stamps.issue(now).ok().and_then(version))
    }

    /// Refuses a new write, and counts it, while this node's clock is too far ahead.
    #[inline]
    pub(super) fn check_clock(&mut self, now: Now) -> Result<(), Refusal> {
        let Some(refusal) = self.clock_is_ahead(now) else { return Ok(()) };
        self.counters.clock_ahead_refused += 1;
        self.counters.clock_skew_refused += 1;
        Err(refusal)
    }

    pub(super) fn fastest_ms(&self, now: Now) -> u64 {
        self.peers.fastest_us(now, self.skew_max_ms()) / 1_000
    }

    /// Whether no clock can have issued `stamp` yet. Clocks are known up to the latency of a message.
    pub(super) fn is_future(&self, now: Now, stamp: Timestamp) -> bool {
        stamp.wall_ms() > self.fastest_ms(now).saturating_add(MESSAGE_MS)
    }

    pub(super) fn behind(&self, now: Now, newest: Timestamp) -> Refusal {
        let (newest_ms, ours_ms) = (newest.wall_ms(), now.wall_ms);
        Refusal::ClockBehind { newest_ms, ours_ms, skew_max_ms: self.skew_max_ms() }
    }

    /// The refusal of new writes while our clock is too far ahead of most others. Their nodes would refuse the
    /// timestamps, and our own replica and hints would later overwrite acknowledged writes through repair.
    pub(super) fn clock_is_ahead(&self, now: Now) -> Option<Refusal> {
        let ahead_ms = self.clock_ahead_ms(now)?;
        Some(Refusal::ClockAhead { ahead_ms, skew_max_ms: self.skew_max_ms() })
    }

    /// How far this node's clock is ahead of most others, milliseconds, if that is too far to accept new writes.
    pub fn clock_ahead_ms(&self, now: Now) -> Option<u64> {
        let own_ms = self.peers.by_own_clock(now).wall_ms;
        self.peers.ahead_of_most(now.mono, own_ms).filter(|ahead_ms| *ahead_ms > self.skew_max_ms())
    }

    pub(super) fn skew_max_ms(&self) -> u64 {
        u64::try_from(self.config.clock.skew_max.as_millis()).unwrap_or(u64::MAX)
    }

    /// Issues a timestamp above the versions that the replicas reported.
    pub(super) fn stamp(&mut self, now: Now, handle: StampHandle, above: Option<Version>) {
        let issued = self.check_log().and_then(|()| self.issue(now, above));
        match issued.transpose() {
            Some(stamp) => self.stamped(now, handle, stamp),
            None => {
                if let Err(refusal) = self.park(now, ParkedWrite::Stamp(handle)) {
                    self.stamped(now, handle, Err(refusal));
                }
            }
        }
    }

    pub(super) fn stamped(&mut self, now: Now, handle: StampHandle, stamp: Result<Version, Refusal>) {
        self.coordinator.on_stamp(now, &self.peers, (handle, stamp), &mut self.scratch.effects);
    }

    /// The newest version of the key in the local store, if the store has versions ahead of the clock: it saves a retry.
    pub(super) fn held_ahead(&self, now: Now, write: &UnstampedWrite) -> Option<Version> {
        let newest = self.replica.store.newest();
        if newest.wall_ms() <= now.wall_ms || newest <= self.stamps.latest() {
            return None;
        }
        self.newest_held(write)
    }

    fn newest_held(&self, write: &UnstampedWrite) -> Option<Version> {
        self.replica.store.held(write.keyspace, write.token, &write.key).map(Held::newest)
    }

    /// Refuses the version of a client's retry if no node with a correct clock can have issued it: it must lie within
    /// the bound ahead of the clock, of what this node issued, or of what it stores of the key.
    pub(super) fn check_retry(
        &mut self,
        now: Now,
        write: &UnstampedWrite,
        version: Version,
    ) -> Result<(), Refusal> {
        let known =
            self.stamps.newest_issued().max(self.newest_held(write).map_or(Timestamp(0), |v| v.timestamp));
        let is_ahead =
            |ours_ms: u64| version.timestamp.wall_ms() > ours_ms.saturating_add(self.skew_max_ms());
        if is_ahead(now.wall_ms) && !is_ahead(known.wall_ms()) {
            return Ok(());
        }
        self.follow(now, version)
    }

    /// Refuses a peer's new write whose timestamp is too far ahead, unless that peer's clock is right: then it had to
    /// be newer than another version. Our clock follows it only if it is as far ahead itself.
    pub(super) fn check_stamp(&mut self, now: Now, peer: NodeId, version: Version) -> Result<(), Refusal> {
        let bound_ms = now.wall_ms.saturating_add(self.skew_max_ms());
        let is_ahead = version.timestamp.wall_ms() > bound_ms;
        let theirs_ms = || self.peers.wall_ms(now.mono, peer).or_else(|| self.links.wall_ms_of(peer));
        if !is_ahead || theirs_ms().is_none_or(|theirs_ms| theirs_ms > bound_ms) {
            return self.follow(now, version);
        }
        let latest_ms = self.stamps.latest().wall_ms();
        if latest_ms > bound_ms {
            // An error means that it is still too far ahead, and our clock does not follow.
            let _ = self.stamps.observe(Now { wall_ms: latest_ms, ..now }, version.timestamp);
        }
        Ok(())
    }

    /// Advances the clock to a received timestamp, within the bound.
    pub(super) fn follow(&mut self, now: Now, version: Version) -> Result<(), Refusal> {
        let observed = self.stamps.observe(now, version.timestamp);
        crash_point!("clock.followed");
        self.counters.clock_skew_warned += u64::from(observed == Ok(Ahead::Far));
        self.counters.clock_skew_refused += u64::from(observed.is_err());
        observed.map(|_| ()).map_err(|ClockSkew { theirs_ms, ours_ms, skew_max_ms }| Refusal::ClockSkew {
            ahead_ms: theirs_ms - ours_ms,
            skew_max_ms,
        })
    }
}
