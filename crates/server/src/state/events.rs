//! The events that watchers read, and how often each limit was hit.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_http::{Feed, NodeEvent};
use quorate_status::Event;
use quorate_wire::TopologyView;

use crate::mutex::Mutex;
use crate::state::clock::wall_ms;
use crate::state::counters::Counters;
use crate::state::limits::LIMITS;

/// The feed of the node's recent events, and the limit hits that its shards have reported.
#[derive(Debug)]
pub(crate) struct Events {
    feed: Arc<Feed>,
    /// The hits that the shards count, by counter. Locked only when a limit is hit.
    shard_hits: Mutex<BTreeMap<&'static str, u64>>,
}

impl Events {
    /// Keeps the last `kept_max` events of this generation.
    pub(crate) fn new(generation: u64, kept_max: usize) -> Events {
        Events { feed: Arc::new(Feed::new(generation, kept_max)), shard_hits: Mutex::default() }
    }

    pub(crate) fn feed(&self) -> Arc<Feed> {
        Arc::clone(&self.feed)
    }

    /// Publishes an event of this moment.
    pub(crate) fn publish(&self, event: &NodeEvent) {
        self.feed.publish(wall_ms(), event);
    }

    /// Publishes that `new` is active. The dashboard lists each change since `old`, also those of skipped epochs.
    pub(crate) fn publish_topology(&self, old: &TopologyView, new: &TopologyView) {
        self.publish(&NodeEvent::of_topology(new));
        for event in Event::of_topology(wall_ms(), old, new) {
            self.feed.log(event);
        }
    }

    /// Adds hits of the limit that the shards count as `counter`.
    pub(crate) fn add_limit_hits(&self, counter: &'static str, hits: u64) {
        *self.shard_hits.lock().entry(counter).or_default() += hits;
    }

    /// The hits since the start of the limit that the shards count as `counter`.
    pub(crate) fn shard_hits(&self, counter: &str) -> u64 {
        self.shard_hits.lock().get(counter).copied().unwrap_or(0)
    }

    /// The hits of each limit since the start, from `counters` and from the shards.
    pub(crate) fn limit_hits(&self, counters: &Counters) -> Vec<(&'static str, u64)> {
        let shard_hits = self.shard_hits.lock();
        let hits = |counter| {
            let counted = counters.entries().find(|(name, _)| *name == counter);
            counted.map(|(_, hits)| hits).or_else(|| shard_hits.get(counter).copied())
        };
        LIMITS.iter().filter_map(|&(limit, counter)| Some((limit, hits(counter)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_has_its_configured_name_whoever_counts_its_hits() {
        let (events, counters) = (Events::new(1, 1), Counters::default());
        counters.connections_max_hit.increment();
        events.add_limit_hits("limit_clock_parked", 2);
        events.add_limit_hits("limit_clock_parked", 1);
        let hits: Vec<_> = events.limit_hits(&counters).into_iter().filter(|(_, hits)| *hits > 0).collect();
        assert_eq!(hits, [("connections_max", 1), ("clock_parked_max", 3)]);
    }
}
