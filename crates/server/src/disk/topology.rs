//! The thread that writes the file `topology`, which has the latest state of the agreement on the topology.
//!
//! Invariant: a state is reported to shard 0 only when it is durable. While the disk fails, the agreement waits, and the node
//! serves.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use quorate_node::{Event, TopologyState};
use tracing::error;

use crate::inbox::message::ShardMessage;
use crate::release_memory::ThreadMemory;
use crate::state::NodeState;

/// The time between two attempts while the disk fails.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Sends states to the thread, which ends when the last of these is dropped.
pub(crate) type TopologyQueue = mpsc::Sender<TopologyState>;

/// Saves `states` until every shard has dropped its queue. While that fails, tries again with the newest one.
pub(crate) fn save_all(node: &NodeState, states: &mpsc::Receiver<TopologyState>, mut memory: ThreadMemory) {
    while let Ok(first) = memory.receive(states, Duration::MAX) {
        let mut state = states.try_iter().last().unwrap_or(first);
        if node.shutdown.is_killed() {
            return;
        }
        let mut is_logged = false;
        while let Err(failure) = node.info.retry_if_full(|| node.info.data_dir.save_topology(&state.payload))
        {
            if !std::mem::replace(&mut is_logged, true) {
                error!(%failure, "can't save the topology: until that works, this node does not vote on the next one");
            }
            match memory.receive(states, AGAIN_AFTER) {
                Ok(newer) => state = newer,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
        let saved = Event::TopologySaved { number: state.number };
        node.inboxes[0].push(ShardMessage::Event(Box::new(saved)));
    }
}
