//! Waits for the erasure of deleted values that an operator has asked for. The merge thread carries it out.

use std::time::{Duration, Instant};

use quorate_wire::StorageFailureKind::Unavailable;
use quorate_wire::{StorageFailure, StorageReply};

use crate::state::NodeState;

const POLL_EVERY: Duration = Duration::from_millis(50);
/// An operator gets a reply after this time at the latest, so that an abandoned request ends.
const REPLY_WITHIN: Duration = Duration::from_secs(10);

/// Waits some seconds for the erasure `number`, or for a new one.
pub(super) fn wait_for(state: &NodeState, number: Option<u64>) -> Result<StorageReply, StorageFailure> {
    let (erasures, since) = (&state.storage.erasures, Instant::now());
    let number = number.unwrap_or_else(|| erasures.request());
    loop {
        if let Some(result) = erasures.result(number) {
            return result.map(|()| StorageReply::Done).map_err(|why| Unavailable.because(why));
        } else if state.storage_queue.is_closed() {
            return Err(Unavailable.because("the node is shutting down"));
        } else if since.elapsed() >= REPLY_WITHIN {
            return Ok(StorageReply::Erasing { number });
        }
        std::thread::sleep(POLL_EVERY);
    }
}
