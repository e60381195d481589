//! Everything that the dashboard and `kvctl top` show of one moment.

#![allow(missing_docs, reason = "the fields are described by the schema `View` in crates/http/openapi.json")]

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{NodeId, PARTITIONS};
use quorate_wire::{Figure, KeyspaceRepair, MemberState, NodeStatus, PastChange, PeerStatus, RingKeyspace};
use serde::{Serialize, Serializer};

use crate::cluster::{ClusterHealth, ClusterStatus, NodeHealth, NodeSummary};
use crate::coverage::Coverage;
use crate::datacenters::DatacenterSummary;
use crate::fault::{Fault, FaultAction};
use crate::moves::state_name;
use crate::repair::total_repair;
use crate::requests::{BUCKETS, Requests};

/// A link that came up or failed this soon after the start of a node has been in that state since the start.
const FIRST_LINK_MS: u64 = 3_000;

/// The state of the cluster at one moment, prepared for display.
#[derive(Clone, Debug, Serialize)]
pub struct View {
    pub cluster: String,
    pub seen_by: Option<String>,
    pub ring: String,
    pub n: usize,
    pub at_ms: u64,
    pub verdict: Verdict,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub datacenters: Vec<DatacenterSummary>,
    pub keyspaces: Vec<Keyspace>,
    pub nodes: Vec<NodeView>,
    pub rtt_us: Vec<Option<Vec<Option<u32>>>>,
    pub hints: Vec<Hints>,
    pub repair: Repair,
    pub topology: Topology,
}

#[derive(Clone, Debug, Serialize)]
pub struct Verdict {
    pub word: ClusterHealth,
    pub reasons: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Keyspace {
    pub name: String,
    pub n: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<BTreeMap<String, u8>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    pub read: String,
    pub write: String,
    pub partitions_lacking: usize,
    pub partitions_reduced: usize,
}

/// One node. The fields from `generation` on are `None` without its answer.
#[derive(Clone, Debug, Serialize)]
pub struct NodeView {
    pub id: String,
    pub number: String,
    pub addr: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datacenter: Option<String>,
    pub zone: Option<String>,
    pub state: NodeHealth,
    #[serde(serialize_with = "by_name")]
    pub membership: MemberState,
    pub serves_peers: bool,
    pub since_ms: Option<u64>,
    pub since_partial: bool,
    pub why: Option<String>,
    pub hints: u64,
    pub hints_partial: bool,
    pub fault: Option<Fault>,
    /// Set by listeners that allow faults.
    pub actions: Vec<FaultAction>,
    pub generation: Option<u64>,
    pub uptime_ms: Option<u64>,
    pub keys: Option<u64>,
    pub visible_keys: Option<u64>,
    pub bytes: Option<u64>,
    pub sync_us: Option<u32>,
    pub epoch: Option<u64>,
    pub partitions_behind: Option<u64>,
    pub catch_up_seconds_left: Option<u64>,
    /// All, and failed.
    pub requests: Option<[u64; 2]>,
    pub latency: Option<[u64; BUCKETS]>,
    /// By read repair, and by anti-entropy.
    pub repairs: Option<[u64; 2]>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Hints {
    pub holder: String,
    pub target: String,
    pub durable: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Repair {
    pub pulls: u64,
    pub keyspaces: Vec<Comparison>,
}

/// The copies of one keyspace.
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    pub name: String,
    pub compared: u32,
    pub identical: u32,
    pub equal: bool,
    pub proven_ms: Option<u64>,
    pub differing: Vec<Differing>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Differing {
    pub node: String,
    pub partitions: u32,
    pub since_ms: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Topology {
    pub epoch: Option<u64>,
    pub agreed: bool,
    pub progress: Option<String>,
    #[serde(skip)]
    pub(crate) history: Vec<PastChange>,
}

impl View {
    /// The view of `cluster` at `at_ms`, wall milliseconds.
    pub fn of(cluster: &ClusterStatus, at_ms: u64) -> View {
        let lines = cluster.lines();
        let nodes: Vec<NodeView> = lines.iter().map(|line| node(cluster, line)).collect();
        let epochs: BTreeSet<u64> = nodes.iter().filter_map(|node| node.epoch).collect();
        let holders = lines.iter().filter_map(|line| line.status);
        View {
            cluster: cluster.view.cluster_name.clone(),
            seen_by: cluster.seen_by.map(|node| name(cluster, node)),
            ring: format!("{:016x}", cluster.view.ring_hash),
            n: cluster.n(),
            at_ms,
            verdict: Verdict { word: cluster.health(), reasons: cluster.reasons() },
            datacenters: cluster.datacenters(),
            keyspaces: cluster.coverage().iter().map(keyspace).collect(),
            nodes,
            rtt_us: lines.iter().map(|line| Some(round_trips(line.status?, &lines))).collect(),
            hints: holders.flat_map(|status| hints(cluster, status)).collect(),
            repair: repair(cluster),
            topology: Topology {
                epoch: epochs.last().copied(),
                agreed: epochs.len() < 2,
                progress: cluster.progress(),
                history: cluster.topology.iter().flat_map(|it| it.view().history.clone()).collect(),
            },
        }
    }
}

impl NodeView {
    /// The nodes of a [`View`], without the cost of its other parts.
    pub fn all(cluster: &ClusterStatus) -> Vec<NodeView> {
        cluster.lines().iter().map(|line| node(cluster, line)).collect()
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn by_name<S: Serializer>(state: &MemberState, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(state_name(*state))
}

fn name(cluster: &ClusterStatus, node: NodeId) -> String {
    let member = cluster.view.nodes.iter().find(|member| member.node == node);
    member.map_or_else(|| node.to_string(), |member| member.name.clone())
}

fn keyspace(covered: &Coverage<'_>) -> Keyspace {
    Keyspace {
        name: covered.keyspace.name.clone(),
        n: covered.keyspace.n,
        copies: covered.spec.map(|spec| spec.copies().0),
        home: covered.spec.and_then(|spec| spec.policy.home.0.clone()),
        read: covered.read.to_string(),
        write: covered.write.to_string(),
        partitions_lacking: covered.lacking,
        partitions_reduced: covered.reduced,
    }
}

fn node(cluster: &ClusterStatus, line: &NodeSummary<'_>) -> NodeView {
    let NodeSummary { node, status, .. } = *line;
    let counted = |figure: Figure| figure.of(status?);
    let requests = status.and_then(Requests::of);
    let (since_ms, since_partial) = since(cluster, line);
    let pulled = cluster.repairs.get(&node.node).map(|repair| repair.pulled_records);
    NodeView {
        id: node.name.clone(),
        number: node.node.to_string(),
        addr: node.addr.clone(),
        datacenter: line.datacenter.map(str::to_owned),
        zone: node.zone.clone(),
        state: line.health,
        membership: line.membership,
        serves_peers: line.serves_peers,
        since_ms,
        since_partial,
        why: line.why().map(str::to_owned).or_else(|| status?.wal.failed.clone()),
        hints: line.hints,
        hints_partial: cluster.has_unknown_hints(line),
        fault: line.fault,
        actions: Vec::new(),
        generation: status.map(|status| status.generation.0),
        uptime_ms: status.map(|status| status.uptime_ms),
        keys: status.map(|status| status.keyspaces.iter().map(|keyspace| keyspace.keys).sum()),
        visible_keys: status.map(NodeStatus::visible_keys),
        bytes: status.map(|status| status.keyspaces.iter().map(|keyspace| keyspace.bytes).sum()),
        sync_us: status.map(|status| status.wal.sync_us),
        epoch: counted(Figure::TopologyEpoch),
        partitions_behind: counted(Figure::PartitionsBehind),
        catch_up_seconds_left: counted(Figure::CatchUpSecondsLeft),
        requests: requests.map(|requests| [requests.total(), requests.failed]),
        latency: requests.map(|requests| requests.latency),
        repairs: counted(Figure::RepairAcks).zip(pulled).map(Into::into),
    }
}

/// How long a node has been in its state, and whether it may be longer. Peers know only the age of their links to it.
fn since(cluster: &ClusterStatus, line: &NodeSummary<'_>) -> (Option<u64>, bool) {
    let is_from_start = |ms: u64| {
        let is_link = |peer: &PeerStatus| peer.node == line.node.node && peer.since_ms == ms;
        let ends = cluster.answering().filter(|status| status.peers.iter().any(is_link));
        ends.chain(line.status).any(|status| status.uptime_ms < ms + FIRST_LINK_MS)
    };
    match (&line.down, line.seen.iter().map(|peer| peer.since_ms).max(), line.status) {
        (Some((ms, _)), ..) => (Some(*ms), is_from_start(*ms)),
        // No peer that answers has seen it down.
        (_, oldest, Some(status)) if oldest.is_none_or(is_from_start) => (Some(status.uptime_ms), false),
        // The peer may have been the one that was cut off, and a silent one may have an older link.
        (_, oldest, _) => (oldest.filter(|_| line.health == NodeHealth::Up), cluster.silent() > 0),
    }
}

fn round_trips(from: &NodeStatus, lines: &[NodeSummary<'_>]) -> Vec<Option<u32>> {
    let reached = from.peers.iter().filter(|peer| peer.alive);
    let reached: BTreeMap<NodeId, u32> = reached.map(|peer| (peer.node, peer.rtt_us)).collect();
    lines.iter().map(|to| reached.get(&to.node.node).copied()).collect()
}

fn hints(cluster: &ClusterStatus, holder: &NodeStatus) -> impl Iterator<Item = Hints> {
    holder.hints.iter().filter(|hints| hints.durable > 0).map(|hints| Hints {
        holder: holder.name.clone(),
        target: name(cluster, hints.target),
        durable: hints.durable,
    })
}

fn repair(cluster: &ClusterStatus) -> Repair {
    let total = total_repair(cluster.repairs.values());
    let compared = |keyspace: &RingKeyspace| {
        let known = total.keyspaces.iter().find(|repair| repair.keyspace == keyspace.id);
        comparison(cluster, keyspace, known.unwrap_or(&KeyspaceRepair::new(keyspace.id)))
    };
    let replicated = cluster.view.keyspaces.iter().filter(|keyspace| cluster.replicas_of(keyspace) > 1);
    Repair { pulls: total.pulls, keyspaces: replicated.map(compared).collect() }
}

fn comparison(cluster: &ClusterStatus, keyspace: &RingKeyspace, repair: &KeyspaceRepair) -> Comparison {
    // A single node knows only the partitions that it compares.
    let is_single = cluster.seen_by.is_some() && cluster.repairs.len() == 1;
    let is_complete = repair.compared as usize >= if is_single { 1 } else { PARTITIONS };
    let equal = is_complete && repair.identical == repair.compared;
    let differing = repair.differing.iter().map(|replica| Differing {
        node: name(cluster, replica.node),
        partitions: replica.partitions,
        since_ms: replica.since_ms,
    });
    let mut differing: Vec<Differing> = differing.collect();
    differing.sort_by(|a, b| a.node.cmp(&b.node));
    Comparison {
        name: keyspace.name.clone(),
        compared: repair.compared,
        identical: repair.identical,
        equal,
        proven_ms: repair.identical_ms.filter(|_| equal),
        differing,
    }
}
