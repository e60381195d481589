//! Whether the node should get requests.
//!
//! It is ready unless it finds a [`Reason`] that fails readiness. It looks only at itself and at the keyspaces of its
//! listeners: another keyspace that lacks replicas does so on every node, and a load balancer would have none left.
//!
//! No shard is asked, so that a node whose shards hang still answers. A node that is not ready serves all that it can.

use quorate_status::{ClusterStatus, Reason};

use crate::report::{cluster, status};
use crate::state::NodeState;

/// Why the node is not ready; empty if it is ready.
pub(crate) fn reasons(state: &NodeState) -> Vec<String> {
    reasons_in(state, seen_cluster(state))
}

/// The same without a lack of replicas that all nodes have alike. A Service of Kubernetes would have no pod left, although
/// most keys can be served.
pub(crate) fn own_reasons(state: &NodeState) -> Vec<String> {
    let mut cluster = seen_cluster(state);
    // A node that has just started must find all keys available, or a rolling restart would go on to stop the next one.
    // One that reaches only a minority may be cut off, and then the others serve more keys.
    if state.first_inbound_links.was_ready() && reaches_half(&cluster) {
        cluster.view.keyspaces.clear();
    }
    reasons_in(state, cluster)
}

fn seen_cluster(state: &NodeState) -> ClusterStatus {
    cluster::with_own(state, Some(status::merged(state, &[])))
}

fn reaches_half(cluster: &ClusterStatus) -> bool {
    let mut members = cluster.lines();
    members.retain(|member| !member.membership.is_lost());
    2 * members.iter().filter(|member| member.serves_peers).count() >= members.len()
}

fn reasons_in(state: &NodeState, mut cluster: ClusterStatus) -> Vec<String> {
    cluster.view.keyspaces.retain(|keyspace| is_keyspace_of_a_listener(state, &keyspace.name));
    let relevant = Reason::all().filter(|reason| reason.fails_readiness);
    let reasons: Vec<String> = relevant.flat_map(|reason| reason.cases(&cluster)).collect();
    if reasons.is_empty() {
        state.first_inbound_links.stop_waiting();
    }
    reasons
}

/// A node with only the native listener goes by `http.keyspace`, which is the default keyspace unless it is set.
fn is_keyspace_of_a_listener(state: &NodeState, keyspace: &str) -> bool {
    let config = &state.settings.current();
    let own = config.node(&state.identity.name);
    let has_redis = own.is_some_and(|node| !node.resp_addr.0.is_empty());
    let has_http = own.is_some_and(|node| !node.http_addr.is_empty());
    (has_redis && keyspace == config.resp.keyspace)
        || ((has_http || !has_redis) && keyspace == config.http.keyspace)
}
