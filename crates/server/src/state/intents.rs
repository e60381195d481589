//! Pauses the transactions of all shards of this node, for a backup.

use std::sync::mpsc;
use std::time::Duration;

use quorate_wire::StorageFailureKind::Unavailable;
use quorate_wire::{IntentCounts, StorageFailure};

use crate::inbox::message::ShardMessage;
use crate::state::NodeState;
use crate::state::hot_keys::TIMEOUT;

/// Returns the sum of the shards' counts. It blocks until all have answered.
pub(crate) fn pause(state: &NodeState, pause_ms: u32) -> Result<IntentCounts, StorageFailure> {
    let (reply, parts) = mpsc::channel();
    state.send_to_all(|| {
        ShardMessage::PauseTransactions(Duration::from_millis(pause_ms.into()), reply.clone())
    });
    let sum = state
        .inboxes
        .iter()
        .try_fold(IntentCounts::default(), |sum, _| parts.recv_timeout(TIMEOUT).map(|part| sum.plus(part)));
    sum.map_err(|_| Unavailable.because("a shard did not answer in time"))
}
