//! The data of one scrape, from which the metrics are read.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_http::InFlight;
use quorate_node::{ShardStatus, Topology};
use quorate_status::Finding;
use quorate_types::{KeyspaceId, NodeId};
use quorate_wal::{Marks, Stats};
use quorate_wire::{Figure, GossipRow, NodeStatus, RepairView, ShownIn};

use crate::inbox::scatter_gather::ShardMetrics;
use crate::metrics::keyspace_traffic::Traffic;
use crate::metrics::request_counts::RequestCounts;
use crate::report::figures::Readings;
use crate::report::status::merged;
use crate::report::{cluster, repair};
use crate::state::process::Process;
use crate::state::{NodeState, client_traffic};

/// One value of a metric with its labels.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Sample {
    /// In the order of [`Metric::labels`](super::table::Metric).
    pub(crate) labels: Vec<String>,
    pub(crate) value: Value,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Whole(u64),
    Real(f64),
    Histogram { sum: f64, buckets: Vec<(f64, u64)> },
}

impl Sample {
    /// A sample without labels.
    pub(crate) fn bare(value: impl Into<Value>) -> Sample {
        Sample { labels: Vec::new(), value: value.into() }
    }

    /// A sample with one label.
    pub(crate) fn of(label: &str, value: impl Into<Value>) -> Sample {
        Sample { labels: vec![label.to_owned()], value: value.into() }
    }

    /// A sample with two labels.
    pub(crate) fn of_two(labels: [&str; 2], value: impl Into<Value>) -> Sample {
        Sample { labels: labels.map(str::to_owned).into(), value: value.into() }
    }
}

impl From<u64> for Value {
    fn from(value: u64) -> Value {
        Value::Whole(value)
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Value {
        Value::Real(value)
    }
}

/// A peer, over all links of this node.
#[derive(Clone, Debug)]
pub(crate) struct PeerMetrics {
    pub(crate) name: String,
    pub(crate) alive: bool,
    pub(crate) rtt_us: u32,
    pub(crate) in_flight: u64,
    pub(crate) queue_bytes: u64,
    pub(crate) links: u64,
    /// The largest difference that a shard has measured.
    pub(crate) clock_ahead_ms: i64,
}

/// The figures of the node and all its shards, collected once for a scrape.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) status: NodeStatus,
    pub(crate) shards: Vec<ShardStatus>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) repair: RepairView,
    pub(crate) cluster_name: String,
    pub(crate) requests: RequestCounts,
    pub(crate) traffic: BTreeMap<KeyspaceId, Traffic>,
    pub(crate) users: BTreeMap<String, [u64; 4]>,
    pub(crate) peers: Vec<PeerMetrics>,
    /// Hints by target, with the target's name.
    pub(crate) hints: Vec<(String, quorate_wire::HintStatus)>,
    pub(crate) topology: Arc<Topology>,
    /// The peers that have sent a heartbeat, with their names.
    pub(crate) gossip: Vec<(String, GossipRow)>,
    pub(crate) clients: [u64; 3],
    pub(crate) sentinel_connections: u64,
    pub(crate) partial_commands_bytes: u64,
    pub(crate) redis_memory_bytes: u64,
    pub(crate) http: InFlight,
    pub(crate) wal: (Stats, Marks),
    pub(crate) process: Process,
    /// The figures that are metrics, by name.
    pub(crate) figures: BTreeMap<String, u64>,
}

impl Snapshot {
    /// Merges the metrics of the shards and adds those of the node.
    pub(crate) fn new(state: &NodeState, parts: Vec<ShardMetrics>, http: InFlight) -> Snapshot {
        let (mut requests, mut traffic) = (RequestCounts::new(), BTreeMap::<_, Traffic>::new());
        let (mut connections, mut links, mut statuses) = (0, Vec::new(), Vec::new());
        let (mut repairs, mut gossip) = (Vec::new(), Vec::new());
        for part in parts {
            requests.add(&part.requests);
            part.traffic
                .into_iter()
                .for_each(|(keyspace, more)| traffic.entry(keyspace).or_default().add(more));
            connections += part.connections;
            links.extend(part.links);
            statuses.push(part.status);
            gossip.extend(part.gossip);
            repairs.push(part.repair);
        }
        let status = merged(state, &statuses);
        let name = |node| state.info.name_of(node);
        gossip.retain(|row| row.node != state.identity.node && row.heartbeat.is_some());
        Snapshot {
            findings: cluster::with_own(state, Some(status.clone())).findings(),
            topology: state.info.topology(),
            gossip: gossip.into_iter().map(|row| (name(row.node), row)).collect(),
            cluster_name: state.identity.cluster_name.clone(),
            repair: repair::merged(repairs),
            requests,
            traffic,
            users: client_traffic::by_user(state),
            peers: peers(&status, &statuses, &links, name),
            hints: status.hints.iter().map(|hints| (name(hints.target), hints.clone())).collect(),
            clients: [connections, state.redis_clients.len() as u64, http.connections],
            sentinel_connections: state.client_limits.sentinel.used() as u64,
            partial_commands_bytes: state.redis_clients.partial_commands.bytes() as u64,
            redis_memory_bytes: state.redis_clients.memory_bytes() as u64,
            http,
            wal: (state.info.wal.stats(), state.info.wal.marks()),
            process: Process::read(),
            figures: Readings::take(state, &statuses).entries(ShownIn::Metrics).into_iter().collect(),
            shards: statuses,
            status,
        }
    }

    /// The counter of this name; 0 if there is none.
    pub(crate) fn counter(&self, name: &str) -> u64 {
        self.status.counters.iter().find(|(known, _)| known == name).map_or(0, |(_, count)| *count)
    }

    /// The same for a figure of the status, from which a metric is derived.
    pub(crate) fn of_status(&self, figure: Figure) -> u64 {
        figure.of(&self.status).unwrap_or(0)
    }
}

fn peers(
    status: &NodeStatus,
    shards: &[ShardStatus],
    links: &[(NodeId, u64)],
    name: impl Fn(NodeId) -> String,
) -> Vec<PeerMetrics> {
    let ahead = |node: NodeId| {
        let views = shards.iter().flat_map(|shard| &shard.peers).filter(move |view| view.node == node);
        views.map(|view| view.clock_ahead_ms).max_by_key(|ahead| ahead.unsigned_abs()).unwrap_or(0)
    };
    let peer = |peer: &quorate_wire::PeerStatus| {
        let queues = links.iter().filter(|(node, _)| *node == peer.node);
        PeerMetrics {
            name: name(peer.node),
            alive: peer.alive,
            rtt_us: peer.rtt_us,
            in_flight: peer.in_flight,
            queue_bytes: queues.clone().map(|(_, bytes)| bytes).sum(),
            links: queues.count() as u64,
            clock_ahead_ms: ahead(peer.node),
        }
    };
    status.peers.iter().map(peer).collect()
}
