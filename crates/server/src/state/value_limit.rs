//! The limit on the values of this node's clients, the large values that the members hold, and the refusals for size.
//!
//! Invariants:
//! - a `value_bytes_max` that is set applies as it is. Otherwise the limit is the least of what the members allow;
//! - a member counts as 1 MiB until it has reported its limit;
//! - the limit applies to new writes of clients only. Hints, repair and moves carry stored values of any size.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use quorate_types::limits::{VALUE_BYTES_DEFAULT, VALUE_BYTES_MAX};
use quorate_types::{Limit, Mono, NodeId};
use tracing::info;

use super::NodeState;
use super::memory_budget::MemoryBudget;
use super::peer_protocols::PeerProtocols;
use crate::mutex::Mutex;
use quorate_config::Config;
use quorate_config::OwnValueLimit;

/// `status` warns for this long after a value was refused.
const REFUSALS_SHOWN_FOR: Duration = Duration::from_mins(15);
/// A member reports its large values each second. Without a report for this long, it counts as having none.
const LARGE_BYTES_KEPT_FOR: Duration = Duration::from_secs(30);

/// What a node knows about the sizes of values in its cluster.
#[derive(Debug)]
pub(crate) struct ValueLimit {
    pub(crate) own: OwnValueLimit,
    bytes: AtomicU32,
    /// The peer that allows less than this node, if there is one. It is locked while `bytes` is derived.
    limiting_peer: Mutex<Option<String>>,
    /// The total size of the large values of each member that has any, and when it was reported.
    large_bytes: Mutex<BTreeMap<NodeId, (u64, Mono)>>,
    /// Whether a member has not been seen, or is of a release that reports no sizes.
    has_silent_member: AtomicBool,
    refusals: Mutex<Refusals>,
}

/// The latest series of refusals, in which none followed the previous one by more than [`REFUSALS_SHOWN_FOR`].
#[derive(Debug, Default)]
struct Refusals {
    before: u64,
    total: u64,
    last: Mono,
}

impl Refusals {
    /// Takes the number of refusals since the start, and returns those of the series.
    fn recent(&mut self, now: Mono, total: u64) -> u64 {
        if now.since(self.last) >= REFUSALS_SHOWN_FOR {
            self.before = self.total;
        }
        if total > self.total {
            (self.total, self.last) = (total, now);
        }
        self.total - self.before
    }
}

impl ValueLimit {
    pub(crate) fn new(own: OwnValueLimit) -> ValueLimit {
        let (limiting_peer, large_bytes, refusals) = Default::default();
        let (bytes, has_silent_member) = (AtomicU32::new(own.bytes), AtomicBool::new(false));
        ValueLimit { own, bytes, limiting_peer, large_bytes, has_silent_member, refusals }
    }

    /// The largest value that a client may write now.
    #[inline]
    pub(crate) fn bytes(&self) -> u32 {
        self.bytes.load(Relaxed)
    }

    /// The peer that allows less than this node, if there is one.
    pub(crate) fn limiting_peer(&self) -> Option<String> {
        self.limiting_peer.lock().clone()
    }

    /// The setting from which this node's own limit comes, if that could be higher.
    pub(crate) fn limiting_setting(&self) -> Option<String> {
        (self.own.bytes < VALUE_BYTES_MAX as u32).then(|| self.own.setting.to_owned())
    }

    /// Sets the total size of the large values that `node` holds, and returns the previous one.
    pub(crate) fn set_large_bytes(&self, now: Mono, node: NodeId, bytes: u64) -> u64 {
        let mut all = self.large_bytes.lock();
        if bytes == 0 { all.remove(&node) } else { all.insert(node, (bytes, now)) }
            .map_or(0, |(before, _)| before)
    }

    /// The total size of the large values of the member that has the most. One that reports no sizes counts as 1 MiB.
    pub(crate) fn large_bytes(&self, now: Mono) -> u64 {
        let all = self.large_bytes.lock();
        let recent = all.values().filter(|(_, reported)| now < *reported + LARGE_BYTES_KEPT_FOR);
        let least = if self.has_silent_member.load(Relaxed) { VALUE_BYTES_DEFAULT as u64 } else { 0 };
        recent.map(|(bytes, _)| *bytes).fold(least, u64::max)
    }
}

/// The limit of a send queue that has large values: room for as many of them as it has for values of 1 MiB, within half of
/// `clients_bytes_max`.
pub(crate) fn large_link_queue_bytes_max(config: &Config) -> usize {
    let budget = MemoryBudget::of_this_machine(config.limits.memory_bytes_max.0, 1);
    let bytes = config.limits.link_queue_bytes_max.0;
    let scaled = bytes * u64::from(config.own_value_limit(budget.bytes()).bytes) / VALUE_BYTES_DEFAULT as u64;
    (scaled as usize).min(budget.clients_bytes_max(config.least_value_bytes_max()) / 2).max(bytes as usize)
}

impl NodeState {
    /// Derives the limit again, after a change of the members or of what they allow.
    pub(crate) fn follow_value_limits(&self, peers: &PeerProtocols) {
        let limit = &self.value_limit;
        let mut limiting_peer = limit.limiting_peer.lock();
        let (topology, known) = (self.info.topology(), peers.all());
        limit.large_bytes.lock().retain(|node, _| topology.member(*node).is_some());
        let others =
            topology.members().iter().filter(|it| it.node != self.identity.node && !it.state.is_lost());
        limit.has_silent_member.store(!others.clone().all(|it| known.contains_key(&it.node)), Relaxed);
        if self.settings.current().has_value_bytes_max() {
            return;
        }
        let allowed = |node| known.get(&node).map_or(VALUE_BYTES_DEFAULT as u32, |peer| peer.value_bytes_max);
        let least =
            others.map(|it| (allowed(it.node), &it.name)).min().filter(|(bytes, _)| *bytes < limit.own.bytes);
        *limiting_peer = least.map(|(_, name)| name.clone());
        let value_bytes_max = least.map_or(limit.own.bytes, |(bytes, _)| bytes);
        let before = limit.bytes.swap(value_bytes_max, Relaxed);
        // Each new cluster begins with members that have not been seen, which is not worth a line.
        if value_bytes_max < before
            && least.is_some_and(|(_, name)| known.contains_key(&NodeId::of_name(name)))
        {
            info!(
                value_bytes_max,
                member = *limiting_peer,
                "the limit on values has fallen to what a member allows"
            );
        }
    }

    /// The values, collections and arguments that were refused for their size since the start.
    pub(crate) fn values_too_large(&self) -> u64 {
        let (hits, changes) = (&self.counters.hits, self.counters.changes_too_large.value());
        hits.value(Limit::ValueBytes) + hits.value(Limit::ArgumentBytes) + changes
    }

    /// Those of the latest series. It must be called every second or so, to notice when a value was refused.
    pub(crate) fn values_too_large_recently(&self) -> u64 {
        self.value_limit.refusals.lock().recent(self.clock.mono(), self.values_too_large())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_values_of_a_member_are_forgotten_unless_it_reports_them_again() {
        let limit = ValueLimit::new(OwnValueLimit { bytes: 8 << 20, setting: "value_bytes_max" });
        limit.set_large_bytes(Mono(0), NodeId(1), 5);
        assert_eq!([29, 30].map(|second| limit.large_bytes(Mono(second * 1_000_000_000))), [5, 0]);
    }

    #[test]
    fn a_member_that_reports_no_sizes_may_hold_values_of_one_mebibyte() {
        let limit = ValueLimit::new(OwnValueLimit { bytes: 8 << 20, setting: "value_bytes_max" });
        limit.has_silent_member.store(true, Relaxed);
        assert_eq!(limit.large_bytes(Mono(0)), 1 << 20);
        limit.set_large_bytes(Mono(0), NodeId(1), 3 << 20);
        assert_eq!(limit.large_bytes(Mono(0)), 3 << 20);
    }

    #[test]
    fn refusals_are_shown_until_none_has_followed_for_fifteen_minutes() {
        let mut refusals = Refusals::default();
        let recent = |(minute, total): (u64, u64)| refusals.recent(Mono(minute * 60_000_000_000), total);
        assert_eq!([(0, 0), (1, 2), (15, 3), (29, 3), (30, 3), (31, 4)].map(recent), [0, 2, 3, 3, 0, 1]);
    }
}
