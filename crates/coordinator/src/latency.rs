//! The read latency of each replica as a running 99th percentile, and which replicas have stopped answering.
//!
//! An answer above the estimate raises it by 1/16, one below lowers it by 1/99 of that, so it settles where one
//! answer in a hundred is above. It follows a change of speed within some hundred answers. All estimates are reset
//! from time to time, so that a replica that was slow once is tried again.
//!
//! A replica is *silent* if it owes an answer and has answered nothing for twice its fastest recent latency, and 40 ms at
//! least. Reads replace it whatever their hedging budget, and ask it last until it answers. A replica that is only
//! overloaded keeps answering, so the budget still protects it and the others.
//!
//! Until a replica has answered, the round trip of its pings stands in for its latency, if that is long.
//!
//! Source: Ma, Muthukrishnan and Sandler, Frugal Streaming for Estimating Quantiles (2013).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{Mono, NodeId};

use crate::replicas::{PerReplica, ReplicaMask, Replicas};

const UP: u64 = 16;
const DOWN: u64 = UP * 99;

/// Answers after which all estimates are reset.
const MEMORY: u32 = 16_384;
/// With few reads they are reset after this time, so that what was measured in a burst does not send all reads to one replica.
const MEMORY_TIME: Duration = Duration::from_secs(4);
/// Such a reset needs at least so many answers, so that only a small share of the reads tries a slow replica again.
const MEMORY_MIN: u32 = 256;

/// The shortest time without an answer after which a replica is silent. A read and its repair may each wait this long,
/// and stay below 100 ms together.
pub(crate) const SILENT_AFTER_MIN: Duration = Duration::from_millis(40);
/// How long a silent replica is asked last if it sends nothing: the request may have been lost.
const SILENT_FOR: Duration = Duration::from_secs(5);

/// A shorter round trip says more about the load of two nodes than about their distance.
const LONG_ROUND_TRIP_MIN: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(crate) struct Latencies {
    replicas: BTreeMap<NodeId, Estimate>,
    /// The answers since the last reset, and its time.
    answers: u32,
    reset_at: Mono,
    /// The silent replicas, each with the time of the request that it has not answered.
    silent: BTreeMap<NodeId, Mono>,
    /// The round trips of pings to distant nodes.
    distant: BTreeMap<NodeId, Duration>,
    /// The nodes that report slow disks.
    slow_disks: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct Estimate {
    /// `None`: it has answered only pages.
    p99_nanos: Option<u64>,
    /// Its fastest recent answer: a slower one raises it by a quarter. Unlike the percentile, it recovers from a pause at once.
    fastest: Duration,
    answered_at: Mono,
}

impl Latencies {
    /// `node` has answered a read after `elapsed`.
    pub(crate) fn record(&mut self, now: Mono, node: NodeId, elapsed: Duration) {
        self.record_many(now, node, elapsed, 1);
    }

    /// The same for the reads of one message.
    #[inline]
    pub(crate) fn record_many(&mut self, now: Mono, node: NodeId, elapsed: Duration, reads: u32) {
        self.answers += reads - 1;
        let nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX / 2);
        let estimate = self.update(now, node, elapsed);
        let p99 = estimate.p99_nanos.get_or_insert(nanos.saturating_mul(2).max(DOWN));
        *p99 = if nanos > *p99 {
            let step = *p99 / UP;
            p99.saturating_add(step.saturating_mul(reads.into())).min(nanos.saturating_add(step))
        } else {
            (*p99 - *p99 / DOWN * u64::from(reads)).max(DOWN)
        };
    }

    /// The same for a page, which says nothing about the percentile of reads.
    pub(crate) fn record_page(&mut self, now: Mono, node: NodeId, elapsed: Duration) {
        self.update(now, node, elapsed);
    }

    /// `node` has sent an answer that no read measures. If it was silent, its delay counts: a distant replica
    /// that is always replaced would otherwise stay unmeasured, and be asked first.
    pub(crate) fn record_untimed(&mut self, now: Mono, node: NodeId) {
        if let Some(asked_at) = self.silent_since(now, node) {
            self.record(now, node, now.since(asked_at));
        } else if let Some(estimate) = self.replicas.get_mut(&node) {
            estimate.answered_at = now;
        }
    }

    fn update(&mut self, now: Mono, node: NodeId, elapsed: Duration) -> &mut Estimate {
        self.answers += 1;
        if self.answers >= MEMORY || (self.answers >= MEMORY_MIN && now >= self.reset_at + MEMORY_TIME) {
            (self.answers, self.reset_at) = (0, now);
            self.replicas.clear();
        }
        self.silent.remove(&node);
        let first = Estimate { p99_nanos: None, fastest: elapsed, answered_at: now };
        let estimate = self.replicas.entry(node).or_insert(first);
        estimate.fastest = elapsed.min(estimate.fastest + estimate.fastest / 4 + Duration::from_micros(10));
        estimate.answered_at = now;
        estimate
    }

    pub(crate) fn set_round_trip(&mut self, node: NodeId, round_trip: Duration) {
        if round_trip < LONG_ROUND_TRIP_MIN {
            self.distant.remove(&node);
        } else {
            self.distant.insert(node, round_trip);
        }
    }

    pub(crate) fn set_sync_time(&mut self, node: NodeId, time: Duration) {
        if time.is_zero() {
            self.slow_disks.remove(&node);
        } else {
            self.slow_disks.insert(node);
        }
    }

    pub(crate) fn has_slow_disk(&self, node: NodeId) -> bool {
        self.slow_disks.contains(&node)
    }

    /// The round trip of pings to `node`, if it is distant.
    pub(crate) fn long_round_trip_to(&self, node: NodeId) -> Option<Duration> {
        self.distant.get(&node).copied()
    }

    /// The longest round trip to any of `members`, or zero if all are near.
    pub(crate) fn long_round_trip(&self, replicas: &Replicas, members: ReplicaMask) -> Duration {
        members
            .iter()
            .filter_map(|member| self.long_round_trip_to(replicas.node(member)))
            .max()
            .unwrap_or_default()
    }

    /// `None`: it never answered.
    pub(crate) fn p99(&self, node: NodeId) -> Option<Duration> {
        self.replicas.get(&node)?.p99_nanos.map(Duration::from_nanos)
    }

    /// If `node` is silent, when it was sent the request that it has not answered.
    pub(crate) fn silent_since(&self, now: Mono, node: NodeId) -> Option<Mono> {
        self.silent.get(&node).copied().filter(|asked_at| now < *asked_at + SILENT_FOR)
    }

    /// `node` is down. It will be alive again only when it answers.
    pub(crate) fn on_peer_down(&mut self, node: NodeId) {
        self.distant.remove(&node);
        self.silent.remove(&node);
    }

    /// Marks those of `awaited` that are silent by now. Returns the others, and when to check again.
    pub(crate) fn check_silence(
        &mut self,
        now: Mono,
        replicas: &Replicas,
        awaited: ReplicaMask,
        asked_at: &PerReplica<Mono>,
    ) -> (ReplicaMask, Mono) {
        let (mut expected, mut check_at) = (ReplicaMask::NONE, now + SILENT_AFTER_MIN);
        for member in awaited.iter() {
            let (node, asked_at) = (replicas.node(member), asked_at.get(member));
            let (heard_at, fastest) = match self.replicas.get(&node) {
                Some(estimate) => (asked_at.max(estimate.answered_at), estimate.fastest),
                None => (asked_at, self.long_round_trip_to(node).unwrap_or_default()),
            };
            let silent_at = heard_at + SILENT_AFTER_MIN.max(2 * fastest);
            if now < silent_at {
                expected.insert(member);
                check_at = check_at.min(silent_at);
            } else if self.silent_since(now, node).is_none() {
                self.silent.insert(node, asked_at);
            }
        }
        (expected, check_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_rests_near_the_99th_percentile_and_follows_a_change() {
        let mut latencies = Latencies::default();
        let node = NodeId(1);
        let mut run = |slowest_us: u64| {
            for i in 0..8_000u64 {
                latencies.record(Mono(0), node, Duration::from_micros(i.wrapping_mul(7_919) % slowest_us));
            }
            latencies.p99(node).unwrap().as_micros() as f64 / slowest_us as f64
        };
        for slowest_us in [1_000, 10_000] {
            let part = run(slowest_us);
            assert!((0.93..1.08).contains(&part), "{part} of {slowest_us} µs");
        }
        assert_eq!(latencies.p99(NodeId(2)), None);
    }

    #[test]
    fn a_replica_that_was_slow_once_is_forgotten_and_gets_another_chance() {
        let mut latencies = Latencies::default();
        latencies.record(Mono(0), NodeId(1), Duration::from_secs(1));
        assert!(latencies.p99(NodeId(1)) > Some(Duration::from_secs(1)));
        (1..MEMORY).for_each(|_| latencies.record(Mono(0), NodeId(2), Duration::from_micros(50)));
        assert_eq!(latencies.p99(NodeId(1)), None);
        assert!(latencies.p99(NodeId(2)) < Some(Duration::from_micros(101)));
    }

    #[test]
    fn the_estimates_of_a_burst_are_forgotten_after_a_few_later_reads() {
        let (mut latencies, later) = (Latencies::default(), Mono(0) + MEMORY_TIME);
        for node in [NodeId(1), NodeId(2)] {
            latencies.record(Mono(0), node, Duration::from_millis(60));
        }
        latencies.record(later, NodeId(2), Duration::from_millis(1));
        assert!(latencies.p99(NodeId(1)).is_some(), "a single read does not try a slow replica again");
        (0..MEMORY_MIN).for_each(|_| latencies.record(later, NodeId(2), Duration::from_millis(1)));
        assert_eq!(latencies.p99(NodeId(1)), None);
        assert!(latencies.p99(NodeId(2)) <= Some(Duration::from_millis(2)));
    }
}
