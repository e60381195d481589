//! The node that runs each serial keyspace.

use std::cmp::Reverse;

use quorate_wire::{NodeStatus, RingKeyspace, RingNode};

use crate::cluster::ClusterStatus;
use crate::network::Demand;

impl ClusterStatus {
    /// The node to which most nodes send the requests of a serial keyspace. `None` for other keyspaces, or if no node reports one
    /// that can commit.
    pub fn runner(&self, keyspace: &RingKeyspace) -> Option<&str> {
        // Searching the statuses for each of many keyspaces would be slow.
        if self.placement(keyspace).is_some_and(|placement| !placement.spec().is_serial()) {
            return None;
        }
        let network = self.network()?;
        let placement = network.topology.keyspace(keyspace.id)?;
        let is_served = |status: &&NodeStatus| {
            let serves = |journal| network.serves(placement, Demand::CompareAndSet, status.node, journal);
            network.journal(placement).is_none_or(serves)
        };
        let served = self.connected().filter(is_served);
        let chosen: Vec<_> = served.filter_map(|status| status.keyspace(keyspace.id)?.runner).collect();
        let votes = |node: &RingNode| chosen.iter().filter(|runner| **runner == node.node).count();
        let runners = self.view.nodes.iter().filter(|node| votes(node) > 0);
        runners.min_by_key(|node| (Reverse(votes(node)), &node.name)).map(|node| node.name.as_str())
    }
}
