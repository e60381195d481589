//! The active topology, and the data of a status beside that of the shards: the log, the checkpoint, failed dials.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_membership::LineageGuard;
use quorate_node::{ActiveTopology, Topology};
use quorate_store::DiskError;
use quorate_store::disk::{DiskRoom, DiskSpace, Manifest};
use quorate_types::{Generation, KeyspaceId, NodeId};
use quorate_wal::Wal;
use quorate_wire::WalStatus;
use tokio::sync::watch;

use crate::mutex::Mutex;
use crate::state::data_dir::DataDir;
use crate::state::disk_space::why_full;
use crate::state::lineages::Lineages;
use quorate_config::{Config, SyncPolicy};

/// What handshakes and status reports need to know about the node as a whole.
pub(crate) struct NodeInfo {
    /// For handshakes and reports. Reads and writes never lock it.
    pub(crate) active: watch::Sender<ActiveTopology>,
    pub(crate) wal: Wal,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) data_dir: DataDir,
    pub(crate) lineages: Lineages,
    /// Whether the data directory held no keys when the node started.
    pub(crate) started_empty: bool,
    checkpoint: AtomicU64,
    replay_lsn: AtomicU64,
    /// Why the last dial to a peer failed; removed when one succeeds.
    dials: Mutex<BTreeMap<NodeId, String>>,
    /// The process that answered the last successful dial to a peer, and its address.
    reached: Mutex<BTreeMap<NodeId, (Generation, String)>>,
    other_process: OnceLock<String>,
}

impl NodeInfo {
    pub(crate) fn new(
        active: ActiveTopology,
        wal: Wal,
        disk_space: Arc<DiskSpace>,
        guard: LineageGuard,
        data_dir: DataDir,
    ) -> NodeInfo {
        NodeInfo {
            active: watch::Sender::new(active),
            wal,
            disk_space,
            lineages: Lineages::new(guard),
            data_dir,
            started_empty: false,
            checkpoint: AtomicU64::new(0),
            replay_lsn: AtomicU64::new(0),
            dials: Mutex::default(),
            reached: Mutex::default(),
            other_process: OnceLock::new(),
        }
    }

    /// Records the newest checkpoint.
    pub(crate) fn checkpointed(&self, manifest: &Manifest) {
        self.checkpoint.store(manifest.checkpoint, Ordering::Relaxed);
        self.replay_lsn.store(manifest.replay_point.get(), Ordering::Relaxed);
    }

    /// Records a failed dial to `peer`. Returns whether the reason is new.
    pub(crate) fn is_new_dial_failure(&self, peer: NodeId, why: &str) -> bool {
        let mut dials = self.dials.lock();
        dials.insert(peer, why.to_owned()).is_none_or(|known| known != why)
    }

    /// Records a successful dial to `peer`.
    pub(crate) fn dialled(&self, peer: NodeId, generation: Generation, addr: &str) {
        self.dials.lock().remove(&peer);
        self.reached.lock().insert(peer, (generation, addr.to_owned()));
    }

    /// The generation and the address of `peer` at the last successful dial.
    pub(crate) fn reached(&self, peer: NodeId) -> Option<(Generation, String)> {
        self.reached.lock().get(&peer).cloned()
    }

    /// Records that a peer is linked to a process of this node's name at `addr`.
    pub(crate) fn set_other_process(&self, addr: &str) {
        self.other_process.get_or_init(|| addr.to_owned());
    }

    /// The address of that process, as long as no peer has accepted this one.
    pub(crate) fn other_process(&self) -> Option<String> {
        self.other_process.get().filter(|_| self.reached.lock().is_empty()).cloned()
    }

    /// The current topology. Takes a lock; do not keep the result.
    pub(crate) fn topology(&self) -> Arc<Topology> {
        Arc::clone(&self.active.borrow().topology)
    }

    /// The oldest protocol that a node of this cluster may speak.
    pub(crate) fn floor(&self) -> u16 {
        self.topology().protocol_min()
    }

    /// The name of `node`, or its number if it is no member.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        self.topology().member(node).map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    /// The name of keyspace `id`, or its number.
    pub(crate) fn keyspace_name(&self, id: KeyspaceId) -> String {
        self.topology().keyspace(id).map_or_else(|| id.to_string(), |known| known.entry.spec.name.clone())
    }

    /// Why the last dial to `peer` failed, if it did.
    pub(crate) fn dial_failure(&self, peer: NodeId) -> Option<String> {
        self.dials.lock().get(&peer).cloned()
    }

    /// What the disk has room for. Takes no lock.
    pub(crate) fn disk_room(&self) -> DiskRoom {
        self.disk_space.room(&self.wal)
    }

    /// Calls `write`, and on a full disk again with the space that the node can free at once.
    pub(crate) fn retry_if_full<T>(
        &self,
        write: impl FnMut() -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        self.disk_space.retry_if_full(&self.wal, write)
    }

    /// Why the log takes no records, if it does not: it failed, or the disk is full.
    pub(crate) fn log_stopped(&self) -> Option<String> {
        let stopped = self.wal.stopped().map(|error| error.to_string());
        stopped.or_else(|| why_full(self.disk_room().level))
    }

    /// The status of the log.
    pub(crate) fn wal(&self, config: &Config) -> WalStatus {
        let (stats, marks) = (self.wal.stats(), self.wal.marks());
        let (sync, recent) = (config.wal.sync, self.wal.recent_sync());
        WalStatus {
            sync: sync.to_string(),
            inline_sync: sync != SyncPolicy::Always || recent < config.wal.inline_sync_below,
            appended_lsn: marks.staged.get(),
            durable_lsn: marks.durable.get(),
            segments: stats.segments as u32,
            bytes: stats.retained_bytes,
            syncs: stats.syncs,
            synced_records: stats.batch_records,
            sync_us: recent.as_micros() as u32,
            checkpoint: self.checkpoint.load(Ordering::Relaxed),
            replay_lsn: self.replay_lsn.load(Ordering::Relaxed),
            failed: self.log_stopped(),
        }
    }
}
