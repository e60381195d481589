//! The thread that writes the file `topology`, which has the latest state of the agreement on the topology.
//!
//! Invariant: a state is reported to shard 0 only when it is durable. While the disk fails, the agreement waits, and the node
//! serves.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use quorate_node::{ActiveTopology, AgreementStart, Event, TopologyState};
use quorate_ring::Ring;
use quorate_store::disk::{Opened, publish_topology, topology_path};
use quorate_types::DiskId;
use quorate_wal::Io;
use tracing::{error, warn};

use crate::error::StartError;
use crate::inbox::message::ShardMessage;
use crate::state::NodeState;

/// The time between two attempts while the disk fails.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The node's state in the agreement, from its data directory. `spare`: an unused disk id.
pub(crate) fn agreement_of(
    opened: &Opened,
    data_dir: &Path,
    spare: DiskId,
    ring: &Arc<Ring>,
) -> Result<AgreementStart, StartError> {
    let held = opened.topology.as_deref().expect("the options have a default");
    AgreementStart::new(held, opened.report.last_lsn.get(), spare, ring)
        .map_err(|source| StartError::Topology { path: topology_path(data_dir), source })
}

/// Logs if the configuration has other nodes than the founded cluster: the agreement keeps the members of the founding.
pub(crate) fn warn_if_others_are_listed(active: &ActiveTopology, ring: &Ring) {
    let is_listed = active.topology.ring().placement_hash() == ring.placement_hash();
    if active.topology.is_founded() && !is_listed {
        warn!(
            "the [[node]] entries differ from those with which the cluster was founded: keys are placed by the new entries, but \
             lost disks are detected only for the members of the founding"
        );
    }
}

/// Sends states to the thread, which ends when the last of these is dropped.
pub(crate) type TopologyQueue = mpsc::Sender<TopologyState>;

/// Saves `states` until every shard has dropped its queue. While that fails, tries again with the newest one.
pub(crate) fn save_all(node: &NodeState, io: &dyn Io, dir: &Path, states: &mpsc::Receiver<TopologyState>) {
    for first in states {
        let mut state = states.try_iter().last().unwrap_or(first);
        if node.is_killed() {
            return;
        }
        let mut is_logged = false;
        while let Err(failure) = publish_topology(io, dir, &state.payload) {
            if !std::mem::replace(&mut is_logged, true) {
                error!(%failure, "can't save the topology: until that works, this node does not vote on the next one");
            }
            match states.recv_timeout(AGAIN_AFTER) {
                Ok(newer) => state = newer,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
        let saved = Event::TopologySaved { number: state.number };
        node.inboxes[0].push(ShardMessage::Event(Box::new(saved)));
    }
}
