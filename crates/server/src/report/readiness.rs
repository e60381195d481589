//! Whether the node should get requests.
//!
//! It is ready unless it finds a [`Reason`] that fails readiness. It looks only at itself and at the keyspaces of its
//! listeners: another keyspace that lacks replicas does so on every node, and a load balancer would have none left.
//!
//! No shard is asked, so that a node whose shards hang still answers. A node that is not ready serves all that it can.

use quorate_status::{ClusterStatus, Reason};

use crate::report::{cluster, status};
use crate::state::NodeState;
use crate::state::outage::Reach;

/// A record waits for one or two syncs, so the times of equal disks can differ by half of this.
const BETTER_DISK_FACTOR: u32 = 4;

/// Why the node is not ready; empty if it is ready.
pub(crate) fn reasons(state: &NodeState) -> Vec<String> {
    reasons_in(state, seen_cluster(state), |_| false)
}

/// The same without what all nodes have alike: a lack of replicas, or slow disks. A Service of Kubernetes would have no pod left,
/// although most requests can be served.
pub(crate) fn own_reasons(state: &NodeState) -> Vec<String> {
    let mut cluster = seen_cluster(state);
    // A node that has just started must find all keys available, or a rolling restart would go on to stop the next one.
    // One that reaches only a minority may be cut off, and then the others serve more keys.
    if state.first_inbound_links.was_ready() && reaches_half(&cluster) {
        cluster.view.keyspaces.clear();
    }
    reasons_in(state, cluster, |reason| reason.is_slow_disk() && !has_peer_with_better_disk(state))
}

/// Whether a peer in this data centre is up, finds nothing that keeps it from serving, and has a much faster disk.
fn has_peer_with_better_disk(state: &NodeState) -> bool {
    let (Reach { local, up, .. }, health, now) = (Reach::of(state), &state.peer_health, state.clock.mono());
    let (own_time, delays) = (state.storage.log_wait().longest(), health.delays());
    local.into_iter().filter(|peer| *peer != state.identity.node && up.contains(peer)).any(|peer| {
        BETTER_DISK_FACTOR * delays.sync_time(peer) <= own_time
            && !health.reasons(now, peer).iter().any(|reason| reason.fails_readiness)
    })
}

fn seen_cluster(state: &NodeState) -> ClusterStatus {
    cluster::with_own(state, Some(status::merged(state, &[])))
}

fn reaches_half(cluster: &ClusterStatus) -> bool {
    let mut members = cluster.lines();
    members.retain(|member| !member.membership.is_lost());
    2 * members.iter().filter(|member| member.serves_peers).count() >= members.len()
}

/// `is_excused` is asked only about reasons that apply.
fn reasons_in(
    state: &NodeState,
    mut cluster: ClusterStatus,
    is_excused: impl Fn(&Reason) -> bool,
) -> Vec<String> {
    cluster.view.keyspaces.retain(|keyspace| is_keyspace_of_a_listener(state, &keyspace.name));
    let relevant = Reason::all().filter(|reason| reason.fails_readiness);
    let found = relevant.map(|reason| (reason, reason.cases(&cluster)));
    let found = found.filter(|(reason, cases)| !cases.is_empty() && !is_excused(reason));
    let reasons: Vec<String> = found.flat_map(|(_, cases)| cases).collect();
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
