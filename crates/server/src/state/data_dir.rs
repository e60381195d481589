//! What a running node knows about its data directory, apart from the log and the runs. The methods of [`DataDir`] block on the disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_node::Topology;
use quorate_store::disk::{Identity, publish_topology, snapshot};
use quorate_store::{DiskError, SmallFile, replaced_dirs};
use quorate_wal::Io;
use tracing::{error, warn};

use crate::error::JoinError;
use crate::mutex::Mutex;
use crate::state::NodeState;
use crate::state::peer_protocols::PeerProtocols;
use crate::state::upgrade::UpgradeStart;

/// An empty file that makes the next start load all partitions before it serves.
pub(crate) const LOAD_FAILED: &str = "load-failed";
/// An empty file that prevents each start, because the node has written on a copy from before its cluster grew.
pub(crate) const WENT_BACK: &str = "went-back";

/// The data directory, and the contents of its small files.
pub(crate) struct DataDir {
    io: Arc<dyn Io>,
    path: PathBuf,
    identity: Identity,
    /// The payload that was saved last. It is locked during each write, so that a repair can't undo a newer vote.
    topology: Mutex<Vec<u8>>,
    /// The directories `replaced-TIME` as they were last listed, so that a status does not wait for the disk.
    replaced: Mutex<Vec<String>>,
    has_gone_back: AtomicBool,
    pub(crate) protocols: Arc<PeerProtocols>,
    pub(crate) upgrade: UpgradeStart,
}

impl DataDir {
    pub(crate) fn new(
        io: Arc<dyn Io>,
        path: &Path,
        identity: Identity,
        saved: Vec<u8>,
        topology: &Topology,
    ) -> DataDir {
        let replaced = Mutex::new(replaced_dirs(&*io, path).unwrap_or_default());
        let protocols = Arc::new(PeerProtocols::open(Arc::clone(&io), path));
        let upgrade = UpgradeStart::open(&*io, path, topology);
        DataDir {
            io,
            path: path.into(),
            identity,
            topology: Mutex::new(saved),
            replaced,
            has_gone_back: AtomicBool::new(false),
            protocols,
            upgrade,
        }
    }

    pub(crate) fn save_topology(&self, payload: &[u8]) -> Result<(), DiskError> {
        let mut saved = self.topology.lock();
        publish_topology(&*self.io, &self.path, payload).map(|()| payload.clone_into(&mut saved))
    }

    /// Notices that the operator has removed old data. None can appear while the node has the directory locked.
    pub(crate) fn update_replaced(&self) {
        let has_replaced = !self.replaced.lock().is_empty();
        if has_replaced && let Ok(names) = replaced_dirs(&*self.io, &self.path) {
            *self.replaced.lock() = names;
        }
    }

    /// Without this note, each start would serve until it meets the damaged partition, and would never come to a refill.
    pub(crate) fn note_failed_load(&self) {
        if let Err(failure) = self.io.replace(&self.path.join(LOAD_FAILED), &[]) {
            warn!(%failure, "can't note the damage for the next start");
        }
    }

    /// Why the node must not run, once it has left its lineage as the only voter.
    pub(crate) fn went_back(&self) -> Option<JoinError> {
        self.has_gone_back.load(Ordering::Acquire).then(|| JoinError::WentBack { dir: self.path.clone() })
    }

    /// The directories in which this node keeps old data.
    pub(crate) fn replaced(&self) -> Vec<String> {
        self.replaced.lock().clone()
    }
}

impl NodeState {
    /// Ends a node that has written on a copy from before its cluster grew. Blocks on the disk.
    pub(super) fn stop_after_going_back(&self) {
        let dir = &self.info.data_dir;
        // Without the note, a start with seeds is still refused, and no start links to a member, because the lineage is saved.
        if let Err(failure) = dir.io.replace(&dir.path.join(WENT_BACK), &[]) {
            warn!(%failure, "can't note for the next start that the data directory is an old copy");
        }
        dir.has_gone_back.store(true, Ordering::Release);
        self.fail(&JoinError::WentBack { dir: dir.path.clone() }.to_string());
    }

    /// Writes each of these two files again if it is damaged. Blocks on the disk.
    pub(crate) fn repair_identity_and_topology(&self) {
        self.repair_file(SmallFile::Identity(&self.info.data_dir.identity));
        let topology = self.info.data_dir.topology.lock();
        self.repair_file(SmallFile::Topology(&topology));
    }

    /// Writes `file` again if it is damaged. Blocks on the disk.
    pub(crate) fn repair_file(&self, file: SmallFile<'_>) {
        let DataDir { io, path, .. } = &self.info.data_dir;
        match self.info.retry_if_full(|| file.repair(&**io, path)) {
            Ok(None) => {}
            Ok(Some(damage)) => {
                self.storage.on_damage();
                let damage = snapshot::problem(&damage);
                error!(
                    damage,
                    "a damaged file was written again from memory, and nothing is lost. Check the disk"
                );
            }
            Err(failure) => {
                warn!(%failure, "can't check or repair a file that the next start needs. Check the disk");
            }
        }
    }

    /// Whether this node may have keys from before its start that the other replicas have deleted and purged.
    pub(crate) fn may_be_old_copy(&self) -> bool {
        !self.info.started_empty && self.active_topology().may_be_old_copy()
    }

    /// Whether a damaged peer can rely on the copies of this node.
    pub(crate) fn has_complete_copies(&self) -> bool {
        let (active, storage) = (self.active_topology(), &self.storage);
        let is_current = active.is_disk_verified && active.is_disk_registered && active.behind.is_empty();
        // A partition that is not loaded yet may turn out to be damaged.
        let is_loaded = storage.partitions_loading() == 0;
        is_current && is_loaded && storage.lost_values() == 0 && !storage.disk().has_damage
    }
}
