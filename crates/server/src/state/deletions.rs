//! The truncations and changes of the topology that clients wait for, and the queue of the snapshots that precede deletions.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak, mpsc};

use quorate_node::internal::SnapshotOrder;
use quorate_types::KeyspaceId;

use crate::mutex::Mutex;

/// The most snapshots that wait for the disk. Further deletions go on without one.
const QUEUED_MAX: usize = 64;

/// An unanswered request whose client is logged.
pub(crate) struct LoggedRequest {
    /// The keyspace whose keys it deletes.
    pub(crate) keyspace: Option<KeyspaceId>,
    pub(crate) user: String,
    pub(crate) addr: String,
    /// Whether this node has taken a snapshot before it.
    pub(crate) has_snapshot: AtomicBool,
}

/// A snapshot, the shard that has asked for it, and the request if that came to this node.
type Queued = (SnapshotOrder, usize, Option<Arc<LoggedRequest>>);

/// Connects the shards with the thread that takes snapshots before deletions.
pub(crate) struct Deletions {
    /// In the order of their arrival. Each belongs to the shard of its connection.
    pub(crate) requests: Mutex<Vec<Weak<LoggedRequest>>>,
    /// `None` only wakes the thread.
    pub(crate) sender: mpsc::SyncSender<Option<Queued>>,
    pub(crate) receiver: Mutex<mpsc::Receiver<Option<Queued>>>,
}

impl Default for Deletions {
    fn default() -> Deletions {
        let (sender, receiver) = mpsc::sync_channel(QUEUED_MAX);
        Deletions { requests: Mutex::default(), sender, receiver: Mutex::new(receiver) }
    }
}
