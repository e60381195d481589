//! Issues the dots of writes in keyspaces with siblings.
//!
//! A dot comes with the range back to this actor's last dot of the key, so that the ranges of a key join into one. If that
//! last dot is not known for certain, the range has only the new one, which is always correct.
//!
//! Truncations and purges remove writes by their version, and a session tells from the time of a dot whether its write is
//! gone. So a dot is later than all that the version of its write is known to exceed. A retry keeps its version: its dot has
//! the time of that version, and an actor of its own.
//!
//! Invariants:
//! - no dot is issued for two writes, whatever becomes of disk and records: each start is a new actor (riak_kv#679), and its
//!   dots grow over all keys, so a key that was purged does not count anew;
//! - a range contains no other write of its key, except purged ones.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{
    Actor, CausalContext, Dot, DotRange, Generation, KeyspaceId, Mono, NodeId, Now, PartitionId, Siblings,
    Timestamp, Token, Version, mutant, value_hash,
};
use quorate_wire::DotRequest;

use crate::waiter::ReplyTo;

/// How long a dot is remembered if its write does not arrive in the store.
const IN_FLIGHT_FOR: Duration = Duration::from_secs(5);
/// A write that is further behind the last dot begins a new actor, so that dots stay close to their versions.
const CLOCK_BACK_MS_MAX: u64 = 5_000;

pub(crate) type KeyOfDots = (Token, KeyspaceId, Bytes);

/// How long a write waits for a replica's dot, beyond the round trip, before its coordinator issues one.
pub(crate) const DOT_WAIT: Duration = Duration::from_millis(250);

/// A request for a dot, which may have to wait for the disk.
#[derive(Debug)]
pub(crate) struct PendingDot {
    pub(super) request: DotRequest,
    /// A peer, or the write of this shard with this number.
    pub(super) reply: ReplyTo<u64>,
    pub(super) until: Mono,
    /// What this node keeps of the key as a stand-in, once that is read. No range depends on it, so it may be outdated.
    pub(super) stood_in: Option<Siblings>,
}

impl PendingDot {
    pub(crate) fn new(request: DotRequest, reply: ReplyTo<u64>, now: Mono) -> PendingDot {
        PendingDot { request, reply, until: now + DOT_WAIT, stood_in: None }
    }
}

/// A dot whose write was not seen in the store yet.
#[derive(Clone, Copy, Debug)]
struct InFlight {
    range: DotRange,
    /// `None`: it is a delete.
    value_bytes: Option<u32>,
    until: Mono,
}

/// The dots of one shard.
#[derive(Debug)]
pub(crate) struct Dots {
    actor: Actor,
    /// Its last dot; 0 before the first.
    last: Timestamp,
    in_flight: BTreeMap<KeyOfDots, Vec<InFlight>>,
    /// Dots up to this one may be neither in the store nor in `in_flight`.
    forgotten: BTreeMap<PartitionId, Timestamp>,
    /// The same for all partitions: its last dot at the last truncation.
    truncated: Timestamp,
}

impl Dots {
    pub(crate) fn new(node: NodeId, generation: Generation) -> Dots {
        let actor = Actor { node, incarnation: generation.0 };
        Dots {
            actor,
            last: Timestamp(0),
            in_flight: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            truncated: Timestamp(0),
        }
    }

    /// The lengths of the values in flight that neither context has.
    pub(crate) fn unseen(
        &self,
        key: &KeyOfDots,
        contexts: [&CausalContext; 2],
    ) -> impl Iterator<Item = usize> {
        let all = self.in_flight.get(key).into_iter().flatten();
        let unseen =
            all.filter(move |one| !contexts.iter().any(|context| context.contains(one.range.last())));
        unseen.filter_map(|one| Some(one.value_bytes? as usize))
    }

    /// The next dot of a key, given the context that the store has and the one that the write has seen. The
    /// version of the write will be later than `above`.
    pub(crate) fn issue(
        &mut self,
        now: Now,
        (key, above): (KeyOfDots, Timestamp),
        [held, seen]: [&CausalContext; 2],
        value_bytes: Option<u32>,
    ) -> DotRange {
        let known = || held.ranges().iter().chain(seen.ranges());
        // An invented context would replace writes that are still to come.
        let is_taken = known().any(|range| range.actor == self.actor && range.through > self.last);
        let earliest = Timestamp::from_parts(now.wall_ms, 0).max(Timestamp(above.0.saturating_add(1)));
        if self.last == Timestamp(0)
            || self.last.wall_ms() > earliest.wall_ms() + CLOCK_BACK_MS_MAX
            || is_taken
        {
            // A wiped or restored disk may repeat a generation, but not with these times.
            let start = [self.actor.incarnation, now.wall_ms, now.mono.0, key.0.0].map(u64::to_le_bytes);
            (self.actor.incarnation, self.last) = (value_hash(start.as_flattened()), Timestamp(0));
            self.forgotten.clear();
            self.truncated = Timestamp(0);
        }
        let mut through = Timestamp(self.last.0 + 1).max(earliest);
        mutant!(DotsCountedAnew => (self.actor.incarnation, through) = (0, Timestamp(self.last.0 + 1)));
        self.last = through;
        let (actor, forgotten) =
            (self.actor, self.forgotten.get(&key.0.partition()).copied().max(Some(self.truncated)));
        let in_flight = self.in_flight.entry(key).or_default();
        mutant!(DotsInFlightForgotten => in_flight.clear());
        let latest = in_flight.iter().map(|one| one.range).rfind(|range| range.actor == actor);
        let own = held.ranges().iter().chain(&latest).filter(|range| range.actor == actor);
        let before =
            own.map(|range| range.through).max().filter(|at| Some(*at) > forgotten && *at > held.pruned());
        let counter = next_counter(actor.node, [held, seen], in_flight);
        let range = DotRange { actor, after: before.unwrap_or(Timestamp(through.0 - 1)), through, counter };
        in_flight.retain(|one| one.value_bytes.is_some() && !seen.contains(one.range.last()));
        in_flight.push(InFlight { range, value_bytes, until: now.mono + IN_FLIGHT_FOR });
        range
    }

    /// The dot of a retry with `version`, whose first dot is not known.
    pub(crate) fn issue_again(
        &mut self,
        now: Mono,
        (key, version): (KeyOfDots, Version),
        contexts: [&CausalContext; 2],
        value_bytes: Option<u32>,
    ) -> DotRange {
        let write = [version.timestamp.0, u64::from(version.node.0)].map(u64::to_le_bytes);
        let actor = Actor { node: self.actor.node, incarnation: value_hash(write.as_flattened()) };
        let in_flight = self.in_flight.entry(key).or_default();
        in_flight.retain(|one| one.range.actor != actor);
        let dot = Dot { actor, at: version.timestamp.max(Timestamp(1)) };
        let range = DotRange { counter: next_counter(actor.node, contexts, in_flight), ..dot.into() };
        in_flight.extend(value_bytes.map(|_| InFlight { range, value_bytes, until: now + IN_FLIGHT_FOR }));
        range
    }

    /// The store has dropped records of a partition that may exist elsewhere, or can't show one now.
    pub(crate) fn forget(&mut self, partition: PartitionId) {
        if self.last > Timestamp(0) {
            self.forgotten.insert(partition, self.last);
        }
    }

    /// A truncation has removed dots from the store. Their writes may come again, with a later version.
    pub(crate) fn on_truncated(&mut self) {
        self.truncated = self.last;
    }

    /// Removes the dots of one key that have arrived in the store, whose context `held` returns.
    pub(super) fn remove_arrived(&mut self, key: &KeyOfDots, held: impl FnOnce() -> CausalContext) {
        let Some(dots) = self.in_flight.get_mut(key) else { return };
        let held = held();
        dots.retain(|one| !held.contains(one.range.last()));
        if dots.is_empty() {
            self.in_flight.remove(key);
        }
    }

    /// Removes the dots that have arrived in the store, whose contexts `held` returns, and those that are overdue.
    pub(crate) fn expire(&mut self, now: Mono, held: impl Fn(&KeyOfDots) -> CausalContext) {
        self.in_flight.retain(|key, dots| {
            let held = held(key);
            let is_missing = |one: &InFlight| !held.contains(one.range.last());
            let last = dots.iter().rfind(|one| one.range.actor == self.actor);
            if let Some(last) = last.filter(|last| last.until <= now && is_missing(last)) {
                let forgotten = self.forgotten.entry(key.0.partition()).or_default();
                *forgotten = last.range.through.max(*forgotten);
            }
            dots.retain(|one| now < one.until && is_missing(one));
            !dots.is_empty()
        });
    }
}

/// One more than the writes of a key that `node` has counted.
fn next_counter(node: NodeId, contexts: [&CausalContext; 2], in_flight: &[InFlight]) -> u64 {
    let known = contexts.into_iter().flat_map(CausalContext::ranges);
    let own = known.chain(in_flight.iter().map(|one| &one.range)).filter(|range| range.actor.node == node);
    own.map(|range| range.counter).max().unwrap_or(0).saturating_add(1)
}
