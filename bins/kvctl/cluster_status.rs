//! Requests the status of all nodes in parallel, once or repeatedly.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::{Client, ClientError, Options, Round, ring_of};
use quorate_status::moves::is_settled;
use quorate_status::{ClusterStatus, NodeHealth, Topology, counter};
use quorate_types::NodeId;
use quorate_wire::{NodeStatus, RingNode, RingView};

use crate::answer::Answer;
use crate::failure::RequestInfo;
use crate::session::Session;

/// Timeout of a node's status.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a node that its peers see down, so that it does not delay every refresh.
const DOWN_NODE_TIMEOUT: Duration = Duration::from_millis(100);

/// Asks for the ring, then all nodes for their status.
pub async fn gather(session: &Session, verb: &'static str) -> Result<ClusterStatus, Answer> {
    let options = Options::default().deadline(session.timeout);
    let request = RequestInfo { verb, key: None, level: None };
    let view = session.call(request, session.client.ring(&options)).await?.value;
    let ask = |client: Client, _, options| async move { Some(client.status(&options).await.ok()?.value) };
    let statuses = ask_each(session, &view, ask).await;
    if statuses.iter().all(Option::is_none)
        && let Err(denied @ ClientError::Rejected { .. }) =
            session.client.status(&Options::default().deadline(NODE_TIMEOUT)).await
    {
        return Err(session.failed(request, &denied).await);
    }
    let first = ClusterStatus::new(view.clone(), ring_of(&view).map(Arc::new), statuses);
    let mut cluster = newest_placement(session, &first).await;
    if !cluster.view.nodes.iter().map(|one| one.node).eq(view.nodes.iter().map(|one| one.node)) {
        cluster.statuses = ask_each(session, &cluster.view, ask).await;
    }
    Ok(cluster)
}

/// The next status after `last`, with that of the repair. Succeeds even if no node answers.
pub async fn refresh(session: &Session, last: &ClusterStatus) -> ClusterStatus {
    let cluster = newest_placement(session, last).await;
    let down = last.lines().into_iter().filter(|line| line.health == NodeHealth::Down && line.down.is_some());
    let down: Vec<NodeId> = down.map(|line| line.node.node).collect();
    let ask = |client: Client, node, options: Options| {
        let timeout = if down.contains(&node) { DOWN_NODE_TIMEOUT } else { NODE_TIMEOUT };
        async move {
            let both = async { tokio::join!(client.status(&options), client.repair(Round::AsDue, &options)) };
            let (status, repair) = tokio::time::timeout(timeout, both).await.ok()?;
            Some((status.ok()?.value, repair.ok().map(|repair| (node, repair.value))))
        }
    };
    let replies = ask_each(session, &cluster.view, ask).await;
    let (statuses, repairs): (_, Vec<_>) = replies.into_iter().map(Option::unzip).unzip();
    ClusterStatus { statuses, repairs: repairs.into_iter().flatten().flatten().collect(), ..cluster }
}

/// `last` with the ring and topology of the node that had the newest epoch, or of any if none answered.
async fn newest_placement(session: &Session, last: &ClusterStatus) -> ClusterStatus {
    let mut cluster = last.clone();
    let peers_up = |status: &NodeStatus| status.peers.iter().filter(|peer| peer.alive).count();
    let newest = last
        .statuses
        .iter()
        .flatten()
        .max_by_key(|status| (counter(status, "topology_epoch"), peers_up(status)));
    let options = Options::default().deadline(NODE_TIMEOUT).without_retries();
    let options = newest.map(|status| status.node).into_iter().fold(options, Options::coordinator);
    let Ok(reply) = session.client.ring(&options).await else { return cluster };
    cluster.view = reply.value;
    let is_same_ring = cluster.view.ring_hash == last.view.ring_hash;
    if !is_same_ring {
        cluster.ring = ring_of(&cluster.view).map(Arc::new);
    }
    let epoch = newest.and_then(|status| counter(status, "topology_epoch"));
    let is_current = |known: &Arc<Topology>| Some(known.epoch()) == epoch && is_settled(known.view());
    if !(is_same_ring && last.topology.as_ref().is_some_and(is_current)) {
        cluster.topology = session.topology(&options).await.or(cluster.topology);
    }
    cluster
}

/// Sends a request to each node in parallel, without retries. `None`: no answer.
pub async fn ask_each<T: Send + 'static, F: Future<Output = Option<T>> + Send + 'static>(
    session: &Session,
    view: &RingView,
    ask: impl Fn(Client, NodeId, Options) -> F,
) -> Vec<Option<T>> {
    let options = Options::default().deadline(NODE_TIMEOUT.min(session.timeout)).without_retries();
    let ask =
        |node: &RingNode| ask(session.client.clone(), node.node, options.clone().coordinator(node.node));
    let mut replies = Vec::new();
    for task in view.nodes.iter().map(ask).map(tokio::spawn).collect::<Vec<_>>() {
        replies.push(task.await.ok().flatten());
    }
    replies
}
