//! Keeps a node that has just started from being ready until its peers have connected to it.
//!
//! A peer sends requests only over links that it has dialled itself. If the node has a new address, as a restarted pod has,
//! its peers count it as down until their name server has that address. A rolling update must not stop the next node before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_node::LinkPeer;
use quorate_types::{Mono, NodeId};

use crate::mutex::Mutex;

/// The longest wait, so that one peer with a broken route can't keep the node out of service. Name servers in Kubernetes
/// cache an answer for 30 s, and there may be two of them in a row.
const WAIT_MAX: Duration = Duration::from_secs(90);

/// For each peer that has dialled: its links that are still missing, as pairs of its shard and a shard of this node.
type MissingLinks = BTreeMap<NodeId, BTreeSet<(u16, usize)>>;

/// Which peers have connected since the start.
pub(crate) struct FirstInboundLinks {
    shards: usize,
    /// `None` once the node has been ready.
    missing: Mutex<Option<MissingLinks>>,
}

impl FirstInboundLinks {
    pub(crate) fn new(shards: usize) -> FirstInboundLinks {
        FirstInboundLinks { shards, missing: Mutex::new(Some(BTreeMap::new())) }
    }

    /// Records that a shard of `peer` has dialled `shard` of this node.
    pub(crate) fn on_link(&self, peer: LinkPeer, shard: usize) {
        let all = || (0..peer.shards).flat_map(|from| (0..self.shards).map(move |to| (from, to))).collect();
        if let Some(missing) = &mut *self.missing.lock() {
            missing.entry(peer.node).or_insert_with(all).remove(&(peer.shard, shard));
        }
    }

    /// Whether readiness still waits for a link from `peer`.
    pub(crate) fn is_awaited(&self, now: Mono, peer: NodeId) -> bool {
        let lacks_a_link = |missing: &MissingLinks| missing.get(&peer).is_none_or(|links| !links.is_empty());
        now.since(Mono(0)) < WAIT_MAX && self.missing.lock().as_ref().is_some_and(lacks_a_link)
    }

    /// Whether a check has found the node ready since its start.
    pub(crate) fn was_ready(&self) -> bool {
        self.missing.lock().is_none()
    }

    /// Ends the wait for good, so that a peer that starts later does not make this node unready.
    pub(crate) fn stop_waiting(&self) {
        *self.missing.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::Generation;

    use super::*;

    const PEER: NodeId = NodeId(2);

    #[test]
    fn a_peer_is_awaited_until_each_of_its_shards_has_dialled_each_shard_here() {
        let links = FirstInboundLinks::new(2);
        for (from, to) in [(0, 0), (0, 0), (0, 1), (1, 0), (1, 1)] {
            assert!(links.is_awaited(Mono(0), PEER));
            links.on_link(LinkPeer { node: PEER, generation: Generation(1), shard: from, shards: 2 }, to);
        }
        assert!(!links.is_awaited(Mono(0), PEER));
    }

    #[test]
    fn no_peer_is_awaited_after_90_seconds_or_once_the_node_has_been_ready() {
        let links = FirstInboundLinks::new(1);
        let is_awaited_after = |seconds| links.is_awaited(Mono(0) + Duration::from_secs(seconds), PEER);
        assert_eq!([89, 90].map(is_awaited_after), [true, false]);
        links.stop_waiting();
        assert!(!is_awaited_after(0));
    }
}
