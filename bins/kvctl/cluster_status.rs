//! The status of all nodes, requested in parallel.

use std::time::Duration;

use quorate_client::{Client, Options, ring_of};
use quorate_types::{NodeId, PARTITIONS, PartitionId};
use quorate_wire::{NodeStatus, PeerStatus, RingKeyspace, RingNode, RingView};

use crate::answer::Answer;
use crate::failure::RequestInfo;
use crate::session::Session;

/// Timeout of a node's status.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

/// The ring and the status of each node.
pub struct ClusterStatus {
    pub view: RingView,
    /// In the order of the ring's nodes; `None`: no answer.
    pub statuses: Vec<Option<NodeStatus>>,
}

/// One node, with what its peers report.
pub struct NodeSummary<'a> {
    pub node: &'a RingNode,
    pub status: Option<&'a NodeStatus>,
    pub health: NodeHealth,
    /// Durable hints for it on other nodes.
    pub hints: u64,
    /// How long it has been down, in milliseconds, and why, according to its peers.
    pub down: Option<(u64, String)>,
}

/// Whether a node is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeHealth {
    /// It answers, and all peers see it up.
    Up,
    /// It answers, but a peer sees it down; or it does not, and a peer sees it up.
    Suspect,
    /// It does not answer, and all peers see it down.
    Down,
}

/// The health of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterHealth {
    /// All nodes are up and agree.
    Healthy,
    /// Some node is not, but all partitions have enough replicas for their levels.
    Degraded,
    /// Some partition has too few replicas for its levels.
    Impaired,
}

/// Partitions of a keyspace by how many of their replicas are up.
pub struct Coverage<'a> {
    pub keyspace: &'a RingKeyspace,
    /// `up[k]`: partitions with k replicas up.
    pub up: Vec<usize>,
}

impl ClusterStatus {
    /// Asks all nodes.
    pub async fn gather(session: &Session, verb: &'static str) -> Result<ClusterStatus, Answer> {
        let options = Options::default().deadline(session.timeout);
        let request = RequestInfo { verb, key: None, level: None };
        let view = session.call(request, session.client.ring(&options)).await?.value;
        let ask = |client: Client, options| async move { Some(client.status(&options).await.ok()?.value) };
        let statuses = ask_each(session, &view, ask).await;
        Ok(ClusterStatus { view, statuses })
    }

    /// The nodes in the order of their names.
    pub fn lines(&self) -> Vec<NodeSummary<'_>> {
        let mut lines = Vec::new();
        for (node, status) in self.view.nodes.iter().zip(&self.statuses) {
            let dead = self.seen(node.node).filter(|peer| !peer.alive);
            let down = dead.map(|peer| (peer.since_ms, peer.why_down.clone().unwrap_or_default())).max();
            let health = match status {
                Some(_) if down.is_none() => NodeHealth::Up,
                None if self.seen(node.node).all(|peer| !peer.alive) => NodeHealth::Down,
                _ => NodeHealth::Suspect,
            };
            let hints = self.statuses.iter().flatten().flat_map(|status| &status.hints);
            let hints = hints.filter(|hint| hint.target == node.node).map(|hint| hint.durable).sum();
            lines.push(NodeSummary { node, status: status.as_ref(), health, hints, down });
        }
        lines.sort_by(|a, b| a.node.name.cmp(&b.node.name));
        lines
    }

    /// `node` according to its peers: alive, since when, why not.
    pub fn seen(&self, node: NodeId) -> impl Iterator<Item = &PeerStatus> {
        self.statuses.iter().flatten().flat_map(|status| &status.peers).filter(move |peer| peer.node == node)
    }

    /// The nodes that started without data, and how many milliseconds ago.
    pub fn started_empty(&self) -> Vec<(&str, u64)> {
        let is_set = |status: &&NodeStatus| counter(status, "started_empty") > Some(0);
        let empty = self.statuses.iter().flatten().filter(is_set);
        let mut empty: Vec<_> = empty.map(|status| (&*status.name, status.uptime_ms)).collect();
        empty.sort_unstable();
        empty
    }

    /// The nodes that recover from the loss of their disks, with the number of incomplete partitions and the seconds left, if
    /// known.
    pub fn behind(&self) -> Vec<(&str, u64, Option<u64>)> {
        let behind = self.statuses.iter().flatten().map(|status| {
            let partitions = counter(status, "partitions_behind").unwrap_or_default();
            (&*status.name, partitions, counter(status, "catch_up_seconds_left"))
        });
        let mut behind: Vec<_> = behind.filter(|(_, partitions, _)| *partitions > 0).collect();
        behind.sort_unstable();
        behind
    }

    /// The nodes that refuse writes because their clocks are ahead of most others', and by how many milliseconds.
    pub fn clocks_ahead(&self) -> Vec<(&str, u64)> {
        let ahead = self.statuses.iter().flatten();
        let ahead = ahead.filter_map(|status| Some((&*status.name, counter(status, "clock_ahead_ms")?)));
        ahead.filter(|(_, ahead_ms)| *ahead_ms > 0).collect()
    }

    /// The hashes of the nodes' rings, and how many nodes have each.
    pub fn rings(&self) -> std::collections::BTreeMap<u64, usize> {
        let mut rings = std::collections::BTreeMap::new();
        for status in self.statuses.iter().flatten() {
            *rings.entry(status.ring_hash).or_default() += 1;
        }
        rings
    }

    /// For each keyspace: its partitions by the number of replicas that are up.
    pub fn coverage(&self) -> Vec<Coverage<'_>> {
        let Some(ring) = ring_of(&self.view) else { return Vec::new() };
        let lines = self.lines();
        // A node that is behind answers no reads of some partitions; its status does not list them.
        let behind: Vec<&str> = self.behind().into_iter().map(|(name, ..)| name).collect();
        let answers =
            |line: &&NodeSummary<'_>| line.health == NodeHealth::Up && !behind.contains(&&*line.node.name);
        let up: Vec<NodeId> = lines.iter().filter(answers).map(|line| line.node.node).collect();
        let count = |keyspace: &RingKeyspace| {
            let n = usize::from(keyspace.n);
            let mut counts = vec![0; n + 1];
            for partition in PartitionId::all() {
                let alive = ring.replicas(partition, n).iter().filter(|node| up.contains(node)).count();
                counts[alive.min(n)] += 1;
            }
            counts
        };
        self.view.keyspaces.iter().map(|keyspace| Coverage { keyspace, up: count(keyspace) }).collect()
    }

    /// The health of the cluster.
    pub fn health(&self) -> ClusterHealth {
        let coverage = self.coverage();
        if coverage.iter().any(|covered| covered.lacking() > 0) {
            return ClusterHealth::Impaired;
        }
        let all_up = self.lines().iter().all(|line| line.health == NodeHealth::Up);
        let logs_work = self.statuses.iter().flatten().all(|status| status.wal.failed.is_none());
        let takes_writes = logs_work && self.clocks_ahead().is_empty();
        if all_up && takes_writes && self.rings().len() == 1 {
            ClusterHealth::Healthy
        } else {
            ClusterHealth::Degraded
        }
    }
}

/// Sends a request to each node in parallel, without retries. `None`: no answer.
pub async fn ask_each<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
    session: &Session,
    view: &RingView,
    ask: impl Fn(Client, Options) -> F,
) -> Vec<Option<T>> {
    let options = Options::default().deadline(NODE_TIMEOUT.min(session.timeout)).without_retries();
    let ask = |node: &RingNode| ask(session.client.clone(), options.clone().coordinator(node.node));
    let mut replies = Vec::new();
    for task in view.nodes.iter().map(ask).map(tokio::spawn).collect::<Vec<_>>() {
        replies.push(task.await.ok().flatten());
    }
    replies
}

pub fn counter(status: &NodeStatus, name: &str) -> Option<u64> {
    status.counters.iter().find(|(known, _)| known == name).map(|(_, value)| *value)
}

impl Coverage<'_> {
    /// Partitions with fewer replicas up than the keyspace's levels need.
    pub fn lacking(&self) -> usize {
        let n = usize::from(self.keyspace.n);
        let needs = |level: quorate_types::Level| level.required(n).unwrap_or(n);
        let required = needs(self.keyspace.read).max(needs(self.keyspace.write));
        self.up.iter().take(required).sum()
    }

    /// Partitions with a replica down.
    pub fn reduced(&self) -> usize {
        PARTITIONS - self.up.last().copied().unwrap_or(0)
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
    /// The code in `kvctl nodes`: U, S or D, then N for normal.
    pub fn code(self) -> &'static str {
        match self {
            NodeHealth::Up => "UN",
            NodeHealth::Suspect => "SN",
            NodeHealth::Down => "DN",
        }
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

#[cfg(test)]
pub mod tests {
    use quorate_ring::{Member, Ring};
    use quorate_types::{ClusterId, Generation, KeyspaceId, Level};
    use quorate_wire::{HintStatus, KeyspaceStatus, WalStatus};

    use super::*;

    fn number(k: usize) -> NodeId {
        NodeId::of_name(&format!("n{k}"))
    }

    fn view() -> RingView {
        let members: Vec<_> = (1..=4).map(|k| Member::new(number(k), 1.0, None)).collect();
        let ring = Ring::build(1, &members, &[(KeyspaceId::of_name("default"), 3)]).unwrap();
        let node = |k: usize| RingNode {
            node: number(k),
            name: format!("n{k}"),
            addr: format!("127.0.0.1:{}", 7371 + 10 * k),
            capacity: 1.0.into(),
            zone: None,
            alive: true,
            vnodes: ring.vnodes().filter(|(_, holder)| *holder == number(k)).map(|(at, _)| at).collect(),
            owned_partitions: 1024,
        };
        RingView {
            cluster: ClusterId::of_name("demo"),
            cluster_name: "demo".into(),
            ring_hash: 0xabc,
            hash_seed: 1,
            nodes: (1..=4).map(node).collect(),
            keyspaces: vec![RingKeyspace {
                id: KeyspaceId::of_name("default"),
                name: "default".into(),
                n: 3,
                read: Level::Quorum,
                write: Level::Quorum,
            }],
        }
    }

    fn status(k: usize, down: &[usize]) -> NodeStatus {
        let peer = |other: usize| PeerStatus {
            node: number(other),
            alive: !down.contains(&other),
            since_ms: 38_000,
            rtt_us: 210,
            in_flight: 0,
            why_down: down.contains(&other).then(|| "refused".to_owned()),
        };
        NodeStatus {
            node: number(k),
            name: format!("n{k}"),
            cluster: ClusterId::of_name("demo"),
            generation: Generation(7),
            uptime_ms: 250_000,
            shards: 2,
            ring_hash: 0xabc,
            peers: (1..=4).filter(|other| *other != k).map(peer).collect(),
            keyspaces: vec![KeyspaceStatus {
                id: KeyspaceId::of_name("default"),
                name: "default".into(),
                n: 3,
                keys: 1_200,
                tombstones: 3,
                bytes: 150_000,
            }],
            hints: down
                .iter()
                .map(|target| HintStatus {
                    target: number(*target),
                    durable: 400,
                    bytes: 60_000,
                    oldest_wall_ms: None,
                })
                .collect(),
            wal: WalStatus {
                sync: "always".into(),
                inline_sync: true,
                appended_lsn: 9,
                durable_lsn: 9,
                segments: 2,
                bytes: 1_000,
                syncs: 3,
                synced_records: 9,
                sync_us: 90,
                checkpoint: 1,
                replay_lsn: 1,
                failed: None,
            },
            counters: vec![("hints_taken".into(), 400)],
        }
    }

    /// Four nodes, some of them down.
    pub fn cluster(down: &[usize]) -> ClusterStatus {
        let statuses = (1..=4).map(|k| (!down.contains(&k)).then(|| status(k, down))).collect();
        ClusterStatus { view: view(), statuses }
    }

    #[test]
    fn the_verdict_follows_from_the_replicas_that_the_levels_need() {
        assert_eq!(cluster(&[]).health(), ClusterHealth::Healthy);
        assert_eq!(cluster(&[3]).health(), ClusterHealth::Degraded);
        assert_eq!(cluster(&[2, 3]).health(), ClusterHealth::Impaired);
        let covered = cluster(&[3]);
        let coverage = covered.coverage();
        assert_eq!((coverage[0].lacking(), coverage[0].up[0] + coverage[0].up[1]), (0, 0));
        assert_eq!(coverage[0].up.iter().sum::<usize>(), PARTITIONS);
        assert!((2_800..=3_300).contains(&coverage[0].reduced()), "{}", coverage[0].reduced());
    }

    #[test]
    fn a_node_that_answers_but_is_seen_down_is_suspect() {
        let mut cluster = cluster(&[]);
        cluster.statuses[0].as_mut().unwrap().peers[2].alive = false;
        let healths: Vec<_> = cluster.lines().iter().map(|line| line.health).collect();
        assert_eq!(healths, [NodeHealth::Up, NodeHealth::Up, NodeHealth::Up, NodeHealth::Suspect]);
        assert_eq!(cluster.health(), ClusterHealth::Degraded);
    }
}
