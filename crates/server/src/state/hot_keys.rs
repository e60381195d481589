//! Collects the busiest and the largest keys from the shards of this node.

use std::sync::mpsc;
use std::time::Duration;

use quorate_wire::StorageFailureKind::Unavailable;
use quorate_wire::{HotKeys, StorageFailure};

use crate::inbox::message::ShardMessage;
use crate::state::NodeState;

/// How long a shard, or another node, may take for its report.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// The report of this node, for all keyspaces. It blocks until all shards have answered.
pub(crate) fn of_node(state: &NodeState) -> Result<HotKeys, StorageFailure> {
    let (reply, parts) = mpsc::channel();
    state.send_to_all(|| ShardMessage::HotKeys(reply.clone()));
    let parts: Result<Vec<_>, _> = state.inboxes.iter().map(|_| parts.recv_timeout(TIMEOUT)).collect();
    let mut report =
        HotKeys::merged(parts.map_err(|_| Unavailable.because("a shard did not answer in time"))?);
    // A keyspace may have been dropped since, and a request may name one that never existed.
    let topology = state.info.topology();
    report.busiest.retain(|key| topology.keyspace(key.name.keyspace).is_some());
    report.largest.retain(|key| topology.keyspace(key.name.keyspace).is_some());
    Ok(report)
}
