//! Checks the free space of the disk, and logs when it becomes full or has space again.
//!
//! What a nearly full disk may be used for is decided in the store (`disk::DiskSpace`).

use quorate_store::DiskError;
use quorate_store::disk::SpaceLevel;
use tracing::{info, warn};

use crate::state::NodeState;

/// The message for operators if the disk is full.
pub(crate) fn why_full(level: SpaceLevel) -> Option<String> {
    let remedy = match level {
        SpaceLevel::Full => {
            "Free some space or inodes, or give data up with `kvctl del`, `truncate`, `keyspace drop` or `snapshot delete`"
        }
        SpaceLevel::Exhausted => {
            "The reserve is used up too. Delete snapshots or other files, enlarge the disk, and check its quota and inodes. \
             If the disk has space, the node may have no free file descriptor: raise its limit of open files"
        }
        _ => return None,
    };
    Some(format!(
        "the disk of the data directory is full: writes are refused, reads are answered. {remedy}: writes are then accepted \
         again without a restart"
    ))
}

/// Runs in a thread that may block on the disk.
#[derive(Default)]
pub(crate) struct DiskSpaceMonitor {
    logged: Option<String>,
}

impl DiskSpaceMonitor {
    /// `failure` is that of the last checkpoint.
    pub(crate) fn check(&mut self, state: &NodeState, failure: Option<&DiskError>) {
        if let Err(failure) = state.info.disk_space.check(&state.info.wal, failure) {
            warn!(%failure, "can't reserve disk space: the node runs without a reserve");
        }
        let why = why_full(state.info.disk_room().level);
        match &why {
            _ if why == self.logged => {}
            Some(why) => warn!("{why}"),
            None => info!("the disk has space again: writes are accepted"),
        }
        self.logged = why;
    }
}
