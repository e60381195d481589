//! The configuration, and the data of a status beside that of the shards: the log, the checkpoint, failed dials.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use quorate_ring::Ring;
use quorate_store::disk::Manifest;
use quorate_types::{KeyspaceId, NodeId, PartitionId};
use quorate_wal::Wal;
use quorate_wire::{PeerRing, PeerStatus, RingKeyspace, RingNode, RingView, WalStatus};

use crate::config::{Config, KeyspaceConfig, NodeConfig, SyncPolicy};
use crate::state::disk_space::{DISK_FULL, DiskSpace};

/// See the module.
pub(crate) struct NodeInfo {
    /// As it was at the start.
    pub(crate) config: Config,
    keyspaces: Vec<RingKeyspace>,
    pub(crate) wal: Wal,
    pub(crate) disk_space: DiskSpace,
    /// Whether the data directory held no keys when the node started.
    pub(crate) started_empty: bool,
    checkpoint: AtomicU64,
    replay_lsn: AtomicU64,
    /// Why the last dial to a peer failed; removed when one succeeds.
    dials: Mutex<BTreeMap<NodeId, String>>,
    /// The ring hashes of peers whose keyspaces differ from this node's.
    other_rings: Mutex<BTreeMap<NodeId, u64>>,
}

impl NodeInfo {
    pub(crate) fn new(config: &Config, disk_space: DiskSpace) -> NodeInfo {
        NodeInfo {
            config: config.clone(),
            keyspaces: config.keyspaces.iter().map(keyspace).collect(),
            wal: disk_space.wal.clone(),
            disk_space,
            started_empty: false,
            checkpoint: AtomicU64::new(0),
            replay_lsn: AtomicU64::new(0),
            dials: Mutex::default(),
            other_rings: Mutex::default(),
        }
    }

    /// Records the newest checkpoint.
    pub(crate) fn checkpointed(&self, manifest: &Manifest) {
        self.checkpoint.store(manifest.checkpoint, Ordering::Relaxed);
        self.replay_lsn.store(manifest.replay_point.get(), Ordering::Relaxed);
    }

    /// Records a failed dial to `peer`. Returns whether the reason is new.
    pub(crate) fn is_new_dial_failure(&self, peer: NodeId, why: &str) -> bool {
        let mut dials = self.dials.lock().unwrap_or_else(PoisonError::into_inner);
        dials.insert(peer, why.to_owned()).is_none_or(|known| known != why)
    }

    /// Records a successful dial to `peer`.
    pub(crate) fn dialled(&self, peer: NodeId) {
        self.dials.lock().unwrap_or_else(PoisonError::into_inner).remove(&peer);
    }

    /// Records the ring hash of `peer`, `None` if it is the same as here. Returns whether it has changed.
    pub(crate) fn is_new_peer_ring(&self, peer: NodeId, other: Option<u64>) -> bool {
        let mut rings = self.other_rings.lock().unwrap_or_else(PoisonError::into_inner);
        let known = match other {
            Some(hash) => rings.insert(peer, hash),
            None => rings.remove(&peer),
        };
        known != other
    }

    /// A phrase for each keyspace that differs in `theirs`.
    pub(crate) fn keyspaces_other_than(&self, theirs: &PeerRing) -> Vec<String> {
        let ours = self.keyspaces();
        let differing = ours.iter().filter_map(|keyspace| {
            let (name, n) = (&keyspace.name, keyspace.n);
            match theirs.n(keyspace.id) {
                0 => Some(format!("{name} is missing there")),
                other if other != usize::from(n) => Some(format!("{name} has n = {other} there, {n} here")),
                _ => None,
            }
        });
        let is_ours = |id| ours.iter().any(|keyspace| keyspace.id == id);
        let more = theirs.keyspaces.iter().filter(|(id, _)| !is_ours(*id)).count();
        differing.chain((more > 0).then(|| format!("{more} more there"))).collect()
    }

    /// The name of `node` in the configuration.
    pub(crate) fn name(&self, node: NodeId) -> Option<&str> {
        self.config.node_by_number(node).map(|node| node.id.as_str())
    }

    /// The name of `node`, or its number.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        self.name(node).map_or_else(|| node.to_string(), ToOwned::to_owned)
    }

    /// The name of keyspace `id`, or its number.
    pub(crate) fn keyspace_name(&self, id: KeyspaceId) -> String {
        let known = self.keyspaces().iter().find(|known| known.id == id);
        known.map_or_else(|| id.to_string(), |known| known.name.clone())
    }

    /// The keyspaces.
    pub(crate) fn keyspaces(&self) -> &[RingKeyspace] {
        &self.keyspaces
    }

    /// `ring` with names and addresses, and with the members of `down` marked.
    pub(crate) fn ring_view(&self, ring: &Ring, down: &[NodeId]) -> RingView {
        let nodes = self.config.nodes.iter().map(|node| (node.number(), member(node, down)));
        let mut nodes: BTreeMap<NodeId, RingNode> = nodes.collect();
        for (at, holder) in ring.vnodes() {
            nodes.entry(holder).and_modify(|node| node.vnodes.push(at));
        }
        for partition in PartitionId::all() {
            nodes.entry(ring.replicas(partition, 1)[0]).and_modify(|node| node.owned_partitions += 1);
        }
        RingView {
            cluster: self.config.cluster_id(),
            cluster_name: self.config.cluster.name.clone(),
            ring_hash: ring.hash(),
            hash_seed: ring.seed(),
            nodes: nodes.into_values().collect(),
            keyspaces: self.keyspaces.clone(),
        }
    }

    /// Adds the reason of the last failed dial to a peer that is down.
    pub(crate) fn explain(&self, peer: &mut PeerStatus) {
        let dials = self.dials.lock().unwrap_or_else(PoisonError::into_inner);
        if let (false, Some(why)) = (peer.alive, dials.get(&peer.node)) {
            peer.why_down = Some(why.clone());
        }
    }

    /// Why the log takes no records, if it does not: it failed, or the disk is full.
    pub(crate) fn log_stopped(&self) -> Option<String> {
        let stopped = self.wal.stopped().map(|error| error.to_string());
        stopped.or_else(|| self.disk_space.is_full().then(|| DISK_FULL.to_owned()))
    }

    /// The status of the log.
    pub(crate) fn wal(&self) -> WalStatus {
        let (stats, marks) = (self.wal.stats(), self.wal.marks());
        let (sync, recent) = (self.config.wal.sync, self.wal.recent_sync());
        WalStatus {
            sync: sync.to_string(),
            inline_sync: sync != SyncPolicy::Always || recent < self.config.wal.inline_sync_below,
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

fn member(node: &NodeConfig, down: &[NodeId]) -> RingNode {
    RingNode {
        node: node.number(),
        name: node.id.clone(),
        addr: node.addr.clone(),
        capacity: node.capacity.into(),
        zone: (!node.zone.is_empty()).then(|| node.zone.clone()),
        alive: !down.contains(&node.number()),
        vnodes: Vec::new(),
        owned_partitions: 0,
    }
}

fn keyspace(keyspace: &KeyspaceConfig) -> RingKeyspace {
    RingKeyspace {
        id: keyspace.number(),
        name: keyspace.name.clone(),
        n: keyspace.n as u8,
        read: keyspace.read,
        write: keyspace.write,
    }
}
