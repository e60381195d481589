//! How far a read has come: which replica it asks next, which it repairs, and what its session still waits for.

use std::time::Duration;

use quorate_types::{CausalContext, Mono, NodeId, Timestamp};
use quorate_wire::FullIf;

use crate::context::Context;
use crate::quorum::Quorum;
use crate::replicas::{PerReplica, ReplicaMask};
use crate::request::Liveness;
use crate::tracker::Tracker;

/// Why one more replica is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The level needs one more answer.
    Needed,
    /// One of those asked is slow.
    Hedge,
}

/// What each replica was asked for, and when.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) alive: ReplicaMask,
    /// Those asked for the value whatever its size.
    pub(super) asked_for_value: ReplicaMask,
    /// Those asked a second time, after a digest.
    pub(super) asked_again: ReplicaMask,
    pub(super) asked_at: PerReplica<Mono>,
}

impl Progress {
    /// The next one to ask.
    pub(super) fn next(&self, tracker: &Tracker) -> Option<u8> {
        tracker.next_to_ask(self.alive)
    }

    /// Whether to ask the next replica for the value or a digest: one value must be on its way.
    pub(super) fn full(&self, tracker: &Tracker, reason: Reason, digest_above: u32) -> FullIf {
        let expected = match reason {
            Reason::Needed => tracker.answered.or(tracker.waiting),
            Reason::Hedge => tracker.answered,
        };
        if self.asked_for_value.and(expected).is_empty() {
            FullIf::Always
        } else {
            FullIf::UpTo(digest_above)
        }
    }

    /// `member` is asked for `full`, for the first or second time.
    pub(super) fn ask(&mut self, tracker: &mut Tracker, now: Mono, member: u8, full: FullIf) {
        if tracker.asked.contains(member) {
            self.asked_again.insert(member);
        }
        tracker.ask(ReplicaMask::one(member));
        self.asked_at.set(member, now);
        if !matches!(full, FullIf::UpTo(_)) {
            self.asked_for_value.insert(member);
        }
    }
}

/// 0 for this node, else the binary magnitude of its p99. Unmeasured replicas are tried early unless their pings are slow, and
/// incomplete and silent ones last.
pub(crate) fn distance(context: &Context, live: &dyn Liveness, node: NodeId) -> u32 {
    if context.shared.is_asked_last(context.now.mono, node) {
        return u32::MAX;
    }
    if node == context.shared.config.node {
        return 0;
    }
    let latency = context.shared.p99(live, node).or_else(|| expected_p99(context, node));
    latency.map_or(1, |p99| 2 + p99.as_micros().max(1).ilog2())
}

/// The estimate for a distant replica that has answered no read yet.
fn expected_p99(context: &Context, node: NodeId) -> Option<Duration> {
    Some(2 * context.shared.latencies.long_round_trip_to(node)?)
}

/// The time to wait for the slowest of the replicas asked first before another one is asked.
pub(super) fn hedge_delay(context: &Context, live: &dyn Liveness, quorum: &Quorum) -> Duration {
    let policy = context.shared.config.hedge;
    let others = quorum
        .replicas
        .as_slice()
        .iter()
        .take(usize::from(quorum.required))
        .filter(|&&n| n != context.shared.config.node);
    let unmeasured = |node| expected_p99(context, node).unwrap_or_default().max(policy.delay_unmeasured);
    let slowest = others.map(|&n| context.shared.p99(live, n).unwrap_or_else(|| unmeasured(n))).max();
    slowest.unwrap_or(policy.delay_unmeasured).max(policy.delay_min)
}

/// The replicas that hold the newest record, are being written to, or failed to store it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Repairs {
    pub(super) holders: ReplicaMask,
    pub(super) waiting: ReplicaMask,
    pub(super) failed: ReplicaMask,
}

/// The state of a read that must return nothing older than its client has seen.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) seen: CausalContext,
    /// The latest purge among the answers.
    pub(super) purged: Timestamp,
    /// When the replicas are asked again, once they were found behind.
    pub(super) again: Option<Mono>,
}
