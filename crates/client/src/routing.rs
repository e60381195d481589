//! Selects the node for a request by the ring.
//!
//! Invariants:
//! - a `Routing` is immutable. One for a newer ring keeps the known nodes and their connections;
//! - requests for data stay in the client's data centre, unless they name a coordinator;
//! - requests for a key go to its first reachable replica that is neither far nor slow, so that one clock assigns the
//!   versions of a client's writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_ring::{Member, Ring};
use quorate_types::{KeyspaceId, NodeId, PartitionId};
use quorate_wire::{Datacenters, RequestBody, RingNode, RingView};

use crate::error::ClientError;
use crate::node::Node;

/// A node is far if its round trip exceeds that of the nearest by more than this. Smaller differences, as between zones or
/// from load, must not send all requests to one node.
const FAR_MARGIN: Duration = Duration::from_millis(20);

/// A snapshot of the cluster.
pub(crate) struct Routing {
    /// The members, beginning with those of the client's data centre; the endpoints while the members are unknown.
    nodes: Vec<Arc<Node>>,
    /// How many of `nodes` are in the client's data centre.
    local_count: usize,
    /// The ring of the client's data centre, if it is known and valid.
    ring: Option<Ring>,
    members: Option<Members>,
}

struct Members {
    view: Datacenters,
    /// The name of the client's data centre.
    datacenter: String,
    /// For each member, its index in the nodes and the address that the cluster reported.
    by_number: BTreeMap<NodeId, (usize, String)>,
}

/// The data that a request is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// A key, by its token.
    Key(KeyspaceId, u64),
    /// A partition.
    Partition(KeyspaceId, PartitionId),
    /// Other data: any node of the client's data centre can take the request.
    Local,
    /// None: any node can take the request, so that a data centre that is down can be inspected and removed.
    Anywhere,
}

impl Routing {
    /// Without a ring.
    pub(crate) fn of_endpoints(nodes: Vec<Arc<Node>>) -> Routing {
        Routing { local_count: nodes.len(), nodes, ring: None, members: None }
    }

    /// For `datacenter` in `view`, which came from `source`; `None` if nothing changes. `make` creates the new nodes.
    pub(crate) fn of_view(
        &self,
        view: &Datacenters,
        datacenter: &str,
        source: Option<&Arc<Node>>,
        make: impl Fn(&RingNode) -> Arc<Node>,
    ) -> Option<Routing> {
        let of = |shown: &RingNode| {
            let source = source.filter(|source| source.number() == Some(shown.node));
            let node = source.or_else(|| self.known(shown)).cloned().unwrap_or_else(|| make(shown));
            node.set_number(shown.node);
            node
        };
        let local = view.ring_of(datacenter);
        let remote = view.all.nodes.iter().filter(|shown| view.name_of(shown.node) != Some(datacenter));
        let listed = local.nodes.iter().chain(remote);
        let nodes: Vec<_> = listed.clone().map(of).collect();
        let by_number =
            listed.clone().zip(0..).map(|(shown, at)| (shown.node, (at, shown.addr.clone()))).collect();
        let is_same = self.members.as_ref().is_some_and(|known| {
            known.view.all.ring_hash == view.all.ring_hash
                && known.datacenter == datacenter
                && known.by_number == by_number
        }) && nodes.iter().zip(&self.nodes).all(|(new, old)| Arc::ptr_eq(new, old));
        if is_same || nodes.is_empty() {
            return None;
        }
        for (node, _) in nodes.iter().zip(listed).filter(|(node, shown)| !shown.alive && !node.is_connected())
        {
            node.note_reported_down();
        }
        let members = Members { view: view.clone(), datacenter: datacenter.to_owned(), by_number };
        Some(Routing { nodes, local_count: local.nodes.len(), ring: ring_of(&local), members: Some(members) })
    }

    /// The node for `shown`, unless its address has changed. An endpoint keeps its own, which may be a forwarded port.
    fn known(&self, shown: &RingNode) -> Option<&Arc<Node>> {
        let Some(members) = &self.members else {
            let by_addr =
                || self.nodes.iter().find(|node| node.number().is_none() && node.addr() == shown.addr);
            return self.node(shown.node).or_else(by_addr);
        };
        let (at, addr) = members.by_number.get(&shown.node)?;
        (*addr == shown.addr).then(|| &self.nodes[*at])
    }

    /// The cluster that this routing was made for.
    pub(crate) fn view(&self) -> Option<&Datacenters> {
        self.members.as_ref().map(|members| &members.view)
    }

    /// The name of the client's data centre.
    pub(crate) fn datacenter(&self) -> Option<&str> {
        self.members.as_ref().map(|members| members.datacenter.as_str())
    }

    /// The name that the client's data centre has in the newer `view`. After a rename its members tell the new one.
    pub(crate) fn datacenter_in<'a>(&'a self, view: &'a Datacenters) -> &'a str {
        let Some(name) = self.datacenter() else { return &view.local };
        if view.by_name.contains_key(name) {
            return name;
        }
        self.local_nodes().iter().find_map(|node| view.name_of(node.number()?)).unwrap_or(name)
    }

    /// Fails if the cluster does not have the client's data centre.
    pub(crate) fn check_datacenter(&self) -> Result<(), ClientError> {
        match &self.members {
            Some(Members { view, datacenter, .. }) if self.local_count == 0 => {
                Err(ClientError::UnknownDatacenter {
                    name: datacenter.clone(),
                    known: view.by_name.keys().cloned().collect(),
                })
            }
            _ => Ok(()),
        }
    }

    /// Where a request is best sent.
    pub(crate) fn target_of(&self, body: &RequestBody) -> Target {
        use quorate_wire::Target::{Key, Keyspace, Node, Partition, Topology};
        match body.target() {
            Key(keyspace, key) => {
                self.ring.as_ref().map_or(Target::Local, |ring| Target::Key(keyspace, ring.token(key).0))
            }
            Partition(keyspace, partition) => Target::Partition(keyspace, partition),
            Keyspace(_) => Target::Local,
            Topology | Node => Target::Anywhere,
        }
    }

    /// The node with this number, if known.
    pub(crate) fn node(&self, number: NodeId) -> Option<&Arc<Node>> {
        match &self.members {
            Some(members) => members.by_number.get(&number).map(|(at, _)| &self.nodes[*at]),
            None => self.nodes.iter().find(|node| node.number() == Some(number)),
        }
    }

    /// The nodes of all data centres.
    pub(crate) fn nodes(&self) -> &[Arc<Node>] {
        &self.nodes
    }

    pub(crate) fn local_nodes(&self) -> &[Arc<Node>] {
        &self.nodes[..self.local_count]
    }

    /// The nodes that may take a request for `target`.
    pub(crate) fn candidates(&self, target: Target) -> &[Arc<Node>] {
        if matches!(target, Target::Anywhere) { &self.nodes } else { self.local_nodes() }
    }

    /// A replica for `target` that `fits`; else any candidate that does, starting with number `rotation`.
    pub(crate) fn pick(
        &self,
        target: Target,
        rotation: usize,
        fits: impl Fn(&Node) -> bool,
    ) -> Option<&Arc<Node>> {
        let replicas = self.replicas(target).iter().filter_map(|number| self.node(*number));
        let (local, remote) = self.candidates(target).split_at(self.local_count);
        self.first_near(replicas, &fits)
            .or_else(|| self.first_near(rotated(local, rotation), &fits))
            .or_else(|| self.first_near(rotated(remote, rotation), &fits))
    }

    /// The first of `nodes` that fits and is neither slow nor known to be far; otherwise the nearest.
    fn first_near<'a>(
        &self,
        nodes: impl Iterator<Item = &'a Arc<Node>> + Clone,
        fits: impl Fn(&Node) -> bool,
    ) -> Option<&'a Arc<Node>> {
        let fitting = nodes.filter(|node| fits(node));
        fitting
            .clone()
            .find(|node| !node.is_slow() && !self.is_far(node))
            .or_else(|| fitting.min_by_key(|node| (node.is_slow(), node.round_trip())))
    }

    fn is_far(&self, node: &Node) -> bool {
        let Some(bound) = node.round_trip().and_then(|time| time.checked_sub(FAR_MARGIN)) else {
            return false;
        };
        self.local_nodes().iter().filter_map(|other| other.round_trip()).any(|time| time < bound)
    }

    fn replicas(&self, target: Target) -> &[NodeId] {
        let Some(ring) = &self.ring else { return &[] };
        let (keyspace, partition) = match target {
            Target::Key(keyspace, token) => (keyspace, quorate_types::Token(token).partition()),
            Target::Partition(keyspace, partition) => (keyspace, partition),
            Target::Local | Target::Anywhere => return &[],
        };
        ring.n(keyspace).map_or(&[], |n| ring.replicas(partition, n))
    }
}

fn rotated(nodes: &[Arc<Node>], rotation: usize) -> impl Iterator<Item = &Arc<Node>> + Clone {
    let (last, first) = nodes.split_at(rotation % nodes.len().max(1));
    first.iter().chain(last)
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
