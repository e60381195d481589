//! The last step of a start: waits briefly for what a node learns only from its peers.

use std::time::{Duration, Instant};

use crate::error::{JoinError, StartError};
use crate::state::NodeState;
use crate::state::first_dials::PendingDial;
use crate::state::thread::runtime;

/// The longest wait for the decisions that a start causes. Without a majority there is none, and the node serves anyway.
const DECIDED_WITHIN: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);

/// Waits until edited keyspaces are in effect and a new node is registered; clients wait for `clients`.
///
/// # Errors
/// The peers are linked to another process of this name, or the node has written on a disk from before the cluster grew.
pub(super) fn wait(state: &NodeState, clients: PendingDial<'_>) -> Result<(), StartError> {
    let (began, mut changes) = (Instant::now(), state.info.active.subscribe());
    let decided = changes.wait_for(|active| {
        let is_member = active.topology.member(state.identity.node).is_some();
        let is_new = is_member && active.topology.is_founded() && !active.is_disk_registered;
        let is_suspended = active.topology.has_only_voter(state.identity.node) && !active.is_disk_verified;
        !active.has_pending_edits && !is_new && !is_suspended
    });
    runtime()?.block_on(async {
        drop(tokio::time::timeout(DECIDED_WITHIN, decided).await);
        drop(clients);
        state.first_dials.done().await;
    });
    if let Some(error) = state.info.data_dir.went_back() {
        return Err(error.into());
    }
    while let Some(addr) = state.info.other_process() {
        if began.elapsed() > state.settings.current().seen_down_within() {
            return Err(JoinError::NodeRunning { node: state.identity.name.clone(), addr }.into());
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}
