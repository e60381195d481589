//! The cluster as this node sees it, for the dashboard, health checks and metrics. No other node is asked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_status::ClusterStatus;
use quorate_wire::{NodeStatus, RepairView};

use crate::report::{repair, status};
use crate::state::NodeState;
use crate::state::heartbeats::UNREADY_AFTER;

/// If the shards take longer, the view has no figures of this node.
const SHARDS_TIMEOUT: Duration = Duration::from_secs(1);

/// The cluster for the dashboard, with the reasons that the peers report about themselves.
pub(crate) async fn status(state: &NodeState) -> ClusterStatus {
    let (mut own, repair) = of_shards(state).await.unzip();
    if let Some(own) = &mut own {
        for peer in state.info.topology().members() {
            let reasons = state.peer_health.reasons(state.clock.mono(), peer.node);
            own.counters.extend(reasons.iter().map(|reason| reason.reported_by(&peer.name)));
        }
    }
    let repairs = repair.map(|repair| (state.identity.node, repair)).into_iter().collect();
    ClusterStatus { repairs, ..with_own(state, own) }
}

/// The cluster with `own` as the status of this node.
pub(super) fn with_own(state: &NodeState, mut own: Option<NodeStatus>) -> ClusterStatus {
    let (node, active) = (state.identity.node, state.active_topology());
    let view = state.ring_view(&active);
    let mut statuses: Vec<_> = view.nodes.iter().map(|member| own.take_if(|_| member.node == node)).collect();
    statuses.extend(own.map(Some));
    ClusterStatus {
        view,
        ring: Some(Arc::clone(active.topology.ring())),
        topology: Some(active.topology),
        statuses,
        seen_by: Some(node),
        repairs: BTreeMap::new(),
        faults: state.fault().map(|fault| (state.identity.name.clone(), fault)).into_iter().collect(),
    }
}

async fn of_shards(state: &NodeState) -> Option<(NodeStatus, RepairView)> {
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
