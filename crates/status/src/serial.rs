//! The node that runs each serial keyspace.

use std::cmp::Reverse;

use quorate_wire::{RingKeyspace, RingNode};

use crate::cluster::ClusterStatus;

impl ClusterStatus {
    /// The node to which most nodes send the requests of a serial keyspace. `None` for other keyspaces, or if no node reports it.
    pub fn runner(&self, keyspace: &RingKeyspace) -> Option<&str> {
        // Searching the statuses for each of many keyspaces would be slow.
        if self.placement(keyspace).is_some_and(|placement| !placement.spec().is_serial()) {
            return None;
        }
        let chosen: Vec<_> =
            self.connected().filter_map(|status| status.keyspace(keyspace.id)?.runner).collect();
        let votes = |node: &RingNode| chosen.iter().filter(|runner| **runner == node.node).count();
        let runners = self.view.nodes.iter().filter(|node| votes(node) > 0);
        runners.min_by_key(|node| (Reverse(votes(node)), &node.name)).map(|node| node.name.as_str())
    }
}
