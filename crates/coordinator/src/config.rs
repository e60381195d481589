//! Settings of a coordinator: keyspaces and limits.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{KeyspaceId, KeyspacePolicy, Mono, NodeId};

use crate::tag::Tag;

/// When a read asks one more replica because one of those asked is slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HedgePolicy {
    /// Extra requests, at most this many per hundred reads, and any number in place of silent replicas; 0 = never.
    pub extra_percent_max: u32,
    /// The shortest delay, however fast the replicas usually are.
    pub delay_min: Duration,
    /// The delay while the speed of the replicas is unknown.
    pub delay_unmeasured: Duration,
}

impl Default for HedgePolicy {
    fn default() -> HedgePolicy {
        HedgePolicy {
            extra_percent_max: 5,
            delay_min: Duration::from_millis(1),
            delay_unmeasured: Duration::from_millis(50),
        }
    }
}

/// A coordinator's settings. The limits are for one coordinator: a replica of several shards has one per shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoordinatorConfig {
    /// The coordinator's node.
    pub node: NodeId,
    /// The keyspaces until a topology replaces them.
    pub keyspaces: BTreeMap<KeyspaceId, KeyspacePolicy>,
    /// Values above this many bytes are compared by hash before they are fetched from a second replica.
    pub digest_above_bytes: u32,
    /// The largest value that a change may make.
    pub value_bytes_max: u32,
    /// The size from which a change leaves a [`LargeWrite`](crate::LargeWrite). A driver that sets it must take those in each tick.
    pub value_bytes_warn: usize,
    /// How long a change can be sent again with its id. Replicas keep chains for longer.
    pub repeat_within: Duration,
    /// Hedging of slow reads.
    pub hedge: HedgePolicy,
    /// Most requests that wait for their answer; above it: `Overloaded`.
    pub requests_max: usize,
    /// Most bytes of keys and values in flight, those of answered writes that still wait for a replica included.
    pub request_bytes_max: u64,
    /// Most answered writes that still wait for a replica; above it the oldest get hints and end when the next
    /// request begins.
    pub stragglers_max: usize,
    /// Most reads that compare and repair replicas after their answer; above it a read is not compared.
    pub background_max: usize,
    /// How long each step of a read that follows its answer may take: comparing, then repairing.
    pub background_timeout: Duration,
    /// Most bytes of keys and values that one replica is asked for in one page, and that one page answers.
    pub page_bytes_max: u32,
    /// Most entries of a page, whatever was asked for.
    pub page_entries_max: u32,
    /// How long an `explain` waits for silent replicas.
    pub explain_timeout: Duration,
    /// Requests that are answered this long after their arrival are slow, and reported by
    /// [`Effect::Slow`](crate::machine::Effect::Slow); `None`: none are.
    pub slow_after: Option<Duration>,
}

impl CoordinatorConfig {
    /// The defaults for `node`, without keyspaces.
    pub fn new(node: NodeId) -> CoordinatorConfig {
        CoordinatorConfig {
            node,
            keyspaces: BTreeMap::new(),
            value_bytes_max: quorate_types::limits::VALUE_BYTES_MAX as u32,
            value_bytes_warn: usize::MAX,
            repeat_within: Duration::from_secs(10),
            digest_above_bytes: 4096,
            hedge: HedgePolicy::default(),
            requests_max: 16_384,
            request_bytes_max: 256 << 20,
            stragglers_max: 262_144,
            background_max: 16_384,
            background_timeout: Duration::from_secs(2),
            page_bytes_max: 1 << 20,
            page_entries_max: 10_000,
            explain_timeout: Duration::from_millis(500),
            slow_after: None,
        }
    }

    /// Takes the settings of `new` that may change while requests are in progress.
    pub fn set_limits(&mut self, new: &CoordinatorConfig) {
        (self.requests_max, self.request_bytes_max) = (new.requests_max, new.request_bytes_max);
        (self.digest_above_bytes, self.hedge) = (new.digest_above_bytes, new.hedge);
        (self.slow_after, self.value_bytes_warn) = (new.slow_after, new.value_bytes_warn);
    }

    /// Whether a request with this `tag` is slow if it is answered `now`.
    #[inline]
    pub fn is_slow(&self, now: Mono, tag: Tag) -> bool {
        // Making a `Duration` would take a division.
        self.slow_after.is_some_and(|after| u128::from(tag.elapsed_ns(now)) >= after.as_nanos())
    }
}
