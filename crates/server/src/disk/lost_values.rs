//! Lists the values that the node can't read from its disk, and gives them up at an operator's request.
//!
//! Only the keys that the operator has seen are given up, and each only if its value is still lost: a key that was written
//! in between stays.

use std::ops::Bound;
use std::sync::mpsc;
use std::time::Duration;

use quorate_node::Shard;
use quorate_store::LostValue;
use quorate_wire::StorageFailureKind::Unavailable;
use quorate_wire::{LostKey, StorageFailure};
use tracing::warn;

use crate::disk::checkpoints::CheckpointRequests;
use crate::inbox::message::{LostValuesRequest, ShardMessage};
use crate::state::NodeState;

/// About the most bytes of a page.
const PAGE_BYTES_MAX: usize = 512 << 10;
const SHARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The next page of lost keys.
pub(super) fn list(state: &NodeState, after: Option<LostKey>) -> Result<Vec<LostKey>, StorageFailure> {
    let mut keys = ask_shards(state, &LostValuesRequest::List { after })?;
    keys.sort_unstable();
    Ok(page(keys.into_iter()))
}

/// Gives up `keys` durably, and returns those that were deleted.
pub(super) fn give_up(
    state: &NodeState,
    checkpoints: &CheckpointRequests,
    keys: Vec<LostKey>,
) -> Result<Vec<LostKey>, StorageFailure> {
    let deleted = ask_shards(state, &LostValuesRequest::GiveUp(keys))?;
    warn!(values = deleted.len(), "an operator has given up lost values; their keys are deleted");
    let (reply, result) = mpsc::channel();
    checkpoints.after_checkpoint(move |checkpoint| drop(reply.send(checkpoint.map(|_| ()))));
    result.recv().unwrap_or_else(|_| Err("the node is shutting down".to_owned())).map_err(|why| {
        Unavailable.because(format!("the keys are deleted, but a restart may list them as lost again: {why}"))
    })?;
    Ok(deleted)
}

fn ask_shards(state: &NodeState, request: &LostValuesRequest) -> Result<Vec<LostKey>, StorageFailure> {
    let (reply, parts) = mpsc::channel();
    state.send_to_all(|| ShardMessage::LostValues(Box::new(request.clone()), reply.clone()));
    let parts: Result<Vec<_>, _> = state.inboxes.iter().map(|_| parts.recv_timeout(SHARD_TIMEOUT)).collect();
    Ok(parts.map_err(|_| Unavailable.because("a shard did not answer in time"))?.concat())
}

/// Carries out the part of one shard, on its thread.
pub(crate) fn answer(shard: &mut Shard, request: LostValuesRequest) -> Vec<LostKey> {
    let value_of = |LostKey { keyspace, token, key, .. }| LostValue { keyspace, token, key };
    match request {
        LostValuesRequest::List { after } => {
            let start = after.map(value_of).map_or(Bound::Unbounded, Bound::Excluded);
            page(shard.store().lost_values().range((start, Bound::Unbounded)).map(|(lost, _)| LostKey {
                keyspace: lost.keyspace,
                token: lost.token,
                key: lost.key.clone(),
                is_only_copy: shard.is_only_copy(lost),
            }))
        }
        LostValuesRequest::GiveUp(mut keys) => {
            keys.retain(|key| shard.give_up_only_copy(&value_of(key.clone())));
            keys
        }
    }
}

/// The first keys, including the one that fills the page. So a page of all shards' pages ends no later than any of them
/// that is full, and no key is skipped.
fn page(keys: impl Iterator<Item = LostKey>) -> Vec<LostKey> {
    let mut bytes = 0;
    let has_room = |lost: &LostKey| {
        let before = bytes;
        bytes += size_of::<LostKey>() + lost.key.len();
        before < PAGE_BYTES_MAX
    };
    keys.take_while(has_room).collect()
}
