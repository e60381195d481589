//! Selects the node for a request by the ring.
//!
//! Invariants:
//! - a `Routing` is immutable. One for a newer ring keeps the known nodes and their connections;
//! - requests for a key go to its first reachable replica, so that one clock assigns the versions of a client's writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_ring::{Member, Ring};
use quorate_types::{KeyspaceId, NodeId, PartitionId};
use quorate_wire::{RingNode, RingView};

use crate::node::Node;

/// A snapshot of the cluster.
pub(crate) struct Routing {
    /// The nodes of the ring; the endpoints while the ring is unknown.
    nodes: Vec<Arc<Node>>,
    ring: Option<KnownRing>,
}

struct KnownRing {
    ring: Ring,
    /// The hash that the nodes compute.
    hash: u64,
    by_number: BTreeMap<NodeId, usize>,
}

/// The data that a request is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// A key, by its token.
    Key(KeyspaceId, u64),
    /// A partition.
    Partition(KeyspaceId, PartitionId),
    /// None: any node can take the request.
    Anywhere,
}

impl Routing {
    /// Without a ring.
    pub(crate) fn of_endpoints(nodes: Vec<Arc<Node>>) -> Routing {
        Routing { nodes, ring: None }
    }

    /// For the ring in `view`. Nodes known by number or address are kept, `make` creates the others.
    pub(crate) fn of_view(&self, view: &RingView, make: impl Fn(&RingNode) -> Arc<Node>) -> Routing {
        let known = |shown: &RingNode| {
            let by_number = self.nodes.iter().find(|node| node.number() == Some(shown.node));
            by_number.or_else(|| self.nodes.iter().find(|node| node.addr() == shown.addr)).cloned()
        };
        let of = |shown: &RingNode| {
            let node = known(shown).unwrap_or_else(|| make(shown));
            node.set_number(shown.node);
            if !shown.alive {
                node.note_reported_down();
            }
            node
        };
        let nodes: Vec<_> = view.nodes.iter().map(of).collect();
        let by_number = view.nodes.iter().enumerate().map(|(index, shown)| (shown.node, index)).collect();
        let ring = ring_of(view).map(|ring| KnownRing { ring, hash: view.ring_hash, by_number });
        if nodes.is_empty() {
            Routing { nodes: self.nodes.clone(), ring: None }
        } else {
            Routing { nodes, ring }
        }
    }

    /// The hash that nodes with this ring compute, `None` without a ring.
    pub(crate) fn hash(&self) -> Option<u64> {
        self.ring.as_ref().map(|known| known.hash)
    }

    /// The target for `key`.
    pub(crate) fn target_of(&self, keyspace: KeyspaceId, key: &[u8]) -> Target {
        match &self.ring {
            Some(known) => Target::Key(keyspace, known.ring.token(key).0),
            None => Target::Anywhere,
        }
    }

    /// The node with this number, if known.
    pub(crate) fn node(&self, number: NodeId) -> Option<&Arc<Node>> {
        match &self.ring {
            Some(known) => known.by_number.get(&number).map(|index| &self.nodes[*index]),
            None => self.nodes.iter().find(|node| node.number() == Some(number)),
        }
    }

    pub(crate) fn nodes(&self) -> &[Arc<Node>] {
        &self.nodes
    }

    /// The first replica for `target` that `fits`; else any node that does, starting with number `rotation`.
    pub(crate) fn pick(
        &self,
        target: Target,
        rotation: usize,
        fits: impl Fn(&Node) -> bool,
    ) -> Option<&Arc<Node>> {
        let mut replicas = self.replicas(target).iter().filter_map(|number| self.node(*number));
        replicas.find(|node| fits(node)).or_else(|| {
            let count = self.nodes.len();
            (0..count).map(|step| &self.nodes[(rotation + step) % count]).find(|node| fits(node))
        })
    }

    fn replicas(&self, target: Target) -> &[NodeId] {
        let Some(known) = &self.ring else { return &[] };
        let (keyspace, partition) = match target {
            Target::Key(keyspace, token) => (keyspace, quorate_types::Token(token).partition()),
            Target::Partition(keyspace, partition) => (keyspace, partition),
            Target::Anywhere => return &[],
        };
        known.ring.n(keyspace).map_or(&[], |n| known.ring.replicas(partition, n))
    }
}

/// The ring that `view` describes; `None` if it is invalid.
pub fn ring_of(view: &RingView) -> Option<Ring> {
    let member = |node: &RingNode| Member {
        id: node.node,
        capacity: node.capacity.value(),
        zone: node.zone.clone(),
        tokens: node.vnodes.clone(),
    };
    let members: Vec<Member> = view.nodes.iter().map(member).collect();
    let keyspaces: Vec<_> =
        view.keyspaces.iter().map(|keyspace| (keyspace.id, usize::from(keyspace.n))).collect();
    Ring::build(view.hash_seed, &members, &keyspaces).ok()
}
