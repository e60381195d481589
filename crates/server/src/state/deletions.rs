//! The truncations and changes of the topology that clients wait for, the queue of the snapshots that precede deletions,
//! and the deletions that have no snapshot.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak, mpsc};

use quorate_node::SnapshotOrder;
use quorate_types::KeyspaceId;
use quorate_wire::UnkeptDeletion;

use crate::mutex::Mutex;

/// The most snapshots that wait for the disk. Further deletions go on without one.
const QUEUED_MAX: usize = 64;

/// An unanswered request whose client is logged.
pub(crate) struct LoggedRequest {
    /// The keyspace whose keys it deletes.
    pub(crate) keyspace: Option<KeyspaceId>,
    pub(crate) user: String,
    pub(crate) addr: String,
    /// Whether this node has learned of its deletion. Only that shows that a program has flushed.
    pub(crate) is_announced: AtomicBool,
    /// Whether this node has taken a snapshot before it.
    pub(crate) has_snapshot: AtomicBool,
}

/// A snapshot that a shard has asked for.
pub(crate) struct Queued {
    pub(crate) order: SnapshotOrder,
    pub(crate) shard: usize,
    /// The request, if that came to this node.
    pub(crate) request: Option<Arc<LoggedRequest>>,
    /// Its entry in [`Deletions::unkept`].
    pub(crate) entry: UnkeptDeletion,
}

/// Connects the shards with the thread that takes snapshots before deletions.
pub(crate) struct Deletions {
    /// In the order of their arrival. Each belongs to the shard of its connection.
    pub(crate) requests: Mutex<Vec<Weak<LoggedRequest>>>,
    /// `None` only wakes the thread.
    pub(crate) sender: mpsc::SyncSender<Option<Queued>>,
    pub(crate) receiver: Mutex<mpsc::Receiver<Option<Queued>>>,
    /// The oldest first. A deletion is among them until its snapshot is complete, because it does not wait for ever.
    pub(crate) unkept: Mutex<Vec<UnkeptDeletion>>,
}

impl Deletions {
    /// Lists a deletion as not kept, or changes the reason.
    pub(crate) fn note(&self, entry: UnkeptDeletion) {
        let mut all = self.unkept.lock();
        all.retain(|other| other.deletion != entry.deletion);
        all.push(entry);
    }
}

impl Default for Deletions {
    fn default() -> Deletions {
        let (sender, receiver) = mpsc::sync_channel(QUEUED_MAX);
        Deletions {
            requests: Mutex::default(),
            sender,
            receiver: Mutex::new(receiver),
            unkept: Mutex::default(),
        }
    }
}
