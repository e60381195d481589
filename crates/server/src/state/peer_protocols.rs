//! Remembers over a restart which protocol each peer spoke, and which values it allowed. A member of an older release that is
//! down must still block the commands whose values it would misread when it returns. A current member that is down must keep
//! the limit that it has reported, or large values would be refused until it returns.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use quorate_store::{KnownPeer, publish_protocols, read_protocols};
use quorate_types::NodeId;
use quorate_types::limits::VALUE_BYTES_DEFAULT;
use quorate_wal::Io;
use tracing::warn;

use crate::mutex::Mutex;

/// The protocols of the peers, and their file.
pub(crate) struct PeerProtocols {
    io: Arc<dyn Io>,
    dir: PathBuf,
    current: Mutex<BTreeMap<NodeId, KnownPeer>>,
    /// Whether they have changed since the last save began, or that has failed.
    is_unsaved: AtomicBool,
    /// Held during a save, so that an older state can't replace a newer one.
    saving: Mutex<()>,
}

impl PeerProtocols {
    /// Reads the file in `dir`. A node can serve without it.
    pub(crate) fn open(io: Arc<dyn Io>, dir: &Path) -> PeerProtocols {
        let saved = read_protocols(&*io, dir).unwrap_or_else(|failure| {
            warn!(%failure, "can't read the protocols of peers: an older member blocks new commands only once it is linked");
            BTreeMap::new()
        });
        let (is_unsaved, saving) = Default::default();
        PeerProtocols { io, dir: dir.to_owned(), current: Mutex::new(saved), is_unsaved, saving }
    }

    pub(crate) fn all(&self) -> BTreeMap<NodeId, KnownPeer> {
        self.current.lock().clone()
    }

    /// A link to `peer` is up. Forgets the nodes that are no members any more. Returns whether a save is due.
    pub(crate) fn on_link(&self, peer: NodeId, protocol: u16, is_member: impl Fn(NodeId) -> bool) -> bool {
        let mut current = self.current.lock();
        if current.get(&peer).is_none_or(|known| known.protocol != protocol) {
            // A peer that allows more says so on this link.
            current.insert(peer, KnownPeer { protocol, value_bytes_max: VALUE_BYTES_DEFAULT as u32 });
            current.retain(|node, _| is_member(*node));
            self.is_unsaved.store(true, SeqCst);
        }
        self.is_unsaved.load(SeqCst)
    }

    /// `peer` has reported its limit on values. Returns whether that has changed, and so a save is due.
    pub(crate) fn on_value_limit(&self, peer: NodeId, bytes_max: u32) -> bool {
        let mut current = self.current.lock();
        let changed = current.get_mut(&peer).filter(|known| known.value_bytes_max != bytes_max);
        let Some(known) = changed else { return false };
        known.value_bytes_max = bytes_max;
        self.is_unsaved.store(true, SeqCst);
        true
    }

    /// Writes the file if it is outdated. Blocks on the disk. After a failure, the next link tries again.
    pub(crate) fn save(&self) {
        let _saving = self.saving.lock();
        if self.is_unsaved.swap(false, SeqCst)
            && let Err(failure) = publish_protocols(&*self.io, &self.dir, &self.all())
        {
            self.is_unsaved.store(true, SeqCst);
            warn!(%failure, "can't save the protocols of peers");
        }
    }
}
