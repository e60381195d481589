//! Asks the other members for their status, so that the dashboard of any node shows the whole cluster.
//!
//! Invariants:
//! - nothing is sent unless a view is requested, and only to peers that this node has links to;
//! - a connection is reused while views are requested, because each login is a line in the peer's audit log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_transport::Transport;
use quorate_types::{Generation, NodeId};
use quorate_wire::{NodeStatus, RepairView};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::debug;

use crate::mutex::Mutex;
use crate::report::node_client::{CallError, NodeClient};
use crate::state::NodeState;

/// If a peer takes longer, the view has no figures of it.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection is closed when no view was requested for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// What one node contributes to a view.
pub(super) type NodeReport = (NodeStatus, RepairView);

/// The connections of one HTTP listener to the processes of the other members.
#[derive(Default)]
pub(crate) struct PeerReports(Mutex<BTreeMap<(NodeId, Generation), PeerConnection>>);

/// Dropping it closes the connection.
struct PeerConnection {
    /// Holds one request. While it is full, the peer is left out of views.
    requests: mpsc::Sender<oneshot::Sender<NodeReport>>,
    _task: JoinSet<()>,
}

impl PeerReports {
    /// The reports that arrive within [`PEER_TIMEOUT`].
    pub(super) async fn gather(&self, state: &NodeState) -> Vec<NodeReport> {
        let (deadline, mut reports) = (Instant::now() + PEER_TIMEOUT, Vec::new());
        for (node, pending) in self.request_all(state) {
            // Another process may have taken the address since the link was dialled.
            if let Ok(Ok((status, repair))) = timeout_at(deadline, pending).await
                && (status.node, status.cluster) == (node, state.identity.cluster)
            {
                reports.push((status, repair));
            }
        }
        reports
    }

    fn request_all(&self, state: &NodeState) -> Vec<(NodeId, oneshot::Receiver<NodeReport>)> {
        let peers = peers_to_ask(state);
        let mut connections = self.0.lock();
        connections.retain(|peer, connection| peers.contains_key(peer) && !connection.requests.is_closed());
        let request = |((node, generation), addr)| {
            let open = || PeerConnection::open(state.security.transport(), addr);
            let (reply, pending) = oneshot::channel();
            connections.entry((node, generation)).or_insert_with(open).requests.try_send(reply).ok()?;
            Some((node, pending))
        };
        peers.into_iter().filter_map(request).collect()
    }
}

/// The processes of the peers that are up, with their addresses.
pub(super) fn peers_to_ask(state: &NodeState) -> BTreeMap<(NodeId, Generation), String> {
    let (policy, topology) = (state.security.policy(), state.info.topology());
    // A node has no user: it logs in by its certificate.
    let can_log_in = policy.tls.is_some() || policy.answers_nodes_without_tls();
    if !can_log_in || state.run_state.is_paused() {
        return BTreeMap::new();
    }
    let members = topology.members().iter().map(|member| member.node);
    members
        .filter(|node| state.peer_health.is_up(*node) && !state.is_blocked(*node))
        .filter_map(|node| state.info.reached(node).map(|(generation, addr)| ((node, generation), addr)))
        .collect()
}

impl PeerConnection {
    fn open(transport: Arc<dyn Transport>, addr: String) -> PeerConnection {
        let (requests, queue) = mpsc::channel(1);
        let task = async move {
            if let Err(why) = forward(queue, &*transport, &addr).await {
                debug!(addr, %why, "no status of a peer for the dashboard");
            }
        };
        PeerConnection { requests, _task: JoinSet::from_iter([task]) }
    }
}

async fn forward(
    mut queue: mpsc::Receiver<oneshot::Sender<NodeReport>>,
    transport: &dyn Transport,
    addr: &str,
) -> Result<(), CallError> {
    let mut peer = NodeClient::connect(transport, addr).await?;
    while let Ok(Some(reply)) = timeout(IDLE_TIMEOUT, queue.recv()).await {
        // Fails only if the view was made without this report.
        let _ = reply.send((peer.status().await?, peer.repair().await?));
    }
    Ok(())
}
