//! The health of each node and of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_membership::Topology;
use quorate_ring::Ring;
use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::{
    Conditions, Figure, KeyspaceStatus, MemberState, NodeStatus, PeerStatus, RepairView, RingKeyspace,
    RingNode, RingView,
};
use serde::Serialize;

use crate::fault::Fault;
use crate::moves;

/// The ring and the status of each node.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    /// Members and keyspaces.
    pub view: RingView,
    /// The placement; `None` if `view` is invalid. With several data centres it is that of one, and `topology` has all.
    pub ring: Option<Arc<Ring>>,
    /// Where the copies are while they move; `None` if it is not known.
    pub topology: Option<Arc<Topology>>,
    /// In the order of the ring's nodes; `None`: no answer. A node that is not a member puts its own status last.
    pub statuses: Vec<Option<NodeStatus>>,
    /// The node that gathered this; its peers count as up while it reaches them. `None`: a client asked all nodes.
    pub seen_by: Option<NodeId>,
    /// The repair status of the nodes that reported it.
    pub repairs: BTreeMap<NodeId, RepairView>,
    /// Injected faults that are known, by the name of the node.
    pub faults: BTreeMap<String, Fault>,
    /// The name of each peer whose status is missing, with the name of a reason that it has reported on its links.
    pub peer_reasons: Vec<(String, &'static str)>,
}

/// One node, with what its peers report.
pub struct NodeSummary<'a> {
    /// Its name and address.
    pub node: &'a RingNode,
    /// Its data centre; `None` if the cluster has only one.
    pub datacenter: Option<&'a str>,
    /// Its own status; `None`: no answer.
    pub status: Option<&'a NodeStatus>,
    /// Whether it is up.
    pub health: NodeHealth,
    /// Whether copies belong on it.
    pub membership: MemberState,
    /// Whether it counts as a replica: it is up, or only clients get no answer, as after a drain, or only some of its links are cut.
    pub serves_peers: bool,
    /// Its injected fault, if that is known.
    pub fault: Option<Fault>,
    /// Durable hints for it on other nodes.
    pub hints: u64,
    /// How long it has been down, in milliseconds, and why, according to its peers.
    pub down: Option<(u64, String)>,
    /// What each peer reports about it. Those of other data centres count only if no node of its own has answered.
    pub seen: Vec<&'a PeerStatus>,
}

/// Whether a node is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeHealth {
    /// It answers, and all peers see it up.
    Up,
    /// It answers, but a peer sees it down; or it does not, and a peer sees it up.
    Suspect,
    /// It does not answer, and all peers see it down.
    Down,
}

/// The health of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ClusterHealth {
    /// All nodes are up, have their data, take writes and agree.
    Healthy,
    /// Some node is not, but all partitions have enough replicas for their levels.
    Degraded,
    /// Some partition has too few replicas for its levels.
    Impaired,
}

impl ClusterStatus {
    /// The result of asking all nodes for their status.
    pub fn new(view: RingView, ring: Option<Arc<Ring>>, statuses: Vec<Option<NodeStatus>>) -> ClusterStatus {
        ClusterStatus {
            view,
            ring,
            topology: None,
            statuses,
            seen_by: None,
            repairs: BTreeMap::new(),
            faults: BTreeMap::new(),
            peer_reasons: Vec::new(),
        }
    }

    /// The nodes in the order of their data centres and names.
    pub fn lines(&self) -> Vec<NodeSummary<'_>> {
        let mut seen: BTreeMap<NodeId, Vec<&PeerStatus>> = BTreeMap::new();
        let answering = self.answering_datacenters();
        for status in self.connected() {
            // During a cut each side sees the other down, although both serve their clients.
            let own = self.datacenter_of(status.node);
            let counts = |name: &str| own == Some(name) || !answering.contains(name);
            for peer in status.peers.iter().filter(|peer| self.datacenter_of(peer.node).is_none_or(counts)) {
                seen.entry(peer.node).or_default().push(peer);
            }
        }
        let nodes = self.view.nodes.iter().zip(&self.statuses);
        let mut seen_of = |node: &RingNode| seen.remove(&node.node).unwrap_or_default();
        let mut lines: Vec<_> =
            nodes.map(|(node, status)| self.line(node, status.as_ref(), seen_of(node))).collect();
        lines.sort_by_key(|line| (line.datacenter, &line.node.name));
        lines
    }

    /// What the node `name` has, if two histories keep it apart from the others. The refusal of a link can only list possible causes.
    fn side_in_fork(&self, name: &str) -> Option<&'static str> {
        let is_in = |side: fn(&Conditions) -> &BTreeSet<String>| {
            self.connected().any(|it| side(&it.conditions).contains(name))
        };
        if is_in(|it| &it.peers_kept_newer) {
            return Some("it has writes that the others have lost");
        }
        is_in(|it| &it.peers_gone_back).then_some("it went back to an older disk")
    }

    fn line<'a>(
        &'a self,
        node: &'a RingNode,
        status: Option<&'a NodeStatus>,
        seen: Vec<&'a PeerStatus>,
    ) -> NodeSummary<'a> {
        let dead = seen.iter().filter(|peer| !peer.alive);
        let mut down = dead.map(|peer| (peer.since_ms, peer.why_down.clone().unwrap_or_default())).max();
        let isolated = status.filter(|status| self.is_isolated(status));
        if let Some(isolated) = isolated {
            let since_ms = isolated.peers.iter().map(|peer| peer.since_ms).min().unwrap_or(0);
            down = Some((since_ms, "it reaches no other node".to_owned()));
        }
        if let Some(((_, why), side)) = down.as_mut().zip(self.side_in_fork(&node.name)) {
            side.clone_into(why);
        }
        let was_asked = self.seen_by.is_none_or(|only| only == node.node);
        let health = match status {
            Some(_) if down.is_none() => NodeHealth::Up,
            None if !was_asked && node.alive && down.is_none() => NodeHealth::Up,
            None if seen.iter().all(|peer| !peer.alive) => NodeHealth::Down,
            _ => NodeHealth::Suspect,
        };
        let hints = self.answering().flat_map(|status| &status.hints);
        let hints = hints.filter(|hint| hint.target == node.node).map(|hint| hint.durable).sum();
        let fault = self.faults.get(&node.name).copied();
        let has_some_links = status.is_some() && isolated.is_none() && seen.iter().any(|peer| peer.alive);
        // Peers take a moment to detect a fault.
        let is_reached =
            health == NodeHealth::Suspect && (down.is_none() || has_some_links) && fault.is_none();
        let serves_peers = health == NodeHealth::Up || is_reached;
        let member = self.topology.as_ref().and_then(|topology| topology.member(node.node));
        let membership = member.map_or(MemberState::Active, |member| member.state);
        let datacenter = self.datacenter_of(node.node);
        NodeSummary { node, datacenter, status, health, membership, serves_peers, fault, hints, down, seen }
    }

    /// The number of members that did not answer. A sum over the nodes lacks their part.
    pub fn silent(&self) -> usize {
        self.statuses.iter().filter(|status| status.is_none()).count()
    }

    /// Whether another node did not answer, and so may have more hints for this one.
    pub fn has_unknown_hints(&self, line: &NodeSummary<'_>) -> bool {
        self.silent() > usize::from(line.status.is_none())
    }

    /// Each node that lacks a link to a peer of its data centre which serves others, with its report about that peer.
    pub(crate) fn cut_links(&self, lines: &[NodeSummary<'_>]) -> Vec<(&NodeStatus, &PeerStatus)> {
        let is_cut = |(from, to): &(&NodeStatus, &PeerStatus)| {
            !to.alive
                && self.datacenter_of(from.node) == self.datacenter_of(to.node)
                && lines.iter().any(|line| line.node.node == to.node && line.has_cut_link())
        };
        self.connected().flat_map(|from| from.peers.iter().map(move |to| (from, to))).filter(is_cut).collect()
    }

    /// The status of each node that answered.
    pub fn answering(&self) -> impl Iterator<Item = &NodeStatus> + Clone {
        self.statuses.iter().flatten()
    }

    /// The value of a figure on each node that reports it.
    pub fn figures(&self, figure: Figure) -> impl Iterator<Item = u64> {
        self.answering().filter_map(move |status| figure.of(status))
    }

    /// The nodes whose reports about others count. An isolated node sees all others down, which says nothing about them.
    pub(crate) fn connected(&self) -> impl Iterator<Item = &NodeStatus> {
        self.answering().filter(|status| !self.is_isolated(status))
    }

    /// What each node that answered reports of the keyspace `id`.
    pub fn reports_of(&self, id: KeyspaceId) -> impl Iterator<Item = &KeyspaceStatus> {
        self.answering().filter_map(move |status| status.keyspace(id))
    }

    /// The conditions of each node that answered.
    pub(crate) fn conditions(&self) -> impl Iterator<Item = &Conditions> {
        self.answering().map(|status| &status.conditions)
    }

    /// Whether a node reaches no peer, while other nodes reach each other.
    fn is_isolated(&self, status: &NodeStatus) -> bool {
        let has_peer = |one: &NodeStatus| one.peers.iter().any(|peer| peer.alive && peer.node != status.node);
        !has_peer(status) && self.answering().any(has_peer)
    }

    /// The largest number of replicas of a keyspace.
    pub fn n(&self) -> usize {
        self.view.keyspaces.iter().map(|keyspace| self.replicas_of(keyspace)).max().unwrap_or(1)
    }

    /// The replicas of each partition of `keyspace`: its `n`, or all nodes if they are fewer.
    pub fn replicas_of(&self, keyspace: &RingKeyspace) -> usize {
        usize::from(keyspace.n).min(self.view.nodes.len())
    }

    /// Whether the cluster has only one member.
    pub fn is_single(&self) -> bool {
        self.topology.as_ref().is_some_and(|topology| topology.is_single())
    }

    /// The nodes that started without the data that they had before, and how many milliseconds ago.
    pub fn started_empty(&self) -> Vec<(&str, u64)> {
        let is_set = |status: &&NodeStatus| {
            [Figure::StartedEmpty, Figure::WasBehind].iter().all(|figure| figure.of(status) > Some(0))
        };
        let empty = self.answering().filter(is_set);
        let mut empty: Vec<_> = empty.map(|status| (&*status.name, status.uptime_ms)).collect();
        empty.sort_unstable();
        empty
    }

    /// The hashes of the nodes' rings, and how many nodes have each.
    pub fn rings(&self) -> BTreeMap<u64, usize> {
        let mut rings = BTreeMap::new();
        for status in self.answering() {
            *rings.entry(status.ring_hash).or_default() += 1;
        }
        rings
    }

    /// Whether the nodes were configured with different rings. Once founded, they differ only while an epoch spreads.
    pub fn has_ring_conflict(&self) -> bool {
        self.rings().len() > 1 && !self.topology.as_ref().is_some_and(|topology| topology.is_founded())
    }

    /// The last change and the progress of the moves; `None` if nothing moves.
    pub fn progress(&self) -> Option<String> {
        let topology = self.topology.as_ref().filter(|topology| !moves::is_settled(topology.view()))?;
        let progress = moves::progress(topology.view(), &topology.moves(|_| None, 0))?;
        let change = topology.view().undo.as_ref().map_or("rebalancing", |(description, _)| description);
        Some(format!("{change}: {progress}"))
    }
}

impl NodeSummary<'_> {
    /// Whether it answers, and only some of its peers can't reach it.
    pub(crate) fn has_cut_link(&self) -> bool {
        self.serves_peers && self.down.is_some()
    }
}

impl ClusterHealth {
    /// Its name in texts and JSON.
    pub fn name(self) -> &'static str {
        match self {
            ClusterHealth::Healthy => "healthy",
            ClusterHealth::Degraded => "degraded",
            ClusterHealth::Impaired => "impaired",
        }
    }
}

impl NodeHealth {
    /// The code in `kvctl nodes`: U, S or D, then N for an active member or L for one whose copies go to others.
    pub fn code(self, membership: MemberState) -> String {
        self.name()[..1].to_uppercase() + if membership == MemberState::Active { "N" } else { "L" }
    }

    /// Its name in texts and JSON.
    pub fn name(self) -> &'static str {
        match self {
            NodeHealth::Up => "up",
            NodeHealth::Suspect => "suspect",
            NodeHealth::Down => "down",
        }
    }
}
