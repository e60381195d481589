//! The commands of operators.

use std::sync::Arc;

use quorate_http::{Admin, Checkpointed, Draining};
use quorate_node::Drain;
use quorate_wire::{StorageReply, StorageRequest};
use tokio::sync::oneshot;

use crate::disk::checkpoints::CheckpointRequests;
use crate::logs;
use crate::state::NodeState;
use crate::state::storage_queue::StorageJob;

/// Carries out the commands that operators send to `admin_addr`.
pub(crate) struct AdminCommands {
    pub(crate) state: Arc<NodeState>,
    pub(crate) checkpoints: CheckpointRequests,
}

impl Admin for AdminCommands {
    fn checkpoint(&self) -> oneshot::Receiver<Result<Checkpointed, String>> {
        self.checkpoints.request()
    }

    fn storage(&self, request: StorageRequest) -> oneshot::Receiver<StorageReply> {
        let (queue, (reply, result)) = (&self.state.storage_queue, oneshot::channel());
        if let Some(permit) = queue.reserve() {
            queue.push(StorageJob::Request(request, reply), permit);
        }
        result
    }

    fn drain(&self) {
        self.state.drain(Drain::Clients);
    }

    fn draining(&self) -> Draining {
        match (self.state.shutdown.is_draining(), self.state.shutdown.is_drained()) {
            (false, _) => Draining::No,
            (true, false) => Draining::InProgress,
            (true, true) => Draining::Done,
        }
    }

    fn log_filter(&self) -> Option<String> {
        logs::filter()
    }

    fn set_log_filter(&self, filter: &str) -> Result<(), String> {
        logs::set_filter(filter).map(drop).map_err(|error| error.to_string())
    }
}
