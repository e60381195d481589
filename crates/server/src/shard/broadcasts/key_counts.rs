//! Answers `CountKeys`, the one broadcast that needs all shards of a node. Each adds its counters, so no store is scanned.

use std::sync::Arc;

use quorate_membership::Placement;
use quorate_node::Shard;
use quorate_types::{BucketId, KeyspaceId, NodeId, Now, PARTITIONS, PartitionId};
use quorate_wire::{BroadcastReply, KeyCounts};

use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::inbox::scatter_gather::{CountRequest, CountRequester};
use crate::state::NodeState;

/// Asks all shards. The result returns to the shard of `connection`.
pub(super) fn begin(state: &NodeState, connection: ConnectionId, id: u64, keyspaces: &[KeyspaceId]) {
    let requester = CountRequester { connection, id, keyspaces: keyspaces.to_vec() };
    let request = Arc::new(CountRequest::new(requester, state.inboxes.len()));
    state.send_to_all(|| ShardMessage::CountKeys(Arc::clone(&request)));
}

/// Adds the part of `shard`. The last shard passes the sum on.
pub(crate) fn add_shard(state: &NodeState, shard: &Shard, now: Now, request: Arc<CountRequest>) {
    let count = |keyspace: &KeyspaceId| count(shard, state.identity.node, *keyspace, now).unwrap_or_default();
    let Some(parts) = request.add(KeyCounts::reply(request.requester.keyspaces.iter().map(count))) else {
        return;
    };
    let mut sum = BroadcastReply::default();
    for part in &parts {
        KeyCounts::merge(&mut sum, part);
    }
    // Each shard has counted itself as a node.
    let of_node =
        KeyCounts::all(&sum).into_iter().map(|it| KeyCounts { nodes: it.nodes / parts.len() as u64, ..it });
    let inbox = &state.inboxes[request.requester.connection.shard()];
    inbox.push(ShardMessage::KeysCounted(request, Box::new(KeyCounts::reply(of_node))));
}

/// `None` while the copies of the shard are incomplete, because they would lower the result.
fn count(shard: &Shard, node: NodeId, keyspace: KeyspaceId, now: Now) -> Option<KeyCounts> {
    let store = shard.store();
    let active = shard.active_topology();
    let placement =
        active.topology.keyspace(keyspace).filter(|_| !store.is_loading() && active.behind.is_empty())?;
    // A partition that has moved away is in the counters until its records are dropped.
    let is_counted = |&partition: &PartitionId| {
        placement.is_held_by(partition, node) || store.records_in(BucketId { keyspace, partition }) > 0
    };
    let own =
        (store.config().shard..PARTITIONS).step_by(store.config().shards).map(|at| PartitionId(at as u16));
    let [keys, expiring, reserved] = store.live_keys(keyspace, shard.corrected_time(now).wall_ms);
    Some(KeyCounts {
        truncated: store.truncation(keyspace).map_or(0, |mark| mark.0.0),
        nodes: 1,
        partitions: own.filter(is_counted).count() as u64,
        keys: if placement.spec().is_serial() { keys.saturating_sub(reserved) } else { keys },
        expiring,
        bytes: store.totals(keyspace).bytes,
    })
}

/// Whether a count at the node `own` needs `peer`. This node alone may have every partition, or else its data centre.
pub(super) fn needs(
    keyspace: Placement<'_>,
    own: NodeId,
    peer: NodeId,
    is_local: impl Fn(NodeId) -> bool,
) -> bool {
    let has_local_copy = keyspace.replica_sets(PartitionId(0)).replicas().any(&is_local);
    (is_local(peer) || !has_local_copy)
        && !PartitionId::all().all(|partition| keyspace.is_held_by(partition, own))
}
