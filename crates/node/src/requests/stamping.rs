//! Gives writes their versions. A write is parked while the clock has no durable ceiling above its timestamp, and while
//! the earlier writes of this shard's clients pile up before its checkpoint.

use std::collections::VecDeque;

use quorate_coordinator::{Head, RequestTarget, StampHandle, WriteVersion};
use quorate_store::Held;
use quorate_types::{Limit, Mono, Now, Refusal, Timestamp, Version};

use super::truncation_tasks::{Task, Unstamped};
use super::{PendingWrite, Requests};
use crate::checks::exhausted;
use crate::context::Context;
use crate::replica::LocalReplica;
use crate::slow::WaitedFor;
use crate::timers::earliest;

/// About the memory of an answered write beside its key and value.
const STRAGGLER_BYTES: usize = 512;

/// A write that waits for a clock ceiling or the end of a pause, and since when. It waits until its deadline at most.
///
/// Its timestamp is taken from the wall time at which it arrived: a slow disk may make a ceiling durable only after
/// the clock has passed it.
#[derive(Debug)]
struct Parked {
    what: ParkedWrite,
    since: Now,
}

#[derive(Debug)]
pub(super) enum ParkedWrite {
    /// A write that has not started.
    Write(Box<PendingWrite>),
    /// A LINEARIZABLE write between its two phases.
    Stamp(StampHandle),
    /// A truncation that has not started.
    Truncation(Box<Unstamped>),
}

impl ParkedWrite {
    /// `None`: the coordinator has the request, and answers it at its deadline.
    fn deadline(&self) -> Option<Mono> {
        match self {
            ParkedWrite::Write(pending) => Some(pending.write.head.deadline),
            ParkedWrite::Stamp(_) => None,
            ParkedWrite::Truncation(unstamped) => Some(unstamped.deadline),
        }
    }
}

/// Issues versions in the order in which the writes arrived.
#[derive(Debug, Default)]
pub(super) struct Stamps {
    parked: VecDeque<Parked>,
    /// No deadline of a parked write is earlier.
    due: Option<Mono>,
    /// See [`Requests::pace_writes`].
    is_paused: bool,
}

impl Stamps {
    pub(super) fn parked(&self) -> usize {
        self.parked.len()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        let first = self.parked.front()?;
        if self.is_paused { Some(self.pause_end(first)) } else { self.due }
    }

    /// Until then every parked write has at least half of its time left. `first` is the oldest.
    fn pause_end(&self, first: &Parked) -> Mono {
        first.since.mono + self.due.map(|due| due.since(first.since.mono) / 2).unwrap_or_default()
    }

    /// Issues a version larger than `above`. `None`: the write must be parked, behind earlier ones, so
    /// that a client's writes keep their order.
    pub(super) fn issue(&self, cx: &mut Context, above: Option<Version>) -> Result<Option<Version>, Refusal> {
        cx.clock.check_not_ahead(cx.now, cx.peers, cx.counters)?;
        let version = |stamp| Some(Version::new(stamp, cx.config.node));
        if let Some(Version { timestamp: above, .. }) = above
            && above > cx.clock.latest()
            && cx.clock.observe(cx.now, above).is_err()
        {
            let issued = cx.clock.issue_future(cx.now, above).map(version);
            return issued.ok_or_else(|| cx.clock.refusal_as_behind(cx.now, above));
        }
        if !self.parked.is_empty() || self.is_paused {
            return Ok(None);
        }
        cx.clock
            .follow_clock(cx.now, cx.peers.detector().clocks().fastest_us(cx.now, cx.clock.skew_max_ms()));
        Ok(cx.clock.issue(cx.now).ok().and_then(version))
    }

    pub(super) fn park(&mut self, cx: &mut Context, what: ParkedWrite) -> Result<(), Refusal> {
        if self.parked.len() >= cx.config.limits.clock_parked_max {
            cx.counters.hits.add(Limit::ClockParked);
            return Err(exhausted("clock_ceiling"));
        }
        cx.counters.clock_parked += 1;
        self.due = earliest(&[self.due.filter(|_| !self.parked.is_empty()), what.deadline()]);
        self.parked.push_back(Parked { what, since: cx.now });
        Ok(())
    }
}

impl Requests {
    /// Issues a timestamp above the versions that the replicas reported.
    pub(super) fn stamp(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        handle: StampHandle,
        above: Option<Version>,
    ) {
        let issued = replica.storage.check_log().and_then(|()| self.stamps.issue(cx, above));
        if let Ok(Some(version)) = issued {
            assert!(Some(version) > above, "a version is not above those that the replicas reported");
        }
        match issued.transpose() {
            Some(stamp) => self.on_stamp(cx, handle, stamp),
            None => {
                if let Err(refusal) = self.stamps.park(cx, ParkedWrite::Stamp(handle)) {
                    self.on_stamp(cx, handle, Err(refusal));
                }
            }
        }
    }

    fn on_stamp(&mut self, cx: &Context, handle: StampHandle, stamp: Result<Version, Refusal>) {
        self.coordinator.on_stamp(cx.now, cx.peers, handle, stamp, &mut self.effects);
    }

    /// Parks new writes while the replica waits for a checkpoint, and the started ones hold more than that checkpoint makes room for.
    ///
    /// The other replicas can answer a write without this one. Its client would then go on at their speed, and all its writes would
    /// stay in memory here. A pause only slows clients down, because it ends before it would cause a refusal.
    #[cold]
    pub(crate) fn pace_writes(&mut self, cx: &mut Context, replica: &LocalReplica) {
        let in_flight = self.coordinator.in_flight();
        let held_bytes = in_flight.load.bytes as usize + in_flight.stragglers * STRAGGLER_BYTES;
        let parked = &self.stamps.parked;
        self.stamps.is_paused = replica.awaits_checkpoint()
            && held_bytes > replica.store().limits().changes_bytes_max
            && parked.len() < cx.config.limits.clock_parked_max / 2
            && parked.front().is_none_or(|first| cx.now.mono < self.stamps.pause_end(first));
        self.unpark(cx);
    }

    /// Starts the parked writes that have a durable clock ceiling, unless writes are paused. The coordinator rejects those whose
    /// deadline has passed.
    pub(crate) fn unpark(&mut self, cx: &mut Context) {
        while let Some(parked) = self.stamps.parked.pop_front_if(|_| !self.stamps.is_paused) {
            // At most the current wall time: if the clock was ahead and is right again, no ceiling above the old time
            // will come.
            let then = Now { wall_ms: parked.since.wall_ms.min(cx.now.wall_ms), ..cx.now };
            let Ok(stamp) = cx.clock.issue(then) else { return self.stamps.parked.push_front(parked) };
            let version = Version::new(stamp, cx.config.node);
            match parked.what {
                ParkedWrite::Write(pending) => {
                    pending.record_if_slow(cx, Some(parked.since.mono), WaitedFor::ClockCeiling);
                    self.start_write(cx, *pending, WriteVersion::New(version));
                }
                ParkedWrite::Stamp(handle) => self.on_stamp(cx, handle, Ok(version)),
                ParkedWrite::Truncation(unstamped) => {
                    self.truncations.begin(Task::new(parked.since.mono, *unstamped, version));
                }
            }
        }
    }

    /// Refuses all writes that wait for a clock ceiling, because none can be logged. Nothing of them was written.
    pub(crate) fn refuse_parked(&mut self, cx: &mut Context, why: &Refusal) {
        for parked in std::mem::take(&mut self.stamps.parked) {
            self.refuse_one(cx, parked, why.clone());
        }
    }

    /// Refuses the parked writes whose deadline has passed, or all if the disk is stalled. They have no version yet, so no
    /// replica has them.
    #[cold]
    fn refuse_late(&mut self, cx: &mut Context, replica: &LocalReplica) {
        let is_late = |parked: &Parked| {
            replica.storage.is_stalled()
                || parked.what.deadline().is_some_and(|deadline| deadline <= cx.now.mono)
        };
        let (late, waiting): (VecDeque<_>, _) = self.stamps.parked.drain(..).partition(is_late);
        self.stamps.due = waiting.iter().filter_map(|parked| parked.what.deadline()).min();
        self.stamps.parked = waiting;
        for parked in late {
            cx.counters.hits.add(Limit::DiskStall);
            self.refuse_one(cx, parked, Refusal::DiskStalled);
        }
    }

    fn refuse_one(&mut self, cx: &mut Context, parked: Parked, why: Refusal) {
        match parked.what {
            ParkedWrite::Write(pending) => {
                pending.record_if_slow(cx, Some(parked.since.mono), WaitedFor::ClockCeiling);
                self.sessions.refuse(cx, pending.origin(), why);
            }
            ParkedWrite::Stamp(handle) => self.on_stamp(cx, handle, Err(why)),
            ParkedWrite::Truncation(unstamped) => {
                let wait = (unstamped.keyspace, RequestTarget::Truncation, WaitedFor::ClockCeiling);
                cx.record_if_slow(unstamped.origin, Some(parked.since.mono), || Some(wait));
                self.sessions.refuse(cx, unstamped.origin, why);
            }
        }
    }

    /// Logs the next clock ceiling, or refuses the parked writes if there can be none.
    pub(crate) fn reserve_stamps(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if let Err(why) = replica.log().check_running() {
            return self.refuse_parked(cx, &why);
        }
        // A ceiling that far ahead would keep timestamps there after the clock is corrected.
        if let Some(why) = cx.clock.refusal_if_ahead(cx.now, cx.peers) {
            let refused = self.stamps.parked.len() as u64;
            cx.counters.clock_ahead_refused += refused;
            cx.counters.hits.add_many(Limit::ClockSkew, refused);
            return self.refuse_parked(cx, &why);
        }
        if replica.storage.is_stalled() || self.stamps.next_timer().is_some_and(|due| due <= cx.now.mono) {
            self.refuse_late(cx, replica);
        }
        replica.storage.log_ceiling(cx);
    }
}

/// The newest version of the key in the local store, if the store has versions ahead of the clock: it saves a retry.
pub(super) fn stored_future_version(cx: &Context, replica: &LocalReplica, write: &Head) -> Option<Version> {
    let newest = replica.store().newest();
    if newest.wall_ms() <= cx.now.wall_ms || newest <= cx.clock.latest() {
        return None;
    }
    newest_held(replica, write)
}

fn newest_held(replica: &LocalReplica, write: &Head) -> Option<Version> {
    replica.store().held(write.keyspace, write.token, &write.key).map(Held::newest)
}

/// Refuses the version of a client's retry if no node with a correct clock can have issued it: it must lie within
/// the bound ahead of the clock, of what this node issued, or of what it stores of the key.
pub(super) fn check_retry(
    cx: &mut Context,
    replica: &LocalReplica,
    write: &Head,
    version: Version,
) -> Result<(), Refusal> {
    let known =
        cx.clock.newest_issued().max(newest_held(replica, write).map_or(Timestamp(0), |v| v.timestamp));
    let is_ahead =
        |ours_ms: u64| version.timestamp.wall_ms() > ours_ms.saturating_add(cx.clock.skew_max_ms());
    if is_ahead(cx.now.wall_ms) && !is_ahead(known.wall_ms()) {
        return Ok(());
    }
    cx.clock.advance_clock(cx.now, cx.counters, version)
}

#[cfg(test)]
mod tests;
