//! Requests the status of all nodes in parallel, once or repeatedly.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::{Client, ClientError, Options, Round, ring_of};
use quorate_ring::Ring;
use quorate_status::moves::is_settled;
use quorate_status::{ClusterStatus, NodeHealth, Topology};
use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::{Datacenters, Figure, NodeStatus, RingNode, RingView};

use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::failure::{RequestInfo, is_denial};

/// Timeout of a node's status, once there is a connection.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a node that its peers see down, so that it does not delay every refresh.
const DOWN_NODE_TIMEOUT: Duration = Duration::from_millis(100);
/// A keyspace that has become too large evicts within this time.
const EVICTION_DELAY: Duration = Duration::from_millis(1_500);

/// Asks for the ring, then all nodes for their status.
pub async fn gather(session: &Session, verb: &'static str) -> Result<ClusterStatus, Answer> {
    let request = RequestInfo::of(verb);
    let members = session.members(verb).await?;
    let (ring, view) = (only_ring(&members), members.all);
    let ask = |client: Client, _, options| async move { Ok(client.status(&options).await?.value) };
    let statuses = session.call(request, ask_each(session, &view, ask)).await?;
    let first = ClusterStatus::new(view.clone(), ring, statuses);
    let mut cluster = newest_placement(session, &first).await;
    if cluster.topology.is_none() {
        // Only the topology says which keyspaces are serial or sloppy, and where their copies are.
        let options = Options::default().deadline(session.timeout);
        let view = session.call(request, session.client.topology(&options)).await?.value.topology;
        cluster.topology = Topology::of_view(view, None).ok().map(Arc::new);
        cluster.ring = cluster.ring.or_else(|| Some(Arc::clone(cluster.topology.as_ref()?.ring())));
    }
    if !cluster.view.nodes.iter().map(|one| one.node).eq(view.nodes.iter().map(|one| one.node)) {
        cluster.statuses = session.call(request, ask_each(session, &cluster.view, ask)).await?;
    }
    Ok(cluster)
}

/// A message for each of the `keyspaces` that has evicted keys since the status `before`. If any can evict, it waits for that.
pub async fn evictions(session: &Session, before: &ClusterStatus, keyspaces: &[String]) -> Vec<String> {
    let topology = session.topology(&Options::default().deadline(session.timeout)).await;
    let spec = |name: &String| {
        Some(topology.as_ref().or(before.topology.as_ref())?.keyspace(KeyspaceId::of_name(name))?.spec())
    };
    if !keyspaces.iter().filter_map(spec).any(|spec| spec.is_cache() || spec.evicts_at_quota()) {
        return Vec::new();
    }
    tokio::time::sleep(EVICTION_DELAY).await;
    let Ok(after) = gather(session, "status").await else {
        return vec!["keys may have been evicted meanwhile; the nodes did not answer".to_owned()];
    };
    let has_evicted = |name: &&String| {
        let id = KeyspaceId::of_name(name);
        let count = |status: &NodeStatus| status.keyspace(id).and_then(|it| it.evicted_keys).unwrap_or(0);
        let has_grown =
            |old: &NodeStatus| after.answering().any(|new| new.node == old.node && count(new) > count(old));
        before.answering().any(has_grown)
    };
    let message =
        |name| format!("keyspace {name} has evicted keys meanwhile; raise its size, and repeat the command");
    keyspaces.iter().filter(has_evicted).map(message).collect()
}

/// The next status after `last`, with that of the repair. Succeeds even if no node answers, but not if one
/// refuses the user.
pub async fn refresh(session: &Session, last: &ClusterStatus) -> Result<ClusterStatus, ClientError> {
    let cluster = newest_placement(session, last).await;
    let down = last.lines().into_iter().filter(|line| line.health == NodeHealth::Down && line.down.is_some());
    let down: Vec<NodeId> = down.map(|line| line.node.node).collect();
    let ask = |client: Client, node, options: Options| {
        let timeout = if down.contains(&node) { DOWN_NODE_TIMEOUT } else { Duration::MAX };
        async move {
            let both = async { tokio::join!(client.status(&options), client.repair(Round::AsDue, &options)) };
            let Ok((status, repair)) = tokio::time::timeout(timeout, both).await else { return Ok(None) };
            Ok(Some((status?.value, repair.ok().map(|repair| (node, repair.value)))))
        }
    };
    let replies = ask_each(session, &cluster.view, ask).await?;
    let (statuses, repairs): (_, Vec<_>) = replies.into_iter().map(|reply| reply.flatten().unzip()).unzip();
    Ok(ClusterStatus { statuses, repairs: repairs.into_iter().flatten().flatten().collect(), ..cluster })
}

/// `last` with the ring and topology of the node that had the newest epoch, or of any if none answered.
async fn newest_placement(session: &Session, last: &ClusterStatus) -> ClusterStatus {
    let mut cluster = last.clone();
    let peers_up = |status: &NodeStatus| status.peers.iter().filter(|peer| peer.alive).count();
    let newest = last.answering().max_by_key(|status| (Figure::TopologyEpoch.of(status), peers_up(status)));
    let options = Options::default().deadline(NODE_TIMEOUT).excluding_connection_time().without_retries();
    let options = newest.map(|status| status.node).into_iter().fold(options, Options::coordinator);
    let Ok(reply) = session.client.datacenters(&options).await else { return cluster };
    let is_same_ring = reply.value.all.ring_hash == last.view.ring_hash;
    if !is_same_ring {
        cluster.ring = only_ring(&reply.value);
    }
    cluster.view = reply.value.all;
    let epoch = newest.and_then(|status| Figure::TopologyEpoch.of(status));
    let is_current = |known: &Arc<Topology>| Some(known.epoch()) == epoch && is_settled(known.view());
    if !(is_same_ring && last.topology.as_ref().is_some_and(is_current)) {
        cluster.topology = session.topology(&options).await.or(cluster.topology);
    }
    cluster.ring = cluster.ring.or_else(|| Some(Arc::clone(cluster.topology.as_ref()?.ring())));
    cluster
}

/// The ring of a cluster with one data centre. With several, only the topology has the placement.
fn only_ring(members: &Datacenters) -> Option<Arc<Ring>> {
    (members.by_name.len() == 1).then(|| ring_of(&members.all))?.map(Arc::new)
}

/// Sends a request to each node in parallel, without retries. `None`: no answer. Fails if any node refuses the user.
pub async fn ask_each<T: Send + 'static, F: Future<Output = Result<T, ClientError>> + Send + 'static>(
    session: &Session,
    view: &RingView,
    ask: impl Fn(Client, NodeId, Options) -> F,
) -> Result<Vec<Option<T>>, ClientError> {
    let options = Options::default()
        .deadline(NODE_TIMEOUT.min(session.timeout))
        .excluding_connection_time()
        .without_retries();
    let ask =
        |node: &RingNode| ask(session.client.clone(), node.node, options.clone().coordinator(node.node));
    let mut replies = Vec::new();
    for task in view.nodes.iter().map(ask).map(tokio::spawn).collect::<Vec<_>>() {
        match task.await {
            Ok(Err(error)) if is_denial(&error) => return Err(error),
            reply => replies.push(reply.ok().and_then(Result::ok)),
        }
    }
    Ok(replies)
}
