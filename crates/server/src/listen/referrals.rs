//! Checks whether the node can serve Redis clients, reports that to its peers, and derives the answers for Sentinel clients.
//!
//! The check runs twice a second and after each change. From the reports, every node chooses the node that has been ready longest
//! (`resp/sentinel/ranking.rs`), and `listen/sentinel.rs` gives its address to the clients. A node that is cut off closes the
//! connections of the Redis clients that it can't serve (`state/outage.rs`).
//!
//! The check runs in the listeners' thread, because it looks at all partitions, which would delay the requests of a shard.

use std::sync::Arc;

use quorate_node::ActiveTopology;
use quorate_resp::{ClusterEndpoint, Observation, OtherSentinel, Ranking, SentinelView};
use quorate_types::NodeId;
use tracing::{info, warn};

use crate::inbox::message::ShardMessage;
use crate::report::readiness;
use crate::state::NodeState;
use crate::state::outage::{Outage, Reach};
use quorate_config::{RespListeners, Setting as _};

/// Runs until the node stops.
pub(super) async fn follow(state: Arc<NodeState>) {
    while state.run_state.may_run() {
        check(&state);
        let _ = tokio::time::timeout(Ranking::CHECK_EVERY, state.referrals.changed.notified()).await;
    }
}

fn check(state: &NodeState) {
    let (Reach { local, up, .. }, outage) = (Reach::of(state), state.outage());
    let config = state.settings.current();
    let (is_ready, silent_after) = (is_ready(state, outage.as_ref()), config.noticed_pause());
    let peers: Vec<NodeId> =
        local.iter().copied().filter(|node| *node != state.identity.node && up.contains(node)).collect();
    let delays = state.peer_health.delays();
    let slow = local.iter().copied().find(|node| delays.is_slow(*node));
    let mut ranking = state.referrals.ranking.lock();
    ranking.retain(|node| local.contains(&node));
    ranking.check(Observation { now: state.clock.now(), is_ready, peers: &peers, slow, silent_after });
    let mut report = ranking.own_report();
    report.is_unusable = !is_ready && (state.shutdown.ends_soon() || outage.is_some());
    if let Some(addr) = config.sentinel_addr(&state.identity.name) {
        let settled = ranking.settled(&peers);
        state.send_to_all(|| ShardMessage::Named(settled));
        addr.clone_into(&mut report.sentinel_addr);
        publish(state, view(state, &ranking, &local));
    }
    drop(ranking);
    state.inboxes[0].push(ShardMessage::ReportReadiness(Box::new(report)));
    if state.recent_outage().is_some() {
        state.send_to_all(|| ShardMessage::RedisOutage);
    }
}

/// A lack of replicas that all nodes have alike does not count, because no node would be left to name. A node that is cut off must
/// serve all databases, since it can't know which of them a client will select.
fn is_ready(state: &NodeState, outage: Option<&Outage>) -> bool {
    let config = state.settings.current();
    let (resp, own) = (&config.resp, config.node(&state.identity.name));
    let Some(listener) = own.and_then(|node| node.resp_addr.0.first()) else { return false };
    let serves_all = |outage: &Outage| {
        resp.databases
            .all(&resp.keyspace)
            .iter()
            .all(|name| outage.serves(name, [listener.read, listener.write]))
    };
    state.info.topology().is_active(state.identity.node)
        && outage.filter(|outage| matches!(outage, Outage::CutOff(_))).is_none_or(serves_all)
        && readiness::own_reasons(state).is_empty()
}

fn view(state: &NodeState, ranking: &Ranking, local: &[NodeId]) -> Option<SentinelView> {
    let active = state.active_topology();
    let other = |node: &NodeId| {
        let endpoint = endpoint(state, &active, *node, Some(ranking.sentinel_addr(*node)?))?;
        Some(OtherSentinel { endpoint, is_up: ranking.report_of(*node).is_some() })
    };
    Some(SentinelView {
        cluster: state.identity.cluster,
        names: state.settings.current().resp.sentinel_names.0.clone(),
        primary: endpoint(state, &active, ranking.named()?, None)?,
        epoch: ranking.named_since_ms(),
        others: local.iter().filter_map(other).collect(),
    })
}

/// Where clients reach `node` at `addr`, or else at its first Redis listener.
fn endpoint(
    state: &NodeState,
    active: &ActiveTopology,
    node: NodeId,
    addr: Option<&str>,
) -> Option<ClusterEndpoint> {
    let known = state.endpoints(active, active.topology.member(node)?)?;
    RespListeners::from_text(addr.unwrap_or(&known.resp_addr))?.0.first()?.endpoint(node, &known.addr)
}

fn publish(state: &NodeState, view: Option<SentinelView>) {
    state.referrals.view.send_if_modified(|current| {
        let [before, named] = [current.as_deref(), view.as_ref()].map(|view| Some(view?.primary.node));
        match named {
            _ if named == before => {}
            Some(node) => {
                state.counters.resp_sentinel_switches.increment();
                info!(node = state.info.name_of(node), "Sentinel clients are now sent to this node");
            }
            None => warn!("no ready node is known: Sentinel clients are refused"),
        }
        let is_new = current.as_deref() != view.as_ref();
        *current = view.map(Arc::new);
        is_new
    });
}
