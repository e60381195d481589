//! The cluster as this node sees it, for the dashboard, health checks and metrics. Only the dashboard asks other nodes.

use std::sync::Arc;
use std::time::Duration;

use quorate_status::ClusterStatus;
use quorate_wire::NodeStatus;

use crate::report::peers::{NodeReport, PeerReports};
use crate::report::{repair, status};
use crate::state::NodeState;
use crate::state::heartbeats::UNREADY_AFTER;

/// If the shards take longer, the view has no figures of this node.
const SHARDS_TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster for the dashboard, with the figures of all `peers` that answer. Of the others it has the reasons that they
/// report on their links.
pub(crate) async fn status(state: &NodeState, peers: &PeerReports) -> ClusterStatus {
    let (own, others) = tokio::join!(of_shards(state), peers.gather(state));
    let (own, repair) = own.unzip();
    let has_own = own.is_some();
    let mut cluster = with_own(state, own);
    if has_own {
        let has_answered = |node| others.iter().any(|(status, _)| status.node == node);
        for peer in state.info.topology().members().iter().filter(|peer| !has_answered(peer.node)) {
            let reasons = state.peer_health.reasons(state.clock.mono(), peer.node);
            cluster.peer_reasons.extend(reasons.iter().map(|reason| (peer.name.clone(), reason.name)));
        }
    }
    cluster.repairs.extend(repair.map(|repair| (state.identity.node, repair)));
    for (status, repair) in others {
        if let Some(at) = cluster.view.nodes.iter().position(|member| member.node == status.node) {
            cluster.repairs.insert(status.node, repair);
            cluster.statuses[at] = Some(status);
        }
    }
    cluster
}

/// The cluster with only the figures of this node, for the history of the dashboard.
pub(crate) async fn own_status(state: &NodeState) -> ClusterStatus {
    let (own, repair) = of_shards(state).await.unzip();
    let repairs = repair.map(|repair| (state.identity.node, repair)).into_iter().collect();
    ClusterStatus { repairs, ..with_own(state, own) }
}

/// The cluster with `own` as the status of this node.
pub(super) fn with_own(state: &NodeState, mut own: Option<NodeStatus>) -> ClusterStatus {
    let (node, active) = (state.identity.node, state.active_topology());
    let view = state.ring_view(&active);
    let mut statuses: Vec<_> = view.nodes.iter().map(|member| own.take_if(|_| member.node == node)).collect();
    statuses.extend(own.map(Some));
    let ring = Arc::clone(active.topology.ring());
    ClusterStatus {
        topology: Some(active.topology),
        seen_by: Some(node),
        faults: state.fault().map(|fault| (state.identity.name.clone(), fault)).into_iter().collect(),
        ..ClusterStatus::new(view, Some(ring), statuses)
    }
}

async fn of_shards(state: &NodeState) -> Option<NodeReport> {
    // Requests to shards that don't run would use up `scrapes_max`.
    if state.run_state.is_paused() || !state.heartbeats.stalled(state.clock.mono(), UNREADY_AFTER).is_empty()
    {
        return None;
    }
    let parts = tokio::time::timeout(SHARDS_TIMEOUT, state.scrape()?).await.ok()?.ok()?;
    let (statuses, repairs) =
        parts.into_iter().map(|part| ((part.status, part.requests.of_keys()), part.repair)).unzip();
    Some((status::with_requests(state, statuses), repair::merged(repairs)))
}
