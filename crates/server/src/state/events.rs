//! The events that watchers read.

use std::sync::Arc;

use quorate_http::{Feed, NodeEvent};
use quorate_status::Event;
use quorate_wire::TopologyView;

use crate::state::clock::wall_ms;

/// The feed of the node's recent events.
#[derive(Debug)]
pub(crate) struct Events {
    pub(crate) feed: Arc<Feed>,
}

impl Events {
    /// Keeps the last `kept_max` events of this generation.
    pub(crate) fn new(generation: u64, kept_max: usize) -> Events {
        Events { feed: Arc::new(Feed::new(generation, kept_max)) }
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
}
