//! Selects the node for a request by the ring.
//!
//! Invariants:
//! - a `Routing` is immutable. One for a newer ring keeps the known nodes and their connections;
//! - requests for a key go to its first reachable replica, so that one clock assigns the versions of a client's writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_ring::{Member, Ring};
use quorate_types::{KeyspaceId, NodeId, PartitionId};
use quorate_wire::{RequestBody, RingNode, RingView};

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
    /// The addresses that the cluster reported, in the order of the nodes.
    addrs: Vec<String>,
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

    /// For the ring in `view`, which came from `source`; `None` if nothing changes. `make` creates the new nodes.
    pub(crate) fn of_view(
        &self,
        view: &RingView,
        source: Option<&Arc<Node>>,
        make: impl Fn(&RingNode) -> Arc<Node>,
    ) -> Option<Routing> {
        let of = |shown: &RingNode| {
            let source = source.filter(|source| source.number() == Some(shown.node));
            let node = source.or_else(|| self.known(shown)).cloned().unwrap_or_else(|| make(shown));
            node.set_number(shown.node);
            node
        };
        let nodes: Vec<_> = view.nodes.iter().map(of).collect();
        let addrs: Vec<_> = view.nodes.iter().map(|shown| shown.addr.clone()).collect();
        let is_same =
            self.ring.as_ref().is_some_and(|known| known.hash == view.ring_hash && known.addrs == addrs)
                && nodes.iter().zip(&self.nodes).all(|(new, old)| Arc::ptr_eq(new, old));
        if is_same || nodes.is_empty() {
            return None;
        }
        for (node, _) in
            nodes.iter().zip(&view.nodes).filter(|(node, shown)| !shown.alive && !node.is_connected())
        {
            node.note_reported_down();
        }
        let by_number = view.nodes.iter().enumerate().map(|(index, shown)| (shown.node, index)).collect();
        let ring = ring_of(view).map(|ring| KnownRing { ring, hash: view.ring_hash, by_number, addrs });
        Some(Routing { nodes, ring })
    }

    /// The node for `shown`, unless its address has changed. An endpoint keeps its own, which may be a forwarded port.
    fn known(&self, shown: &RingNode) -> Option<&Arc<Node>> {
        let Some(ring) = &self.ring else {
            let by_addr =
                || self.nodes.iter().find(|node| node.number().is_none() && node.addr() == shown.addr);
            return self.node(shown.node).or_else(by_addr);
        };
        let at = *ring.by_number.get(&shown.node)?;
        (ring.addrs[at] == shown.addr).then(|| &self.nodes[at])
    }

    /// The hash that nodes with this ring compute, `None` without a ring.
    pub(crate) fn hash(&self) -> Option<u64> {
        self.ring.as_ref().map(|known| known.hash)
    }

    /// Where a request is best sent.
    pub(crate) fn target_of(&self, body: &RequestBody) -> Target {
        use quorate_wire::Target::{Key, Keyspace, Node, Partition, Topology};
        match body.target() {
            Key(keyspace, key) => self
                .ring
                .as_ref()
                .map_or(Target::Anywhere, |known| Target::Key(keyspace, known.ring.token(key).0)),
            Partition(keyspace, partition) => Target::Partition(keyspace, partition),
            Keyspace(_) | Topology | Node => Target::Anywhere,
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

/// The ring that `view` describes, where copies are once all moves have ended; `None` if it is invalid.
pub fn ring_of(view: &RingView) -> Option<Ring> {
    let member = |node: &RingNode| Member {
        id: node.node,
        capacity: node.capacity.value(),
        zone: node.zone.clone(),
        tokens: node.vnodes.clone(),
    };
    // Members that leave have no vnodes.
    let is_placed = view.nodes.iter().any(|node| !node.vnodes.is_empty());
    let members: Vec<Member> =
        view.nodes.iter().filter(|node| !is_placed || !node.vnodes.is_empty()).map(member).collect();
    let keyspaces: Vec<_> =
        view.keyspaces.iter().map(|keyspace| (keyspace.id, usize::from(keyspace.n))).collect();
    Ring::build(view.hash_seed, &members, &keyspaces).ok()
}
