//! The status promises no more than the cluster does:
//!
//! - H1: while nothing is wrong but that nodes are down, a keyspace that the status calls available answers reads at its
//!   default level, through each member that the status shows as up;
//! - H2: if the status says healthy at the end, every keyspace answers through every member, and every collection of a serial
//!   keyspace can be read in full.
//!
//! Coverage and verdict come from `quorate_status`, as in `kvctl status`. Only the figures are gathered here, because the server
//! is not simulated. Nodes take time to notice a change, so a rule is broken only by a read that keeps failing for [`PATIENCE`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_node::PeerView;
use quorate_status::{ClusterHealth, ClusterStatus, NodeHealth};
use quorate_types::{ClusterId, KeyspaceId, Mono};
use quorate_wire::{
    Figure, KeyspaceStatus, NodeStatus, Output, PeerStatus, RequestBody, ResponseBody, RingKeyspace,
    RingNode, RingView, WalStatus,
};

use super::context::{Context, Sender};
use super::faults::Faults;
use super::retry::is_read;
use super::serial::reads_of_collections;
use super::timeline::{Cause, Span};
use crate::cluster::responses::ClientResponse;
use crate::cluster::{Cluster, node_id};
use crate::rules::{Excuse, Rule};

const CLIENT: u64 = 22;
pub(super) const PAUSE: Duration = Duration::from_millis(500);
pub(super) const PATIENCE: Duration = Duration::from_secs(5);
pub(super) const DEADLINE_MS: u32 = 2_000;

/// The reads that judge H1, one at a time. Their keys are never written, so they repair nothing.
#[derive(Default)]
pub(super) struct Probes {
    due: Option<Mono>,
    is_stopped: bool,
    /// Chooses node, keyspace and key. It stays while a read fails although the status promises an answer.
    turn: usize,
    /// The epoch, and the incarnation of each node that runs. A change of these ends a series of failures.
    situation: (u64, Vec<(usize, u64)>),
    unanswered: Option<Probe>,
    failing_since: Option<Mono>,
}

struct Probe {
    number: u64,
    by: usize,
    keyspace: KeyspaceId,
}

impl Probes {
    pub fn next_timer(&self) -> Option<Mono> {
        self.due
    }

    /// Leaves the cluster idle for the checks at the end.
    pub fn stop(&mut self) {
        *self = Probes { is_stopped: true, ..Probes::default() };
    }

    pub fn advance(&mut self, cx: &mut Context<'_>, faults: &Faults) {
        let has_fault = faults.next_timer().is_some();
        if has_fault {
            (self.unanswered, self.failing_since) = (None, None);
        }
        if self.is_stopped || self.due > Some(cx.now()) {
            return;
        }
        self.due = Some(cx.now() + PAUSE);
        let running = cx.running().map(|k| (k, cx.cluster.incarnation(k)));
        let situation = (cx.cluster.topology().epoch(), running.collect());
        if self.situation != situation {
            (self.situation, self.unanswered, self.failing_since) = (situation, None, None);
        }
        let Some((by, keyspace)) = self.target(cx).filter(|_| self.unanswered.is_none()) else { return };
        let excuses =
            [(Excuse::Faults, has_fault || has_hidden_fault(cx)), (Excuse::SmallLimits, is_limited(cx))];
        if cx.must_judge(Rule::H1, excuses) {
            let sent = cx.send(Sender::Probes, CLIENT, by, DEADLINE_MS, read(keyspace, self.turn));
            self.unanswered = Some(Probe { number: sent.request.number, by, keyspace });
        } else {
            self.failing_since = None;
        }
    }

    /// Scenarios count their requests, and other rules need an idle serial keyspace. So both get reads only during the return
    /// of a member that was set aside.
    fn target(&self, cx: &Context<'_>) -> Option<(usize, KeyspaceId)> {
        let is_returning = cx.cluster.topology().aside().is_some_and(|aside| !aside.is_away());
        let is_read = |space: &usize| {
            is_returning
                || (!cx.plan.is_scenario() && (cx.stays_ordinary(*space) || cx.plan.is_cache(*space)))
        };
        let spaces = cx.spaces().filter(is_read).map(|space| cx.plan.cluster.keyspaces[space].id());
        let targets: Vec<_> = spaces.flat_map(|id| members(cx).map(move |k| (k, id))).collect();
        Some(targets[self.turn.checked_rem(targets.len())?])
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let Some(Probe { by, keyspace, .. }) = self.unanswered.take_if(|it| it.number == answer.number)
        else {
            return;
        };
        let body = answer.response.as_ref().map(|response| &response.body);
        if body.is_some_and(is_answer) || !cx.cluster.is_up(by) || !is_available(&cx.cluster, by, keyspace) {
            (self.turn, self.failing_since) = (self.turn + 1, None);
        } else if cx.now().since(*self.failing_since.get_or_insert(cx.now())) >= PATIENCE {
            cx.fail(format!(
                "the status calls {keyspace:?} available, but reads through n{by} keep failing (H1): {body:?}"
            ));
            self.stop();
        }
    }
}

/// H2.
pub(super) fn check(cx: &mut Context<'_>) {
    // The nodes have just been restarted.
    cx.cluster.run_for(PAUSE);
    let Some(first) = members(cx).next() else { return };
    let is_healthy = |cluster: &Cluster| status(cluster, first).health() == ClusterHealth::Healthy;
    if !cx.must_judge(Rule::H2, [(Excuse::Faults, !is_healthy(&cx.cluster))]) {
        return;
    }
    let keyspaces = || cx.cluster.topology().keyspaces();
    let mut reads: Vec<_> =
        members(cx).flat_map(|by| keyspaces().map(move |it| (by, read(it.id(), by)))).collect();
    if cx.plan.serial_space().is_some() {
        reads.extend(reads_of_collections(cx).map(|body| (first, body)));
    }
    for (by, body) in reads {
        let until = cx.now() + PATIENCE;
        loop {
            let answer = cx.cluster.call(by, body.clone());
            if is_answer(&answer) || !is_healthy(&cx.cluster) {
                break;
            } else if cx.now() >= until {
                return cx.fail(format!(
                    "the status says healthy, but a read through n{by} keeps failing (H2): {answer:?}"
                ));
            }
            cx.cluster.run_for(PAUSE);
        }
    }
}

pub(super) fn members(cx: &Context<'_>) -> impl Iterator<Item = usize> {
    cx.running().filter(|k| cx.cluster.topology().member(node_id(*k)).is_some_and(|it| !it.state.is_lost()))
}

fn read(keyspace: KeyspaceId, number: usize) -> RequestBody {
    RequestBody::Get { keyspace, key: format!("status-{number}").into(), level: None }
}

pub(super) fn is_answer(body: &ResponseBody) -> bool {
    match body {
        ResponseBody::Executed(executed) => matches!(executed.output, Output::Finished { .. }),
        _ => is_read(body) || matches!(body, ResponseBody::Siblings(_)),
    }
}

/// Whether a fault may last that has no planned end, and that coverage does not consider.
pub(super) fn has_hidden_fault(cx: &Context<'_>) -> bool {
    let cluster = &cx.cluster;
    cx.timeline.disturbances.has_faulty_links
        || cx.timeline.clocks.is_any_wrong()
        || cluster.stalled_until() > cx.now()
        || cx.running().any(|k| cluster.refuses_writes(k) || cluster.has_damage(k))
}

/// Whether the load or the plan's deadlines may fail a read.
///
/// docs/operations/overload.md: "The excess requests wait before they start."
fn is_limited(cx: &Context<'_>) -> bool {
    let deadline = Duration::from_millis(cx.plan.longest_deadline_ms().min(DEADLINE_MS).into());
    cx.timeline.disturbances.during(&[Cause::Burst], Span::since(cx.now()))
        || 4 * cx.plan.datacenters.round_trip() > deadline
}

fn is_available(cluster: &Cluster, by: usize, keyspace: KeyspaceId) -> bool {
    let status = status(cluster, by);
    status.lines().iter().any(|line| line.node.node == node_id(by) && line.health == NodeHealth::Up)
        && status.coverage().iter().any(|covered| covered.keyspace.id == keyspace && covered.lacking == 0)
}

/// What `kvctl status` gathers if it gets the topology from node `by`.
pub(super) fn status(cluster: &Cluster, by: usize) -> ClusterStatus {
    let topology = &cluster.active_topology(by).topology;
    let nodes = topology.members().iter().map(|member| RingNode {
        node: member.node,
        name: member.name.clone(),
        addr: String::new(),
        capacity: member.capacity,
        zone: None,
        alive: true,
        vnodes: Vec::new(),
        owned_partitions: 0,
    });
    let keyspaces = topology.keyspaces().map(|keyspace| RingKeyspace {
        id: keyspace.id(),
        name: keyspace.spec().name.clone(),
        n: keyspace.policy().n as u8,
        read: keyspace.policy().read_level,
        write: keyspace.policy().write_level,
    });
    let view = RingView {
        cluster: ClusterId(0),
        cluster_name: String::new(),
        ring_hash: topology.ring_hash(),
        hash_seed: topology.ring().seed(),
        nodes: nodes.collect(),
        keyspaces: keyspaces.collect(),
    };
    let numbers = view.nodes.iter().map(|member| cluster.number_of(member.node));
    let statuses = numbers.map(|k| cluster.is_up(k).then(|| node_status(cluster, k))).collect();
    let ring = Some(Arc::clone(topology.ring()));
    ClusterStatus { topology: Some(Arc::clone(topology)), ..ClusterStatus::new(view, ring, statuses) }
}

fn node_status(cluster: &Cluster, k: usize) -> NodeStatus {
    let (active, mut peers) = (cluster.active_topology(k), BTreeMap::new());
    let mut keyspaces = Vec::new();
    let counters = vec![
        Figure::PartitionsBehind.entry(active.behind.len() as u64),
        Figure::LostValues.entry(cluster.replica(k).lost_values().len() as u64),
        Figure::Damaged.entry(cluster.has_damage(k).into()),
    ];
    for shard in cluster.replica(k).shards().iter().map(|shard| shard.status(cluster.now_at(k))) {
        for PeerView { node, alive, rtt_us, .. } in shard.peers {
            let peer = PeerStatus { node, alive, rtt_us, ..PeerStatus::default() };
            peers.entry(node).or_insert(peer).alive &= alive;
        }
        let broken = shard.keyspaces.into_iter().filter(|(_, keyspace)| keyspace.lacks_pages);
        keyspaces.extend(broken.map(|(id, keyspace)| KeyspaceStatus { name: id.0.to_string(), ..keyspace }));
    }
    NodeStatus {
        node: node_id(k),
        name: format!("n{k}"),
        shards: cluster.shards(k) as u16,
        ring_hash: active.topology.ring_hash(),
        peers: peers.into_values().collect(),
        keyspaces,
        wal: WalStatus { failed: cluster.refuses_writes(k).then(String::new), ..WalStatus::default() },
        counters,
        ..NodeStatus::default()
    }
}
